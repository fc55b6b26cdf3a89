//! Collections that exceed a message between nodes.

use crate::{
    protocols::databases::check,
    support::cluster::{TestCluster, ask, eventually, owners},
};
use futures::future::join_all;
use redis::aio::MultiplexedConnection;
use shoal_node::{config::NodeConfig, store::EvictionPolicy};
use shoal_proto::types::{Entry, Key, MAX_VALUE_BYTES};
use std::time::Duration;

const ITEM_BYTES: usize = 32 * 1024;
/// They just exceed what one message holds.
pub(crate) const ITEMS: usize = MAX_VALUE_BYTES / ITEM_BYTES + 32;
const TRANSFERRED: &str = "shoal_collection_transfer_bytes_total";

fn patient(config: &mut NodeConfig) {
    config.request_timeout = Duration::from_secs(20);
}

/// The commands that fill a list. Each item begins with its place.
pub(crate) fn pushes(key: &str) -> impl Iterator<Item = redis::Cmd> {
    let item = |place: usize| format!("{place:08}{}", "x".repeat(ITEM_BYTES - 8));
    (0..ITEMS / 32).map(move |part| {
        redis::cmd("RPUSH").arg(key).arg(Vec::from_iter((32 * part..32 * (part + 1)).map(item))).clone()
    })
}

pub(crate) async fn fill(client: &MultiplexedConnection, key: &str) -> redis::RedisResult<()> {
    for push in pushes(key) {
        push.exec_async(&mut client.clone()).await?;
    }
    Ok(())
}

async fn number(client: &MultiplexedConnection, line: &str) -> usize {
    ask(client, line).await.unwrap_or_else(|error| panic!("{line}: {error}"))
}

/// Repeats a command that may meet a transfer. It must do no harm twice.
async fn insist(client: &MultiplexedConnection, line: &str) {
    eventually(line, async || ask::<()>(client, line).await.is_ok()).await;
}

fn copy(cluster: &TestCluster, node: usize, key: &str) -> Option<Entry> {
    let (local, key) = (cluster.node(node).local(), Key::new(key.to_owned()).unwrap());
    local.store.peek(local.cluster.view().vnode_of(key.as_bytes())?, &key, local.now())
}

async fn equal_copies(cluster: &TestCluster, owners: &[usize], key: &str) {
    let versions = || owners.iter().map(|node| copy(cluster, *node, key).map(|entry| entry.version()));
    eventually("all owners hold the same version", async || {
        versions().all(|version| version.is_some() && Some(version) == versions().next())
    })
    .await;
    assert!(owners.iter().all(|node| copy(cluster, *node, key) == copy(cluster, owners[0], key)));
}

/// A cluster with the long list `{q}waiting`, and the owners of that, its leader first.
async fn filled(nodes: usize, change: impl Fn(&mut NodeConfig)) -> (TestCluster, Vec<usize>) {
    let mut cluster = TestCluster::prepare(nodes, patient);
    for node in 0..nodes {
        change(&mut cluster.nodes[node].config);
        cluster.nodes[node].snapshot = Some(Default::default());
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    let owners = owners(&Vec::from_iter(cluster.nodes.iter().map(|node| node.config.listen)), "q").await;
    fill(&cluster.connect(owners[0]).await, "{q}waiting").await.unwrap();
    equal_copies(&cluster, &owners, "{q}waiting").await;
    (cluster, owners)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_list_survives_the_death_of_each_owner_while_jobs_move() {
    let (mut cluster, owners) = filled(3, |_| ()).await;
    let mut moved = 0;
    for dead in owners.iter().copied() {
        let client = cluster.connect((dead + 1) % 3).await;
        cluster.kill_node(dead).await;
        cluster.start_node(dead).await;
        let mut take = async || {
            let item: String = ask(&client, "LMOVE {q}waiting {q}waiting LEFT RIGHT").await.unwrap();
            assert_eq!(item[..8].parse(), Ok(moved % ITEMS));
            moved += 1;
            // A transaction, which a rebuild takes over with its lists.
            insist(&client, "EVAL redis.call('LSET',KEYS[1],0,redis.call('LINDEX',KEYS[1],0))redis.call('SET',KEYS[2],1) 2 {q}waiting {q}beat").await;
        };
        eventually("the owner is rebuilt", async || {
            take().await;
            cluster.info(dead).is_ready()
        })
        .await;
        take().await;
        equal_copies(&cluster, &owners, "{q}waiting").await;
    }
    let items: Vec<String> = ask(&cluster.connect(0).await, "LRANGE {q}waiting 0 -1").await.unwrap();
    let places = items.iter().map(|item| item[..8].parse::<usize>().unwrap());
    assert!(places.eq((0..ITEMS).map(|place| (place + moved) % ITEMS)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_keeps_a_long_list_and_its_owner_fetches_only_the_edits_that_it_has_missed() {
    for hint_window in [Duration::from_secs(600), Duration::ZERO] {
        let settle_step = Duration::from_millis(500);
        let (mut cluster, owners) = filled(3, |config| {
            (config.hint_window, config.settle_step) = (hint_window, settle_step);
        })
        .await;
        let client = cluster.connect(owners[0]).await;
        cluster.stop_node(owners[2]).await;
        for line in ["RPUSH {q}waiting a", "LPOP {q}waiting", "LSET {q}waiting 99 b", "EXPIRE {q}waiting 900"]
        {
            ask::<()>(&client, line).await.unwrap();
        }
        // Anti-entropy waits for longer than a request may take.
        insist(&client, "CONFIG SET request_timeout 500ms").await;
        cluster.start_node(owners[2]).await;
        equal_copies(&cluster, &owners, "{q}waiting").await;
        let fetched = cluster.metric(owners[2], TRANSFERRED) as usize;
        assert!((1..16 * ITEM_BYTES).contains(&fetched), "{fetched}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_no_owner_fetches_a_long_list_only_for_a_command_that_needs_all_of_it() {
    let (cluster, owners) = filled(4, |_| ()).await;
    let outsider = (0..4).find(|node| !owners.contains(node)).unwrap();
    let client = cluster.connect(outsider).await;
    for level in ["ONE", "QUORUM", "ALL", "LINEARIZABLE"] {
        let at = |line: &str| format!("CL {level} {line}");
        assert_eq!(number(&client, &at("EXPIRE {q}waiting 900")).await, 1);
        assert_eq!(number(&client, &at("EXISTS {q}waiting missing")).await, 1);
        assert!((1..=900).contains(&number(&client, "CL QUORUM TTL {q}waiting").await));
        assert_eq!(ask(&client, &at("TYPE {q}waiting")).await, Ok("list".to_owned()));
        assert_eq!(ask::<()>(&client, &at("GET {q}waiting")).await.unwrap_err().code(), Some("WRONGTYPE"));
    }
    assert_eq!(number(&client, "CL QUORUM LLEN {q}waiting").await, ITEMS);
    assert!(number(&client, "MEMORY USAGE {q}waiting").await > ITEMS * ITEM_BYTES);
    assert_eq!(cluster.metric(outsider, TRANSFERRED), 0);
    assert_eq!(number(&client, "CL ALL LLEN {q}waiting").await, ITEMS);
    assert_eq!(ask::<Vec<Vec<u8>>>(&client, "CL ALL LRANGE {q}waiting 0 -1").await.unwrap().len(), ITEMS);
    assert!(cluster.metric(outsider, TRANSFERRED) as usize > ITEMS * ITEM_BYTES);

    // Every other owner has to fetch a copy, since no patch makes it.
    insist(&client, "COPY {q}waiting {q}copy REPLACE").await;
    equal_copies(&cluster, &owners, "{q}copy").await;
    let clients = join_all(owners.iter().map(|node| cluster.connect(*node))).await;
    assert_eq!(join_all(clients.iter().map(|it| number(it, "LLEN {q}copy"))).await, [ITEMS; 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_outgrows_its_shard_until_memory_is_short_and_can_then_be_drained() {
    for policy in [EvictionPolicy::NoEviction, EvictionPolicy::default()] {
        let cluster = TestCluster::start_with(1, |config| {
            patient(config);
            (config.max_memory, config.eviction_policy) = (32 << 20, policy);
        })
        .await;
        let client = cluster.connect(0).await;
        ask::<()>(&client, "SET other 1").await.unwrap();
        fill(&client, "list").await.unwrap();
        fill(&client, "list").await.unwrap();
        assert_eq!(fill(&client, "list").await.unwrap_err().code(), Some("OOM"));
        let len = number(&client, "LLEN list").await;
        assert!(len >= 2 * ITEMS && len.is_multiple_of(32), "{len}");
        assert_eq!(number(&client, "GET other").await, 1);
        ask::<()>(&client, "LTRIM list 0 0").await.unwrap();
        eventually("its memory serves another key", async || {
            ask::<()>(&client, "DEL next").await.unwrap();
            fill(&client, "next").await.and(fill(&client, "next").await).is_ok()
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rename_moves_no_elements_and_needs_no_room_for_a_copy() {
    for (nodes, policy) in
        [(3, EvictionPolicy::NoEviction), (3, EvictionPolicy::default()), (1, EvictionPolicy::NoEviction)]
    {
        let cluster = TestCluster::start_with(nodes, |config| {
            patient(config);
            (config.max_memory, config.eviction_policy) = (32 << 20, policy);
        })
        .await;
        let (mut client, all) = (cluster.connect(0).await, Vec::from_iter(0..nodes));
        for _ in 0..2 {
            fill(&client, "{q}z").await.unwrap();
        }
        equal_copies(&cluster, &all, "{q}z").await;
        let fetched = || all.iter().map(|node| cluster.metric(*node, TRANSFERRED)).sum::<u64>();
        let before = fetched();
        for (commands, replies, key) in [
            ("RENAME {q}z {q}a", "OK", "{q}a"),
            (
                "MULTI; LPOP {q}a 0; LSET {q}a 0 x; RENAME {q}a {q}m; SET {q}a 1; EXEC",
                "OK; QUEUED; QUEUED; QUEUED; QUEUED; [[] OK OK OK]",
                "{q}m",
            ),
            ("RENAME {q}m {q}a", "OK", "{q}a"),
        ] {
            check(&mut client, commands, replies).await;
            equal_copies(&cluster, &all, key).await;
        }
        assert_eq!(fetched(), before);
        check(&mut client, "LLEN {q}a; LINDEX {q}a 0; EXISTS {q}z {q}m", &format!("{}; x; 0", 2 * ITEMS))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_member_moves_between_long_sets_of_different_slots() {
    let cluster = TestCluster::start_with(4, patient).await;
    let mut client = cluster.connect(0).await;
    for key in ["todo", "done"] {
        for part in 0..10 {
            let members = (0..32).map(|n| format!("{part}:{n}{}", "x".repeat(ITEM_BYTES)));
            redis::cmd("SADD").arg(key).arg(Vec::from_iter(members)).exec_async(&mut client).await.unwrap();
        }
    }
    check(&mut client, "SADD todo a b; SMOVE todo done a; SMOVE todo done a; SMOVE todo new b", "2; 1; 0; 1")
        .await;
    let counts = "CL QUORUM; SCARD todo; SCARD done; SISMEMBER done a; SMEMBERS new";
    check(&mut client, counts, "OK; 320; 321; 1; [b]").await;
}
