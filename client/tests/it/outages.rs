//! A cluster that is down, frozen, created anew, or behind a forwarded port.

use crate::fake_cluster::{FakeCluster, config, eventually};
use crate::fake_node::{FakeNode, LONG, Mood};
use shoal_client::{Cache, ClientConfig};
use shoal_proto::wire::kv::v1 as kv;
use std::time::Duration;
use tokio::time::{sleep, timeout};

async fn until(mut holds: impl AsyncFnMut() -> bool) {
    let asking = async {
        while !holds().await {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(6 * LONG, asking).await.unwrap();
}

#[tokio::test]
async fn a_cluster_that_was_created_anew_is_found_by_the_seed() {
    let cluster = FakeCluster::start().await;
    cluster.tell(&cluster.topology(5, &[1]));
    let cache = Cache::from(cluster.connect().await);
    cluster.tell(&kv::TopologyResponse { cluster_id: 8, ..cluster.topology(1, &[2]) });
    until(async || cache.stats().epoch == 1).await;
    cache.set("k", "v").await.unwrap();
    assert_eq!(cache.client().topology().previous, None);
}

#[tokio::test]
async fn calls_use_the_seed_if_the_advertised_address_is_out_of_reach() {
    let cluster = FakeCluster::start().await;
    let mut told = cluster.topology(1, &[0]);
    told.nodes.truncate(1);
    told.nodes[0].grpc_address = "not an address".into();
    cluster.tell(&told);
    let cache = Cache::from(cluster.connect().await);
    cache.set("k", "v").await.unwrap();
    assert!(cache.try_lock("lock", LONG).await.unwrap().is_some());
}

#[tokio::test]
async fn a_lazy_cache_loads_until_its_cluster_is_up() {
    for routing in ["owners", "contact"] {
        let [node] = FakeNode::start().await;
        let url = format!("shoal://{}?routing={routing}", node.address);
        node.stop();
        eventually("it is down", || std::net::TcpStream::connect(&node.address).is_err()).await;
        let cache = Cache::open_lazy(&url).await.unwrap();
        assert_eq!(cache.get_or_load("k", async || Ok::<_, ()>("row")).await.unwrap(), "row");
        node.restart().await;
        until(async || cache.set("k", "v").await.is_ok()).await;
    }
}

#[tokio::test]
async fn loads_stop_waiting_for_a_frozen_cluster_until_it_answers() {
    let cluster = FakeCluster::start_alone().await;
    let config = ClientConfig { timeout: Duration::from_millis(300), ..config() };
    let cache = Cache::from(cluster.connect_to(0, config).await);
    cache.set("k", "cached").timeout(LONG).await.unwrap();
    let load = async || cache.get_or_load("k", async || Ok::<_, ()>("row")).await.unwrap();
    cluster.feel(Mood::Silent);
    for _ in 0..20 {
        assert_eq!(load().await, "row");
    }
    assert!(cache.stats().calls < 10, "{:?}", cache.stats());
    cluster.feel(Mood::Willing);
    until(async || load().await == "cached").await;
}
