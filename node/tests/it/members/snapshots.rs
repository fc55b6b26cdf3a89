//! Nodes that stop in order leave their memory to their next start.

use crate::support::{
    cluster::{TestCluster, ask, at, eventually},
    relay::{self, Fate},
};
use redis::aio::MultiplexedConnection;
use shoal_membership::env::SnapshotFile as _;
use shoal_node::{config::NodeConfig, store::EvictionPolicy};
use shoal_proto::types::Consistency;
use std::time::Duration;
use tokio::time::Instant;

async fn start(change: impl Fn(&mut NodeConfig)) -> TestCluster {
    start_prepared(TestCluster::prepare(3, change)).await
}

async fn start_prepared(mut cluster: TestCluster) -> TestCluster {
    for i in 0..3 {
        cluster.nodes[i].snapshot = Some(Default::default());
        cluster.start_node(i).await;
    }
    cluster.wait_ready().await;
    cluster
}

async fn set(client: &mut MultiplexedConnection, key: &str, value: usize) {
    let () = at(Consistency::Quorum, "SET").arg(key).arg(value).query_async(client).await.unwrap();
}

async fn get(client: &mut MultiplexedConnection, key: &str) -> Option<usize> {
    at(Consistency::Quorum, "GET").arg(key).query_async(client).await.unwrap()
}

fn generations(cluster: &TestCluster) -> Vec<u64> {
    (0..3).map(|i| cluster.node(i).local().cluster.me().generation).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_whole_cluster_stops_and_goes_on_with_everything() {
    let mut cluster = start(|_| ()).await;
    let mut client = cluster.connect(0).await;
    for n in 0..300 {
        set(&mut client, &format!("k{n}"), n).await;
    }
    let () = redis::cmd("PEXPIRE").arg("k7").arg(3_600_000).query_async(&mut client).await.unwrap();
    let before = generations(&cluster);
    cluster.stop_node(2).await;
    // Two of three owners know of these.
    let () = at(Consistency::Quorum, "DEL").arg("k8").query_async(&mut client).await.unwrap();
    set(&mut client, "k9", 1_000).await;
    cluster.stop_node(1).await;
    cluster.stop_node(0).await;

    for i in 0..3 {
        cluster.start_node(i).await;
    }
    cluster.wait_ready().await;
    assert_eq!(generations(&cluster), before, "to the others they have merely slept");
    for i in 0..3 {
        let mut client = cluster.connect(i).await;
        for n in 0..300 {
            let expected = match n {
                8 => None,
                9 => Some(1_000),
                n => Some(n),
            };
            assert_eq!(get(&mut client, &format!("k{n}")).await, expected, "k{n} through {i}");
        }
        let left: i64 = redis::cmd("PTTL").arg("k7").query_async(&mut client).await.unwrap();
        assert!((3_000_000..3_600_000).contains(&left), "{left}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_returns_copies_only_what_it_has_missed_and_is_read_last_until_then() {
    let mut cluster = start(|config| {
        config.hint_window = Duration::ZERO;
        // On a busy machine both others may be silent for `read_patience`. The next test covers that case.
        config.read_patience = config.request_timeout;
    })
    .await;
    let client = cluster.connect(0).await;
    let pairs = |count, value| String::from_iter((0..count).map(|n| format!(" k{n} {value}")));
    ask::<()>(&client, &format!("CL ALL MSET{}", pairs(300, "old"))).await.unwrap();
    cluster.stop_node(2).await;
    ask::<()>(&client, &format!("CL QUORUM MSET{}", pairs(100, "new"))).await.unwrap();
    cluster.start_node(2).await;
    let own = cluster.connect(2).await;
    let keys = String::from_iter((0..100).map(|n| format!(" k{n}")));
    assert_eq!(ask(&own, &format!("CL ONE MGET{keys}")).await, Ok(vec!["new".to_owned(); 100]));
    cluster.wait_ready().await;
    assert_eq!(cluster.held(2), cluster.held(0));
    assert!(cluster.metric(2, "shoal_rebuild_entries_total") <= 100);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_returns_answers_with_its_old_copy_only_after_read_patience() {
    const MISSED: &str = "a-missed-value";
    let mut cluster = TestCluster::prepare(3, |config| config.hint_window = Duration::ZERO);
    // Node 2 can neither copy this value nor read it from the others.
    let answers = |_, bytes: &[u8]| match bytes.windows(MISSED.len()).any(|it| it == MISSED.as_bytes()) {
        true => Fate::Lost,
        false => Fate::Passed,
    };
    for node in &mut cluster.nodes[..2] {
        relay::install_both_ways(&mut node.config, |_, _: &[u8]| Fate::Passed, answers).await;
    }
    let mut cluster = start_prepared(cluster).await;
    let client = cluster.connect(0).await;
    ask::<()>(&client, "CL ALL SET k old").await.unwrap();
    cluster.stop_node(2).await;
    ask::<()>(&client, &format!("CL QUORUM SET k {MISSED}")).await.unwrap();
    cluster.start_node(2).await;
    let own = cluster.connect(2).await;
    // Its links learn their usual round trip.
    for _ in 0..50 {
        eventually("all owners answer", async || ask::<()>(&own, "CL ALL GET other").await.is_ok()).await;
    }

    let began = Instant::now();
    assert_eq!(ask(&own, "CL ONE GET k").await, Ok("old".to_owned()));
    let waited = began.elapsed();
    // On a very slow machine it may have given up on catching up.
    assert!(
        waited >= cluster.nodes[2].config.read_patience || cluster.info(2).is_ready(),
        "after {waited:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_is_good_for_one_start_and_a_damaged_one_for_none() {
    let mut cluster = start(|_| ()).await;
    let mut client = cluster.connect(0).await;
    set(&mut client, "k", 1).await;
    let first = generations(&cluster)[2];
    cluster.stop_node(2).await;
    cluster.start_node(2).await;
    cluster.wait_ready().await;
    assert_eq!(generations(&cluster)[2], first);

    // It dies, and has nothing to go on with.
    cluster.kill_node(2).await;
    cluster.start_node(2).await;
    cluster.wait_ready().await;
    let second = generations(&cluster)[2];
    assert!(second > first);

    cluster.stop_node(2).await;
    let snapshot = cluster.nodes[2].snapshot.clone().unwrap();
    let mut bytes = Vec::new();
    snapshot.open().unwrap().unwrap().read_to_end(&mut bytes).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    snapshot.write(&mut |file| file.write_all(&bytes)).unwrap();
    cluster.start_node(2).await;
    cluster.wait_ready().await;
    assert!(generations(&cluster)[2] > second);
    let mut client = cluster.connect(2).await;
    assert_eq!(get(&mut client, "k").await, Some(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_was_away_for_too_long_does_not_bring_back_what_was_deleted() {
    let mut cluster = start(|config| {
        config.forget_after = Duration::from_secs(2);
        config.settle_step = Duration::from_millis(500);
    })
    .await;
    let mut client = cluster.connect(0).await;
    let () = at(Consistency::All, "SET").arg("k").arg(1).query_async(&mut client).await.unwrap();
    let before = generations(&cluster);
    cluster.stop_node(2).await;
    let () = at(Consistency::Quorum, "DEL").arg("k").query_async(&mut client).await.unwrap();
    let tombstones = |cluster: &TestCluster, i| cluster.info(i).stats().markers;
    assert!(tombstones(&cluster, 0) > 0);
    eventually("the others go on without it, and forget", async || {
        (0..2).all(|i| tombstones(&cluster, i) == 0 && cluster.info(i).status().epoch == 2)
    })
    .await;

    cluster.start_node(2).await;
    eventually("it has begun anew", async || generations(&cluster)[2] > before[2]).await;
    cluster.wait_ready().await;
    for i in 0..3 {
        let mut client = cluster.connect(i).await;
        assert_eq!(get(&mut client, "k").await, None);
        assert!(cluster.held(i).is_empty(), "{i}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_stops_again_before_it_knows_the_time_keeps_its_memory() {
    let mut cluster = start(|config| config.vnodes = 16).await;
    cluster.wait_known().await;
    at(Consistency::All, "SET").arg("k").arg(1).exec_async(&mut cluster.connect(0).await).await.unwrap();
    for i in 0..3 {
        cluster.stop_node(i).await;
    }
    for _ in 0..2 {
        cluster.start_node(0).await;
        assert!(!cluster.node(0).local().time.is_trusted());
        assert_eq!(cluster.held(0).len(), 1);
        cluster.stop_node(0).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_beyond_its_reserve_takes_back_all_that_it_held() {
    let mut cluster = TestCluster::prepare(1, |config| {
        (config.vnodes, config.max_memory) = (16, 8 << 20);
        config.eviction_policy = EvictionPolicy::NoEviction;
    });
    cluster.nodes[0].snapshot = Some(Default::default());
    cluster.start_node(0).await;
    cluster.wait_ready().await;
    crate::members::stops::fill(&mut cluster.connect(0).await, 0..100).await.unwrap();
    // So does a long collection that borrows from a full shard.
    cluster.node(0).local().store.set_max_bytes(2 << 20);
    cluster.nodes[0].config.max_memory = 2 << 20;
    cluster.stop_node(0).await;
    cluster.start_node(0).await;
    assert_eq!(cluster.held(0).len(), 100);
}
