//! A value that only one owner holds is found by every observer, and stays gone once a client has removed it.

use super::nothing_returns::{KEYS, NEVER, OFTEN, check_each, each, prepare, restart, start, wait_settled};
use crate::{
    members::recovery::shoal,
    support::cluster::{TestCluster, ask, eventually, owners},
};
use shoal_node::store::{EvictionPolicy, MemoryPolicy};
use shoal_proto::types::{Database, Vnode};
use std::{collections::BTreeSet, net::TcpListener};

/// Runs `commands`, and leaves their keys on node 2 alone. The others have no trace of them.
pub(super) async fn left_on_one_owner(cluster: TestCluster, commands: &str, replies: &str) -> TestCluster {
    let cluster = start(cluster).await;
    fill_and_evict(&cluster, &[0, 1], commands, replies).await;
    cluster
}

pub(super) async fn fill_and_evict(cluster: &TestCluster, evicting: &[usize], commands: &str, replies: &str) {
    check_each(cluster, (0, "ALL"), KEYS, commands, replies).await;
    let count = KEYS * replies.split("; ").count();
    eventually("all owners hold all keys", async || (0..3).all(|i| cluster.held(i).len() == count)).await;
    for i in evicting {
        evict_all(cluster, *i).await;
    }
    wait_settled(cluster, evicting).await;
}

/// Starts node 3 as a gateway that no announcement reaches: the members dial the returned socket instead.
pub(super) async fn start_deaf_gateway(cluster: &mut TestCluster) -> TcpListener {
    let deaf = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut gateway = prepare(OFTEN).nodes.remove(0);
    gateway.config.seeds.clone_from(&cluster.nodes[0].config.seeds);
    gateway.config.advertise.grpc = deaf.local_addr().unwrap().to_string();
    gateway.options = cluster.nodes[0].options.clone();
    cluster.nodes.push(gateway);
    cluster.start_node(3).await;
    cluster.wait_ready().await;
    eventually("it reaches all members", async || cluster.metric(3, "shoal_peers_up") == 3).await;
    deaf
}

pub(super) async fn evict_all(cluster: &TestCluster, node: usize) {
    let store = &cluster.node(node).local().store;
    store.set_max_bytes(1);
    eventually("the owner has evicted all values", async || cluster.held(node).is_empty()).await;
    store.set_max_bytes(cluster.nodes[node].config.max_memory);
}

pub(super) async fn scan(cluster: &TestCluster, node: usize, pattern: &str) -> BTreeSet<String> {
    let (client, mut cursor, mut keys) = (cluster.connect(node).await, 0_u64, BTreeSet::new());
    loop {
        let page: Vec<String>;
        (cursor, page) = ask(&client, &format!("SCAN {cursor} MATCH {pattern} COUNT 7")).await.unwrap();
        assert!(page.into_iter().all(|key| keys.insert(key)), "a key is listed twice");
        if cursor == 0 {
            return keys;
        }
    }
}

pub(super) fn held(cluster: &TestCluster, node: usize, prefix: &str) -> usize {
    cluster.held(node).keys().filter(|key| key.starts_with(prefix.as_bytes())).count()
}

/// The exit code of a backup, and how many keys that begin with `sole` its file has.
async fn backup(cluster: &TestCluster) -> (Option<i32>, usize) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("all.rdb");
    let code = shoal(cluster, &format!("backup {}", file.display())).await.code;
    (code, String::from_utf8_lossy(&std::fs::read(file).unwrap()).matches("sole").count())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn listings_and_backups_find_them_after_all_nodes_have_restarted() {
    let mut cluster = left_on_one_owner(prepare(OFTEN), "SET sole# v", "OK").await;
    for i in 0..3 {
        cluster.stop_node(i).await;
    }
    let cluster = start(cluster).await;
    for i in 0..3 {
        assert_eq!(scan(&cluster, i, "sole*").await.len(), KEYS);
    }
    let client = cluster.connect(0).await;
    let slot: u16 = ask(&client, "CLUSTER KEYSLOT sole1").await.unwrap();
    let keys: Vec<String> = ask(&client, &format!("CLUSTER GETKEYSINSLOT {slot} 9")).await.unwrap();
    assert!(keys.contains(&"sole1".into()));
    assert_eq!(backup(&cluster).await, (Some(0), KEYS));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_counts_as_no_use_of_them() {
    let cluster = left_on_one_owner(prepare(OFTEN), "SET sole# v", "OK").await;
    let hits = || cluster.node(2).local().store.stats().hits;
    let before = hits();
    assert_eq!(backup(&cluster).await, (Some(0), KEYS));
    assert_eq!(hits(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn listings_and_backups_find_them_after_a_change_to_noeviction() {
    let mut cluster = left_on_one_owner(prepare(OFTEN), "SET sole# v", "OK").await;
    let policy = MemoryPolicy::AllKeys(EvictionPolicy::NoEviction);
    cluster.nodes.iter_mut().for_each(|node| node.options.memory_policy = Some(policy));
    // The second start loads snapshots that were written under the new policy.
    for _ in 0..2 {
        for i in 0..3 {
            cluster.stop_node(i).await;
        }
        cluster = start(cluster).await;
        assert_eq!(scan(&cluster, 0, "sole*").await.len(), KEYS);
        assert_eq!(backup(&cluster).await, (Some(0), KEYS));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_slot_database_lists_them_whoever_leads_it() {
    let mut cluster = prepare(OFTEN);
    cluster.nodes.iter_mut().for_each(|node| node.options.single_slot_databases = vec![Database::default()]);
    let cluster = left_on_one_owner(cluster, "SET sole# v", "OK").await;
    assert_eq!(scan(&cluster, 0, "sole*").await.len(), KEYS);
    assert_eq!(ask::<Vec<String>>(&cluster.connect(1).await, "KEYS sole*").await.unwrap().len(), KEYS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_starts_lists_them_in_a_single_slot_database_without_an_announcement() {
    let mut cluster = prepare(OFTEN);
    cluster.nodes.iter_mut().for_each(|node| node.options.single_slot_databases = vec![Database::default()]);
    let mut cluster = start(cluster).await;
    let members = Vec::from_iter(cluster.nodes.iter().map(|node| node.config.listen));
    fill_and_evict(&cluster, &owners(&members, "sole0").await[..2], "SET sole# v", "OK").await;
    let _deaf = start_deaf_gateway(&mut cluster).await;
    assert_eq!(ask::<Vec<String>>(&cluster.connect(3).await, "KEYS sole*").await.unwrap().len(), KEYS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_starts_finds_them_without_an_announcement() {
    let mut cluster = left_on_one_owner(prepare(OFTEN), "SET source# v", "OK").await;
    let _deaf = start_deaf_gateway(&mut cluster).await;
    check_each(&cluster, (3, "ONE"), KEYS, "COPY source# copy#", "1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_at_quorum_find_them_whoever_is_their_home() {
    let cluster = left_on_one_owner(prepare(OFTEN), "SET sole# v", "OK").await;
    check_each(&cluster, (0, "QUORUM"), KEYS, "GET sole#", "v").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edits_build_on_them() {
    let fill = "HSET hash# a 1; SET count# 5; SADD source# a";
    let cluster = left_on_one_owner(prepare(OFTEN), fill, "1; OK; 1").await;
    let edits = "HINCRBY hash# a 1; INCR count#; SUNIONSTORE union# source#";
    check_each(&cluster, (0, "QUORUM"), KEYS, edits, "2; 6; 1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_returns_with_all_but_those_that_were_cleared_in_its_absence() {
    let fill = "SET listed# v; SET expired# v; SET sole# v";
    let mut cluster = left_on_one_owner(prepare(OFTEN), fill, "OK; OK; OK").await;
    check_each(&cluster, (0, "ALL"), 1, "SET listed-everywhere v", "OK").await;
    cluster.stop_node(2).await;
    assert_eq!(scan(&cluster, 0, "listed*").await.len(), 1);
    check_each(&cluster, (0, "ONE"), KEYS, "EXPIRE expired# 1", "0").await;
    assert_eq!(backup(&cluster).await, (Some(1), 0));
    cluster.stop_node(1).await;
    assert_eq!(ask::<()>(&cluster.connect(0).await, "KEYS *").await.unwrap_err().code(), Some("NOQUORUM"));
    cluster.stop_node(0).await;

    let cluster = start(cluster).await;
    check_each(&cluster, (2, "ALL"), KEYS / 2, "GET listed#; GET expired#", "nil; nil").await;
    eventually("the unread ones are evicted too", async || held(&cluster, 2, "listed") == 1).await;
    assert_eq!(held(&cluster, 2, "sole"), KEYS);
    assert_eq!(cluster.metric(2, "shoal_evicted_in_doubt_total"), KEYS as u64);
}

/// Writes at ONE until nodes 0 and 1 have evicted all earlier values, and have dropped their eviction records.
async fn forget_all(cluster: &TestCluster, name: &str) {
    let dropped = |i| cluster.metric(i, "shoal_store_ghosts_dropped_total");
    let (mut client, mut next, value) = (cluster.connect(0).await, 0.., vec![b'x'; 1_000]);
    let mut write = async || {
        let mut pipeline = redis::pipe();
        next.by_ref().take(500).for_each(|n| _ = pipeline.set(format!("{name}{n}"), &value));
        pipeline.exec_async(&mut client).await.unwrap();
    };
    while (0..2).any(|i| held(cluster, i, "sole") > 0) {
        write().await;
    }
    let goals = [0, 1].map(|i| dropped(i) + 2 * cluster.metric(i, "shoal_store_ghosts"));
    while (0..2).any(|i| dropped(i) <= goals[i]) {
        write().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_holds_although_the_others_have_forgotten_the_versions_of_its_key() {
    let mut cluster = prepare(NEVER);
    cluster.nodes[2].config.max_memory = 256 << 20;
    let mut cluster = start(cluster).await;
    check_each(&cluster, (2, "ONE"), KEYS, "SET sole-removed# old", "OK").await;
    forget_all(&cluster, "first").await;
    cluster.stop_node(2).await;
    each(&cluster, (0, "QUORUM"), KEYS, "GETDEL sole-removed#").await;
    restart(&mut cluster, 2).await;
    check_each(&cluster, (2, "ALL"), KEYS, "GET sole-removed#", "nil").await;

    check_each(&cluster, (2, "ONE"), KEYS, "SET sole-replaced# old", "OK").await;
    cluster.stop_node(2).await;
    eventually("it counts as down", async || {
        (0..2).all(|i| cluster.node(i).local().cluster.view().living().len() == 2)
    })
    .await;
    check_each(&cluster, (0, "ONE"), KEYS, "SET sole-replaced# new", "OK").await;
    forget_all(&cluster, "second").await;
    restart(&mut cluster, 2).await;
    assert!(!each(&cluster, (2, "ALL"), KEYS, "GET sole-replaced#").await.contains(&"old".into()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_holds_although_the_others_evict_it_just_after_the_return_of_an_owner_that_missed_it() {
    let mut cluster = prepare(NEVER);
    cluster.nodes[2].config.max_memory = 256 << 20;
    let mut cluster = start(cluster).await;
    check_each(&cluster, (2, "ONE"), KEYS, "SET sole-replaced# old; SET sole-kept# v", "OK; OK").await;
    forget_all(&cluster, "first").await;
    cluster.stop_node(2).await;
    eventually("it counts as down", async || {
        (0..2).all(|i| cluster.node(i).local().cluster.view().living().len() == 2)
    })
    .await;
    check_each(&cluster, (0, "ONE"), KEYS, "SET sole-replaced# new", "OK").await;
    eventually("the hints have expired", async || cluster.info(0).stats().hints == 0).await;
    restart(&mut cluster, 2).await;
    forget_all(&cluster, "second").await;
    assert!(!each(&cluster, (2, "ALL"), KEYS, "GET sole-replaced#").await.contains(&"old".into()));
    assert_eq!(held(&cluster, 2, "sole-kept"), KEYS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_owners_that_have_gone_on_without_each_other_keep_what_both_hold() {
    let mut cluster = TestCluster::prepare(2, |config| (config.vnodes, config.replicas) = (8, 2));
    for i in 0..2 {
        cluster.nodes[i].snapshot = Some(Default::default());
        cluster.start_node(i).await;
    }
    cluster.wait_known().await;
    check_each(&cluster, (0, "ALL"), KEYS, "SET sole[#] v", "OK").await;
    evict_all(&cluster, 0).await;
    check_each(&cluster, (0, "ALL"), KEYS, "SET both# v", "OK").await;
    cluster.stop_node(1).await;
    eventually("its link is down", async || cluster.metric(0, "shoal_peers_up") == 0).await;
    check_each(&cluster, (0, "ONE"), 2, "EXPIRE sole[#] 1", "0").await;
    assert_eq!(scan(&cluster, 0, "both*").await.len(), KEYS);
    // What the other half of a split would have left for this owner.
    (0..8).for_each(|it| cluster.node(0).local().store.doubt(Vnode(it), Some(Box::new(|_, _, _| true))));
    cluster.start_node(1).await;
    let local = cluster.node(1).local();
    let is_in_doubt = |vnode| {
        local
            .store
            .hashes(vnode, None, 99)
            .into_iter()
            .any(|it| local.store.revision(vnode, it).is_some_and(|it| it.1))
    };
    eventually("its doubts are resolved", async || {
        held(&cluster, 1, "sole") == KEYS - 2 && !(0..8).map(Vnode).any(is_in_doubt)
    })
    .await;
    assert_eq!(held(&cluster, 1, "both"), KEYS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_expiry_finds_an_edit_that_other_owners_have_just_evicted() {
    // The gateway does not know that owners evict. It is misled only if the owner of the value answers last.
    let count = 10 * KEYS;
    for (coordinator, evicting) in [(0, 0..1), (3, 0..2)] {
        let mut cluster = start(prepare(NEVER)).await;
        let _deaf = start_deaf_gateway(&mut cluster).await;
        check_each(&cluster, (0, "ALL"), count, "HSET hash# a 1", "1").await;
        eventually("all owners hold all keys", async || (0..3).all(|i| cluster.held(i).len() == count)).await;
        for i in evicting {
            evict_all(&cluster, i).await;
        }
        check_each(&cluster, (coordinator, "ONE"), count, "EXPIRE hash# 3600", "1").await;
    }
}
