//! Settings and quotas of the whole cluster, through the `shoal` command.

use crate::{
    protocols::databases::{ask, check, connect_at_all},
    security::users::refused,
    support::{
        child::{Said, run},
        cluster::{TestCluster, config, connect, eventually, start},
        ports::free_addresses,
        raw::Raw,
        rest_client::{BYTES, send},
    },
};
use serde_json::json;
use shoal_membership::env::MemoryState;
use std::sync::Arc;

async fn shoal(cluster: &TestCluster, line: &str, code: i32) -> Said {
    let line = format!("{line} --json --node {}", cluster.nodes[0].config.listen.grpc);
    let said = run(&Vec::from_iter(line.split(' ')), b"").await;
    assert_eq!(said.code, Some(code), "{line}: {}", said.stderr);
    said
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_outrank_a_nodes_own_reach_new_nodes_and_survive_restarts() {
    let mut cluster = TestCluster::start(3).await;
    let other = &mut cluster.connect(1).await;
    check(other, "CONFIG SET timeout 700; ACL SETUSER shop on >p", "OK; OK").await;
    shoal(&cluster, "config set timeout 15m", 0).await;
    shoal(&cluster, "config set max-memory 64MiB", 0).await;
    let shown = shoal(&cluster, "config get idle_timeout", 0).await.json();
    assert_eq!(shown, json!([{ "name": "idle_timeout", "value": "900", "source": "cluster" }]));
    check(other, "CONFIG GET timeout; FLUSHALL", "[timeout 900]; OK").await;
    refused(other, "CONFIG SET timeout 800", "shoal config unset").await;
    shoal(&cluster, "config unset timeout", 0).await;
    check(other, "CONFIG GET timeout; CONFIG SET timeout 800", "[timeout 700]; OK").await;
    for (line, why) in [("config set zone b", "these are: "), ("config set max_memory 1", "must be between")]
    {
        assert!(shoal(&cluster, line, 2).await.stderr.contains(why), "{line}");
    }

    let listen = free_addresses();
    let new =
        start(config(listen, cluster.nodes[0].config.seeds.clone(), 3), Arc::new(MemoryState::default()))
            .await
            .unwrap();
    eventually("the new node has the limit", async || new.info().stats().max_bytes == 64 << 20).await;
    shoal(&cluster, &format!("join {}", listen.gossip), 0).await;
    check(&mut connect(listen.resp).await, "AUTH shop p", "OK").await;

    drop(new);
    for node in 0..3 {
        cluster.kill_node(node).await;
    }
    cluster.start_node(1).await;
    assert_eq!(cluster.info(1).stats().max_bytes, 64 << 20);
    check(&mut cluster.connect(1).await, "AUTH shop p", "OK").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quotas_refuse_their_prefix_on_every_node_until_there_is_room() {
    let cluster = TestCluster::start_with(3, |config| config.replicas = 2).await;
    let client = &mut connect_at_all(cluster.resp(0)).await;
    let value = "v".repeat(40_000);
    let usage_is = async |bytes: std::ops::Range<u64>| {
        let used = |node| cluster.metric(node, r#"shoal_quota_usage{prefix="{a}",resource="memory"}"#);
        eventually("all nodes know the usage", async || (0..3).all(|node| bytes.contains(&used(node)))).await;
    };
    // One node holds none of these keys.
    check(client, &format!("SET {{a}}1 {value}; SET {{a}}2 small; SET b {value}"), "OK; OK; OK").await;
    shoal(&cluster, "quota set {a} --memory 64KiB", 0).await;
    usage_is(40_000..44_000).await;
    check(client, &format!("SET {{a}}2 {value}"), "OK").await;
    usage_is(80_000..88_000).await;
    let full = "keys with the prefix '{a}' have reached their quota of 65536 bytes";
    for node in 0..3 {
        let commands = "SET {a}3 1; STRLEN {a}1; LPOP {a}l; SET b 1; SELECT 1; LPUSH {a}l 1";
        check(&mut cluster.connect(node).await, commands, &format!("{full}; 40000; nil; OK; OK; {full}"))
            .await;
    }
    assert_eq!(cluster.metric(1, r#"shoal_quota_refused_total{prefix="{a}",resource="memory"}"#), 2);
    refused(client, "MULTI; SET b 2; SET {a}3 1; EXEC", "Transaction discarded").await;
    assert_eq!(send(cluster.http(0), "PUT", "/cache/%7Ba%7D3", &[BYTES], b"1").await.status, 507);
    assert!(shoal(&cluster, "set {a}3 1", 2).await.stderr.contains(full));
    check(client, "DEL {a}1; PEXPIRE {a}2 1", "1; 1").await;
    usage_is(0..1).await;
    check(client, "SET {a}3 1; SET r 1", "OK; OK").await;

    // This batch uses the quota of many minutes.
    shoal(&cluster, "quota set r --requests 1", 0).await;
    assert_eq!(
        ask(client, &format!("EXISTS{}", String::from_iter((0..500).map(|n| format!(" r{n}"))))).await,
        "0"
    );
    let busy = "keys with the prefix 'r' have reached their quota of 1 requests per second";
    check(client, "GET r; GET {a}3", &format!("{busy}; 1")).await;
    assert_eq!(send(cluster.http(0), "GET", "/cache/r", &[], b"").await.status, 429);
    assert!(shoal(&cluster, "get r", 2).await.stderr.contains(busy));
    let mut memcached = Raw::connect(cluster.nodes[0].config.listen.memcached.unwrap()).await;
    memcached.send(b"get r\r\n").await;
    assert_eq!(memcached.line().await, format!("SERVER_ERROR {busy}"));
    assert_eq!(shoal(&cluster, "quota list", 0).await.json()[0]["max_requests"], 1);
    shoal(&cluster, "quota rm r", 0).await;
    check(client, "GET r", "1").await;
}
