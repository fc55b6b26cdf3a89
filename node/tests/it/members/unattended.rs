//! The cluster grows, shrinks and heals while nobody types a command, and `shoal plan` does many things in one step.

use super::{check, id, start, start_prepared, start_with, until_members_are};
use crate::support::{
    child::run,
    cluster::{PATIENCE, TestCluster, at, eventually},
    load::Load,
};
use futures::future::join_all;
use shoal_proto::types::Consistency;
use std::time::Duration;
use tokio::time::timeout;

const KEYS: usize = 100;

/// As `shoal serve --join` does.
async fn join(cluster: &TestCluster, nodes: &[usize]) {
    let join = async |i: &usize| cluster.node(*i).coordinator().operations().members.join(None).await;
    timeout(PATIENCE, join_all(nodes.iter().map(join))).await.expect("they have not joined");
}

async fn fill(cluster: &TestCluster) {
    let mut client = cluster.connect(0).await;
    for key in 0..KEYS {
        let () = at(Consistency::All, "SET").arg(key).arg(key).query_async(&mut client).await.unwrap();
    }
}

async fn until_all_keys_are_read(cluster: &TestCluster, through: usize) {
    let mut client = cluster.connect(through).await;
    for key in 0..KEYS {
        eventually(&format!("key {key} has a quorum"), async || {
            let read =
                at(Consistency::Quorum, "GET").arg(key).query_async::<Option<usize>>(&mut client).await;
            read.is_ok_and(|value| value.expect("the key is lost") == key)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_come_or_go_together_share_one_change() {
    let cluster = start_with(3, 3, |config| config.leave_on_stop = PATIENCE).await;
    let load = Load::start(&[cluster.resp(0)], 2, 3);
    join(&cluster, &[3, 4, 5]).await;
    until_members_are(&cluster, &[0, 1, 2, 3, 4, 5]).await;
    assert_eq!(cluster.info(0).status().epoch, 4);
    join_all([1, 2, 3].map(|i| cluster.node(i).leave())).await;
    until_members_are(&cluster, &[0, 4, 5]).await;
    assert_eq!(cluster.info(0).status().epoch, 7);
    let seen = load.stop().await;
    assert_eq!(seen.errors, [], "of {} requests", seen.requests);
    check(&cluster, 5, seen.cells).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wish_to_join_that_is_fulfilled_does_not_undo_a_later_leave() {
    let cluster = start(3, 1, PATIENCE).await;
    let knows_the_record =
        async || cluster.info(3).status().nodes.iter().filter(|node| node.info.ring.is_some()).count() >= 3;
    eventually("it need not wait for gossip", knows_the_record).await;
    let operator = async {
        super::join(&cluster, 0, 3).await;
        until_members_are(&cluster, &[0, 1, 2, 3]).await;
        super::leave(&cluster, 0, 3).await;
    };
    tokio::join!(join(&cluster, &[3]), operator);
    until_members_are(&cluster, &[0, 1, 2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn newcomers_take_the_places_of_machines_that_die_in_turn() {
    let mut cluster = start_with(3, 2, |config| config.dead_node_grace = 15 * PATIENCE).await;
    fill(&cluster).await;
    for (old, new, members) in [(0, 3, [1, 2, 3]), (1, 4, [2, 3, 4])] {
        cluster.kill_node(old).await;
        let dead = id(&cluster, old);
        eventually("the newcomer knows", async || {
            cluster.info(new).status().nodes.iter().any(|node| node.info.node_id == dead && !node.live)
        })
        .await;
        join(&cluster, &[new]).await;
        until_members_are(&cluster, &members).await;
    }
    until_all_keys_are_read(&cluster, 4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 10)]
async fn a_dead_minority_is_removed_and_with_accept_loss_even_if_it_had_the_quorum_of_some_keys() {
    // Without zones, some vnodes have both as owners. With three, no vnode has, but one dead member is the other's only zone mate.
    let heal = async |members: usize, zones: usize, dead: [usize; 2]| {
        let numbers = std::cell::Cell::new(0);
        let mut cluster = TestCluster::prepare(members, |config| {
            config.request_timeout = Duration::from_secs(20);
            (config.dead_node_grace, config.rebuild_patience) = (Duration::from_secs(5), 2 * PATIENCE);
            config.zone = (numbers.replace(numbers.get() + 1) % zones).to_string();
        });
        cluster.nodes.iter_mut().for_each(|node| node.options.accept_loss = zones == 1);
        let mut cluster = start_prepared(cluster).await;
        fill(&cluster).await;
        for node in dead {
            cluster.kill_node(node).await;
        }
        until_members_are(&cluster, &Vec::from_iter((0..members).filter(|node| !dead.contains(node)))).await;
        until_all_keys_are_read(&cluster, 0).await;
        assert_eq!(cluster.info(0).status().replicas, 3);
    };
    tokio::join!(heal(5, 1, [3, 4]), heal(5, 3, [1, 4]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plan_shows_the_target_or_the_obstacle_and_is_applied_in_one_step() {
    let cluster = start(3, 2, PATIENCE).await;
    fill(&cluster).await;
    let node = cluster.nodes[0].config.listen.grpc.to_string();
    let plan = async |words: &[&str]| run(&[&["plan", "--node", &node], words].concat(), b"").await;
    let (comers, goer) = (format!("{},{}", id(&cluster, 3), id(&cluster, 4)), id(&cluster, 1).to_string());

    assert_eq!(plan(&["--json"]).await.json()["changes"], false);
    let refused = plan(&["--json", "--leave", &goer, "--apply"]).await;
    assert_eq!(refused.code, Some(1));
    assert!(refused.json()["obstacle"].as_str().unwrap().contains("2 owners instead of 3"));
    let shown = plan(&["--json", "--join", &comers, "--leave", &goer]).await.json();
    let members = shown["members"].as_array().unwrap();
    let gains =
        |it: &&serde_json::Value| it["vnodes"] == 0 && it["target_vnodes"] != 0 && it["copied_bytes"] != 0;
    assert_eq!(members.iter().filter(gains).count(), 2, "{shown}");
    assert!(members.iter().any(|it| it["node_id"] == goer && it["target_vnodes"] == 0), "{shown}");
    assert_eq!(cluster.info(0).status().epoch, 1, "nothing has changed yet");

    let applied = plan(&["--join", &comers, "--leave", &goer, "--apply"]).await;
    assert_eq!(applied.code, Some(0), "{}", applied.stderr);
    until_members_are(&cluster, &[0, 2, 3, 4]).await;
    assert_eq!(cluster.info(0).status().epoch, 4);
    until_all_keys_are_read(&cluster, 4).await;
}
