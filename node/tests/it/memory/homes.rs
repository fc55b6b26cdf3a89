//! A cache that has evicted keeps its keys through changes of members, and each new home has those of the old one.

use super::{
    nothing_returns::{OFTEN, check_each, wait_settled},
    sole_copies::held,
};
use crate::{
    members::recovery::shoal,
    support::{
        child::run,
        cluster::{TestCluster, eventually},
    },
};
use shoal_node::store::{EvictionPolicy, MemoryPolicy};
use shoal_proto::types::{Key, Vnode};

const KEYS: usize = 200;

/// So many members with three copies, and further `gateways`. All hold the keys `page:N`.
async fn start(members: usize, gateways: usize) -> TestCluster {
    start_with_vnodes(members, gateways, 16).await
}

async fn start_with_vnodes(members: usize, gateways: usize, vnodes: u16) -> TestCluster {
    let mut cluster = TestCluster::prepare(members + gateways, |config| {
        config.seeds.truncate(members);
        (config.vnodes, config.settle_step) = (vnodes, OFTEN);
    });
    for i in 0..cluster.nodes.len() {
        cluster.nodes[i].snapshot = Some(Default::default());
        cluster.nodes[i].options.memory_policy = Some(MemoryPolicy::AllKeys(EvictionPolicy::Lru));
        cluster.start_node(i).await;
    }
    cluster.wait_known().await;
    check_each(&cluster, (0, "ALL"), KEYS, "SET page:# value", "OK").await;
    cluster
}

/// The vnode of a key, and its owners in the order of preference.
fn owners(cluster: &TestCluster, key: &Key) -> (Vnode, Vec<usize>) {
    let view = cluster.node(0).local().cluster.view();
    let vnode = view.vnode_of(key.as_bytes()).unwrap();
    let node =
        |owner: &u16| cluster.nodes.iter().position(|it| it.config.node_id == view.member(*owner).node_id);
    (vnode, view.owners(vnode).iter().filter_map(node).collect())
}

/// Leaves each key only on the owner at the `place` for its number, as eviction does once it is settled. Returns the keys with their
/// holders, and whether those are the homes.
async fn leave_one_copy(cluster: &TestCluster, place: impl Fn(usize) -> usize) -> Vec<(Key, usize, bool)> {
    let mut left = Vec::new();
    for number in 0..KEYS {
        let key = Key::new(format!("page:{number}")).unwrap();
        let (vnode, mut others) = owners(cluster, &key);
        let holder = others.remove(place(number));
        let local = cluster.node(holder).local();
        let tag = local.store.peek(vnode, &key, local.now()).unwrap().rank().tag;
        local.store.note_gap();
        for store in others.into_iter().map(|other| cluster.node(other).local().store.clone()) {
            eventually("the key is settled", async || store.watermarks(vnode).settled >= Some(tag)).await;
            store.note_gap();
            store.forget(vnode, &key, tag);
        }
        left.push((key, holder, place(number) == 0));
    }
    left
}

fn holds(cluster: &TestCluster, node: usize, key: &Key) -> bool {
    let store = &cluster.node(node).local().store;
    store.holds(owners(cluster, key).0, store.hash(key))
}

/// Runs a command on `node` that changes the members, while each key is on one of its three owners.
async fn keeps_all_keys(cluster: &TestCluster, node: usize, command: &str) {
    let keys = leave_one_copy(cluster, |number| number % 3).await;
    let table = || cluster.node(0).local().cluster.view().record().unwrap().table().clone();
    let (before, line) = (table(), format!("{command} --node {}", cluster.nodes[node].config.listen.grpc));
    let said = run(&Vec::from_iter(line.split(' ')), b"").await;
    assert_eq!(said.code, Some(0), "{}", said.stderr);
    wait_changed(cluster).await;
    assert_ne!(table(), before);
    for (key, _, was_at_home) in keys {
        let owners = owners(cluster, &key).1;
        assert!(owners.iter().any(|owner| holds(cluster, *owner, &key)), "{key:?} is lost");
        assert!(!was_at_home || holds(cluster, owners[0], &key), "{key:?} is not on its new home");
    }
}

async fn wait_changed(cluster: &TestCluster) {
    let is_over = async || cluster.node(0).local().cluster.view().record().unwrap().handover().is_none();
    eventually("the change is over", is_over).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_keeps_all_keys() {
    keeps_all_keys(&start(3, 1).await, 3, "join").await;
}

/// No link stands between these two nodes.
fn break_link(cluster: &TestCluster, one: usize, other: usize) {
    for (end, other) in [(one, other), (other, one)] {
        cluster.node(end).unplug([cluster.nodes[other].config.node_id.clone()].into());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_keeps_the_keys_of_a_member_that_cannot_reach_the_newcomer() {
    let cluster = start(4, 1).await;
    break_link(&cluster, 1, 4);
    keeps_all_keys(&cluster, 4, "join").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fewer_copies_keep_the_keys_of_an_owner_that_cannot_reach_their_home() {
    let cluster = start(4, 0).await;
    break_link(&cluster, 1, 3);
    keeps_all_keys(&cluster, 0, "replicas 2").await;
}

/// The other old owner is the new home, so nobody can pass values on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_beyond_a_broken_link_is_removed_from_two_copies() {
    let cluster = start(3, 0).await;
    assert_eq!(shoal(&cluster, "replicas 2").await.code, Some(0));
    wait_changed(&cluster).await;
    (0..3).for_each(|node| cluster.node(node).local().store.note_gap());
    break_link(&cluster, 1, 2);
    let said = shoal(&cluster, &format!("remove {}", cluster.nodes[2].config.node_id)).await;
    assert_eq!(said.code, Some(0), "{}", said.stderr);
}

async fn join_until_safe(cluster: &TestCluster) {
    let said = run(&["join", "--node", &cluster.nodes[3].config.listen.grpc.to_string()], b"").await;
    assert_eq!(said.code, Some(0), "{}", said.stderr);
    let is_safe = async || (0..4).all(|node| cluster.info(node).stop_risk().is_none());
    eventually("all are safe to stop", is_safe).await;
}

/// An old member has room for further values only once it has given up its vnodes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_partners_get_the_values_of_quorums_from_their_homes_before_those_are_safe_to_stop() {
    let cluster = start(3, 1).await;
    let keys = leave_one_copy(&cluster, |_| 0).await;
    let before = Vec::from_iter(keys.iter().map(|(key, ..)| owners(&cluster, key).1));
    join_until_safe(&cluster).await;
    let mut of_old_members = 0;
    for ((key, ..), before) in keys.iter().zip(before) {
        let partner = owners(&cluster, key).1[1];
        assert!(before[..2].contains(&partner) || holds(&cluster, partner, key), "{key:?} has one copy");
        of_old_members += usize::from(partner == before[2]);
    }
    assert!(of_old_members > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_makes_no_full_member_evict() {
    let mut cluster = TestCluster::prepare(4, |config| {
        config.seeds.truncate(3);
        (config.vnodes, config.settle_step, config.max_memory) = (16, OFTEN, 2 << 20);
    });
    for i in 0..4 {
        cluster.start_node(i).await;
    }
    cluster.wait_known().await;
    check_each(&cluster, (0, "ALL"), 700, "SET page:# +++++", "OK").await;
    wait_settled(&cluster, &[0, 1, 2]).await;
    let evictions = || [0, 1, 2].map(|node| cluster.node(node).local().store.stats().evictions);
    let before = evictions();
    assert!(before.iter().all(|count| *count > 0));
    join_until_safe(&cluster).await;
    assert_eq!(evictions(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_home_that_is_away_during_a_join_hands_over_its_keys_when_it_returns() {
    // A share that is off by one vnode counts as even.
    let mut cluster = start_with_vnodes(4, 1, 64).await;
    let keys = leave_one_copy(&cluster, |_| 0).await;
    cluster.stop_node(2).await;
    let is_missed = async || cluster.node(0).local().cluster.view().living().len() == 3;
    eventually("it counts as down", is_missed).await;
    let said = run(&["join", "--node", &cluster.nodes[4].config.listen.grpc.to_string()], b"").await;
    assert_eq!(said.code, Some(0), "{}", said.stderr);
    wait_changed(&cluster).await;
    let homes_of = |cluster: &TestCluster, node: usize| {
        keys.iter().filter(|(key, holder, _)| *holder == 2 && owners(cluster, key).1[0] == node).count()
    };
    assert_eq!(homes_of(&cluster, 4), 0);

    cluster.start_node(2).await;
    cluster.wait_known().await;
    eventually("the shares are evened out", async || {
        shoal(&cluster, "plan --apply").await.code == Some(0) && homes_of(&cluster, 4) > 0
    })
    .await;
    wait_changed(&cluster).await;
    for (key, ..) in &keys {
        assert!(holds(&cluster, owners(&cluster, key).1[0], key), "{key:?} is not on its home");
    }
}

/// The snapshot of the restarted member stays unchecked, because one of its co-owners never answers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_has_restarted_beside_a_dead_one_hands_over_its_keys() {
    let mut cluster = start(3, 1).await;
    let keys = leave_one_copy(&cluster, |_| 0).await;
    cluster.kill_node(2).await;
    cluster.stop_node(1).await;
    cluster.start_node(1).await;
    let join = ["join", "--node", &cluster.nodes[3].config.listen.grpc.to_string()];
    eventually("the newcomer has joined", async || run(&join, b"").await.code == Some(0)).await;
    wait_changed(&cluster).await;
    let mut moved = 0;
    for (key, holder, _) in keys.iter().filter(|(_, holder, _)| *holder != 2) {
        let home = owners(&cluster, key).1[0];
        assert!(holds(&cluster, home, key), "{key:?} is not on its home");
        moved += usize::from(*holder == 1 && home == 3);
    }
    assert!(moved > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leave_keeps_all_keys() {
    keeps_all_keys(&start(4, 0).await, 3, "leave").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fewer_copies_keep_all_keys() {
    keeps_all_keys(&start(4, 0).await, 0, "replicas 2").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_grows_takes_over_homes_with_their_keys_although_it_gains_no_vnode() {
    let mut cluster = start(3, 0).await;
    cluster.stop_node(2).await;
    cluster.nodes[2].config.capacity = 400;
    cluster.start_node(2).await;
    cluster.wait_known().await;
    keeps_all_keys(&cluster, 0, "plan --apply").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_ends_although_an_old_home_is_dead() {
    let mut cluster = start(4, 0).await;
    let keys = leave_one_copy(&cluster, |_| 0).await;
    cluster.kill_node(3).await;
    let remove = format!("remove {}", cluster.nodes[3].config.node_id);
    eventually("it is removed", async || shoal(&cluster, &remove).await.code == Some(0)).await;
    wait_changed(&cluster).await;
    for (key, ..) in keys.iter().filter(|(_, holder, _)| *holder != 3) {
        assert!(holds(&cluster, owners(&cluster, key).1[0], key), "{key:?} is not on its home");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_home_that_returns_gets_the_keys_of_its_absence_and_none_that_it_had_evicted() {
    let mut cluster = start(3, 0).await;
    let mut keys = leave_one_copy(&cluster, |_| 1).await;
    keys.retain(|(key, ..)| owners(&cluster, key).1[0] == 2);
    cluster.stop_node(2).await;
    let is_missed = |i: usize| cluster.node(i).local().cluster.view().living().len() == 2;
    eventually("the others stand in", async || is_missed(0) && is_missed(1)).await;
    check_each(&cluster, (0, "ONE"), KEYS, "SET new:# value", "OK").await;
    cluster.start_node(2).await;
    assert!(!keys.is_empty());
    eventually("the home has the new keys", async || held(&cluster, 2, "new:") == KEYS).await;
    let (home, vnode) = (cluster.node(2).local(), owners(&cluster, &keys[0].0).0);
    let returned = home.now();
    let is_settled = async || home.store.watermarks(vnode).settled.is_some_and(|it| it.millis() > returned);
    eventually("the owners have agreed since", is_settled).await;
    // A full home would evict other keys for them.
    assert!(keys.iter().all(|(key, holder, _)| !holds(&cluster, 2, key) && holds(&cluster, *holder, key)));
}
