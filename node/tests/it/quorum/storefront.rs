//! The client's example of a web service, below its HTTP routes.

#[path = "../../../../client/examples/storefront/cache.rs"]
mod cache;
#[path = "../../../../client/examples/storefront/database.rs"]
mod database;
#[path = "../../../../client/examples/storefront/tour.rs"]
mod tour;

#[path = "../../../../client/examples/storefront"]
mod with_redis {
    use super::database;

    #[path = "with_redis.rs"]
    mod cache;
    #[expect(clippy::duplicate_mod, reason = "the same checks on another cache layer")]
    mod tour;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_layer_for_comparison_does_the_same() -> cache::Result<()> {
        let (cluster, database) =
            (super::TestCluster::start(1).await, super::Arc::new(database::Database::new()));
        let connections = [cluster.connect(0).await, cluster.connect(0).await];
        tour::run(&connections.map(|it| cache::Shop::new(it, database.clone())), 1).await
    }
}

use super::cache::open;
use crate::support::cluster::TestCluster;
use shoal_client::Consistency::One;
use std::sync::Arc;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_servers_agree() -> cache::Result<()> {
    let (cluster, database) = (TestCluster::start(3).await, Arc::new(database::Database::new()));
    let caches = [open(&cluster, 0).await, open(&cluster, 1).await];
    tour::run(&caches.map(|it| cache::Shop::new(it.with_level(One), database.clone())), 1).await
}
