//! The port that only clients in cluster mode use.

use crate::support::{
    cluster::{PATIENCE, TestCluster, eventually},
    ports::free_addresses,
    raw::{Raw, command},
};
use shoal_membership::ring;
use shoal_node::coordinator::RequestOptions;
use std::{net::SocketAddr, time::Duration};
use tokio::time::Instant;

/// Three nodes, and the addresses of their cluster ports. That of the last node is its RESP port.
async fn start() -> (TestCluster, [SocketAddr; 3]) {
    let mut cluster = TestCluster::prepare(3, |_| {});
    let addresses = [free_addresses().resp, free_addresses().resp, cluster.resp(2)];
    for (node, address) in addresses.iter().enumerate() {
        cluster.nodes[node].options.failover.cluster_port = Some(address.port());
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    (cluster, addresses)
}

/// Keys whose home is this node.
fn keys_of(cluster: &TestCluster, node: usize) -> impl Iterator<Item = String> + use<> {
    let (ranges, port) = (cluster.info(0).slot_ranges(), cluster.resp(node).port());
    (0..).map(|n| format!("user:{n}")).filter(move |key| {
        let slot = ring::slot(key.as_bytes());
        ranges.iter().any(|range| (range.start..=range.end).contains(&slot) && range.owners[0].port == port)
    })
}

/// The subcommands of `CLUSTER` that tell the map.
const MAPS: [&str; 3] = ["SLOTS", "SHARDS", "NODES"];

async fn map(asked: SocketAddr, subcommand: &str) -> String {
    let mut client = Raw::connect(asked).await;
    client.send(format!("CLUSTER {subcommand}\r\nQUIT\r\n").as_bytes()).await;
    client.rest().await
}

fn moved(key: &str, to: SocketAddr) -> String {
    format!("-MOVED {} {to}", ring::slot(key.as_bytes()))
}

/// Sends the lines together, with `key` in the place of `KEY`. Each has an answer of one line.
async fn pipeline(client: &mut Raw, lines: &[&str], key: &str) -> Vec<String> {
    let request =
        |line: &&str| command(&Vec::from_iter(line.replace("KEY", key).split(' ').map(str::as_bytes)));
    client.send(&Vec::from_iter(lines.iter().flat_map(request))).await;
    let mut answers = Vec::new();
    for _ in lines {
        answers.push(client.line().await);
    }
    answers
}

/// Waits until the first node redirects a key of the second, on a connection that it then returns.
async fn redirected(cluster: &TestCluster, addresses: [SocketAddr; 3], line: &str) -> (Raw, String) {
    let (mut client, mut keys, mut key) =
        (Raw::connect(addresses[0]).await, keys_of(cluster, 1), String::new());
    eventually(line, async || {
        key = keys.next().unwrap();
        pipeline(&mut client, &[line], &key).await == [moved(&key, addresses[1])]
    })
    .await;
    (client, key)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_of_any_kind_are_redirected_and_none_overtakes_them() {
    let (cluster, addresses) = start().await;
    for line in
        ["HLEN KEY", "SET KEY v", "EVAL return(1) 1 KEY", "DEL KEY {KEY}a", "SADD KEY 1 2 3 4 5 6 7 8 9"]
    {
        let (mut client, key) = redirected(&cluster, addresses, line).await;
        let lines = ["SET KEY w", "PING", "MGET KEY", "MULTI", "INCR KEY", "EXEC"];
        let (answers, moved) = (pipeline(&mut client, &lines, &key).await, moved(&key, addresses[1]));
        assert_eq!(answers[..5], [&moved, "+PONG", &moved, "+OK", &moved], "{line}");
        assert!(answers[5].starts_with("-EXECABORT"), "{answers:?}");
        let mut plain = Raw::connect(cluster.resp(0)).await;
        assert_eq!(pipeline(&mut plain, &["EXISTS KEY"], &key).await, [":0"], "{line}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_port_names_the_ports_of_its_own_kind() {
    let (cluster, addresses) = start().await;
    for (asked, named) in
        [(addresses[0], addresses), (cluster.resp(0), [0, 1, 2].map(|node| cluster.resp(node)))]
    {
        for subcommand in MAPS {
            let answer = map(asked, subcommand).await;
            let names = |it: &SocketAddr| {
                ["\r\n", "@"].iter().any(|end| answer.contains(&format!(":{}{end}", it.port())))
            };
            assert!(named.iter().all(names), "{subcommand}: {answer}");
        }
    }
}

/// The other nodes tell clients of the restart, so that many ask just then. Those that send only pipelines may never ask again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_has_just_restarted_does_not_claim_all_slots() {
    let (mut cluster, addresses) = start().await;
    for asked in [addresses[0], cluster.resp(0)] {
        let before = map(asked, "SLOTS").await;
        cluster.stop_node(0).await;
        cluster.start_node(0).await;
        let after = map(asked, "SLOTS").await;
        // On a busy machine, the node may give up waiting for the others.
        let has_given_up = cluster.info(0).stats().uptime_ms >= 1_000;
        assert!(after == before || has_given_up, "{after}");
        eventually("the map is as before", async || map(asked, "SLOTS").await == before).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_restarts_beside_a_dead_member_tells_its_map_all_the_same() {
    let (mut cluster, addresses) = start().await;
    cluster.kill_node(2).await;
    cluster.stop_node(0).await;
    cluster.start_node(0).await;
    for subcommand in MAPS {
        let answer = map(addresses[0], subcommand).await;
        assert!(answer.contains(&format!(":{}", addresses[0].port())), "{subcommand}: {answer}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_client_without_a_name_is_told_of_replicas() {
    let (_cluster, addresses) = start().await;
    let mut client = Raw::connect(addresses[0]).await;
    client.send(b"CLUSTER SLOTS\r\nCLIENT SETINFO LIB-NAME jedis\r\nCLUSTER SLOTS\r\n").await;
    // A range has its first slot, its last slot, and its owners.
    assert_eq!([client.line().await, client.line().await][1], "*4");
    client.until("+OK").await;
    assert_eq!([client.line().await, client.line().await][1], "*3");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_connection_hears_of_a_death() {
    let (mut cluster, addresses) = start().await;
    redirected(&cluster, addresses, "GET KEY").await;
    let key = keys_of(&cluster, 0).next().unwrap();
    let mut client = Raw::connect(addresses[0]).await;
    assert_eq!(pipeline(&mut client, &["HLEN KEY"], &key).await, [":0"]);
    let mut notified = Raw::connect(addresses[0]).await;
    let names = ["CLIENT SETINFO LIB-NAME go-redis", "CLIENT SETINFO LIB-VER 9.22.0"];
    assert_eq!(pipeline(&mut notified, &names, "").await, ["+OK"; 2]);
    notified.send(b"HELLO 3\r\nCLIENT MAINT_NOTIFICATIONS ON\r\n").await;
    notified.until("+OK").await;

    cluster.kill_node(2).await;
    let told = [":0".into(), moved(&key, addresses[1])];
    eventually("a read is redirected", async || pipeline(&mut client, &["HLEN KEY"; 2], &key).await == told)
        .await;
    assert_eq!(pipeline(&mut client, &["HLEN KEY"], &key).await, [":0"]);
    notified.until("SMIGRATED").await;
    notified.until(&addresses[2].to_string()).await;
}

/// redis-py closes its connections to each node that has given slots away, and its subscribers there lose messages.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redis_py_is_told_of_no_move_from_a_node_that_stays() {
    let (mut cluster, addresses) = start().await;
    redirected(&cluster, addresses, "GET KEY").await;
    let mut client = Raw::connect(addresses[0]).await;
    let names = ["CLIENT SETINFO LIB-NAME redis-py", "CLIENT SETINFO LIB-VER 8.2.0"];
    assert_eq!(pipeline(&mut client, &names, "").await, ["+OK"; 2]);
    client.send(b"HELLO 3\r\nCLIENT MAINT_NOTIFICATIONS ON\r\n").await;
    client.until("+OK").await;
    cluster.kill_node(2).await;
    client.until(&addresses[2].to_string()).await;

    cluster.start_node(2).await;
    client.until("SMIGRATED").await;
    let [_id, moves] = [client.line().await, client.line().await];
    assert_eq!(moves, "*0");
}

/// Only a node that has left is in a hurry, and redirects without knowing that the other nodes answer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_redirects_with_the_care_of_a_member() {
    let (mut cluster, mut addresses) = start().await;
    let mut gateway = TestCluster::prepare(3, |_| {}).nodes.remove(0);
    addresses[0] = free_addresses().resp;
    gateway.config.seeds.clone_from(&cluster.nodes[0].config.seeds);
    gateway.options.failover.cluster_port = Some(addresses[0].port());
    cluster.nodes.push(gateway);
    cluster.start_node(3).await;
    cluster.wait_known().await;

    let (_, key) = redirected(&cluster, addresses, "HLEN KEY").await;
    let mut client = Raw::connect(addresses[0]).await;
    assert_eq!(pipeline(&mut client, &["HLEN KEY", "PING"], &key).await, [":0", "+PONG"]);
}

/// A node is often stopped before it has heard that the change has ended. Until then it takes itself for a member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_has_handed_over_its_keys_waits_for_its_clients_when_it_stops() {
    let (mut cluster, addresses) = start().await;
    let _client = redirected(&cluster, addresses, "GET KEY").await;
    let (coordinator, leaver) = (cluster.node(1).coordinator(), cluster.nodes[0].config.node_id.clone());
    // On a busy machine the change may outlast the call.
    let reply = coordinator.operations().members.remove(&leaver, true, &RequestOptions::default()).await;
    let info = cluster.info(0);
    let owns_keys = || info.status().nodes.iter().any(|it| it.info.node_id == leaver && it.owned_vnodes > 0);
    let mut views = cluster.node(0).local().cluster.subscribe();
    let handed_over = async {
        while owns_keys() {
            views.changed().await.unwrap();
        }
    };
    tokio::time::timeout(PATIENCE, handed_over).await.unwrap_or_else(|_| panic!("{reply:?}"));

    let began = Instant::now();
    cluster.stop_node(0).await;
    assert!(began.elapsed() >= Duration::from_secs(1), "it took {:?}", began.elapsed());
}
