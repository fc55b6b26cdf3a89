//! Today's nodes open what the releases have stored: state files, snapshots and backups.

use super::{
    FIRST_RELEASE, LAST_RELEASE, RELEASE_WITH_EDITS, RELEASE_WITH_LEVELS, RELEASE_WITH_STREAMS, command_of,
    released,
};
use crate::{
    members::processes::serve,
    protocols::databases::{ask, check},
    security::users::refused,
    support::{
        child::{self, Process},
        cluster::{PATIENCE, TestCluster, connect, eventually},
        hosts::{in_own_network, run},
        raw::{http_get, metric},
    },
};
use redis::aio::MultiplexedConnection;
use serde_json::{Value, json};
use shoal_node::config::ListenAddresses;
use std::{collections::BTreeMap, net::SocketAddr, path::Path, process::Command};
use tempfile::TempDir;

/// When the keys and fields with an expiry expire, in Unix time.
const EXPIRY: u64 = 4_000_000_000;
const OPTIONS: [&str; 4] = ["--max-memory", "64MiB", "--request-timeout", "20s"];
/// The values of 0ac8feb and 6411937 fit this memory only while they stay compressed.
const TIGHT_OPTIONS: [&str; 4] = ["--max-memory", "32MiB", "--request-timeout", "20s"];

#[tokio::test]
#[ignore = "needs the releases in SHOAL_RELEASED, and network namespaces"]
async fn the_state_and_snapshots_of_fefa150_open_whole() {
    if !in_own_network("upgrades::stored::the_state_and_snapshots_of_fefa150_open_whole") {
        return;
    }
    let folder = unpack(FIRST_RELEASE);
    let (listen, _nodes) = start_nodes(folder.path(), OPTIONS).await;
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
    let (listen, _nodes) = start_nodes(folder.path(), OPTIONS).await;
    for node in &listen {
        let client = &mut connect_at_quorum(node.resp).await;
        check_keys_of_a29bb7a(client, 0).await;
        check_state_of_a29bb7a(node).await;
    }
}

#[tokio::test]
#[ignore = "needs the releases in SHOAL_RELEASED, and network namespaces"]
async fn the_state_and_snapshots_of_25a8092_open_whole() {
    if !in_own_network("upgrades::stored::the_state_and_snapshots_of_25a8092_open_whole") {
        return;
    }
    let folder = unpack(RELEASE_WITH_STREAMS);
    let (listen, _nodes) = start_nodes(folder.path(), OPTIONS).await;
    for node in &listen {
        check_state_of_25a8092(node).await;
    }
    check_data_of_25a8092(&listen[0], "QUORUM", 0).await;
}

#[tokio::test]
#[ignore = "needs the releases in SHOAL_RELEASED, and network namespaces"]
async fn the_state_and_snapshots_of_0ac8feb_open_whole() {
    if !in_own_network("upgrades::stored::the_state_and_snapshots_of_0ac8feb_open_whole") {
        return;
    }
    let folder = unpack(RELEASE_WITH_LEVELS);
    let (listen, nodes) = start_nodes(folder.path(), TIGHT_OPTIONS).await;
    for (node, process) in listen.iter().zip(&nodes) {
        eventually("it has its snapshot", async || process.stderr().contains("snapshot restored")).await;
        check_state_of_25a8092(node).await;
        assert_eq!(levels(node.grpc).await, ["2 QUORUM QUORUM", "shop QUORUM QUORUM"]);
    }
    check_data_of_0ac8feb(&listen[0], "ONE", 0).await;
}

/// Then a node of the release rebuilds all of it from today's nodes, and one of today beside that node.
#[tokio::test]
#[ignore = "needs the releases in SHOAL_RELEASED, and network namespaces"]
async fn the_state_and_snapshots_of_6411937_open_whole() {
    if !in_own_network("upgrades::stored::the_state_and_snapshots_of_6411937_open_whole") {
        return;
    }
    let folder = unpack(LAST_RELEASE);
    let (listen, mut nodes) = start_nodes(folder.path(), TIGHT_OPTIONS).await;
    for (node, process) in listen.iter().zip(&nodes) {
        eventually("it has its snapshot", async || process.stderr().contains("snapshot restored")).await;
        check_state_of_25a8092(node).await;
        assert_eq!(levels(node.grpc).await, ["2 QUORUM QUORUM", "4 ONE ONE ONE ONE", "shop QUORUM QUORUM"]);
    }
    check_data_of_6411937(&listen[0], "ONE").await;
    for (i, program) in
        [(1, command_of(LAST_RELEASE, &folder).into()), (2, child::shoal().get_program().to_owned())]
    {
        nodes[i].kill();
        let ours = serve(&listen, listen[i], &folder.path().join(format!("state-{i}")));
        let mut command = Command::new(program);
        command.env_clear().args(ours.get_args()).args(TIGHT_OPTIONS);
        command.envs(ours.get_envs().filter_map(|(name, value)| Some((name, value?))));
        nodes[i] = Process::start(format!("node {i}"), &mut command);
        ready(&listen[i]).await;
        check_data_of_6411937(&listen[i], "ONE").await;
    }
}

#[tokio::test]
#[ignore = "needs the releases in SHOAL_RELEASED, and network namespaces"]
async fn the_flash_of_25a8092_opens_whole() {
    if in_own_network("upgrades::stored::the_flash_of_25a8092_opens_whole") {
        check_flash(RELEASE_WITH_STREAMS).await;
    }
}

#[tokio::test]
#[ignore = "needs the releases in SHOAL_RELEASED, and network namespaces"]
async fn the_flash_of_0ac8feb_opens_whole() {
    if in_own_network("upgrades::stored::the_flash_of_0ac8feb_opens_whole") {
        check_flash(RELEASE_WITH_LEVELS).await;
    }
}

#[tokio::test]
#[ignore = "needs the releases in SHOAL_RELEASED, and network namespaces"]
async fn the_flash_of_6411937_opens_whole() {
    if in_own_network("upgrades::stored::the_flash_of_6411937_opens_whole") {
        check_flash(LAST_RELEASE).await;
    }
}

async fn check_flash(release: &str) {
    let (folder, [listen, ..]) = (unpack(release), default_addresses());
    let arguments = "serve --bootstrap --state-dir state-0 --snapshot-dir snapshot-0 --max-memory 16MiB --flash-dir log \
                     --flash-size 32MiB --request-timeout 20s";
    let _node = Process::start(
        "node",
        child::shoal().current_dir(folder.path().join("flash")).args(arguments.split(' ')),
    );
    ready(&listen).await;
    let values = (0..4_000).map(|n| (format!("cold:{n}"), format!("{n:08}").repeat(512)));
    check_values(&mut connect(listen.resp).await, values).await;
    assert!(metric(&http_get(listen.http, "/metrics").await.1, "shoal_flash_reads_total") > 0);
}

async fn check_state_of_25a8092(node: &ListenAddresses) {
    check_state_of_a29bb7a(node).await;
    assert_eq!(listed("namespace", "report:", node.grpc).await["compression"], "zstd");
}

async fn check_state_of_a29bb7a(node: &ListenAddresses) {
    let client = &mut connect_at_quorum(node.resp).await;
    check_namespace_of_a29bb7a(node.grpc).await;
    let quota = listed("quota", "shop:", node.grpc).await;
    assert_eq!(quota["max_bytes"], json!(1 << 20));
    check(client, "CONFIG GET max_clients", "[max_clients 777]").await;
    refused(client, "AUTH shop guess", "invalid username-password pair").await;
    check(client, "AUTH shop a-long-password-of-the-shop; GET shop:1", "OK; nil").await;
    refused(client, "GET plain:1", "no permissions").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn the_backup_of_a29bb7a_restores_whole() {
    let cluster = restore(RELEASE_WITH_EDITS).await;
    check_keys_of_a29bb7a(&mut connect_at_quorum(cluster.resp(0)).await, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn the_backup_of_25a8092_restores_whole() {
    let cluster = restore(RELEASE_WITH_STREAMS).await;
    check_data_of_25a8092(&cluster.nodes[0].config.listen, "QUORUM", 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn the_backup_of_0ac8feb_restores_whole() {
    let cluster = restore(RELEASE_WITH_LEVELS).await;
    let node = &cluster.nodes[0].config.listen;
    check_data_of_0ac8feb(node, "QUORUM", 0).await;
    assert_eq!(levels(node.grpc).await, ["2 QUORUM QUORUM"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn the_backup_of_6411937_restores_whole() {
    let cluster = restore(LAST_RELEASE).await;
    let node = &cluster.nodes[0].config.listen;
    check_data_of_6411937(node, "QUORUM").await;
    assert_eq!(levels(node.grpc).await, ["2 QUORUM QUORUM", "4 ONE ONE ONE ONE"]);
}

async fn restore(release: &str) -> TestCluster {
    let folder = unpack(release);
    let cluster = TestCluster::start_with(1, |config| config.request_timeout = PATIENCE).await;
    let (backup, grpc) = (folder.path().join("backup.rdb"), cluster.nodes[0].config.listen.grpc);
    let said = child::run(&["restore", backup.to_str().unwrap(), "--node", &grpc.to_string()], b"").await;
    assert_eq!(said.code, Some(0), "{}{}", said.text(), said.stderr);
    check_namespace_of_a29bb7a(grpc).await;
    cluster
}

fn unpack(release: &str) -> TempDir {
    let (packed, folder) = (released(&format!("data-{release}.tar.xz")), tempfile::tempdir().unwrap());
    let unpacked = Command::new("tar").arg("-xJf").arg(packed).arg("-C").arg(folder.path()).status();
    assert!(unpacked.unwrap().success());
    folder
}

/// The stored state names the default ports, so its nodes need a network of their own.
fn default_addresses() -> [ListenAddresses; 3] {
    run("ip link set lo up");
    [0, 100, 200].map(|step| {
        let [resp, http, grpc, gossip] =
            [7379, 7380, 7381, 7382].map(|port| SocketAddr::from(([127, 0, 0, 1], port + step)));
        ListenAddresses { resp, http, grpc, gossip, memcached: None }
    })
}

async fn ready(node: &ListenAddresses) {
    let is_ready = async || http_get(node.http, "/health/ready").await.0 == 200;
    eventually(&format!("{} is ready", node.gossip), is_ready).await;
}

/// Starts three nodes on the directories in `folder`.
async fn start_nodes(folder: &Path, options: [&str; 4]) -> ([ListenAddresses; 3], [Process; 3]) {
    let listen = default_addresses();
    let nodes = [0, 1, 2].map(|i| {
        let mut command = serve(&listen, listen[i], &folder.join(format!("state-{i}")));
        command.args(options).arg("--snapshot-dir");
        Process::start(format!("node {i}"), command.arg(folder.join(format!("snapshot-{i}"))))
    });
    for node in &listen {
        ready(node).await;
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

async fn check_data_of_6411937(node: &ListenAddresses, level: &str) {
    check_data_of_0ac8feb(node, level, 100).await;
    assert_eq!(listed("namespace", "views:", node.grpc).await["edit"], "ONE");
    let client = &mut connect(node.resp).await;
    check(client, &format!("CL {level}"), "OK").await;
    check_values(client, (0..100).map(|n| (format!("views:{n}"), "3".into()))).await;
    check(client, "SELECT 4", "OK").await;
    let (jobs, tally): (Vec<usize>, BTreeMap<usize, usize>) =
        redis::pipe().lrange("jobs", 0, -1).hgetall("tally").query_async(client).await.unwrap();
    assert!(jobs.into_iter().eq(500..2_000));
    assert_eq!(tally, (0..10).map(|field| (field, 200)).collect());
}

/// Database 0 has `further` keys beside them.
async fn check_data_of_0ac8feb(node: &ListenAddresses, level: &str, further: usize) {
    check_data_of_25a8092(node, level, 3_002 + further).await;
    let client = &mut connect(node.resp).await;
    check(client, &format!("CL {level}"), "OK").await;
    check_values(
        client,
        (0..3_000).map(|n| (format!("report:page:{n}"), format!("page {n:06} ").repeat(1_000))),
    )
    .await;
    let patched: Vec<u8> = redis::cmd("GET").arg("patched").query_async(client).await.unwrap();
    assert!(patched == [&[1][..], &vec![0; 999_989], b"0123456789end"].concat());
    let renamed: Vec<usize> =
        redis::cmd("LRANGE").arg("{r}new").arg(0).arg(-1).query_async(client).await.unwrap();
    assert!(renamed.into_iter().eq(0..5_000));
    check(client, "EXISTS {r}old; SELECT 2; GET careful", "0; OK; yes").await;
}

/// Database 0 has `further` keys beside them.
async fn check_data_of_25a8092(node: &ListenAddresses, level: &str, further: usize) {
    let client = &mut connect(node.resp).await;
    check(client, &format!("CL {level}"), "OK").await;
    check_keys_of_a29bb7a(client, 101 + further).await;
    let events = Vec::from_iter((1..300).map(|n| format!("[{n}-1 [n {n}]]"))).join(" ");
    check(client, "XRANGE events - +", &format!("[{events}]")).await;
    refused(client, "XADD events 300-1 n 300", "equal or smaller").await;
    check(client, "XPENDING events workers; FCALL length 1 events", "[9 2-1 10-1 [[first 9]]]; 299").await;
    check_values(client, (0..100).map(|n| (format!("report:{n}"), format!("report {n} ").repeat(400)))).await;

    // Only a single-slot database lets a script use both keys.
    let both = "EVAL return(redis.call('MGET','a','b')) 2 a b";
    check(client, &format!("SELECT 1; {both}; LLEN long"), "OK; [1 2]; 10000").await;
    for first in (0..10_000).step_by(2_000) {
        let found: Vec<String> =
            redis::cmd("LRANGE").arg("long").arg(first).arg(first + 1_999).query_async(client).await.unwrap();
        assert!(
            found.into_iter().eq((first..first + 2_000).map(|n| format!("{n:010}").repeat(100))),
            "from {first}"
        );
    }
}

/// Database 0 has `further` keys beside them.
async fn check_keys_of_a29bb7a(client: &mut MultiplexedConnection, further: usize) {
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
    assert_eq!(ask(client, "KEYS *").await.split(' ').count(), 450 + 5 * 100 + 3 + further);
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
    let namespace = listed("namespace", "session:", node).await;
    assert_eq!(["prefix", "read", "write"].map(|field| &namespace[field]), ["session:", "QUORUM", "QUORUM"]);
}

/// Each user and database that has levels, with those of its reads, writes, edits and misses.
async fn levels(node: SocketAddr) -> Vec<String> {
    let list = child::run(&["level", "list", "--json", "--node", &node.to_string()], b"").await.json();
    let line = |it: &Value| {
        let holder = if it["user"].is_null() { &it["database"] } else { &it["user"] };
        let levels =
            Vec::from_iter(["read", "write", "edit", "miss"].iter().filter_map(|of| it[of].as_str()));
        format!("{holder} {}", levels.join(" ")).replace('"', "")
    };
    let mut lines = Vec::from_iter(list.as_array().unwrap().iter().map(line));
    lines.sort();
    lines
}

/// What `shoal WHAT list` prints for `prefix`.
async fn listed(what: &str, prefix: &str, node: SocketAddr) -> Value {
    let list = child::run(&[what, "list", "--json", "--node", &node.to_string()], b"").await.json();
    let found = list.as_array().unwrap().iter().find(|entry| entry["prefix"] == prefix);
    found.unwrap_or_else(|| panic!("no {prefix} in {list}")).clone()
}
