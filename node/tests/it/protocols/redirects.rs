//! Cluster clients are told to ask again who owns which slots, once a node is back.

use crate::support::{
    cluster::{PATIENCE, TestCluster, eventually},
    raw::Raw,
};
use shoal_membership::ring;
use tokio::time::Instant;

/// A connection of this library's.
async fn connect(cluster: &TestCluster, node: usize, library: &str) -> Raw {
    let mut client = Raw::connect(cluster.resp(node)).await;
    assert_eq!(client.ask(&[b"CLIENT", b"SETINFO", b"LIB-NAME", library.as_bytes()]).await, "+OK");
    client
}

/// Few, and yet from all over.
fn all_keys() -> impl Iterator<Item = String> {
    (0..600_u64).map(|n| format!("user:{}", n * 2_654_435_761 % 1_000_000_007))
}

/// Reads keys that nobody has written until a read is redirected, or there are none left.
async fn redirected(client: &mut Raw, keys: impl Iterator<Item = String>) -> Option<String> {
    for key in keys {
        let answer = client.ask(&[b"GET", key.as_bytes()]).await;
        if answer != "$-1" {
            return Some(answer);
        }
    }
    None
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn glide_is_told_only_first_owners() {
    let cluster = TestCluster::start(3).await;
    for (library, is_alone) in [("GlidePySync", true), ("jedis", false)] {
        let mut client = connect(&cluster, 0, library).await;
        client.ask(&[b"CLUSTER", b"SLOTS"]).await;
        // A range has its first slot, its last slot, and its owners.
        assert_eq!(client.line().await == "*3", is_alone, "{library}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_sizes_that_glide_adds_up_count_each_key_once() {
    let cluster = TestCluster::start(3).await;
    let mut standalone = connect(&cluster, 0, "GlidePySync").await;
    standalone.send(b"INFO REPLICATION\r\nPING\r\n").await;
    standalone.until("+PONG").await;
    for key in all_keys().take(60) {
        assert_eq!(standalone.ask(&[b"CL", b"ALL", b"SET", key.as_bytes(), b"v"]).await, "+OK");
    }
    let mut connections = Vec::new();
    for node in 0..3 {
        let mut management = connect(&cluster, node, "GlidePySync").await;
        management.ask(&[b"CLIENT", b"SETNAME", b"glide_management_connection"]).await;
        connections.push((connect(&cluster, node, "GlidePySync").await, management));
    }
    eventually("the sizes add up", async || {
        let mut sum = 0;
        for (client, _) in &mut connections {
            sum += client.ask(&[b"DBSIZE"]).await[1..].parse::<usize>().unwrap();
        }
        sum == 60
    })
    .await;
    assert_eq!(standalone.ask(&[b"DBSIZE"]).await, ":60");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_that_would_go_on_dialling_a_dead_node_hear_of_its_death() {
    let mut cluster = TestCluster::start(3).await;
    let (ranges, port) = (cluster.info(0).slot_ranges(), cluster.resp(0).port());
    let is_own = |key: &String| {
        let slot = ring::slot(key.as_bytes());
        ranges.iter().any(|range| (range.start..=range.end).contains(&slot) && range.owners[0].port == port)
    };
    let keys: Vec<String> = all_keys().filter(is_own).take(80).collect();
    let mut notified = connect(&cluster, 0, "node-redis").await;
    notified.send(b"HELLO 3\r\nCLIENT MAINT_NOTIFICATIONS ON\r\n").await;
    notified.until("+OK").await;
    let mut routing = connect(&cluster, 0, "redis-rs").await;
    assert_eq!(routing.ask(&[b"PING"]).await, "+PONG");

    // A change may come before the node has a map to compare with, so another one follows if nothing is heard.
    let (dead, mut changed) = (cluster.resp(2).to_string(), None::<Instant>);
    let (mut is_redirected, mut pushed) = (false, String::new());
    eventually("both have heard", async || {
        if changed.is_none_or(|at| at.elapsed() > PATIENCE / 12) {
            match cluster.nodes[2].running {
                Some(_) => cluster.kill_node(2).await,
                None => cluster.start_node(2).await,
            }
            changed = Some(Instant::now());
        }
        let told = redirected(&mut routing, keys.iter().cloned()).await;
        is_redirected |= told.is_some_and(|told| told.starts_with("-MOVED"));
        let mut line = notified.ask(&[b"PING"]).await;
        while line != "+PONG" {
            pushed += &std::mem::replace(&mut line, notified.line().await);
        }
        is_redirected && pushed.contains(&dead)
    })
    .await;
    assert!(pushed.contains(">3$9SMIGRATED:"), "{pushed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_client_hears_of_a_node_that_is_back_and_no_other_client_does() {
    let mut cluster = TestCluster::start_with(3, |config| {
        if config.listen.gossip.to_string() == config.seeds[1] {
            config.told = vec![("cluster_redirects", "false".into())];
        }
    })
    .await;
    let ranges = cluster.info(0).slot_ranges();
    let first = |key: &str| {
        let slot = ring::slot(key.as_bytes());
        let range = ranges.iter().find(|range| (range.start..=range.end).contains(&slot)).unwrap();
        range.owners[0].port
    };
    let ports = [0, 1, 2].map(|node| cluster.resp(node).port());
    // What is read at one node by a client that takes it for the first owner of what is another's.
    let keys = |firsts: [u16; 2]| all_keys().filter(move |key| firsts.contains(&first(key)));
    let mut clients = [
        connect(&cluster, 0, "redis-py").await,
        connect(&cluster, 1, "redis-py").await,
        connect(&cluster, 0, "jedis").await,
    ];
    cluster.stop_node(2).await;
    eventually("the others miss it", async || !cluster.info(0).status().nodes.iter().all(|node| node.live))
        .await;
    cluster.start_node(2).await;
    cluster.wait_ready().await;

    let [stale, unredirected, unfollowing] = &mut clients;
    // Hundreds of reads, one after the other, on a machine that may be busy.
    let deadline = Instant::now() + 3 * PATIENCE;
    let told = loop {
        if let Some(told) = redirected(stale, keys([ports[0], ports[2]])).await {
            break told;
        }
        assert!(Instant::now() < deadline, "nobody told the client");
    };
    let [moved, slot, address] = told.split(' ').collect::<Vec<_>>()[..] else { panic!("{told}") };
    assert_eq!((moved, address), ("-MOVED", &*cluster.resp(2).to_string()));
    let key = keys([ports[2]; 2]).find(|key| ring::slot(key.as_bytes()).to_string() == slot);
    assert!(key.is_some(), "{told}");
    assert_eq!(redirected(stale, keys([ports[0]; 2])).await, None, "it has asked again");
    assert_eq!(redirected(unredirected, keys([ports[1], ports[2]])).await, None, "the node is told not to");
    assert_eq!(redirected(unfollowing, keys([ports[0], ports[2]])).await, None, "it might not follow");

    let mut plain = connect(&cluster, 0, "redis-py").await;
    assert_eq!(redirected(&mut plain, all_keys()).await, None, "it does not route by slots");
}
