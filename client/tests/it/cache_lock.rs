//! The guard of a lock.

use crate::fake_cluster::{FakeCluster, eventually};
use crate::fake_node::{FakeNode, LONG, Mood};
use futures::FutureExt as _;
use shoal_client::{Cache, Error};
use std::time::Duration;
use tokio::time::timeout;

const SHORT: Duration = Duration::from_millis(100);

async fn start() -> (FakeNode, Cache) {
    let cluster = FakeCluster::start_alone().await;
    (cluster.nodes[0].clone(), cluster.connect().await.into())
}

#[tokio::test]
async fn a_waiter_gets_the_lock_when_its_guard_is_dropped() {
    let (node, cache) = start().await;
    let first = cache.lock("job", 10 * LONG).await.unwrap();
    assert!(cache.try_lock("job", LONG).await.unwrap().is_none());
    // On a busy machine the request itself may time out.
    let refused =
        async { while !matches!(cache.lock("job", LONG).timeout(SHORT).await, Err(Error::Locked(_))) {} };
    timeout(LONG, refused).await.unwrap();
    let (token, asked) = (first.token(), node.seen(|seen| seen.numbers.len()));
    let (second, ()) = tokio::join!(cache.lock("job", 10 * LONG), async {
        eventually("the waiter asks again", || node.seen(|seen| seen.numbers.len()) > asked + 1).await;
        drop(first);
    });
    let second = second.unwrap();
    assert!(second.is_held() && second.token() > token);
    assert!(second.unlock().await.unwrap());
    assert_eq!(node.seen(|seen| seen.lock), None);
}

#[tokio::test]
async fn a_cancelled_call_leaves_no_lock_behind() {
    let (node, cache) = start().await;
    assert!(cache.lock("job", LONG).now_or_never().is_none());
    eventually("it is taken and freed", || node.seen(|seen| seen.numbers.len() >= 2 && seen.lock.is_none()))
        .await;
}

#[tokio::test]
async fn a_guard_outlives_its_ttl_until_a_renewal_is_refused() {
    // A busy machine may miss the renewals of a short TTL.
    for ttl in (0..8).map(|doublings| SHORT * (1 << doublings)) {
        let (node, cache) = start().await;
        let guard = cache.lock("job", ttl).await.unwrap();
        if timeout(2 * ttl, guard.lost()).await.is_err() {
            node.change(|seen| seen.lock = Some(u64::MAX));
            timeout(LONG, guard.lost()).await.unwrap();
            assert!(!guard.is_held() && !guard.unlock().await.unwrap());
            return;
        }
    }
    panic!("no lock was renewed");
}

#[tokio::test]
async fn a_guard_reports_the_loss_when_no_node_answers() {
    for mood in [Mood::Silent, Mood::HangsUp] {
        let (node, cache) = start().await;
        let guard = cache.lock("job", SHORT).await.unwrap();
        node.feel(mood);
        timeout(LONG, guard.lost()).await.unwrap();
        assert!(!guard.is_held());
    }
}
