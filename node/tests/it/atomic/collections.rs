//! Hashes, sets, sorted sets and lists over RESP, on real nodes.

use crate::support::cluster::{TestCluster, ask, eventually};
use futures::future::join_all;
use redis::aio::MultiplexedConnection;
use shoal_proto::types::{Entry, Key, Vnode};
use std::time::Duration;

async fn number(client: &MultiplexedConnection, line: &str) -> i64 {
    ask(client, line).await.unwrap()
}

/// The node's own copy of the key `large`.
fn copy(cluster: &TestCluster, node: usize) -> Option<(Vnode, Key, Entry)> {
    let (local, key) = (cluster.node(node).local(), Key::new("large").unwrap());
    let vnode = local.cluster.view().vnode_of(key.as_bytes())?;
    local.store.peek(vnode, &key, local.now()).map(|entry| (vnode, key, entry))
}

async fn three_equal_copies(cluster: &TestCluster) {
    eventually("all owners hold the same hash", async || {
        let copies: Vec<_> = (0..4).filter_map(|node| copy(cluster, node)).collect();
        copies.len() == 3 && copies.iter().all(|copy| *copy == copies[0])
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_hash_keeps_every_edit_through_lost_copies_and_restarts() {
    let mut cluster = TestCluster::prepare(4, |config| config.request_timeout = Duration::from_secs(20));
    for node in 0..4 {
        cluster.nodes[node].snapshot = Some(Default::default());
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    let clients = join_all((0..4).map(|node| cluster.connect(node))).await;
    let fields: String = (0..999).map(|n| format!(" field:{n} {n}")).collect();
    assert_eq!(number(&clients[0], &format!("HSET large{fields}")).await, 999);
    three_equal_copies(&cluster).await;
    let owners: Vec<_> = (0..4).filter(|node| copy(&cluster, *node).is_some()).collect();
    for owner in &owners {
        let (vnode, key, entry) = copy(&cluster, *owner).unwrap();
        cluster.node(*owner).local().store.forget(vnode, &key, entry.rank().tag);
        join_all(clients.iter().map(|client| number(client, "HINCRBY large count 1"))).await;
        number(&clients[*owner], "HINCRBY large count 1").await;
        three_equal_copies(&cluster).await;
    }
    cluster.kill_node(owners[0]).await;
    cluster.start_node(owners[0]).await;
    cluster.wait_known().await;
    three_equal_copies(&cluster).await;
    for node in 0..4 {
        cluster.stop_node(node).await;
    }
    for node in 0..4 {
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    for client in join_all((0..4).map(|node| cluster.connect(node))).await {
        for level in ["ONE", "QUORUM", "ALL", "LINEARIZABLE"] {
            assert_eq!(number(&client, &format!("CL {level} HGET large count")).await, 15);
            assert_eq!(number(&client, &format!("CL {level} HLEN large")).await, 1000);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn types_stay_apart_and_commands_cross_slots() {
    let cluster = TestCluster::start(1).await;
    let client = cluster.connect(0).await;
    for line in [
        "SET text 1",
        "SADD a 1 2 3",
        "SADD b 3 4",
        "HSET old user 7",
        "EXPIRE old 900",
        "RENAME old new",
        "EVAL redis.call('set','{marker}old','') 1 marker",
        "RENAME {marker}old moved",
        "HSETEX brief EX 900 FIELDS 1 f 1",
    ] {
        ask::<()>(&client, line).await.unwrap();
    }
    for line in [
        "GET a",
        "CL QUORUM GET a",
        "GETEX a EX 9",
        "STRLEN a",
        "BITCOUNT a",
        "INCR a",
        "GETDEL a",
        "HGET a 1",
        "HGET text f",
        "LPUSH text 1",
        "SUNION a text",
    ] {
        assert_eq!(ask::<()>(&client, line).await.unwrap_err().code(), Some("WRONGTYPE"), "{line}");
    }
    for line in ["RENAME text other", "RPOPLPUSH a b"] {
        assert_eq!(ask::<()>(&client, line).await.unwrap_err().code(), Some("CROSSSLOT"), "{line}");
    }
    assert_eq!(ask(&client, "MGET a text").await, Ok((None::<i64>, 1)));
    for (line, expected) in [
        ("TTL a", -1),
        ("HGET new user", 7),
        ("PERSIST new", 1),
        ("EXISTS old", 0),
        ("SUNIONSTORE text a b", 4),
        ("SMOVE a b 1", 1),
        ("SINTERCARD 2 text b", 3),
        ("SCARD a", 2),
        ("TTL brief", -1),
    ] {
        assert_eq!(number(&client, line).await, expected, "{line}");
    }
    let (mut cursor, mut hashes) = (None, Vec::new());
    while cursor != Some(0) {
        let page: Vec<String>;
        (cursor, page) =
            ask(&client, &format!("SCAN {} TYPE hash MATCH *e*", cursor.unwrap_or(0_u64))).await.unwrap();
        hashes.extend(page);
    }
    hashes.sort();
    assert_eq!(hashes, ["brief", "new"]);
    ask::<()>(&client, "HPEXPIRE brief 20 FIELDS 1 f").await.unwrap();
    eventually("a hash ends with its last field", async || number(&client, "EXISTS brief").await == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_edits_that_small_ones_overtake_reach_every_owner_without_anti_entropy() {
    let cluster = TestCluster::start_with(3, |config| {
        (config.request_timeout, config.settle_step) = (Duration::from_secs(20), Duration::from_secs(600));
    })
    .await;
    let (client, item) = (cluster.connect(0).await, "x".repeat(500_000));
    for list in 0..40 {
        let push = format!("RPUSH {{tag}}{list} {item}");
        tokio::join!(number(&client, &push), async {
            for _ in 0..3 {
                number(&client, "INCR {tag}count").await;
            }
        });
    }
    eventually("every owner holds every key", async || {
        (0..3).all(|node| cluster.info(node).stats().entries == 41)
    })
    .await;
}
