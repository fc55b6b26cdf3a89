//! A read finds a key that only its home holds, although the home is late or nobody has told the coordinator of evictions.

use super::{
    nothing_returns::{KEYS, OFTEN, each, prepare, start},
    sole_copies::{fill_and_evict, start_deaf_gateway},
};
use crate::support::{
    child::diagnosed,
    cluster::{TestCluster, eventually, owners},
    relay::{self, Fate},
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

const HOME: usize = 2;
const WITHOUT_HOME: &str = "shoal_misses_without_home_total";

/// Returns a cluster, the milliseconds by which requests reach [`HOME`] late, and the hash tag of some keys with that home.
async fn with_relay() -> (TestCluster, Arc<AtomicU64>, String) {
    let (mut cluster, delay) = (prepare(OFTEN), Arc::new(AtomicU64::new(0)));
    let millis = delay.clone();
    let fate = move |_, _: &[u8]| match millis.load(Relaxed) {
        0 => Fate::Passed,
        millis => Fate::Delayed(Duration::from_millis(millis)),
    };
    relay::install(&mut cluster.nodes[HOME].config, fate).await;
    let cluster = start(cluster).await;
    let (members, mut number) = (Vec::from_iter(cluster.nodes.iter().map(|node| node.config.listen)), 0);
    while owners(&members, &number.to_string()).await[0] != HOME {
        number += 1;
    }
    (cluster, delay, format!("{{{number}}}"))
}

/// A busy machine may add so much to the delay that a read gives up, so some turn has to succeed and not each.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_wait_for_a_late_home() {
    let (cluster, delay, tag) = with_relay().await;
    fill_and_evict(&cluster, &[0, 1], &format!("SET {tag}s# v; HSET {tag}h# f v"), "OK; 1").await;
    delay.store(80, Relaxed);
    let reads = format!("GET {tag}s#; EXISTS {tag}s#; HGET {tag}h# f");
    eventually("all reads at ONE hit", async || {
        each(&cluster, (0, "ONE"), 2, &reads).await == ["v; 1; v"; 2]
    })
    .await;
    let read = format!("GET {tag}s#");
    eventually("all reads at QUORUM hit", async || each(&cluster, (0, "QUORUM"), 2, &read).await == ["v"; 2])
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_miss_without_its_home_is_counted_and_diagnosed() {
    let (cluster, delay, tag) = with_relay().await;
    fill_and_evict(&cluster, &[0, 1], &format!("SET {tag}# v"), "OK").await;
    let read = format!("GET {tag}#");
    eventually("enough misses are counted", async || {
        delay.store(1_000, Relaxed);
        each(&cluster, (0, "ONE"), 50, &read).await;
        delay.store(0, Relaxed);
        cluster.metric(0, WITHOUT_HOME) >= 50
    })
    .await;
    let home = format!("last from {}", cluster.node(HOME).local().cluster.me().node_id);
    diagnosed(cluster.nodes[0].config.listen.grpc, &home, "processor quota").await;
}

/// Its first miss tells a gateway of evictions, so each command gets a start of its own.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_that_nobody_can_dial_finds_keys_from_its_start() {
    let (mut cluster, _, tag) = with_relay().await;
    let _deaf = start_deaf_gateway(&mut cluster).await;
    fill_and_evict(&cluster, &[0, 1], &format!("SET {tag}a# v; SET {tag}b# v; SET {tag}c# v"), "OK; OK; OK")
        .await;
    for (level, command, reply) in [
        ("ONE", format!("COPY {tag}a# copy#"), "1"),
        ("QUORUM", format!("GET {tag}b#"), "v"),
        ("QUORUM", format!("EXPIRE {tag}c# 1000"), "1"),
    ] {
        assert_eq!(each(&cluster, (3, level), KEYS, &command).await, [reply; KEYS], "{command}");
        cluster.kill_node(3).await;
        cluster.start_node(3).await;
        cluster.wait_ready().await;
    }
}
