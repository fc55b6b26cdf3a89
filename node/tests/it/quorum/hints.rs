//! Writes that wait for an owner.

use crate::{
    members::processes::Processes,
    support::{
        cluster::{TestCluster, at, connect, eventually, owners},
        raw::{http_get, metric},
        relay::{self, Fate},
    },
};
use redis::AsyncCommands as _;
use shoal_proto::types::Consistency;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};
use tokio::{net::TcpStream, time::sleep};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_stopped_owner_missed_is_handed_to_it_when_it_is_back() {
    let mut cluster = TestCluster::start(3).await;
    cluster.stop_node(2).await;
    let mut client = cluster.connect(0).await;
    let mut expected = BTreeMap::new();
    for n in 0..200 {
        let (key, value) = (format!("key {n}"), format!("value {n}"));
        let _: () = client.set(&key, &value).await.unwrap();
        expected.insert(key.into_bytes(), value.into_bytes());
    }
    eventually("hints are kept", async || cluster.info(0).stats().hints == 200).await;
    assert!(cluster.info(0).stats().hint_bytes > 200 * 8);
    cluster.start_node(2).await;
    cluster.wait_ready().await;
    eventually("hints are delivered", async || cluster.info(0).stats().hints == 0).await;
    assert_eq!(cluster.info(0).stats().hint_bytes, 0);
    // One whose answer comes too late on a busy machine is delivered again.
    assert!((200..300).contains(&cluster.metric(0, "shoal_hints_replayed_total")));
    for i in 0..3 {
        eventually("every owner holds every key", async || cluster.held(i) == expected).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_stops_leaves_its_hints_to_another_one() {
    const KEYS: u64 = 100;
    let mut processes = Processes::start();
    processes.all_ready().await;
    processes.connected(0).await;
    // It keeps its memory, so that no rebuild brings what it misses.
    processes.running[2].signal("STOP");
    let http = [0, 1, 2].map(|i| processes.listen[i].http);
    let told = async |i: usize, name| metric(&http_get(http[i], "/metrics").await.1, name);
    for i in [0, 1] {
        // Or writes would wait for its answer first.
        eventually("the frozen node is given up", async || told(i, "shoal_peers_up").await == 1).await;
    }
    let mut client = connect(processes.listen[0].resp).await;
    for n in 0..KEYS {
        let mut write = at(Consistency::Quorum, "SET");
        let _: () = write.arg(format!("key {n}")).arg("v").query_async(&mut client).await.unwrap();
    }
    eventually("hints are kept", async || told(0, "shoal_hints").await == KEYS).await;
    drop(client);
    processes.running[0].signal("TERM");
    assert_eq!(processes.running[0].ended().await.code(), Some(0), "{}", processes.running[0].stderr());
    assert_eq!(told(1, "shoal_hints").await, KEYS);
    processes.running[2].signal("CONT");
    eventually("hints are delivered", async || told(1, "shoal_hints").await == 0).await;
    // Some are refused if the frozen node has begun a round as it woke up: that brings them once all owners are there.
    let (taken, refused) =
        (told(1, "shoal_hints_replayed_total").await, told(1, "shoal_hints_expired_total").await);
    assert!(taken + refused >= KEYS, "{taken} taken, {refused} refused");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_stops_waits_for_its_writes_to_owners_that_pause() {
    const KEYS: u64 = 100;
    let mut processes = Processes::start_with(3, 0, ["--request-timeout", "30s", "--gossip-phi", "100"]);
    processes.all_ready().await;
    processes.connected(0).await;
    let (first, second) = (processes.listen[0], processes.listen[1]);
    processes.running[1..].iter().for_each(|node| node.signal("STOP"));
    // Only the first few reach the sockets of the owners. The others wait for those to be answered.
    let mut client = connect(first.resp).await;
    for key in 0..KEYS {
        let () = client.set(key, key).await.unwrap();
    }
    drop(client);
    processes.running[0].signal("TERM");
    eventually("its port is closed", async || TcpStream::connect(first.resp).await.is_err()).await;
    // The pause has to outlast the second for which a command waits for earlier writes.
    sleep(Duration::from_millis(1_500)).await;
    processes.running[1..].iter().for_each(|node| node.signal("CONT"));
    assert_eq!(processes.running[0].ended().await.code(), Some(0), "{}", processes.running[0].stderr());
    let has_all = async || {
        let mut read = at(Consistency::Quorum, "EXISTS");
        read.arg(Vec::from_iter(0..KEYS)).query_async(&mut connect(second.resp).await).await == Ok(KEYS)
    };
    eventually("the other owners have the writes", has_all).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_stops_brings_its_last_edit_to_the_third_owner() {
    const VALUE: &[u8] = b"the last edit";
    let mut cluster = TestCluster::prepare(3, |config| {
        (config.vnodes, config.settle_step) = (8, Duration::from_secs(3600));
        // The stop has to outlast the silence after which the link is opened again.
        config.request_timeout = Duration::from_secs(20);
    });
    let is_lost = Arc::new(AtomicBool::new(false));
    let lose_once = is_lost.clone();
    relay::install(&mut cluster.nodes[2].config, move |_, packet: &[u8]| {
        let has_edit = packet.windows(VALUE.len()).any(|it| it == VALUE);
        if has_edit && !lose_once.swap(true, SeqCst) { Fate::Lost } else { Fate::Passed }
    })
    .await;
    for i in 0..3 {
        cluster.start_node(i).await;
    }
    cluster.wait_known().await;
    let (listen, mut key) = (Vec::from_iter(cluster.nodes.iter().map(|it| it.config.listen)), 0);
    while owners(&listen, &key.to_string()).await[0] != 0 {
        key += 1;
    }
    let mut client = cluster.connect(0).await;
    at(Consistency::All, "SET").arg(key).arg("").exec_async(&mut client).await.unwrap();
    let _: u64 = client.append(key, VALUE).await.unwrap();
    cluster.stop_node(0).await;
    eventually("the third owner has the edit", async || cluster.held(2).into_values().eq([VALUE])).await;
    assert!(is_lost.load(SeqCst));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_writes_of_a_batch_that_times_out_become_hints() {
    const WRITES: u64 = 20;
    let processes = Processes::start();
    processes.all_ready().await;
    processes.connected(0).await;
    let (mut client, mut writes) = (connect(processes.listen[0].resp).await, redis::pipe());
    let count = async |name| metric(&http_get(processes.listen[0].http, "/metrics").await.1, name);
    (0..WRITES).for_each(|key| _ = writes.set(key, key));
    processes.running[2].signal("STOP");
    writes.exec_async(&mut client).await.unwrap();
    eventually("hints are kept", async || count("shoal_hints_stored_total").await >= WRITES).await;
}
