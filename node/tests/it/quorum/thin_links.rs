//! A value that takes longer on the wire than a timeout or a hedge allows still travels once.
//!
//! A pause of a busy machine is a fair reason to send it again, so each test may take several attempts.

use crate::{
    protocols::databases::ask,
    support::{
        cluster::{TestCluster, eventually, for_edits, patient},
        relay::{self, Fate},
    },
};
use shoal_client::Client;
use shoal_node::config::NodeConfig;
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

const BYTES: usize = 1_000_000;

/// Nodes whose connections carry 1 MB/s, and the count of the bytes on all of them.
async fn start(nodes: usize, change: impl Fn(&mut NodeConfig)) -> (TestCluster, Arc<AtomicUsize>) {
    let (mut cluster, carried) = (TestCluster::prepare(nodes, for_edits), Arc::new(AtomicUsize::new(0)));
    let count = carried.clone();
    let thin = move |_, bytes: &[u8]| {
        count.fetch_add(bytes.len(), Relaxed);
        Fate::Delayed(Duration::from_micros(bytes.len() as u64))
    };
    for node in 0..nodes {
        let config = &mut cluster.nodes[node].config;
        (config.settle_step, config.sampled_reads) = (Duration::from_secs(600), 0);
        change(config);
        relay::install_both_ways(config, thin.clone(), thin.clone()).await;
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    (cluster, carried)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_outlasts_its_timeout_leaves_no_hint() {
    let (cluster, _) = start(2, |config| config.request_timeout = Duration::from_millis(200)).await;
    let (client, mut keys) = (&mut cluster.connect(0).await, 0..);
    eventually("a write arrives without a hint", async || {
        let (key, hints) = (keys.next().unwrap().to_string(), cluster.metric(0, "shoal_hints_stored_total"));
        let reply = ask(client, &format!("CL ALL SET {key} {}", "v".repeat(BYTES))).await;
        let is_hinted = || cluster.metric(0, "shoal_hints_stored_total") > hints;
        let is_held = |node| cluster.held(node).contains_key(key.as_bytes());
        eventually("it arrives", async || is_held(1) || !is_held(0)).await;
        // Its client has not waited that long.
        reply != "OK" && is_held(1) && !is_hinted()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_owner_sends_a_large_value() {
    let (cluster, carried) = start(4, |config| config.read_patience = Duration::from_millis(50)).await;
    let view = cluster.node(0).local().cluster.view();
    let is_remote = |key: &String| !view.is_owner(view.vnode_of(key.as_bytes()).unwrap());
    let key = (0..1_000).map(|number| number.to_string()).find(is_remote).unwrap();
    let (client, value) = (&mut cluster.connect(0).await, "v".repeat(BYTES));
    eventually("it is stored", async || ask(client, &format!("CL ALL SET {key} {value}")).await == "OK")
        .await;
    for level in ["ONE", "QUORUM"] {
        eventually(&format!("it travels once at {level}"), async || {
            carried.store(0, Relaxed);
            ask(client, &format!("CL {level} GET {key}")).await == value
                && carried.load(Relaxed) < BYTES * 5 / 4
        })
        .await;
    }
    assert_eq!(
        cluster.metric(0, "shoal_coordinator_extra_refused_total"),
        0,
        "only the budget has stopped the hedges"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_does_not_travel_with_each_edit_at_one() {
    const CALLS: usize = 60;
    let (cluster, carried) = start(3, |_| ()).await;
    let admin = Client::connect(&[cluster.nodes[0].config.listen.grpc.to_string()], patient()).await.unwrap();
    eventually("edits are at ONE", async || {
        admin.set_setting("edit_levels.database.0", Some("ONE ONE")).await.is_ok()
    })
    .await;
    let (client, comment) = (&mut cluster.connect(0).await, "x".repeat(10_000));
    let digest = ask(client, &format!("SCRIPT LOAD return(redis.call('SET',KEYS[1],1))--{comment}")).await;
    let calls = Vec::from_iter((0..CALLS).map(|key| format!("EVALSHA {digest} 1 {key}"))).join("; ");
    let led_by_peer = || cluster.metric(1, "shoal_atomic_in_place_total");
    eventually("the calls travel without it", async || {
        let before = led_by_peer();
        carried.store(0, Relaxed);
        ask(client, &calls).await == ["OK"; CALLS].join("; ")
            && led_by_peer() > before
            && carried.load(Relaxed) < CALLS * 1_500
    })
    .await;
}
