//! A node that gossips, and that peers cannot dial.

use crate::{
    protocols::databases::check,
    support::{
        child::{diagnosed, run},
        cluster::{TestCluster, eventually, for_edits},
        ports::free,
        relay::{self, Fate},
    },
};
use shoal_node::coordinator::RequestOptions;
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::time::Instant;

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
    let (began, mut cluster) = (Instant::now(), start(4).await);
    assert!(began.elapsed() >= Duration::from_secs(5), "it was ready without waiting to be dialled");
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_broken_link_leaves_all_keys_a_quorum() {
    let cluster = TestCluster::start_with(3, for_edits).await;
    for (end, other) in [(0, 1), (1, 0)] {
        cluster.node(end).unplug([super::id(&cluster, other)].into());
    }
    eventually("both ends complain, and no node sees an outage", async || {
        let view = cluster.node(2).local().cluster.view();
        let undialled = view.living().into_iter().filter_map(|member| view.undialled_by(member));
        undialled.count() == 2 && (0..3).all(|i| cluster.info(i).keys_without_quorum() == 0.0)
    })
    .await;
    diagnosed(cluster.nodes[2].config.listen.grpc, "DEGRADED", "all keys have a quorum").await;
    assert!(cluster.info(2).stop_risk().is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_gets_no_large_packets_is_no_reason_to_stop_another() {
    let (mut cluster, mtu) =
        (TestCluster::prepare(3, |config| config.vnodes = 16), Arc::new(AtomicUsize::new(usize::MAX)));
    let limit = mtu.clone();
    let fate =
        move |_, bytes: &[u8]| if bytes.len() > limit.load(Relaxed) { Fate::Lost } else { Fate::Passed };
    relay::install(&mut cluster.nodes[2].config, fate).await;
    for i in 0..3 {
        cluster.start_node(i).await;
    }
    cluster.wait_known().await;
    let client = &mut cluster.connect(0).await;
    // The second value takes the bulk stream, and leaves the other one intact.
    for bytes in [4_000, 100_000] {
        mtu.store(1_400, Relaxed);
        check(client, &format!("SET key {}", "v".repeat(bytes)), "OK").await;
        diagnosed(
            cluster.nodes[0].config.listen.grpc,
            "cannot dial its gRPC port",
            "large packets may be lost",
        )
        .await;
        eventually("the third member is needed", async || cluster.info(1).stop_risk().is_some()).await;
        mtu.store(usize::MAX, Relaxed);
        eventually("it is not", async || cluster.info(1).stop_risk().is_none()).await;
    }
}
