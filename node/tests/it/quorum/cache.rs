//! The Rust client's `Cache`, where it depends on how real nodes treat leases and locks.

use crate::support::cluster::TestCluster;
use shoal_client::{Cache, Error};
use std::{io, sync::Mutex, time::Duration};
use tokio::sync::Notify;

pub(super) async fn open(cluster: &TestCluster, node: usize) -> Cache {
    let address = cluster.nodes[node].config.listen.grpc;
    Cache::open(&format!("shoal://{address}?level=quorum&timeout=30s&connect_timeout=10s")).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn overlapping_batches_load_each_missing_or_undecodable_row_once() -> Result<(), Error<io::Error>> {
    let cluster = TestCluster::start(1).await;
    let caches = [open(&cluster, 0).await, open(&cluster, 0).await];
    caches[0].set("square:1", "one").await?;
    let [one, other] = caches.map(|cache| cache.typed::<u32>("square:"));
    let loaded = Mutex::new(Vec::new());
    let query = async |ids: Vec<u32>| {
        loaded.lock().unwrap().extend(ids.clone());
        io::Result::Ok(ids.into_iter().map(|id| (id, id * id)))
    };
    let (up, down) =
        tokio::try_join!(one.get_or_load_many(&[1, 2, 3], query), other.get_or_load_many(&[4, 3, 2], query))?;
    assert_eq!([up, down], [[1, 4, 9].map(Some), [16, 9, 4].map(Some)]);
    assert_eq!(loaded.lock().unwrap().len(), 4);
    assert_eq!(other.get_many(1..=4).await?, [1, 4, 9, 16].map(Some));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_passes_to_the_next_client_when_its_guard_is_dropped() -> Result<(), Error> {
    let cluster = TestCluster::start(3).await;
    let (one, other, ttl) = (open(&cluster, 0).await, open(&cluster, 1).await, Duration::from_secs(600));
    let first = one.lock("job", ttl).await?;
    assert!(other.try_lock("job", ttl).await?.is_none());
    let token = first.token();
    drop(first);
    let second = other.lock("job", ttl).await?;
    assert!(second.token() > token);
    assert!(second.unlock().await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_shares_no_load_from_before_a_deletion() -> Result<(), Error<io::Error>> {
    let cluster = TestCluster::start(1).await;
    let (cache, has_begun, may_end) = (open(&cluster, 0).await, Notify::new(), Notify::new());
    let outdated = cache.get_or_load("row", async || {
        has_begun.notify_one();
        may_end.notified().await;
        io::Result::Ok("old")
    });
    let later = async {
        has_begun.notified().await;
        cache.delete("row").await?;
        let release = async {
            for _ in 0..3 {
                cache.get("behind the miss of the other call").await.unwrap();
            }
            may_end.notify_one();
        };
        tokio::join!(cache.get_or_load("row", async || io::Result::Ok("new")), release).0
    };
    assert_eq!(tokio::try_join!(outdated, later)?.1, "new");
    Ok(())
}
