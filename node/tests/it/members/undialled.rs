//! A node that gossips, and that no peer can dial.

use crate::support::{
    child::{diagnosed, run},
    cluster::{TestCluster, eventually},
    ports::free,
};
use shoal_node::coordinator::RequestOptions;

/// So many `members`, and gateways up to four nodes. The last tells of a gRPC port on which nobody listens.
async fn start(members: usize) -> TestCluster {
    let mut cluster = TestCluster::prepare(4, |config| {
        config.seeds.truncate(members);
        config.vnodes = 16;
    });
    cluster.nodes[3].config.advertise.grpc = free().to_string();
    for i in 0..4 {
        cluster.start_node(i).await;
    }
    cluster.wait_ready().await;
    cluster
}

async fn notices(cluster: &TestCluster, node: usize, text: &str) {
    eventually(text, async || cluster.info(node).notice().is_some_and(|it| it.contains(text))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_cannot_join_and_learns_why() {
    let cluster = start(3).await;
    let (newcomer, options) = (&cluster.nodes[3].config.node_id, RequestOptions::default());
    let coordinator = cluster.node(3).coordinator();
    let error = coordinator.operations().members.add(newcomer, None, &options).await.unwrap_err().to_string();
    assert!(error.contains("cannot dial its gRPC port: connect: "), "{error}");
    assert_eq!(cluster.info(0).status().epoch, 1);
    notices(&cluster, 3, "cannot be dialled by").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_check_counts_such_a_member_not_even_its_own() {
    let mut cluster = start(4).await;
    notices(&cluster, 0, "cannot dial its gRPC port: connect: ").await;
    notices(&cluster, 3, "cannot be dialled by").await;
    diagnosed(cluster.nodes[0].config.listen.grpc, "cannot dial its gRPC port", "advertise_grpc").await;
    assert!(cluster.info(1).stop_risk().is_some() && cluster.info(1).zone_stop_risk().is_some());
    eventually("it alone is down", async || cluster.metric(0, "shoal_members_down") == 1).await;

    cluster.kill_node(1).await;
    for node in [0, 3] {
        let grpc = cluster.nodes[node].config.listen.grpc.to_string();
        eventually("keys lack a quorum", async || cluster.info(node).keys_without_quorum() > 0.0).await;
        let status = run(&["status", "--check", "--node", &grpc], b"").await;
        assert!(status.text().contains("of the keys have no quorum"), "{}", status.text());
    }
}
