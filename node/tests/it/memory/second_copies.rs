//! A full cluster with default settings keeps its popular keys, its locks and what a quorum has written.

use crate::{
    members::recovery::shoal,
    support::{
        cluster::{TestCluster, ask, eventually},
        raw::http_get,
    },
};
use redis::Value;
use shoal_node::store::{EvictionPolicy, MemoryPolicy};
use shoal_proto::types::Key;

/// A node has room for about so many values of a [`flood`].
const VALUES: usize = 240;
const POPULAR: usize = 20;

async fn start(policy: EvictionPolicy) -> TestCluster {
    start_with(policy, false).await
}

async fn start_with(policy: EvictionPolicy, has_snapshots: bool) -> TestCluster {
    let mut cluster = TestCluster::prepare(3, |config| (config.vnodes, config.max_memory) = (16, 2 << 20));
    for i in 0..3 {
        cluster.nodes[i].options.memory_policy = Some(MemoryPolicy::AllKeys(policy));
        cluster.nodes[i].snapshot = has_snapshots.then(Default::default);
        cluster.start_node(i).await;
    }
    wait_linked(&cluster).await;
    cluster
}

async fn wait_linked(cluster: &TestCluster) {
    cluster.wait_known().await;
    eventually("all links stand", async || (0..3).all(|i| cluster.metric(i, "shoal_peers_up") == 2)).await;
}

/// Sends a command `count` times through `node`, with its number for `#`. Returns how many replies are not nil.
async fn each(cluster: &TestCluster, node: usize, count: usize, command: &str) -> usize {
    let (client, mut found) = (cluster.connect(node).await, 0);
    for n in 0..count {
        let reply: Value = ask(&client, &command.replace('#', &n.to_string())).await.unwrap();
        found += usize::from(reply != Value::Nil);
    }
    found
}

async fn flood(cluster: &TestCluster, name: &str, count: usize) {
    let (mut client, value) = (cluster.connect(0).await, vec![b'x'; 7_000]);
    for n in 0..count {
        redis::cmd("SET").arg(format!("{name}:{n}")).arg(&value).exec_async(&mut client).await.unwrap();
    }
}

/// How many of the first `count` keys of this `name` have exactly so many copies.
fn with_copies(cluster: &TestCluster, name: &str, count: usize, copies: usize) -> usize {
    let held = [0, 1, 2].map(|i| cluster.held(i));
    let holders = |n| held.iter().filter(|held| held.contains_key(format!("{name}:{n}").as_bytes())).count();
    (0..count).filter(|n| holders(*n) == copies).count()
}

/// Leaves one copy of each key `page:N`, on its home.
async fn leave_sole_copies(cluster: &TestCluster) {
    each(cluster, 0, POPULAR, "SET page:# value").await;
    flood(cluster, "cold", 3 * VALUES / 2).await;
    eventually("extra copies are evicted", async || with_copies(cluster, "page", POPULAR, 1) == POPULAR)
        .await;
}

async fn make_popular(cluster: &TestCluster) {
    eventually("each popular key has a second copy", async || {
        each(cluster, 0, POPULAR, "GET page:#").await == POPULAR
            && with_copies(cluster, "page", POPULAR, 1) == 0
    })
    .await;
}

#[tokio::test]
async fn popular_keys_get_their_second_copies_back_and_outlive_two_deaths() {
    let mut cluster = start(EvictionPolicy::WTinyLfu).await;
    leave_sole_copies(&cluster).await;
    let client = cluster.connect(0).await;
    eventually("a scan finds the sole copies of all owners", async || {
        ask::<Vec<String>>(&client, "KEYS page:*").await.unwrap().len() == POPULAR
    })
    .await;
    make_popular(&cluster).await;
    assert!((0..3).map(|i| cluster.metric(i, "shoal_refetched_values_total")).sum::<u64>() >= POPULAR as u64);
    cluster.kill_node(0).await;
    let pages = |i| cluster.held(i).keys().filter(|key| key.starts_with(b"page:")).count();
    eventually("the survivors copy them without a read", async || [1, 2].map(pages) == [POPULAR; 2]).await;
    cluster.kill_node(1).await;
    assert_eq!(each(&cluster, 2, POPULAR, "GET page:#").await, POPULAR);
}

/// Runs each command for a few keys of its name, and waits until a full cache has left them so many copies. Returns the
/// number that follows the name in those keys.
async fn expect_copies(cluster: &TestCluster, rows: &[(&str, &str, usize)]) -> usize {
    const KEYS: usize = 3;
    let mut turn = 0;
    // On a busy machine an owner may stand in for another and keep its copies, so each turn has new keys.
    eventually("only the copies of each level are left", async || {
        turn += 1;
        for (name, command, _) in rows {
            each(cluster, 0, KEYS, &format!("DEL {name}{}:#", turn - 1)).await;
            let command = command.replace('@', &format!("{name}{turn}:#")).replace('+', &"x".repeat(66_000));
            assert_eq!(each(cluster, 0, KEYS, &command).await, KEYS);
        }
        // The last edits outlast one flood. Each is deleted again, so that nodes evict nothing but extra copies.
        let cold = Vec::from_iter((0..3 * VALUES / 2).map(|n| format!("cold:{n}")));
        for _ in 0..2 {
            flood(cluster, "cold", cold.len()).await;
            each(cluster, 0, 1, &format!("DEL {}", cold.join(" "))).await;
            if rows.iter().all(|(name, _, copies)| {
                with_copies(cluster, &format!("{name}{turn}"), KEYS, *copies) == KEYS
            }) {
                return true;
            }
        }
        false
    })
    .await;
    turn
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_level_decides_how_many_copies_stay_whatever_the_command_and_the_size() {
    let cluster = start(EvictionPolicy::Lru).await;
    let rows = [
        ("page", "SET @ v", 1),
        ("page", "EXPIRE @ 900", 1),
        ("large", "SET @ +", 1),
        ("session", "CL QUORUM SET @ v", 2),
        ("session", "EXPIRE @ 900", 2),
        ("cart", "CL QUORUM SET @ +", 2),
        ("count", "INCR @", 2),
    ];
    expect_copies(&cluster, &rows).await;
}

/// The mark of the level on each copy of `key`.
fn marks(cluster: &TestCluster, key: &'static str) -> [Option<bool>; 3] {
    [0, 1, 2].map(|i| {
        let (local, key) = (cluster.node(i).local(), Key::new(key).unwrap());
        local.store.peek(local.cluster.view().vnode_of(key.as_bytes())?, &key, local.now())?.quorum_mark()
    })
}

#[tokio::test]
async fn copies_keep_their_levels_through_a_rolling_restart_without_snapshots() {
    let mut cluster = start(EvictionPolicy::Lru).await;
    let rows = [
        ("page", "SET page v", false),
        ("large", "SET large +", false),
        ("session", "CL QUORUM SET session v", true),
        ("session", "EXPIRE session 900", true),
        ("cart", "CL QUORUM SET cart +", true),
        ("count", "INCR count", true),
    ];
    for (key, command, is_quorum) in rows {
        assert_eq!(each(&cluster, 0, 1, &command.replace('+', &"x".repeat(66_000))).await, 1);
        eventually(command, async || marks(&cluster, key) == [Some(is_quorum); 3]).await;
    }
    for i in 0..3 {
        cluster.stop_node(i).await;
        cluster.start_node(i).await;
        wait_linked(&cluster).await;
        for (key, command, is_quorum) in rows {
            eventually(command, async || marks(&cluster, key) == [Some(is_quorum); 3]).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edits_at_one_keep_one_copy_which_reads_find_in_spite_of_misses_at_one() {
    let cluster = start(EvictionPolicy::Lru).await;
    assert_eq!(shoal(&cluster, "level set --database 0 --async").await.code, Some(0));
    eventually("all nodes know the level", async || {
        (0..3).all(|i| cluster.node(i).local().cluster.view().has_edits_at_one())
    })
    .await;
    // Once the leaders have evicted, an edit that creates a key takes a round.
    expect_copies(&cluster, &[("first", "SET @ v", 1)]).await;
    let rows = [
        ("page", "SET @ v", 1),
        ("hash", "HSET @ a 1", 1),
        ("added", "SET @ v NX", 1),
        ("count", "CL QUORUM INCR @", 2),
    ];
    let turn = expect_copies(&cluster, &rows).await;
    for node in 0..3 {
        for read in
            [format!("GET page{turn}:#"), format!("HGET hash{turn}:# a"), format!("GET added{turn}:#")]
        {
            // A read gives up on a home that is late.
            eventually(&read, async || each(&cluster, node, 3, &read).await == 3).await;
        }
    }
}

#[tokio::test]
async fn popular_keys_outlive_a_rolling_restart_without_snapshots() {
    let mut cluster = start(EvictionPolicy::Lru).await;
    leave_sole_copies(&cluster).await;
    make_popular(&cluster).await;
    flood(&cluster, "more", 3 * VALUES).await;
    for i in 0..3 {
        cluster.stop_node(i).await;
        cluster.start_node(i).await;
        wait_linked(&cluster).await;
    }
    assert_eq!(with_copies(&cluster, "page", POPULAR, 0), 0);
}

async fn recent_keys_outlast_old_ones_after_a_rolling_restart(has_snapshots: bool) {
    const KEYS: usize = 20;
    let mut cluster = start_with(EvictionPolicy::Lru, has_snapshots).await;
    let set = |name: &str| format!("CL QUORUM SET {name}:# {}", "x".repeat(7_000));
    // A node keeps two keys of three. These fit even if it stands in for another owner on a busy machine.
    each(&cluster, 0, KEYS, &set("read")).await;
    each(&cluster, 0, VALUES * 2 / 3, &set("old")).await;
    assert_eq!(each(&cluster, 0, KEYS, "CL ALL GET read:#").await, KEYS);
    each(&cluster, 0, KEYS, &set("recent")).await;
    for i in 0..3 {
        cluster.stop_node(i).await;
        cluster.start_node(i).await;
        wait_linked(&cluster).await;
    }
    // Until a part of the old keys is gone, however much room the extra copies have left.
    let mut turn = 0;
    while with_copies(&cluster, "old", VALUES * 2 / 3, 0) < VALUES / 6 {
        turn += 1;
        assert!(turn < VALUES, "old keys are not evicted");
        each(&cluster, 0, 10, &set(&format!("new{turn}"))).await;
    }
    assert_eq!(["read", "recent"].map(|name| with_copies(&cluster, name, KEYS, 0)), [0, 0]);
}

#[tokio::test]
async fn recent_keys_outlast_old_ones_after_rebuilds() {
    recent_keys_outlast_old_ones_after_a_rolling_restart(false).await;
}

#[tokio::test]
async fn recent_keys_outlast_old_ones_after_snapshots() {
    recent_keys_outlast_old_ones_after_a_rolling_restart(true).await;
}

#[tokio::test]
async fn the_hits_of_sole_copies_count_as_at_risk() {
    let (cluster, mut turn) = (start(EvictionPolicy::Lru).await, 0);
    eventually("the page and the metrics tell of the risk", async || {
        turn += 1;
        flood(&cluster, &turn.to_string(), 2 * VALUES).await;
        each(&cluster, 0, VALUES, &format!("EXISTS {turn}:#")).await;
        let page: serde_json::Value =
            serde_json::from_str(&http_get(cluster.http(1), "/cluster.json").await.1).unwrap();
        let shares =
            page["hits_at_risk"].as_object().into_iter().flatten().map(|(_, it)| it.as_f64().unwrap());
        shares.sum::<f64>() > 0.5 && cluster.metric(2, "shoal_recent_sole_hits") > 0
    })
    .await;
}

#[tokio::test]
async fn held_locks_are_not_evicted_and_one_beyond_their_share_is_refused() {
    let cluster = start(EvictionPolicy::Lru).await;
    let (client, padding) = (cluster.connect(0).await, "x".repeat(8_000));
    let (lock, mut tokens) = (|n: usize| format!("SHOAL.LOCK {{a}}{n}{padding} 600000"), Vec::<u64>::new());
    let refusal = loop {
        match ask(&client, &lock(tokens.len())).await {
            Ok(token) => tokens.push(token),
            Err(error) => break error.to_string(),
        }
        assert!(tokens.len() < 40, "locks have no bound");
    };
    assert!(tokens.len() > 20 && refusal.contains("held locks take 10 % of max_memory"), "{refusal}");
    flood(&cluster, "cold", 4 * VALUES).await;
    for (n, token) in tokens.iter().enumerate() {
        assert_eq!(ask(&client, &lock(n)).await, Ok(Value::Nil));
        assert_eq!(ask(&client, &format!("SHOAL.RENEW {{a}}{n}{padding} {token} 600000")).await, Ok(1));
        assert_eq!(ask(&client, &format!("SHOAL.UNLOCK {{a}}{n}{padding} {token}")).await, Ok(1));
    }
    assert!(ask::<u64>(&client, &lock(0)).await.unwrap() > tokens[0]);
}

#[tokio::test]
async fn strings_with_the_text_of_a_lock_take_no_room_from_locks() {
    let (cluster, padding) = (start(EvictionPolicy::Lru).await, "x".repeat(8_000));
    assert_eq!(each(&cluster, 0, 60, &format!("SET #{padding} lock:1798800000000001 NX EX 900")).await, 60);
    assert_eq!(each(&cluster, 0, 20, "SHOAL.LOCK job:# 900000").await, 20);
}
