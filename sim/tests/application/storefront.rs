//! The client's example of a web service, below its HTTP routes.

#[path = "../../../client/examples/storefront/cache.rs"]
mod cache;
#[path = "../../../client/examples/storefront/database.rs"]
mod database;
#[path = "../../../client/examples/storefront/tour.rs"]
mod tour;

use shoal_client::Cache;
use shoal_sim::Simulation;
use std::{sync::Arc, time::Duration};

#[test]
fn two_servers_agree_before_and_after_a_node_dies() {
    Simulation::with_nodes(3).seeds(1..=3).run(async |cluster| {
        let database = Arc::new(database::Database::new());
        let shops = [cluster.client().await, cluster.client().await].map(|client| {
            cache::Shop::new(Cache::from(client).with_timeout(Duration::from_secs(30)), database.clone())
        });
        tour::run(&shops, 1).await.map_err(|error| error.to_string())?;
        cluster.kill(cluster.seed() as usize % 3).await;
        Ok(tour::run(&shops, 2).await.map_err(|error| error.to_string())?)
    });
}
