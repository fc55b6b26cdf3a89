//! A read follows its write to an owner, however long the write is under way.

use crate::{
    protocols::databases::{ask, check},
    support::{
        cluster::{TestCluster, eventually, for_edits},
        relay::{self, Fate},
    },
};
use std::time::Duration;
use tokio::time::sleep;

/// A stream that carries this word stalls for [`DELAY`].
const SLOW: &str = "a-slow-value";
const DELAY: Duration = Duration::from_millis(2_500);

fn stall_slow_values(_: usize, bytes: &[u8]) -> Fate {
    if bytes.windows(SLOW.len()).any(|it| it == SLOW.as_bytes()) {
        Fate::Delayed(DELAY)
    } else {
        Fate::Passed
    }
}

/// Writes through node 0 to a quick and a slow owner, and reads from the slow one after `pause`.
async fn read_after_slow_write(bytes: usize, write_timeout: &str, pause: Duration) {
    let mut cluster = TestCluster::prepare(3, |config| {
        for_edits(config);
        (config.replicas, config.settle_step, config.sampled_reads) = (2, Duration::from_secs(600), 0);
    });
    relay::install(&mut cluster.nodes[1].config, stall_slow_values).await;
    let slow = cluster.nodes[1].config.node_id.clone();
    for node in 0..3 {
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    let dialled = || cluster.info(0).links().iter().filter(|link| link.dialled).count();
    eventually("all streams stand", async || dialled() == 4).await;
    let view = cluster.node(0).local().cluster.view();
    let fits = |key: &String| {
        let vnode = view.vnode_of(key.as_bytes()).unwrap();
        !view.is_owner(vnode) && view.member(view.owners(vnode)[0]).node_id == slow
    };
    let key = (0..1_000).map(|number| format!("k{number}")).find(fits).unwrap();
    let (client, value) = (&mut cluster.connect(0).await, format!("{SLOW}{}", "v".repeat(bytes)));
    check(client, &format!("CL ALL SET {key} old; CONFIG SET request_timeout {write_timeout}"), "OK; OK")
        .await;
    assert_eq!(ask(client, &format!("SET {key} {value}")).await, "OK");
    check(client, "CONFIG SET request_timeout 30s", "OK").await;
    sleep(pause).await;
    let read = ask(client, &format!("GET {key}")).await;
    assert!(read == value, "{read:.80}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_stream_does_not_overtake_a_small_write() {
    read_after_slow_write(10, "30s", Duration::from_millis(700)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_stream_does_not_overtake_a_large_write() {
    read_after_slow_write(100_000, "30s", Duration::from_millis(700)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_does_not_overtake_a_large_write_that_has_outlasted_its_timeout() {
    read_after_slow_write(100_000, "2s", Duration::from_millis(2_100)).await;
}
