//! Members come and go while requests go on.
//!
//! Larger clusters get a thread for each node. With fewer, a busy machine delays their heartbeats until they suspect each other.

mod bad_neighbours;
mod chaos;
mod copies_of_disks;
mod first_members;
mod founding;
mod full_disk;
mod interrupted_joins;
mod many_members;
mod outages;
mod partitions;
pub(crate) mod processes;
mod rebuild;
pub(crate) mod recovery;
mod rollbacks;
mod seeds;
mod snapshots;
pub(crate) mod stops;
mod survey;
mod unattended;
mod undialled;
mod verdicts;

use crate::support::{
    cluster::{PATIENCE, TestCluster, at, eventually},
    load::{Cell, Load},
    relay::{self, Fate},
};
use shoal_node::{
    config::NodeConfig,
    coordinator::{CoordinatorError, MembersReply, RequestOptions},
};
use shoal_proto::types::{Consistency, NodeId};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::task::JoinHandle;

/// `members` members, and after them `gateways` nodes that own nothing.
async fn start(members: usize, gateways: usize, patience: Duration) -> TestCluster {
    start_with(members, gateways, |config| config.rebuild_patience = patience).await
}

async fn start_with(members: usize, gateways: usize, configure: impl Fn(&mut NodeConfig)) -> TestCluster {
    let cluster = TestCluster::prepare(members + gateways, |config| {
        config.seeds.truncate(members);
        config.replicas = 3;
        // No answer may depend on how fast the machine is.
        config.request_timeout = Duration::from_secs(20);
        configure(config);
    });
    start_prepared(cluster).await
}

async fn start_prepared(mut cluster: TestCluster) -> TestCluster {
    let count = cluster.nodes.len();
    for i in 0..count {
        cluster.start_node(i).await;
    }
    cluster.wait_ready().await;
    eventually("everyone knows everyone and the ring", async || {
        (0..count).all(|i| {
            let status = cluster.info(i).status();
            status.epoch > 0 && status.nodes.len() == count && status.nodes.iter().all(|node| node.live)
        })
    })
    .await;
    cluster
}

fn id(cluster: &TestCluster, i: usize) -> NodeId {
    cluster.nodes[i].config.node_id.clone()
}

/// Who are members as node `i` has it; `None` while that changes.
fn members(cluster: &TestCluster, i: usize) -> Option<Vec<usize>> {
    let status = cluster.info(i).status();
    let is_member =
        |n: &usize| status.nodes.iter().any(|node| node.member && node.info.node_id == id(cluster, *n));
    (status.phase == 3).then(|| (0..cluster.nodes.len()).filter(is_member).collect())
}

/// The epoch that the members have agreed on. On a busy machine, some adopt it only after the reply.
fn agreed(reply: Result<MembersReply, CoordinatorError>) -> u64 {
    reply.map(|reply| reply.epoch).unwrap_or_else(|error| {
        let said = error.to_string();
        let epoch = said.split_once("agreed as epoch ").and_then(|(_, rest)| rest.split_once(','));
        epoch.expect(&said).0.parse().unwrap()
    })
}

async fn join(cluster: &TestCluster, asked: usize, i: usize) {
    let coordinator = cluster.node(asked).coordinator();
    agreed(coordinator.operations().members.add(&id(cluster, i), None, &RequestOptions::default()).await);
}

async fn leave(cluster: &TestCluster, asked: usize, i: usize) {
    let coordinator = cluster.node(asked).coordinator();
    agreed(coordinator.operations().members.remove(&id(cluster, i), false, &RequestOptions::default()).await);
}

async fn until_members_are(cluster: &TestCluster, expected: &[usize]) {
    eventually(&format!("the members are {expected:?}"), async || {
        let running = (0..cluster.nodes.len()).filter(|i| cluster.nodes[*i].running.is_some());
        running.into_iter().all(|i| members(cluster, i).as_deref() == Some(expected))
    })
    .await;
}

/// Writes keys at ONE through a node until told to stop; returns how many, all of which were acknowledged.
fn write_at_one(cluster: &TestCluster, through: usize, stop: Arc<AtomicBool>) -> JoinHandle<usize> {
    let frontend = cluster.resp(through);
    tokio::spawn(async move {
        let mut client = crate::support::cluster::connect(frontend).await;
        let mut written = 0;
        while !stop.load(Ordering::SeqCst) {
            let key = format!("one {through} {written}");
            let () =
                at(Consistency::One, "SET").arg(key).arg(written).query_async(&mut client).await.unwrap();
            written += 1;
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        written
    })
}

async fn check(cluster: &TestCluster, through: usize, cells: Vec<Cell>) {
    let mut client = cluster.connect(through).await;
    assert!(cells.iter().any(Cell::was_acknowledged));
    for mut cell in cells {
        cell.read(&mut client).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 5)]
async fn a_cluster_grows_and_shrinks_and_nobody_notices() {
    let mut cluster = start(3, 2, Duration::from_secs(60)).await;
    let load = Load::start(&[2, 3, 4].map(|i| cluster.resp(i)), 6, 3);
    let stop = Arc::<AtomicBool>::default();
    let writers = [2, 3].map(|through| write_at_one(&cluster, through, stop.clone()));
    eventually("the load is under way", async || cluster.requests(2, "set") > 50).await;

    join(&cluster, 3, 3).await;
    until_members_are(&cluster, &[0, 1, 2, 3]).await;
    join(&cluster, 0, 4).await;
    until_members_are(&cluster, &[0, 1, 2, 3, 4]).await;
    // Those who were there from the beginning leave, one of them by its own word.
    leave(&cluster, 0, 0).await;
    until_members_are(&cluster, &[1, 2, 3, 4]).await;
    leave(&cluster, 4, 1).await;
    until_members_are(&cluster, &[2, 3, 4]).await;
    let before = cluster.requests(2, "set");
    eventually("the load goes on", async || cluster.requests(2, "set") > before + 50).await;

    stop.store(true, Ordering::SeqCst);
    let seen = load.stop().await;
    assert_eq!(seen.errors, [], "of {} requests", seen.requests);
    eventually("who has left holds nothing", async || {
        cluster.held(0).is_empty() && cluster.held(1).is_empty()
    })
    .await;
    cluster.stop_node(0).await;
    cluster.stop_node(1).await;
    check(&cluster, 4, seen.cells).await;
    let mut client = cluster.connect(4).await;
    for (through, writer) in [2, 3].into_iter().zip(writers) {
        let written = writer.await.unwrap();
        assert!(written > 50);
        for n in 0..written {
            let key = format!("one {through} {n}");
            eventually(&format!("'{key}' is there"), async || {
                let found: Option<usize> =
                    at(Consistency::Quorum, "GET").arg(&key).query_async(&mut client).await.unwrap();
                found == Some(n)
            })
            .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_is_adopted_by_a_member_that_answers_slowly() {
    let (mut cluster, is_slow) = (TestCluster::prepare(3, |_| ()), Arc::<AtomicBool>::default());
    let delays = is_slow.clone();
    relay::install(&mut cluster.nodes[2].config, move |_, _: &[u8]| match delays.load(Ordering::SeqCst) {
        true => Fate::Delayed(Duration::from_millis(320)),
        false => Fate::Passed,
    })
    .await;
    let cluster = start_prepared(cluster).await;
    is_slow.store(true, Ordering::SeqCst);
    let options = RequestOptions { timeout: Some(PATIENCE), ..RequestOptions::default() };
    let changed = cluster.node(0).coordinator().operations().members.set_replicas(2, &options).await.unwrap();
    assert!(cluster.info(2).status().epoch >= changed.epoch);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_dies_while_it_joins_is_given_up() {
    let impatient = |it: &mut NodeConfig| (it.vnodes, it.rebuild_patience) = (16, Duration::from_secs(1));
    let mut cluster = start_with(3, 1, impatient).await;
    let load = Load::start(&[0, 1, 2].map(|i| cluster.resp(i)), 6, 3);
    // The members can dial it, but it copies nothing.
    cluster.node(3).unplug([0, 1, 2].map(|i| id(&cluster, i)).into());
    join(&cluster, 1, 3).await;
    cluster.stop_node(3).await;
    until_members_are(&cluster, &[0, 1, 2]).await;
    assert_eq!(cluster.info(1).status().epoch, 3, "it began to join, and was given up");
    let seen = load.stop().await;
    assert_eq!(seen.errors, [], "of {} requests", seen.requests);
    check(&cluster, 2, seen.cells).await;

    cluster.start_node(3).await;
    // Its own record still has it join.
    until_members_are(&cluster, &[0, 1, 2]).await;
    eventually("it is back", async || cluster.info(0).status().nodes.iter().all(|node| node.live)).await;
    // On a busy machine, such impatient members may give up a living node, too.
    eventually("it joins", async || {
        let coordinator = cluster.node(3).coordinator();
        drop(coordinator.operations().members.add(&id(&cluster, 3), None, &RequestOptions::default()).await);
        members(&cluster, 3) == Some(vec![0, 1, 2, 3])
    })
    .await;
    until_members_are(&cluster, &[0, 1, 2, 3]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_member_is_replaced_and_too_few_are_refused() {
    let mut cluster = start(3, 1, Duration::from_secs(60)).await;
    let load = Load::start(&[0, 1].map(|i| cluster.resp(i)), 4, 3);
    eventually("the load is under way", async || cluster.requests(0, "set") > 50).await;
    let remove = async |cluster: &TestCluster, i, accept_loss| {
        let coordinator = cluster.node(0).coordinator();
        coordinator
            .operations()
            .members
            .remove(&id(cluster, i), accept_loss, &RequestOptions::default())
            .await
    };
    let refused = remove(&cluster, 2, false).await.unwrap_err().to_string();
    assert!(refused.contains("keys would have 2 owners instead of 3"), "{refused}");
    let refused = remove(&cluster, 3, false).await.unwrap_err().to_string();
    assert!(refused.contains("is not a member"), "{refused}");

    cluster.stop_node(2).await;
    join(&cluster, 3, 3).await;
    until_members_are(&cluster, &[0, 1, 2, 3]).await;
    remove(&cluster, 2, false).await.unwrap();
    until_members_are(&cluster, &[0, 1, 3]).await;
    let seen = load.stop().await;
    check(&cluster, 3, seen.cells).await;

    // With fewer members keys have fewer owners, and more again when there are more.
    remove(&cluster, 3, true).await.unwrap();
    until_members_are(&cluster, &[0, 1]).await;
    assert_eq!(cluster.info(0).status().replicas, 2);
    join(&cluster, 1, 3).await;
    until_members_are(&cluster, &[0, 1, 3]).await;
    assert_eq!(cluster.info(0).status().replicas, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_takes_the_place_of_one_that_is_dead() {
    let mut cluster = start(3, 1, Duration::from_secs(60)).await;
    let load = Load::start(&[0, 1].map(|i| cluster.resp(i)), 4, 3);
    eventually("the load is under way", async || cluster.requests(0, "set") > 50).await;
    cluster.stop_node(2).await;
    let coordinator = cluster.node(0).coordinator();
    let replace = async || {
        let (old, new) = (id(&cluster, 2), id(&cluster, 3));
        agreed(coordinator.operations().members.add(&new, Some(&old), &RequestOptions::default()).await)
    };
    eventually("hints wait for the dead one", async || cluster.info(0).stats().hints > 0).await;
    assert_eq!(replace().await, 2);
    until_members_are(&cluster, &[0, 1, 3]).await;
    eventually("they wait no longer", async || [0, 1, 3].iter().all(|i| cluster.info(*i).stats().hints == 0))
        .await;
    // Asked again, there is nothing left to do.
    assert_eq!(replace().await, 4);
    let seen = load.stop().await;
    check(&cluster, 3, seen.cells).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 5)]
async fn members_that_are_away_for_long_are_removed_as_long_as_others_can_take_their_place() {
    let mut cluster = start_with(5, 0, |config| config.dead_node_grace = Duration::from_secs(3)).await;
    let load = Load::start(&[0, 1].map(|i| cluster.resp(i)), 4, 3);
    eventually("the load is under way", async || cluster.requests(0, "set") > 50).await;
    for gone in [4, 3] {
        cluster.stop_node(gone).await;
        until_members_are(&cluster, &(0..gone).collect::<Vec<_>>()).await;
    }
    let seen = load.stop().await;
    check(&cluster, 2, seen.cells).await;
    // It is a stranger when it returns.
    cluster.start_node(4).await;
    until_members_are(&cluster, &[0, 1, 2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_told_to_can_leave_before_it_stops() {
    let cluster = start_with(4, 0, |config| config.leave_on_stop = Duration::from_secs(30)).await;
    let load = Load::start(&[0, 1].map(|i| cluster.resp(i)), 4, 3);
    eventually("the load is under way", async || cluster.requests(0, "set") > 50).await;
    cluster.node(3).leave().await;
    until_members_are(&cluster, &[0, 1, 2]).await;
    eventually("it holds nothing", async || cluster.held(3).is_empty()).await;
    // Keys would have two owners: it stays, and says so at once.
    cluster.node(2).leave().await;
    until_members_are(&cluster, &[0, 1, 2]).await;
    let seen = load.stop().await;
    assert_eq!(seen.errors, [], "of {} requests", seen.requests);
    check(&cluster, 0, seen.cells).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_more_capacity_gets_more_once_it_joins_again() {
    let mut cluster = start(4, 0, Duration::from_secs(60)).await;
    let node = |cluster: &TestCluster| {
        let name = id(cluster, 3);
        let nodes = cluster.info(0).status().nodes;
        nodes.into_iter().find(|node| node.info.node_id == name).unwrap()
    };
    let before = node(&cluster).owned_vnodes;
    cluster.stop_node(3).await;
    cluster.nodes[3].config.capacity = 200;
    cluster.start_node(3).await;
    eventually("it is back, and larger", async || {
        let node = node(&cluster);
        node.live && node.info.capacity == 200
    })
    .await;
    join(&cluster, 0, 3).await;
    until_members_are(&cluster, &[0, 1, 2, 3]).await;
    assert!(node(&cluster).owned_vnodes > before, "{before}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_joins_while_a_member_is_away_and_nobody_notices() {
    let mut cluster = start(3, 1, Duration::from_secs(60)).await;
    cluster.kill_node(2).await;
    let dead = id(&cluster, 2);
    eventually("the others know", async || {
        let is_dead = |i| cluster.info(i).status().nodes.iter().any(|n| n.info.node_id == dead && !n.live);
        [0, 1, 3].into_iter().all(is_dead)
    })
    .await;
    let load = Load::start(&[0, 1].map(|i| cluster.resp(i)), 4, 3);
    eventually("the load is under way", async || cluster.requests(0, "set") > 50).await;
    join(&cluster, 0, 3).await;
    until_members_are(&cluster, &[0, 1, 2, 3]).await;
    let seen = load.stop().await;
    assert_eq!(seen.errors, [], "of {} requests", seen.requests);
    check(&cluster, 3, seen.cells).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 5)]
async fn keys_get_more_owners_or_fewer_and_nobody_notices() {
    let cluster = start(5, 0, Duration::from_secs(60)).await;
    let load = Load::start(&[0, 1].map(|i| cluster.resp(i)), 4, 3);
    eventually("the load is under way", async || cluster.requests(0, "set") > 50).await;
    let coordinator = cluster.node(0).coordinator();
    for (wanted, next) in [(5, 5), (2, 2), (3, 3), (3, 3)] {
        coordinator.operations().members.set_replicas(wanted, &RequestOptions::default()).await.unwrap();
        eventually(&format!("keys have {next} owners"), async || {
            (0..5).all(|i| {
                let status = cluster.info(i).status();
                status.phase == 3 && status.replicas == next
            })
        })
        .await;
    }
    let refused = coordinator
        .operations()
        .members
        .set_replicas(6, &RequestOptions::default())
        .await
        .unwrap_err()
        .to_string();
    assert!(refused.contains("6 owners among 5 members"), "{refused}");
    let seen = load.stop().await;
    assert_eq!(seen.errors, [], "of {} requests", seen.requests);
    check(&cluster, 4, seen.cells).await;
}
