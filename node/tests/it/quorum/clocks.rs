//! The cluster keeps its own time, and orders writes by it, whatever the clocks of its nodes show.

use crate::{
    protocols::databases::{ask, check},
    support::{
        cluster::{TestCluster, at, eventually, for_edits},
        raw::metric_sum,
    },
};
use shoal_proto::types::{Consistency::Quorum, Key, Tag, UnixMillis, WriterId};
use std::{sync::atomic::Ordering, time::Duration};

const HOUR_MS: i64 = 3_600_000;

impl TestCluster {
    fn set_wall(&self, node: usize, ahead_ms: i64) {
        self.nodes[node].clock.ahead_ms.store(ahead_ms, Ordering::SeqCst);
    }

    /// Each node in turn writes a key that the others have written before, for a minute; all see what was written last
    /// and how long it lives.
    async fn check_order_and_expiry(&self, key: &str) {
        for writer in [1, 0, 2, 0, 1, 2] {
            let value = format!("{key} of {writer}");
            let mut client = self.connect(writer).await;
            let () = at(Quorum, "SET")
                .arg(key)
                .arg(&value)
                .arg("EX")
                .arg(60)
                .query_async(&mut client)
                .await
                .unwrap();
            for reader in 0..3 {
                let mut client = self.connect(reader).await;
                let read: Option<String> = at(Quorum, "GET").arg(key).query_async(&mut client).await.unwrap();
                assert_eq!(read.as_ref(), Some(&value), "read by {reader}");
                let ttl: i64 = at(Quorum, "TTL").arg(key).query_async(&mut client).await.unwrap();
                assert!((40..=61).contains(&ttl), "{ttl} s, told by {reader}, written by {writer}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wall_clocks_an_hour_off_neither_order_writes_nor_make_values_vanish() {
    let mut cluster = TestCluster::prepare(3, |_| ());
    cluster.set_wall(1, HOUR_MS);
    for node in 0..3 {
        cluster.start_node(node).await;
    }
    cluster.wait_ready().await;
    cluster.check_order_and_expiry("founded").await;

    // It is set while nodes run.
    cluster.set_wall(1, -HOUR_MS);
    cluster.set_wall(2, HOUR_MS);
    cluster.check_order_and_expiry("set").await;
    let ahead_ms = |node| cluster.info(node).stats().wall_ahead_ms.unwrap();
    assert!((ahead_ms(2) - HOUR_MS).abs() < 5_000, "{}", ahead_ms(2));

    // A node starts with it.
    cluster.stop_node(0).await;
    cluster.set_wall(0, 2 * HOUR_MS);
    cluster.start_node(0).await;
    cluster.wait_ready().await;
    cluster.check_order_and_expiry("started").await;
    cluster.check_order_and_expiry("founded").await;
    let superseded = |node| {
        let text = cluster.info(node).metrics_text();
        metric_sum(&text, "shoal_coordinator_superseded_total", "level=\"QUORUM\"")
    };
    assert!((0..3).all(|node| superseded(node) == 0));
    assert!((0..3).all(|node| cluster.metric(node, "shoal_clock_steps_total") == 0));
}

/// Otherwise the ids of their coordinators would decide between two writes of one millisecond.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tag_is_no_older_than_the_microsecond_of_its_request() {
    let cluster = TestCluster::start_with(3, for_edits).await;
    let (local, mut client) = (cluster.node(0).local(), cluster.connect(0).await);
    let key = Key::new("k").unwrap();
    let vnode = local.cluster.view().vnode_of(key.as_bytes()).unwrap();
    for level in ["ONE", "QUORUM"] {
        check(&mut client, &format!("CL {level}"), "OK").await;
        for command in ["SET k v", "MSET k v", "SET k v KEEPTTL", "DEL k"].repeat(50) {
            let (sent, _) = local.time.now_us();
            ask(&mut client, command).await;
            let tag = local.store.peek(vnode, &key, local.now()).unwrap().rank().tag;
            let least = Tag::first_tick(UnixMillis(sent / 1_000)) + sent % 1_000;
            assert!(tag.ticks() >= least, "{command} at {level} was sent at {sent}, and got {tag:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_outranks_the_write_of_a_node_whose_clock_is_ahead() {
    let cluster = TestCluster::start_with(4, for_edits).await;
    let (mut writer, mut deleter) = (cluster.connect(0).await, cluster.connect(1).await);
    let (local, view) = (cluster.node(0).local(), cluster.node(1).local().cluster.view());
    // An owner would move its clock past the write.
    let is_foreign = |key: &String| !view.is_owner(view.vnode_of(key.as_bytes()).unwrap());
    let keys = (0..).map(|number| format!("k{number}")).filter(is_foreign);
    for (key, delete) in keys.zip(["DEL", "CL QUORUM DEL", "CL ALL UNLINK"]) {
        let ahead = local.clock.latest().max(local.now()).0 + 60_000;
        local.clock.tick(UnixMillis(ahead), WriterId::client(7));
        check(&mut writer, &format!("CL QUORUM SET {key} v"), "OK").await;
        check(&mut deleter, &format!("{delete} {key}"), "1").await;
        check(&mut writer, &format!("CL QUORUM GET {key}"), "nil").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_settle_after_a_flush_under_a_clock_that_was_corrected_since() {
    let mut cluster = TestCluster::prepare(1, |config| {
        (config.vnodes, config.settle_step) = (4, Duration::from_millis(200));
        config.request_timeout = Duration::from_secs(1);
    });
    cluster.set_wall(0, 9 * HOUR_MS);
    cluster.start_node(0).await;
    cluster.wait_ready().await;
    check(&mut cluster.connect(0).await, "SET k v", "OK").await;
    let client = cluster.connect(0).await;
    eventually("it is flushed", async || ask(&mut client.clone(), "FLUSHALL").await == "OK").await;
    cluster.stop_node(0).await;
    cluster.set_wall(0, 0);
    cluster.start_node(0).await;
    cluster.wait_ready().await;

    let local = cluster.node(0).local();
    assert!(local.now().0 + 60_000 > local.clock.latest().0, "tags lie in the future");
    check(&mut cluster.connect(0).await, "SET k v", "OK").await;
    let vnode = local.cluster.view().vnode_of(b"k").unwrap();
    let written = local.clock.latest();
    let is_settled = async || local.store.watermarks(vnode).settled.is_some_and(|it| it.millis() >= written);
    eventually("the write is settled", is_settled).await;
}

/// On one thread, so that no node runs between the sleep and the look at its lease.
#[tokio::test]
async fn a_sleep_ends_ttls_and_leases_and_the_nodes_renew_theirs_at_once() {
    let cluster = TestCluster::start_with(5, |config| {
        for_edits(config);
        config.dead_node_grace = Duration::from_secs(900);
    })
    .await;
    let is_isolated = || cluster.node(0).local().cluster.view().is_isolated();
    let client = &mut cluster.connect(0).await;
    eventually("it is stored", async || ask(client, "CL ALL SET token v EX 1800").await == "OK").await;
    eventually("a sleep ends the lease, once there is one", async || {
        for node in &cluster.nodes {
            node.clock.slept_ms.fetch_add(HOUR_MS.unsigned_abs(), Ordering::SeqCst);
        }
        is_isolated()
    })
    .await;
    eventually("the key has expired", async || ask(client, "CL QUORUM GET token").await == "nil").await;
}
