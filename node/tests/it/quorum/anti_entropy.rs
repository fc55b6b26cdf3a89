//! Owners that differ, with nobody to tell them but each other.

use crate::support::{
    child::run,
    cluster::{TestCluster, answer, at, eventually},
};
use shoal_node::{config::NodeConfig, replica::LocalReplica, store::EvictionPolicy};
use shoal_proto::types::{
    Cause, Consistency, Database, Entry, Key, Refusal, ReplicaAnswer, ReplicaOp, Tag, Value, Vnode, WriterId,
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// A cluster whose owners agree often.
async fn start() -> TestCluster {
    TestCluster::start_with(3, often).await
}

fn often(config: &mut NodeConfig) {
    let step = Duration::from_millis(500);
    (config.settle_step, config.request_timeout) = (step, step);
}

fn key(n: usize) -> Key {
    Key::new(format!("key {n}")).unwrap()
}

fn next_tag(local: &LocalReplica) -> Tag {
    local.clock.tick(local.now(), WriterId::client(7)).unwrap()
}

/// Writes to one owner alone, as a coordinator does that is gone before it can tell another.
fn write(local: &Arc<LocalReplica>, key: &Key, entry: Entry) -> ReplicaAnswer {
    send(local, key, entry, Cause::User)
}

fn send(local: &Arc<LocalReplica>, key: &Key, entry: Entry, cause: Cause) -> ReplicaAnswer {
    let view = local.cluster.view();
    let stamp = view.stamp(view.vnode_of(key.as_bytes()).unwrap());
    local.handle(stamp.as_ref(), ReplicaOp::Write { key: key.clone(), entry, cause })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn owners_that_were_told_different_things_come_to_hold_the_same() {
    let cluster = start().await;
    let owners = [0, 1, 2].map(|i| cluster.node(i).local());
    let mut newest = std::collections::BTreeMap::new();
    for n in 0..1_000 {
        // Of every third key two owners know, of which one has something older.
        let value = Value::new(format!("value {n}")).unwrap();
        if n % 3 == 0 {
            let older = Entry::live(next_tag(&owners[0]), 0, None, Value::new("older").unwrap());
            assert!(matches!(write(&owners[(n + 1) % 3], &key(n), older), ReplicaAnswer::Write(_)));
        }
        let entry = Entry::live(next_tag(&owners[0]), 0, None, value.clone());
        assert!(matches!(write(&owners[n % 3], &key(n), entry), ReplicaAnswer::Write(_)));
        newest.insert(key(n).as_bytes().to_vec(), value.as_bytes().to_vec());
    }
    for i in 0..3 {
        eventually("every owner holds the newest of every key", async || cluster.held(i) == newest).await;
    }
    let repaired = |i| cluster.metric(i, "shoal_rounds_repaired_entries_total");
    assert!((0..3).map(repaired).sum::<u64>() >= 2_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_an_owner_has_not_heard_was_deleted_is_deleted_there_and_then_forgotten_by_all() {
    let cluster = start().await;
    let owners = [0, 1, 2].map(|i| cluster.node(i).local());
    let value = Entry::live(next_tag(&owners[0]), 0, None, Value::new("v").unwrap());
    let deletion = Entry::tombstone(next_tag(&owners[0]));
    for n in 0..100 {
        owners.iter().for_each(|owner| {
            assert!(matches!(write(owner, &key(n), value.clone()), ReplicaAnswer::Write(_)))
        });
        // A quorum.
        for owner in &owners[..2] {
            assert!(matches!(write(owner, &key(n), deletion.clone()), ReplicaAnswer::Write(_)));
        }
    }
    for i in 0..3 {
        eventually("nothing is left, not even a marker", async || cluster.node(i).dump().is_empty()).await;
    }
    // The write of then, come too late, does not bring it back, and nobody is told that it has succeeded.
    for owner in &owners {
        let answer = write(owner, &key(5), value.clone());
        assert!(matches!(answer, ReplicaAnswer::Refused(Refusal::Sealed { .. })), "{answer:?}");
    }
    let mut client = cluster.connect(2).await;
    let found: Option<String> =
        at(Consistency::One, "GET").arg("key 5").query_async(&mut client).await.unwrap();
    assert_eq!(found, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hint_of_a_settled_time_replaces_an_older_value_but_undoes_no_deletion() {
    let cluster = start().await;
    let owners = [0, 1, 2].map(|i| cluster.node(i).local());
    let [old, new] =
        ["old", "new"].map(|it| Entry::live(next_tag(&owners[0]), 0, None, Value::new(it).unwrap()));
    let deletion = Entry::tombstone(next_tag(&owners[0]));
    for (n, entry) in [&old, &old, &deletion].into_iter().enumerate() {
        assert!(owners.iter().all(|it| matches!(write(it, &key(n), entry.clone()), ReplicaAnswer::Write(_))));
    }
    let settled =
        |n| owners[0].store.watermarks(owners[0].cluster.view().vnode_of(key(n).as_bytes()).unwrap()).settled;
    eventually("all is settled, and the tombstone is gone", async || {
        (0..3).all(|n| settled(n) > Some(deletion.rank().tag)) && cluster.node(0).dump().len() == 2
    })
    .await;
    for (n, hint) in [&new, &deletion, &new].into_iter().enumerate() {
        send(&owners[0], &key(n), hint.clone(), Cause::Hint);
    }
    let expected = [(b"key 0".to_vec(), b"new".to_vec())].into();
    eventually("all owners have the hints", async || (0..3).all(|i| cluster.held(i) == expected)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_that_restarts_knows_up_to_where_the_others_have_agreed() {
    let mut cluster = start().await;
    let settled = |cluster: &TestCluster, i| {
        let local = cluster.node(i).local();
        let vnode = local.cluster.view().vnode_of(key(1).as_bytes()).unwrap();
        local.store.watermarks(vnode).settled
    };
    eventually("something is settled", async || settled(&cluster, 0).is_some()).await;
    let late = Entry::live(Tag::from_bits(1 << 30).unwrap(), 0, None, Value::new("v").unwrap());
    cluster.stop_node(1).await;
    let before = settled(&cluster, 0);
    cluster.start_node(1).await;
    cluster.wait_ready().await;
    assert!(settled(&cluster, 1) >= before, "it begins where the others are");
    let answer = write(&cluster.node(1).local(), &key(1), late);
    assert!(matches!(answer, ReplicaAnswer::Refused(Refusal::Sealed { .. })), "{answer:?}");
    eventually("and goes on with them", async || settled(&cluster, 1) > before).await;
}

/// A cluster that has settled 400 keys, of which node 2 has had no room for some.
async fn settled_beside_a_small_owner() -> TestCluster {
    let mut cluster = TestCluster::prepare(3, without_eviction);
    (cluster.nodes[2].config.max_memory, cluster.nodes[2].snapshot) = (4 << 20, Some(Arc::default()));
    for i in 0..3 {
        cluster.start_node(i).await;
    }
    cluster.wait_ready().await;
    settle_too_much_for(&cluster, 2).await;
    cluster
}

fn without_eviction(config: &mut NodeConfig) {
    often(config);
    config.eviction_policy = EvictionPolicy::NoEviction;
}

async fn settle_too_much_for(cluster: &TestCluster, small: usize) {
    let writer = cluster.node((small + 1) % 3).local();
    let value = Value::new(vec![7; 20_000]).unwrap();
    let mut last = None;
    for n in 0..400 {
        let tag = next_tag(&writer);
        let entry = Entry::live(tag, 0, None, value.clone());
        assert!(matches!(write(&writer, &key(n), entry), ReplicaAnswer::Write(_)));
        last = Some(tag);
    }
    for i in 0..3 {
        eventually("all is settled", async || {
            let marks = (0..400).map(|n| {
                let local = cluster.node(i).local();
                let vnode = local.cluster.view().vnode_of(key(n).as_bytes()).unwrap();
                local.store.watermarks(vnode).settled
            });
            marks.min().flatten() >= last
        })
        .await;
    }
    assert_eq!(cluster.held((small + 2) % 3).len(), 400);
    let held = cluster.held(small).len();
    let declined: u64 = (0..3).map(|i| cluster.metric(i, "shoal_rounds_declined_entries_total")).sum();
    assert!(declined >= 400 - held as u64 && held < 400, "{declined} declined, {held} held");
}

/// How many keys `KEYS` and `SCAN` list through a node.
async fn listed(cluster: &TestCluster, node: usize) -> [usize; 2] {
    let (mut client, mut cursor, mut scanned) = (cluster.connect(node).await, 0_u64, BTreeSet::new());
    let keys: Vec<String> = answer(redis::cmd("KEYS").arg("*"), &mut client).await;
    loop {
        let page: Vec<String>;
        (cursor, page) = answer(redis::cmd("SCAN").arg((cursor, "COUNT", 90)), &mut client).await;
        scanned.extend(page);
        if cursor == 0 {
            return [keys.len(), scanned.len()];
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn listings_through_an_owner_without_room_have_all_keys_or_its_backup_says_that_they_do_not() {
    let mut cluster = settled_beside_a_small_owner().await;
    assert_eq!(listed(&cluster, 2).await, [400, 400]);
    let (directory, grpc) = (tempfile::tempdir().unwrap(), cluster.nodes[2].config.listen.grpc.to_string());
    let file = directory.path().join("all.rdb").display().to_string();
    let words = ["backup", &file, "--consistency", "ONE", "--json", "--node", &grpc];
    eventually("a backup is complete", async || {
        let backup = run(&words, b"").await;
        assert!(backup.code != Some(0) || backup.json()["keys"] == 400, "{}", backup.json());
        backup.code == Some(0)
    })
    .await;

    cluster.stop_node(0).await;
    cluster.stop_node(1).await;
    eventually("a backup may lack keys", async || run(&words, b"").await.code == Some(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_slot_database_lists_the_keys_that_its_leader_had_no_room_for() {
    let mut cluster = TestCluster::prepare(3, without_eviction);
    for i in 0..3 {
        cluster.nodes[i].options.single_slot_databases = vec![Database::default()];
        cluster.start_node(i).await;
    }
    cluster.wait_ready().await;
    let view = cluster.node(0).local().cluster.view();
    let first = view.member(view.owners(view.vnode_of(key(0).as_bytes()).unwrap())[0]);
    let leader = (0..3).find(|i| *cluster.node(*i).local().cluster.view().me() == first.node_id).unwrap();
    cluster.node(leader).local().store.set_max_bytes(4 << 20);
    settle_too_much_for(&cluster, leader).await;
    let mut pipeline = redis::pipe();
    pipeline
        .exists("before")
        .ignore()
        .keys("*")
        .cmd("SCAN")
        .arg(&["0", "COUNT", "1000"])
        .exists("after")
        .ignore();
    for i in 0..3 {
        assert_eq!(listed(&cluster, i).await, [400, 400]);
        let mut client = cluster.connect(i).await;
        eventually("a pipeline is answered", async || {
            let answers = pipeline.query_async::<(Vec<String>, (u64, Vec<String>))>(&mut client).await;
            let Ok((keys, (cursor, page))) = answers else { return false };
            assert_eq!(keys.len(), 400);
            assert!(cursor != 0 || page.len() == 400, "a scan has ended after {} keys", page.len());
            true
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_fetches_the_keys_that_it_had_no_room_for_when_its_limit_rises() {
    let cluster = settled_beside_a_small_owner().await;
    cluster.node(2).live().set(&[("max_memory", "64MiB")]).unwrap();
    eventually("it holds all keys", async || cluster.held(2).len() == 400).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_fetches_the_keys_that_it_had_no_room_for_after_a_restart_with_its_snapshot() {
    let mut cluster = settled_beside_a_small_owner().await;
    cluster.stop_node(2).await;
    cluster.nodes[2].config.max_memory = 64 << 20;
    cluster.start_node(2).await;
    eventually("it holds all keys", async || cluster.held(2).len() == 400).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_fetches_the_keys_that_it_had_no_room_for_when_others_are_deleted() {
    let cluster = settled_beside_a_small_owner().await;
    let (mut client, held) = (cluster.connect(0).await, cluster.held(2));
    let lacked = Vec::from_iter(cluster.held(0).into_keys().filter(|key| !held.contains_key(key)));
    let (kept, deleted) = lacked.split_at(50);
    for key in deleted.iter().chain(held.keys()) {
        let delete = at(Consistency::Quorum, "DEL").arg(key).to_owned();
        eventually("the key is deleted", async || delete.exec_async(&mut client).await.is_ok()).await;
    }
    eventually("it holds the other keys, and no deleted one", async || cluster.held(2).keys().eq(kept)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_that_fetches_a_part_of_the_keys_that_it_had_no_room_for_leaves_room_for_clients() {
    let (mut cluster, limit) = (settled_beside_a_small_owner().await, 7 << 20);
    cluster.stop_node(2).await;
    cluster.nodes[2].config.max_memory = limit;
    cluster.start_node(2).await;
    let local = cluster.node(2).local();
    eventually("it fills up", async || local.store.footprint().bytes() > limit * 85 / 100).await;
    let now = Some(next_tag(&local));
    eventually("a further pass ends", async || local.store.watermarks(Vnode(0)).settled >= now).await;
    let stats = local.store.stats();
    assert!(stats.bytes < limit && cluster.held(2).len() < 400, "{stats:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_without_room_keeps_nobody_from_agreeing() {
    let cluster = settled_beside_a_small_owner().await;
    // Two of three hold them: a quorum finds every one.
    let mut client = cluster.connect(2).await;
    for n in 0..400 {
        let name = format!("key {n}");
        let found: Option<Vec<u8>> =
            at(Consistency::Quorum, "GET").arg(name).query_async(&mut client).await.unwrap();
        assert!(found.is_some(), "key {n}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_driver_of_a_round_fetches_a_long_collection_that_it_lacks() {
    let cluster = start().await;
    let mut client = cluster.connect(0).await;
    let push = redis::cmd("RPUSH").arg("list").arg(vec!["j".repeat(10_000); 8]).to_owned();
    eventually("the list is stored", async || push.exec_async(&mut client).await.is_ok()).await;
    let values = |i| cluster.node(i).dump().into_iter().filter_map(|(_, entry)| entry.into_value());
    let list = (0..3).flat_map(values).next().unwrap();
    // The keys share a vnode, so its driver lacks two of them.
    for i in 0..3 {
        let (owner, key) = (cluster.node(i).local(), Key::new(format!("{{list}}{i}")).unwrap());
        let entry = Entry::live(next_tag(&owner), 0, None, list.clone());
        assert!(matches!(write(&owner, &key, entry), ReplicaAnswer::Write(_)));
    }
    for i in 0..3 {
        eventually("every owner holds every list", async || values(i).count() == 4).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_most_owners_have_no_room_for_leaves_them_the_older_value() {
    let mut cluster = TestCluster::prepare(3, |config| {
        often(config);
        (config.eviction_policy, config.max_memory) = (EvictionPolicy::NoEviction, 1 << 20);
    });
    cluster.nodes[0].config.max_memory = 16 << 20;
    for i in 0..3 {
        cluster.start_node(i).await;
    }
    cluster.wait_ready().await;
    let (owners, keys) = ([0, 1, 2].map(|i| cluster.node(i).local()), 0..100);
    for n in keys.clone() {
        for (bytes, owners) in [(1, &owners[..]), (20_000, &owners[..1])] {
            let entry = Entry::live(next_tag(&owners[0]), 0, None, Value::new(vec![7; bytes]).unwrap());
            assert!(
                owners.iter().all(|it| matches!(write(it, &key(n), entry.clone()), ReplicaAnswer::Write(_)))
            );
        }
    }
    let declined = || (0..3).map(|i| cluster.metric(i, "shoal_rounds_declined_entries_total")).sum::<u64>();
    eventually("the full owners decline copies", async || declined() >= 60).await;
    for i in 0..2 {
        let mut client = cluster.connect(i).await;
        for n in keys.clone() {
            let get = at(Consistency::Quorum, "GET").arg(format!("key {n}")).to_owned();
            eventually("a quorum answers", async || {
                let found = get.query_async::<Option<Vec<u8>>>(&mut client).await;
                found.inspect(|value| assert!(value.is_some(), "key {n} is lost")).is_ok()
            })
            .await;
        }
    }
}
