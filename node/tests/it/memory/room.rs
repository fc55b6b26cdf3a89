//! What the policy spares outlasts rebuilds, and changes of members, copies and settings.

use crate::{
    protocols::databases::{ask, check, connect_at_all},
    security::users::refused,
    support::{
        child::run,
        cluster::{TestCluster, eventually, for_edits},
    },
};
use shoal_node::{
    config::NodeConfig,
    coordinator::RequestOptions,
    store::{EvictionPolicy, MemoryPolicy},
};
use shoal_proto::types::{Key, Tag};
use std::time::Duration;

const MIB: u64 = 1 << 20;
const VALUE_BYTES: usize = 32_000;

/// Nodes under `noeviction` with these limits in MiB, of which the first are `members`.
fn prepare(members: usize, limits: &[u64], change: impl Fn(&mut NodeConfig)) -> TestCluster {
    let mut cluster = TestCluster::prepare(limits.len(), |config| {
        for_edits(config);
        config.seeds.truncate(members);
        config.replicas = members.min(3);
        config.eviction_policy = EvictionPolicy::NoEviction;
        change(config);
    });
    cluster.nodes.iter_mut().zip(limits).for_each(|(node, limit)| node.config.max_memory = limit * MIB);
    cluster
}

async fn start(mut cluster: TestCluster, keys: usize) -> TestCluster {
    for i in 0..cluster.nodes.len() {
        cluster.start_node(i).await;
    }
    cluster.wait_known().await;
    fill(&cluster, keys).await;
    cluster
}

async fn fill(cluster: &TestCluster, keys: usize) {
    let (client, value) = (&mut connect_at_all(cluster.resp(0)).await, "v".repeat(VALUE_BYTES));
    for n in 0..keys {
        check(client, &format!("SET k{n} {value}"), "OK").await;
    }
}

fn entries(cluster: &TestCluster, i: usize) -> u64 {
    cluster.node(i).local().store.stats().entries
}

/// Runs a command of `shoal` on node `i`. The error is what it has complained of.
async fn shoal(cluster: &TestCluster, i: usize, words: &str) -> Result<(), String> {
    let line = format!("{words} --node {}", cluster.nodes[i].config.listen.grpc);
    let said = run(&Vec::from_iter(line.split(' ')), b"").await;
    if said.code == Some(0) { Ok(()) } else { Err(said.stderr) }
}

/// The first number of bytes that `text` names.
fn bytes_in(text: &str) -> u64 {
    let number = text.split_once(" bytes").and_then(|(before, _)| before.rsplit(' ').next()?.parse().ok());
    number.unwrap_or_else(|| panic!("no bytes in {text:?}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rebuild_without_room_says_so_and_goes_on_when_there_is_some() {
    let mut cluster = start(prepare(3, &[8; 3], |_| ()), 150).await;
    cluster.kill_node(2).await;
    cluster.nodes[2].config.max_memory = 2 * MIB;
    cluster.start_node(2).await;
    let info = cluster.info(2);
    eventually("the rebuild has tried", async || {
        assert!(!info.is_ready());
        info.notice().is_some_and(|notice| notice.contains("no room") && bytes_in(&notice) > 2 * MIB)
    })
    .await;
    assert!(cluster.info(0).stop_risk().is_some() && cluster.info(1).stop_risk().is_some());
    check(&mut cluster.connect(2).await, "CONFIG SET maxmemory 16mb", "OK").await;
    cluster.wait_ready().await;
    assert_eq!((entries(&cluster, 2), info.notice()), (150, None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_writes_leave_a_restarted_node_the_room_for_what_it_held() {
    let mut cluster =
        start(prepare(3, &[4; 3], |it| it.rebuild_patience = Duration::from_secs(3600)), 100).await;
    // Two empty owners wait for each other, and take writes meanwhile.
    cluster.kill_node(1).await;
    cluster.kill_node(2).await;
    cluster.start_node(1).await;
    cluster.start_node(2).await;
    let (store, key) = (cluster.node(2).local().store.clone(), Key::new("new").unwrap());
    eventually("it knows what is to come", async || !store.admits_growth(&key, 2 * MIB, false)).await;
    let (client, value) = (&mut cluster.connect(0).await, "v".repeat(VALUE_BYTES));
    eventually("it takes writes", async || ask(client, "CL ALL SET new 1").await == "OK").await;
    for n in 0..100 {
        ask(client, &format!("CL QUORUM SET new{n} {value}")).await;
    }
    eventually("some have arrived", async || entries(&cluster, 2) > 5).await;
    assert!(entries(&cluster, 2) < 45, "{}", entries(&cluster, 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_of_members_that_cannot_fit_are_refused_with_the_missing_bytes() {
    let cluster = start(prepare(4, &[4, 4, 4, 4, 2, 4], |_| ()), 132).await;
    let replace = format!("join --replace {}", cluster.nodes[3].config.node_id);
    for (node, change) in [(3, "leave"), (0, "replicas 4"), (4, "join"), (4, &replace)] {
        let why = shoal(&cluster, node, change).await.expect_err(change);
        assert!((1..2 * MIB).contains(&bytes_in(&why)), "{change}: {why}");
        assert_eq!(cluster.info(0).status().epoch, 1, "{change}");
    }
    let held = entries(&cluster, 3);
    shoal(&cluster, 5, &replace).await.unwrap();
    assert_eq!(entries(&cluster, 5), held);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_member_is_removed_only_when_the_others_have_room() {
    let options = [
        "--max-memory=16MiB",
        "--eviction-policy=noeviction",
        "--dead-node-grace=2s",
        "--request-timeout=30s",
        "--vnodes=16",
    ];
    let mut processes = crate::members::processes::Processes::start_with(4, 0, options);
    processes.all_ready().await;
    processes.connected(0).await;
    let (client, value) = (&mut connect_at_all(processes.listen[0].resp).await, "v".repeat(VALUE_BYTES));
    for n in 0..540 {
        check(client, &format!("SET k{n} {value}"), "OK").await;
    }
    processes.running[3].kill();
    let is_logged = |text| processes.running.iter().any(|process| process.stderr().contains(text));
    let removed = "others take their place";
    eventually("the removal is due", async || is_logged("would lack") || is_logged(removed)).await;
    assert!(!is_logged(removed));
    for n in 0..200 {
        check(client, &format!("CL QUORUM DEL k{n}"), "1").await;
    }
    eventually("the others take over", async || {
        [removed, "rebuild started", "rebuild ended"].into_iter().all(is_logged)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_runs_out_of_room_is_undone() {
    // The member spares nothing, so nobody can tell beforehand what the newcomer would have to keep.
    let mut cluster = prepare(1, &[8, 2], |_| ());
    cluster.nodes[0].options.memory_policy = Some(MemoryPolicy::AllKeys(EvictionPolicy::Lru));
    let cluster = start(cluster, 150).await;
    let replace = format!("join --replace {}", cluster.nodes[0].config.node_id);
    let why = shoal(&cluster, 1, &replace).await.unwrap_err();
    assert!(why.contains("ran out of room"), "{why}");
    assert!(bytes_in(&shoal(&cluster, 1, &replace).await.unwrap_err()) > 2 * MIB);
    eventually("the newcomer has let go", async || {
        entries(&cluster, 1) == 0 && cluster.info(1).notice().is_none()
    })
    .await;
    assert_eq!(entries(&cluster, 0), 150);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_that_leave_no_room_for_spared_keys_are_refused() {
    let cluster = start(prepare(1, &[16, 16], |_| ()), 0).await;
    let (store, client) = (cluster.node(0).local().store.clone(), &mut cluster.connect(0).await);
    shoal(&cluster, 1, "config set max_memory 24MiB").await.unwrap();
    eventually("the limit has risen", async || store.stats().max_bytes == 24 * MIB).await;
    fill(&cluster, 600).await;
    for change in ["config set max_memory 16MiB", "config unset max_memory"] {
        let why = shoal(&cluster, 1, change).await.expect_err(change);
        assert!((2 * MIB..4 * MIB).contains(&bytes_in(&why)), "{why}");
    }
    check(client, "CONFIG SET compression lz4", "OK").await;
    eventually("the values are compressed", async || store.stats().bytes < 4 * MIB).await;
    shoal(&cluster, 1, "config unset max_memory").await.unwrap();
    assert!(bytes_in(&shoal(&cluster, 1, "config set compression off").await.unwrap_err()) > 2 * MIB);
    refused(client, "CONFIG SET compression off", "would lack").await;
    check(client, "CONFIG SET compression off maxmemory 24mb", "OK").await;
    refused(client, "CONFIG SET maxmemory 16mb", "would lack").await;
    assert_eq!(entries(&cluster, 0), 600);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_quorum_held_is_on_a_quorum_after_every_change_of_copies() {
    // Anti-entropy must not be what mends the owners.
    let never_settles = |config: &mut NodeConfig| config.settle_step = Duration::from_secs(1 << 24);
    let cluster = start(prepare(5, &[8; 5], never_settles), 0).await;
    let client = &mut connect_at_all(cluster.resp(0)).await;
    let (coordinator, options) = (cluster.node(0).coordinator(), RequestOptions::default());
    let holders = |key: &Key| {
        let vnode = cluster.node(0).local().cluster.view().vnode_of(key.as_bytes()).unwrap();
        let owners = (0..5).map(|i| cluster.node(i).local()).filter(|it| it.cluster.view().is_owner(vnode));
        (vnode, Vec::from_iter(owners.filter(|it| it.store.peek(vnode, key, it.now()).is_some())))
    };
    for (from, to) in [(3, 5), (5, 3), (3, 2), (2, 3), (3, 1)] {
        let mut keys = Vec::new();
        for n in 0..60 {
            let name = format!("{from}:{to}:{n}");
            ask(client, &format!("{} {name} 1", ["SET", "RPUSH"][n % 2])).await;
            let key = Key::new(name).unwrap();
            eventually("all owners have it", async || holders(&key).1.len() == from).await;
            let (vnode, owners) = holders(&key);
            for lagging in owners.iter().cycle().skip(n).take((from - 1) / 2) {
                assert!(lagging.store.forget(vnode, &key, Tag::from_bits(u64::MAX).unwrap()));
            }
            keys.push(key);
        }
        eventually("keys have as many owners", async || {
            // Each call takes one step, or is refused while the last one lasts.
            let _ = coordinator.operations().members.set_replicas(to, &options).await;
            (0..5).map(|i| cluster.info(i).status()).all(|it| (it.replicas as usize, it.phase) == (to, 3))
        })
        .await;
        assert_eq!(
            keys.iter().filter(|key| holders(key).1.len() <= to / 2).count(),
            0,
            "from {from} to {to}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vnodes_that_all_owners_have_forgotten_count_as_lost() {
    let mut cluster = start(prepare(1, &[8], |_| ()), 1).await;
    assert_eq!(cluster.metric(0, "shoal_rebuild_lost_vnodes_total"), 0);
    cluster.kill_node(0).await;
    cluster.start_node(0).await;
    cluster.wait_ready().await;
    assert_eq!(cluster.metric(0, "shoal_rebuild_lost_vnodes_total"), 16);
}
