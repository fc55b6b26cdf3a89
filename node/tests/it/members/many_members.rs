//! What a node does at rest, and in a cluster that is too large to ask every member all the time.

use crate::support::cluster::{TestCluster, eventually, for_edits};
use shoal_node::limits::CLOCKS_ASKED;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_that_have_nothing_to_do_sleep() {
    let cluster = TestCluster::start_with(3, for_edits).await;
    for name in ["ring", "hints"] {
        eventually(&format!("{name} sleeps"), async || {
            // A pause of the machine would leave `load` idle too, which runs every second.
            let workers = cluster.info(0).workers();
            let idle = |name: &str| workers.iter().find(|it| it.name == name).unwrap().idle.unwrap();
            idle(name) > idle("load") + Duration::from_secs(1)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_majority_founds_a_large_cluster_whose_nodes_keep_its_time_by_asking_few() {
    const MEMBERS: usize = CLOCKS_ASKED + 2;
    const RUNNING: usize = MEMBERS / 2 + 1;
    let mut cluster = TestCluster::prepare(MEMBERS, for_edits);
    for node in 0..RUNNING {
        cluster.start_node(node).await;
    }
    let knows_time = |cluster: &TestCluster, node| cluster.node(node).local().time.is_trusted();
    eventually("all know the time", async || (0..RUNNING).all(|node| knows_time(&cluster, node))).await;
    assert_eq!(cluster.node(0).local().ring.record().unwrap().members().len(), MEMBERS);

    cluster.kill_node(3).await;
    cluster.start_node(3).await;
    eventually("it has the time again", async || knows_time(&cluster, 3)).await;
    eventually("two members confirm it, although more live", async || {
        let living = cluster.node(3).local().cluster.view().living().len();
        let metrics = cluster.info(3).metrics_text();
        living == RUNNING
            && metrics.lines().filter(|it| it.starts_with("shoal_clock_peer_offset_seconds{")).count() == 2
    })
    .await;
}
