//! The way back from a lost majority.

use crate::{
    protocols::databases::{ask, check, connect_at_all},
    support::{
        child::{Said, run},
        cluster::{TestCluster, eventually, for_edits, patient},
    },
};
use shoal_client::{CallOptions, Client, Consistency, Key};
use shoal_node::config::OnLoss;

const KEYS: usize = 64;

async fn filled(nodes: usize) -> TestCluster {
    let mut cluster = TestCluster::prepare(nodes, |config| {
        for_edits(config);
        config.on_loss = OnLoss::Stop;
    });
    for node in 0..nodes {
        cluster.nodes[node].snapshot = Some(Default::default());
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    let client = &mut connect_at_all(cluster.resp(0)).await;
    let writes = Vec::from_iter((0..KEYS).map(|key| format!("SET k{key} v"))).join("; ");
    eventually("all owners have the keys", async || ask(client, &writes).await == ["OK"; KEYS].join("; "))
        .await;
    cluster
}

/// Runs a command against the first node.
pub(crate) async fn shoal(cluster: &TestCluster, words: &str) -> Said {
    let grpc = cluster.nodes[0].config.listen.grpc.to_string();
    run(&Vec::from_iter(words.split(' ').chain(["--node", &grpc])), b"").await
}

/// Confirms the plan that has so many survivors, and returns it.
async fn recover(cluster: &TestCluster, survivors: usize) -> serde_json::Value {
    let (before, mut plan) = (cluster.info(0).status().cluster_id, serde_json::Value::Null);
    eventually("the cluster is recovered", async || {
        let shown = shoal(cluster, "recover --json").await;
        if shown.code == Some(1) && shown.json()["survivors"].as_array().unwrap().len() == survivors {
            assert_eq!(cluster.info(0).status().cluster_id, before, "nothing changes without a confirmation");
            plan = shown.json();
            shoal(cluster, &format!("recover --confirm {}", plan["confirmation"].as_str().unwrap())).await;
        }
        cluster.info(0).status().cluster_id != before
    })
    .await;
    assert_eq!(plan["cluster_id"], format!("{:016x}", cluster.info(0).status().cluster_id));
    plan
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sole_survivor_is_backed_up_and_recovered_and_an_old_member_returns_empty() {
    let mut cluster = filled(3).await;
    let old_client =
        Client::connect(&[cluster.nodes[0].config.listen.grpc.to_string()], patient()).await.unwrap();
    eventually("a majority refuses", async || {
        shoal(&cluster, "recover").await.stderr.contains("is a majority")
    })
    .await;
    cluster.stop_node(1).await;
    cluster.kill_node(2).await;

    let client = &mut cluster.connect(0).await;
    eventually("the outage shows", async || {
        ask(client, "CLUSTER INFO").await.contains("without_quorum:16384")
    })
    .await;
    assert_eq!(
        [shoal(&cluster, "status").await.code, shoal(&cluster, "status --check").await.code],
        [Some(0), Some(1)]
    );
    let backup = shoal(&cluster, "backup - --consistency ONE").await;
    assert!(backup.code == Some(0) && backup.stderr.contains("wrote 64 keys"), "{}", backup.stderr);

    assert_eq!(shoal(&cluster, "recover --confirm 0").await.code, Some(2));
    let plan = recover(&cluster, 1).await;
    assert_eq!([&plan["keys_lost_ratio"], &plan["keys_incomplete_ratio"]], [0.0, 1.0]);
    check(client, "CL QUORUM; GET k0; DEL k1; INCR n", "OK; v; 1; 1").await;
    let quorum = CallOptions { consistency: Some(Consistency::Quorum), ..CallOptions::default() };
    assert!(old_client.get(Key::new("k0").unwrap(), &quorum).await.unwrap().value.is_some());

    cluster.start_node(1).await;
    let id = |node| cluster.info(node).status().cluster_id;
    eventually("it drops its snapshot", async || id(1) == id(0) && cluster.held(1).is_empty()).await;
    cluster.wait_ready().await;
    let returned = &mut cluster.connect(1).await;
    eventually("it is a gateway", async || ask(returned, "GET k0; GET k1").await == "v; nil").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_survivors_keep_every_key_that_one_of_them_held() {
    let mut cluster = filled(6).await;
    for node in 3..6 {
        cluster.kill_node(node).await;
    }
    let keys = |node| cluster.held(node).into_keys();
    let held = std::collections::BTreeSet::from_iter((0..3).flat_map(keys));
    assert_eq!(recover(&cluster, 3).await["replicas"], 3);
    eventually("each has all of them", async || {
        (0..3).all(|node| cluster.info(node).is_ready() && keys(node).eq(held.iter().cloned()))
    })
    .await;
}
