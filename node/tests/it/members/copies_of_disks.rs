//! Copies of a member's state directory, members that move, and a second cluster of the same names.

use crate::{
    protocols::databases::check,
    support::{
        cluster::{PATIENCE, TestCluster, config, connect, eventually, start},
        ports::free_addresses,
    },
};
use shoal_membership::{StateFile as _, env::MemoryState};
use shoal_node::{NodeError, config::NodeConfig};
use shoal_proto::types::NodeId;
use std::sync::Arc;
use tokio::time::timeout;

/// Two members whose names are those of every other such cluster. A busy machine does not make them count each other as dead.
async fn named_cluster() -> TestCluster {
    let mut cluster = TestCluster::prepare(2, |config| config.gossip.phi = 20.0);
    for i in 0..2 {
        cluster.nodes[i].config.node_id = NodeId::new(&format!("shoal-{i}")).unwrap();
        cluster.start_node(i).await;
    }
    cluster.wait_known().await;
    cluster
}

/// The settings of a member at other addresses.
fn elsewhere(member: &NodeConfig) -> NodeConfig {
    let moved = config(free_addresses(), member.seeds.clone(), member.replicas);
    NodeConfig { node_id: member.node_id.clone(), gossip: member.gossip.clone(), ..moved }
}

fn copy_of(state: &MemoryState) -> Arc<MemoryState> {
    let copy = MemoryState::default();
    copy.save(&state.load().unwrap().unwrap()).unwrap();
    Arc::new(copy)
}

/// Both members answer, also over new links.
async fn is_unharmed(cluster: &TestCluster) {
    cluster.node(0).break_links();
    cluster.node(1).break_links();
    for i in 0..2 {
        let mut client = cluster.connect(i).await;
        let write = redis::cmd("CL").arg(&["ALL", "SET", "k", "v"]).clone();
        eventually("a write at ALL succeeds", async || write.exec_async(&mut client).await.is_ok()).await;
        assert!(futures::poll!(Box::pin(cluster.node(i).wait_fatal())).is_pending());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_running_member_does_not_start() {
    let cluster = named_cluster().await;
    let original = &cluster.nodes[1];
    let copy = start(elsewhere(&original.config), copy_of(&original.state)).await;
    let error = copy.err().expect("the copy must not start");
    let rightful = original.config.listen.gossip;
    assert!(matches!(error, NodeError::DuplicateNodeId { address, .. } if address == rightful), "{error}");
    is_unharmed(&cluster).await;
}

/// It advertises the gRPC address in the record, so it does not know that it has moved, and dials at once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_dials_a_member_does_not_displace_its_original() {
    let cluster = named_cluster().await;
    let original = &cluster.nodes[1];
    let mut config = elsewhere(&original.config);
    config.advertise.grpc = original.config.advertise.grpc.clone();
    let copy = start(config, copy_of(&original.state)).await.unwrap();
    assert!(matches!(copy.wait_fatal().await, NodeError::DuplicateNodeId { .. }));
    copy.shutdown().await;
    is_unharmed(&cluster).await;
}

/// Of a copy that has come and gone, the other member remembers only the generation.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_original_that_a_dead_copy_has_displaced_exits_and_is_accepted_after_a_restart() {
    let mut cluster = named_cluster().await;
    for breaks_links in [false, true] {
        is_unharmed(&cluster).await;
        let original = cluster.node(1).local().cluster.me();
        cluster.node(0).local().cluster.observe_generation(&original.node_id, original.generation + 1);
        if breaks_links {
            cluster.node(0).break_links();
            cluster.node(1).break_links();
        }
        let write = redis::cmd("CL").arg(&["ALL", "SET", "k", "v"]).clone();
        assert!(write.exec_async(&mut cluster.connect(0).await).await.is_err());
        let error = timeout(PATIENCE, cluster.node(1).wait_fatal()).await.expect("the original goes on");
        assert!(error.to_string().starts_with("duplicate node id shoal-1: the members know a later start"));
        cluster.kill_node(1).await;
        cluster.start_node(1).await;
        cluster.wait_known().await;
    }
    is_unharmed(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_moves_is_accepted_and_ignores_the_cluster_whose_address_it_takes() {
    let (mut ours, mut theirs) = tokio::join!(named_cluster(), named_cluster());
    check(&mut theirs.connect(0).await, "CL ALL SET k theirs", "OK").await;
    ours.kill_node(1).await;
    theirs.kill_node(1).await;
    let (place, mover) = (&ours.nodes[1].config, &mut theirs.nodes[1].config);
    (mover.listen, mover.advertise) = (place.listen, place.advertise.clone());
    theirs.start_node(1).await;
    theirs.wait_known().await;
    check(&mut connect(theirs.resp(1)).await, "CL ALL GET k", "theirs").await;

    let refused = r#"shoal_gossip_refused_total{reason="other_cluster"}"#;
    eventually("the greetings of the other cluster are refused", async || theirs.metric(1, refused) >= 5)
        .await;
    is_unharmed(&theirs).await;
    assert!(futures::poll!(Box::pin(ours.node(0).wait_fatal())).is_pending());
    let seen = ours.info(0).status().nodes;
    assert!(seen.iter().all(|node| node.info.addresses.gossip != theirs.nodes[0].config.advertise.gossip));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_newcomer_at_the_address_of_a_dead_member_joins_the_cluster_of_its_own_seeds() {
    let (mut ours, theirs) = tokio::join!(TestCluster::start(2), TestCluster::start(1));
    ours.kill_node(1).await;
    let config = config(ours.nodes[1].config.listen, theirs.nodes[0].config.seeds.clone(), 1);
    let name = NodeId::new("newcomer").unwrap();
    let newcomer =
        start(NodeConfig { node_id: name.clone(), ..config }, Arc::<MemoryState>::default()).await.unwrap();
    let refused = r#"shoal_gossip_refused_total{reason="other_cluster"}"#;
    eventually("it is ready, and refuses greetings", async || {
        newcomer.info().is_ready()
            && crate::support::raw::metric(&newcomer.info().metrics_text(), refused) >= 5
    })
    .await;
    assert_eq!(newcomer.info().status().cluster_id, theirs.info(0).status().cluster_id);
    assert_eq!((ours.info(0).status().nodes.len(), theirs.info(0).status().nodes.len()), (2, 2));
}
