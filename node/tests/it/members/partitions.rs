//! A silent member may only be partitioned. What it has acknowledged stays, and it finds its way back.

use super::{id, members, start_prepared, start_with, until_members_are};
use crate::support::{
    child::run,
    cluster::{TestCluster, ask, eventually},
};
use shoal_membership::ring::change::{self, Target};
use shoal_node::{config::NodeConfig, coordinator::RequestOptions};
use shoal_proto::types::NodeId;
use std::time::Duration;
use tokio::task::JoinHandle;

const PAIR: [usize; 2] = [3, 4];
const GRACE: Duration = Duration::from_secs(1);

fn small(config: &mut NodeConfig) {
    (config.vnodes, config.request_timeout) = (16, Duration::from_secs(5));
}

/// No link stands between the `minority` and the others. An empty one ends the partition.
fn partition(cluster: &TestCluster, minority: &[usize]) {
    let all = 0..cluster.nodes.len();
    for node in all.clone().filter(|node| cluster.nodes[*node].running.is_some()) {
        let others = all.clone().filter(|other| minority.contains(other) != minority.contains(&node));
        cluster.node(node).unplug(others.map(|other| id(cluster, other)).collect());
    }
}

/// A key whose quorum is the pair.
fn key_of_pair(cluster: &TestCluster) -> String {
    let view = cluster.node(0).local().cluster.view();
    let is_theirs = |key: &String| {
        let owners = view.owners(view.vnode_of(key.as_bytes()).unwrap());
        PAIR.iter().all(|node| owners.iter().any(|it| view.member(*it).node_id == id(cluster, *node)))
    };
    (0..1_000).map(|number| number.to_string()).find(is_theirs).expect("they share no vnode")
}

/// Five members. Whichever two own a vnode together are the pair.
async fn five(accept_loss: bool, grace: Duration) -> TestCluster {
    let mut cluster = TestCluster::prepare(5, |config| {
        small(config);
        (config.dead_node_grace, config.rebuild_patience) = (grace, GRACE);
    });
    cluster.nodes.iter_mut().for_each(|node| node.options.accept_loss = accept_loss);
    let mut cluster = start_prepared(cluster).await;
    let view = cluster.node(0).local().cluster.view();
    let owners = &view.record().unwrap().table().rows().next().unwrap()[..2];
    cluster.nodes.sort_by_key(|node| owners.iter().any(|it| view.member(*it).node_id == node.config.node_id));
    cluster
}

async fn until_written(cluster: &TestCluster, key: &str) {
    let (client, line) = (cluster.connect(0).await, format!("CL QUORUM SET {key} new"));
    eventually(&line, async || ask::<()>(&client, &line).await.is_ok()).await;
}

async fn until_majority_is_alone(cluster: &TestCluster) {
    eventually("the majority goes on alone", async || members(cluster, 0) == Some(vec![0, 1, 2])).await;
}

/// As `shoal serve --join` does.
fn stay(cluster: &TestCluster, node: usize, replaces: Option<NodeId>) -> JoinHandle<()> {
    let coordinator = cluster.node(node).coordinator();
    tokio::spawn(async move { coordinator.operations().members.stay(replaces.as_ref()).await })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 10)]
async fn a_minority_with_a_quorum_is_cut_off_only_by_an_operator_or_with_accept_loss() {
    // The second has the longer grace: once it has cut off its pair, the first has had its time.
    let (mut waiting, accepting) = tokio::join!(five(false, GRACE), five(true, Duration::from_secs(12)));
    let (key, lost_key) = (key_of_pair(&waiting), key_of_pair(&accepting));
    partition(&waiting, &PAIR);
    partition(&accepting, &PAIR);
    until_majority_is_alone(&accepting).await;
    let refused =
        ask::<()>(&accepting.connect(PAIR[0]).await, &format!("CL QUORUM SET {lost_key} late")).await;
    assert_eq!(refused.unwrap_err().code(), Some("NOQUORUM"), "its lease has ended");
    assert_eq!(members(&waiting, 0), Some(vec![0, 1, 2, 3, 4]));

    PAIR.into_iter().for_each(|node| waiting.nodes[node].running = None);
    let mut command = String::new();
    eventually("the notice names the command", async || {
        command = waiting.info(0).notice().unwrap_or_default().split('`').nth(1).unwrap_or_default().into();
        command.contains("--accept-loss")
            && PAIR.iter().all(|it| command.contains(id(&waiting, *it).as_str()))
    })
    .await;
    let node = waiting.nodes[0].config.listen.grpc.to_string();
    let preview = run(&["plan", "--node", &node], b"").await;
    assert!(preview.code == Some(1) && preview.text().contains(&command), "{}", preview.text());
    let words = Vec::from_iter(command.split(' ').skip(1).chain(["--node", &node]));
    assert_eq!(run(&words, b"").await.code, Some(0));
    until_members_are(&waiting, &[0, 1, 2]).await;
    until_written(&waiting, &key).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 5)]
async fn a_change_ends_without_silent_old_owners_and_they_tell_of_no_miss() {
    let cluster = five(false, Duration::ZERO).await;
    let (key, record) = (key_of_pair(&cluster), cluster.node(0).local().ring.record().unwrap());
    let mut target = Target::of(&record);
    PAIR.into_iter().for_each(|node| target.remove(&id(&cluster, node)).unwrap());
    let reading_old = target.begin().unwrap();
    let reading_new = change::advance(&reading_old).unwrap();
    partition(&cluster, &PAIR);
    for node in 0..5 {
        let record = if PAIR.contains(&node) { &reading_old } else { &reading_new };
        cluster.node(node).local().ring.learn(record.clone()).unwrap();
    }
    until_majority_is_alone(&cluster).await;
    until_written(&cluster, &key).await;
    let read = ask::<Option<String>>(&cluster.connect(PAIR[0]).await, &format!("CL QUORUM GET {key}")).await;
    assert!(read.is_err(), "{read:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 5)]
async fn a_node_that_is_to_stay_joins_again_unless_it_was_told_to_leave() {
    let cluster = start_with(4, 0, |config| {
        small(config);
        config.dead_node_grace = Duration::from_secs(3);
    })
    .await;
    // A member replaces nobody.
    let staying = stay(&cluster, 3, Some(id(&cluster, 1)));
    partition(&cluster, &[3]);
    until_majority_is_alone(&cluster).await;
    partition(&cluster, &[]);
    until_members_are(&cluster, &[0, 1, 2, 3]).await;

    super::leave(&cluster, 0, 3).await;
    eventually("it no longer wants to stay", async || staying.is_finished()).await;
    until_members_are(&cluster, &[0, 1, 2]).await;

    let (coordinator, stranger) = (cluster.node(0).coordinator(), NodeId::new("misspelt").unwrap());
    let (newcomer, options) = (id(&cluster, 3), RequestOptions::default());
    let refused = coordinator.operations().members.add(&newcomer, Some(&stranger), &options).await;
    assert!(refused.unwrap_err().to_string().contains("misspelt is not a member"));
}
