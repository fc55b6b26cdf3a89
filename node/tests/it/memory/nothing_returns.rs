//! What was deleted, popped or changed at a quorum stays so, whatever full nodes evict and whoever is away.

use crate::{
    protocols::databases::{ask, check},
    support::{
        cluster::{TestCluster, eventually, owners},
        ports::free_addresses,
    },
};
use shoal_node::{
    config::NodeConfig,
    store::{EvictionPolicy, MemoryPolicy},
};
use shoal_proto::types::Database;
use std::time::Duration;

pub(super) const NEVER: Duration = Duration::from_secs(3600);
pub(super) const OFTEN: Duration = Duration::from_millis(250);
/// So many tombstones of [long keys](each) take twice their room.
const OVERFLOW: usize = 200;
pub(super) const KEYS: usize = 12;

/// Three small nodes that keep their memory over a stop, and whose hints expire at once.
pub(super) fn prepare(settle_step: Duration) -> TestCluster {
    let mut cluster = TestCluster::prepare(3, |config| {
        let (hint_window, rebuild_patience) = (Duration::from_millis(1), NEVER);
        *config = NodeConfig {
            vnodes: 8,
            max_memory: 2 << 20,
            settle_step,
            hint_window,
            rebuild_patience,
            ..config.clone()
        };
    });
    for node in &mut cluster.nodes {
        node.snapshot = Some(Default::default());
        node.options.memory_policy = Some(MemoryPolicy::AllKeys(EvictionPolicy::Lru));
    }
    cluster
}

pub(super) async fn start(mut cluster: TestCluster) -> TestCluster {
    for i in 0..3 {
        cluster.start_node(i).await;
    }
    wait_linked(&cluster).await;
    cluster
}

pub(super) async fn restart(cluster: &mut TestCluster, i: usize) {
    cluster.start_node(i).await;
    wait_linked(cluster).await;
}

async fn wait_linked(cluster: &TestCluster) {
    cluster.wait_known().await;
    eventually("all links stand", async || (0..3).all(|i| cluster.metric(i, "shoal_peers_up") == 2)).await;
}

/// Runs `commands` `count` times at `level`, and returns the replies. `#` is the number of the run, `+` a kilobyte.
pub(super) async fn each(
    cluster: &TestCluster,
    (node, level): (usize, &str),
    count: usize,
    commands: &str,
) -> Vec<String> {
    let (mut client, commands) = (cluster.connect(node).await, commands.replace('+', &"x".repeat(1000)));
    check(&mut client, &format!("CL {level}"), "OK").await;
    let mut replies = Vec::new();
    for n in 0..count {
        replies.push(ask(&mut client, &commands.replace('#', &n.to_string())).await);
    }
    replies
}

pub(super) async fn check_each(
    cluster: &TestCluster,
    through: (usize, &str),
    count: usize,
    commands: &str,
    replies: &str,
) {
    assert_eq!(each(cluster, through, count, commands).await, vec![replies; count], "{commands}");
}

pub(super) async fn wait_settled(cluster: &TestCluster, nodes: &[usize]) {
    let traces =
        |i: &usize| cluster.metric(*i, "shoal_store_markers") + cluster.metric(*i, "shoal_store_ghosts");
    eventually("tombstones and eviction records are settled", async || nodes.iter().all(|i| traces(i) == 0))
        .await;
}

/// Writes other values until nodes 0 and 1 hold nothing else.
async fn evict_all(cluster: &TestCluster) {
    // The key that was edited last is evicted last.
    let commands = format!("INCR pages; SET page# {}", "+".repeat(50));
    eventually("the small nodes have evicted all keys", async || {
        each(cluster, (0, "ALL"), 60, &commands).await;
        (0..2).all(|i| cluster.held(i).keys().all(|key| key.starts_with(b"page")))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_holds_when_only_the_third_owner_has_the_key() {
    let mut cluster = prepare(OFTEN);
    cluster.nodes[2].config.max_memory = 64 << 20;
    let mut cluster = start(cluster).await;
    let fill = "SADD @set# admin; HSET @hash# f v; SET @string# old; SET @brief# old; SADD @from# admin; SET @lock# old";
    for prefix in ["up", "down"] {
        check_each(&cluster, (0, "ALL"), KEYS, &fill.replace('@', prefix), "1; 1; OK; OK; 1; OK").await;
    }
    eventually("all owners hold all keys", async || (0..3).all(|i| cluster.held(i).len() == 12 * KEYS)).await;
    evict_all(&cluster).await;
    wait_settled(&cluster, &[0, 1]).await;

    let change = "SREM @set# admin; HDEL @hash# f; SET @string# newer XX; PEXPIRE @brief# 999999; SMOVE @from# @to# admin; \
                  EVAL if(redis.call('GET',KEYS[1]))then\tredis.call('DEL',KEYS[1])end 1 @lock#";
    each(&cluster, (0, "QUORUM"), KEYS, &change.replace('@', "up")).await;
    cluster.stop_node(2).await;
    check_each(&cluster, (0, "QUORUM"), KEYS, &change.replace('@', "down"), "0; 0; nil; 0; 0; nil").await;
    restart(&mut cluster, 2).await;
    let gone = "EXISTS upset# uphash# upfrom# uplock#; EXISTS downset# downhash# downstring# downbrief# downfrom# downlock#";
    check_each(&cluster, (2, "QUORUM"), KEYS, gone, "0; 0").await;
    for (read, unchanged) in [("GET upstring#", "old"), ("TTL upbrief#", "-1")] {
        assert!(!each(&cluster, (2, "QUORUM"), KEYS, read).await.contains(&unchanged.into()), "{read}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_an_owner_has_missed_outlasts_a_flood_of_tombstones() {
    let mut cluster = start(prepare(NEVER)).await;
    let fill = "RPUSH queue# job; SET session# old; SET price# old; SET cached# old";
    check_each(&cluster, (2, "ALL"), KEYS, fill, "1; OK; OK; OK").await;
    cluster.stop_node(2).await;
    let change = "LPOP queue#; DEL session#; SET price# new PX 1; DEL cached#; CL ONE SET cached# new PX 1";
    check_each(&cluster, (0, "QUORUM"), KEYS, change, "job; 1; OK; 1; OK").await;
    restart(&mut cluster, 2).await;
    check_each(&cluster, (0, "ALL"), OVERFLOW, "DEL +#", "0").await;
    let read = "LPOP queue#; GET session#; GET price#; GET cached#";
    check_each(&cluster, (2, "QUORUM"), KEYS, read, "nil; nil; nil; nil").await;
}

/// Node 1 misses writes. Node 2 misses deletions and is left behind. Node 0 crashes.
async fn crash_beside_a_member_that_is_left_behind(settle_step: Duration) {
    let mut cluster = start(prepare(settle_step)).await;
    check_each(&cluster, (0, "ALL"), KEYS, "SET session# old", "OK").await;
    cluster.stop_node(1).await;
    check_each(&cluster, (0, "QUORUM"), KEYS, "SET job# new", "OK").await;
    restart(&mut cluster, 1).await;
    cluster.stop_node(2).await;
    let epoch = cluster.metric(0, "shoal_ring_epoch");
    check_each(&cluster, (0, "QUORUM"), KEYS, "DEL session#", "1").await;
    check_each(&cluster, (0, "QUORUM"), OVERFLOW, "DEL +#", "0").await;
    eventually("it is left behind", async || cluster.metric(1, "shoal_ring_epoch") > epoch).await;
    if settle_step == OFTEN {
        wait_settled(&cluster, &[0, 1]).await;
    }
    cluster.kill_node(0).await;
    cluster.start_node(0).await;
    restart(&mut cluster, 2).await;
    check_each(&cluster, (2, "QUORUM"), KEYS, "GET job#; GET session#", "new; nil").await;
    assert!((0..3).all(|i| cluster.metric(i, "shoal_rebuild_lost_vnodes_total") == 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_left_behind_keeps_its_memory_until_the_others_have_settled() {
    crash_beside_a_member_that_is_left_behind(NEVER).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_owner_refills_a_member_once_the_others_have_settled_without_it() {
    crash_beside_a_member_that_is_left_behind(OFTEN).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn living_owners_mend_each_other_while_the_third_is_dead() {
    let mut cluster = prepare(OFTEN);
    cluster.nodes.iter_mut().for_each(|node| node.options.single_slot_databases = vec![Database::default()]);
    let mut cluster = start(cluster).await;
    let order = owners(&Vec::from_iter(cluster.nodes.iter().map(|node| node.config.listen)), "any").await;
    check_each(&cluster, (order[1], "ALL"), 1, "SET deleted v", "OK").await;
    cluster.stop_node(order[1]).await;
    check_each(&cluster, (order[0], "QUORUM"), 1, "DEL deleted; SET written v", "1; OK").await;
    cluster.kill_node(order[0]).await;
    cluster.start_node(order[1]).await;
    eventually("the owner is mended", async || cluster.held(order[1]).into_keys().eq([b"written"])).await;
    eventually("keys are listed", async || {
        each(&cluster, (order[2], "ONE"), 1, "KEYS *").await == ["[written]"]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletions_reach_a_member_that_gossips_but_takes_no_connections() {
    let mut cluster = start(prepare(OFTEN)).await;
    check_each(&cluster, (0, "ALL"), OVERFLOW, "SET +# old", "OK").await;
    cluster.stop_node(2).await;
    cluster.nodes[2].config.listen.grpc = free_addresses().grpc;
    cluster.start_node(2).await;
    check_each(&cluster, (0, "QUORUM"), OVERFLOW, "DEL +#", "1").await;
    wait_settled(&cluster, &[0, 1]).await;
    eventually("no node holds a deleted key", async || (0..3).all(|i| cluster.held(i).is_empty())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_settling_deletions_are_refused_in_the_end_but_a_cache_goes_on() {
    let mut cluster = start(prepare(NEVER)).await;
    cluster.kill_node(2).await;
    check_each(&cluster, (0, "ONE"), 400, "SET ++++++++# v PX 1", "OK").await;
    let replies = each(&cluster, (0, "QUORUM"), 300, "DEL #++++++++").await;
    assert_eq!(replies[100], "0");
    assert!(replies[299].contains("maxmemory"), "{}", replies[299]);
    assert!(each(&cluster, (0, "QUORUM"), 1, "INCR new").await[0].contains("maxmemory"));
    check_each(&cluster, (0, "ONE"), KEYS, "SET page# v; GET page#", "OK; v").await;
    assert!(cluster.metric(0, "shoal_store_bytes") <= cluster.nodes[0].config.max_memory);
}
