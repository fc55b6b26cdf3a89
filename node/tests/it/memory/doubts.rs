//! An absent owner loses only the keys that clients have taken for missing, and nobody who merely cannot reach it costs it any.

use super::{
    nothing_returns::{KEYS, OFTEN, check_each, prepare, restart},
    sole_copies::{evict_all, held, left_on_one_owner, scan},
};
use crate::support::cluster::{TestCluster, eventually};
use shoal_proto::types::Vnode;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn misses_cost_an_absent_owner_only_their_keys_and_outlive_their_gateway() {
    let mut cluster = TestCluster::prepare(2, |config| (config.vnodes, config.replicas) = (8, 2));
    let mut gateway = prepare(OFTEN).nodes.remove(0);
    gateway.config.seeds.clone_from(&cluster.nodes[0].config.seeds);
    (gateway.config.replicas, gateway.options) = (2, cluster.nodes[0].options.clone());
    for i in 0..2 {
        cluster.nodes[i].snapshot = Some(Default::default());
        cluster.start_node(i).await;
    }
    cluster.wait_known().await;
    check_each(&cluster, (0, "ALL"), KEYS, "SET sole# v", "OK").await;
    evict_all(&cluster, 0).await;
    cluster.nodes.push(gateway);
    cluster.start_node(2).await;
    cluster.wait_ready().await;
    eventually("it reaches both members", async || cluster.metric(2, "shoal_peers_up") == 2).await;

    cluster.stop_node(1).await;
    eventually("its link is down", async || cluster.metric(2, "shoal_peers_up") == 1).await;
    check_each(&cluster, (2, "ONE"), 2, "EXPIRE sole# 1", "0").await;
    check_each(&cluster, (2, "ONE"), 100, "GETEX never# EX 60", "nil").await;
    cluster.stop_node(2).await;
    cluster.stop_node(0).await;

    for i in 0..2 {
        cluster.start_node(i).await;
    }
    eventually("both are safe to stop again", async || {
        held(&cluster, 1, "sole") < KEYS && (0..2).all(|i| cluster.info(i).stop_risk().is_none())
    })
    .await;
    assert_eq!(held(&cluster, 1, "sole"), KEYS - 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_owner_is_safe_to_stop_while_another_needs_it_to_resolve_doubts() {
    let mut cluster = left_on_one_owner(prepare(OFTEN), "SET sole# v", "OK").await;
    check_each(&cluster, (0, "ALL"), 50 * KEYS, "SET everywhere# v", "OK").await;
    cluster.stop_node(2).await;
    assert!(scan(&cluster, 0, "*").await.iter().all(|key| key.starts_with("everywhere")));
    restart(&mut cluster, 2).await;
    eventually("another may stop", async || cluster.info(0).stop_risk().is_none()).await;
    let store = &cluster.node(2).local().store;
    let is_in_doubt = |vnode| {
        store.hashes(vnode, None, 999).into_iter().any(|it| store.revision(vnode, it).is_some_and(|it| it.1))
    };
    assert!(!(0..8).map(Vnode).any(is_in_doubt));
    assert_eq!((held(&cluster, 2, "sole"), held(&cluster, 2, "everywhere")), (0, 50 * KEYS));
}
