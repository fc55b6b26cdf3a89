//! Today's nodes open what the releases have stored: state files, snapshots and backups.

use super::{FIRST_RELEASE, RELEASE_WITH_EDITS, released};
use crate::{
    child::{self, Process},
    cluster::{PATIENCE, TestCluster, connect, eventually},
    databases::{ask, check},
    hosts::{in_own_network, run},
    processes::serve,
    raw::http_get,
    users::refused,
};
use redis::aio::MultiplexedConnection;
use serde_json::{Value, json};
use shoal_node::config::ListenAddresses;
use std::{collections::BTreeMap, net::SocketAddr, path::Path, process::Command};
use tempfile::TempDir;

/// When the keys and fields with an expiry expire, in Unix time.
const EXPIRY: u64 = 4_000_000_000;

#[tokio::test]
#[ignore = "needs the releases in SHOAL_RELEASED, and network namespaces"]
async fn the_state_and_snapshots_of_fefa150_open_whole() {
    if !in_own_network("upgrades::stored::the_state_and_snapshots_of_fefa150_open_whole") {
        return;
    }
    let folder = unpack(FIRST_RELEASE);
    let (listen, _nodes) = start_nodes(folder.path()).await;
    for node in &listen {
        check_keys_of_fefa150(&mut connect_at_quorum(node.resp).await).await;
    }
}

#[tokio::test]
#[ignore = "needs the releases in SHOAL_RELEASED, and network namespaces"]
async fn the_state_and_snapshots_of_a29bb7a_open_whole() {
    if !in_own_network("upgrades::stored::the_state_and_snapshots_of_a29bb7a_open_whole") {
        return;
    }
    let folder = unpack(RELEASE_WITH_EDITS);
    let (listen, _nodes) = start_nodes(folder.path()).await;
    for node in &listen {
        let client = &mut connect_at_quorum(node.resp).await;
        check_keys_of_a29bb7a(client).await;
        check_namespace_of_a29bb7a(node.grpc).await;
        let quota = the_only("quota", node.grpc).await;
        assert_eq!([&quota["prefix"], &quota["max_bytes"]], [&json!("shop:"), &json!(1 << 20)]);
        check(client, "CONFIG GET max_clients", "[max_clients 777]").await;
        refused(client, "AUTH shop guess", "invalid username-password pair").await;
        check(client, "AUTH shop a-long-password-of-the-shop; GET shop:1", "OK; nil").await;
        refused(client, "GET plain:1", "no permissions").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn the_backup_of_a29bb7a_restores_whole() {
    let folder = unpack(RELEASE_WITH_EDITS);
    let cluster = TestCluster::start_with(1, |config| config.request_timeout = PATIENCE).await;
    let (backup, grpc) = (folder.path().join("backup.rdb"), cluster.nodes[0].config.listen.grpc);
    let said = child::run(&["restore", backup.to_str().unwrap(), "--node", &grpc.to_string()], b"").await;
    assert_eq!(said.code, Some(0), "{}{}", said.text(), said.stderr);
    check_keys_of_a29bb7a(&mut connect_at_quorum(cluster.resp(0)).await).await;
    check_namespace_of_a29bb7a(grpc).await;
}

fn unpack(release: &str) -> TempDir {
    let (packed, folder) = (released(&format!("data-{release}.tar.xz")), tempfile::tempdir().unwrap());
    let unpacked = Command::new("tar").arg("-xJf").arg(packed).arg("-C").arg(folder.path()).status();
    assert!(unpacked.unwrap().success());
    folder
}

/// Starts three nodes on the directories in `folder`. Their state names the default ports, so they need a network of their own.
async fn start_nodes(folder: &Path) -> ([ListenAddresses; 3], [Process; 3]) {
    run("ip link set lo up");
    let listen = [0, 100, 200].map(|step| {
        let [resp, http, grpc, gossip] =
            [7379, 7380, 7381, 7382].map(|port| SocketAddr::from(([127, 0, 0, 1], port + step)));
        ListenAddresses { resp, http, grpc, gossip, memcached: None }
    });
    let nodes = [0, 1, 2].map(|i| {
        let mut command = serve(&listen, listen[i], &folder.join(format!("state-{i}")));
        command.args(["--max-memory", "64MiB", "--request-timeout", "20s", "--snapshot-dir"]);
        Process::start(format!("node {i}"), command.arg(folder.join(format!("snapshot-{i}"))))
    });
    for node in &listen {
        let is_ready = async || http_get(node.http, "/health/ready").await.0 == 200;
        eventually(&format!("{} is ready", node.gossip), is_ready).await;
    }
    (listen, nodes)
}

async fn connect_at_quorum(node: SocketAddr) -> MultiplexedConnection {
    let mut client = connect(node).await;
    check(&mut client, "CL QUORUM", "OK").await;
    client
}

async fn check_keys_of_fefa150(client: &mut MultiplexedConnection) {
    check_plain_keys(client, 2_000).await;
    let values = (0..500).map(|n| (format!("ttl:{n}"), format!("expires {n}")));
    check_values(client, values).await;
    check(client, "EXPIRETIME ttl:7", &EXPIRY.to_string()).await;
    for (key, value) in [
        (&b"\x00\xff bin \r\n"[..], (0..=255).collect()),
        (b"big", vec![b'x'; 300_000]),
        (b"empty", Vec::new()),
        ("größe".as_bytes(), "ü".repeat(10).into()),
    ] {
        let found: Option<Vec<u8>> = redis::cmd("GET").arg(key).query_async(client).await.unwrap();
        assert!(found == Some(value), "{}", key.escape_ascii());
    }
}

async fn check_keys_of_a29bb7a(client: &mut MultiplexedConnection) {
    check_plain_keys(client, 500).await;
    check(client, "SELECT 3; MGET plain:1 plain:2; SELECT 0", "OK; [in three nil]; OK").await;
    for n in 0..100 {
        let (commands, replies): (Vec<_>, Vec<_>) = [
            (format!("GET count:{n}; EXPIRETIME count:{n}"), format!("{}; {EXPIRY}", n + 1)),
            (format!("HLEN hash:{n}; HMGET hash:{n} name brief"), format!("2; [n{n} x]")),
            (format!("HEXPIRETIME hash:{n} FIELDS 2 name brief"), format!("[-1 {EXPIRY}]")),
            (format!("SCARD set:{n}; SMISMEMBER set:{n} a {n}"), "2; [1 1]".into()),
            (format!("ZRANGE zset:{n} 0 -1 WITHSCORES"), format!("[low -inf m {n}.5]")),
            (format!("LRANGE list:{n} 0 -1"), format!("[a b {n}]")),
        ]
        .into_iter()
        .unzip();
        check(client, &commands.join("; "), &replies.join("; ")).await;
    }
    let large: BTreeMap<String, String> =
        redis::cmd("HGETALL").arg("large").query_async(client).await.unwrap();
    assert!(large == (1..20_000).map(|n| (format!("f{n}"), format!("v{n}"))).collect());
    check(client, "PFCOUNT hll; GEOSEARCH geo FROMLONLAT 13.4 52.5 BYRADIUS 1 m", "3; [berlin]").await;
    assert_eq!(ask(client, "KEYS *").await.split(' ').count(), 450 + 5 * 100 + 3);
}

/// Every tenth of them was deleted.
async fn check_plain_keys(client: &mut MultiplexedConnection, count: usize) {
    let value = |n| if n % 10 == 0 { "nil".into() } else { format!("value {n}") };
    check_values(client, (0..count).map(|n| (format!("plain:{n}"), value(n)))).await;
}

async fn check_values(client: &mut MultiplexedConnection, pairs: impl Iterator<Item = (String, String)>) {
    for part in Vec::from_iter(pairs).chunks(500) {
        let (keys, values): (Vec<_>, Vec<_>) = part.iter().cloned().unzip();
        check(client, &format!("MGET {}", keys.join(" ")), &format!("[{}]", values.join(" "))).await;
    }
}

async fn check_namespace_of_a29bb7a(node: SocketAddr) {
    let namespace = the_only("namespace", node).await;
    assert_eq!(["prefix", "read", "write"].map(|field| &namespace[field]), ["session:", "QUORUM", "QUORUM"]);
}

/// The one entry that `shoal WHAT list` prints.
async fn the_only(what: &str, node: SocketAddr) -> Value {
    let list = child::run(&[what, "list", "--json", "--node", &node.to_string()], b"").await.json();
    assert_eq!(list.as_array().map(Vec::len), Some(1), "{list}");
    list[0].clone()
}
