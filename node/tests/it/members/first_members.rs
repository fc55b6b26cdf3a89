//! The ring record comes to agree with first members that start late, and a node says where it does not.

use super::{id, start_with, until_members_are};
use crate::support::{
    child::run,
    cluster::{PATIENCE, TestCluster, eventually},
    ports::free_addresses,
};
use shoal_proto::types::NodeId;
use std::collections::BTreeSet;

/// The zones of each vnode's owners by the record of node 0.
fn has_three_zones_for_each_key(cluster: &TestCluster) -> bool {
    let record = cluster.node(0).local().ring.record().unwrap();
    let zones = |owners: &[u16]| {
        BTreeSet::from_iter(owners.iter().map(|owner| &record.members()[usize::from(*owner)].zone))
    };
    let is_right = |zones: BTreeSet<&String>| zones.into_iter().eq(["0", "1", "2"]);
    record.handover().is_none() && record.table().rows().map(zones).all(is_right)
}

async fn until_notice(cluster: &TestCluster, node: usize, expected: &str) {
    let tells = async || cluster.info(node).notice().is_some_and(|notice| notice.contains(expected));
    eventually(&format!("node {node} says: {expected}"), tells).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 5)]
async fn late_first_members_get_their_seats_and_zones_with_or_without_a_name() {
    let mut cluster =
        TestCluster::prepare(5, |config| (config.vnodes, config.dead_node_grace) = (16, 15 * PATIENCE));
    for (node, zone) in cluster.nodes.iter_mut().zip([0, 1, 2, 1, 2]) {
        node.config.zone = zone.to_string();
    }
    cluster.nodes[4].config.node_id = NodeId::new("named").unwrap();
    for founders in [0..3, 3..5] {
        for node in founders {
            cluster.start_node(node).await;
        }
        cluster.wait_ready().await;
    }
    until_members_are(&cluster, &[0, 1, 2, 3, 4]).await;
    eventually("each key has an owner in each zone", async || has_three_zones_for_each_key(&cluster)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_and_plan_tell_of_a_member_whose_capacity_has_changed() {
    let mut cluster = start_with(3, 0, |config| config.vnodes = 16).await;
    cluster.stop_node(2).await;
    cluster.nodes[2].config.capacity = 200;
    cluster.start_node(2).await;
    until_notice(&cluster, 0, &format!("{} has zone default and capacity 200", id(&cluster, 2))).await;
    let node = cluster.nodes[0].config.listen.grpc.to_string();
    assert_eq!(run(&["plan", "--apply", "--json", "--node", &node], b"").await.json()["changes"], true);
    eventually("the notice is gone", async || cluster.info(0).notice().is_none()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_members_name_the_address_that_takes_no_connection() {
    let mut cluster = TestCluster::prepare(2, |_| ());
    for node in 0..2 {
        cluster.nodes[node].config.advertise.grpc = free_addresses().grpc.to_string();
        cluster.start_node(node).await;
    }
    until_notice(&cluster, 0, &cluster.nodes[1].config.advertise.grpc).await;
}
