//! Of two writes at QUORUM the later one wins, although the earlier one has the larger tag. A slow one passes no later one.

use crate::{
    protocols::databases::{ask, check},
    support::{
        cluster::{TestCluster, eventually, for_edits, patient},
        relay::{self, Fate},
    },
};
use shoal_client::{CallOptions, Client, Consistency, Key, Tag, Value};
use shoal_proto::types::{Cause, Entry, WriterId};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const GATEWAY: usize = 3;
const AHEAD: Duration = Duration::from_millis(450);
/// A stream that carries this word stalls.
const SLOW: &str = "a-slow-value";

async fn with_gateway() -> TestCluster {
    let mut cluster = TestCluster::start_with(3, for_edits).await;
    let mut gateway = TestCluster::prepare(3, for_edits).nodes.remove(0);
    gateway.config.seeds.clone_from(&cluster.nodes[0].config.seeds);
    cluster.nodes.push(gateway);
    cluster.start_node(GATEWAY).await;
    cluster.wait_ready().await;
    eventually("it reaches all members", async || cluster.metric(GATEWAY, "shoal_peers_up") == 3).await;
    cluster
}

async fn client(cluster: &TestCluster) -> Client {
    let address = cluster.nodes[0].config.listen.grpc.to_string();
    Client::connect(&[address], patient()).await.unwrap().with_consistency(Consistency::Quorum)
}

/// Stores a key at QUORUM with a tag of the future, runs the `later` write, and returns what a read then finds.
async fn after_write_from_the_future(cluster: &TestCluster, later: impl AsyncFn(&str)) -> String {
    let (earlier, mut reader) = (client(cluster).await, cluster.connect(1).await);
    let (mut found, mut turns) = (None, 0);
    // On a busy machine the tag may have become one of the past meanwhile, so such a turn does not count.
    eventually("both writes are quick", async || {
        turns += 1;
        let (key, began) = (format!("k{turns}"), Instant::now());
        let at = cluster.node(0).local().now().saturating_add(AHEAD);
        let options = CallOptions {
            tag: Tag::from_ticks(Tag::first_tick(at), WriterId::client(7)),
            ..CallOptions::default()
        };
        let stored =
            earlier.set(Key::new(key.clone()).unwrap(), Value::new("old").unwrap(), None, &options).await;
        later(&key).await;
        if stored.is_ok() && began.elapsed() < AHEAD / 2 {
            found = Some(ask(&mut reader, &format!("CL QUORUM GET {key}")).await);
        }
        found.is_some()
    })
    .await;
    found.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_repeats_a_value_above_an_earlier_one() {
    let cluster = with_gateway().await;
    let later = async |key: &str| {
        check(&mut cluster.connect(GATEWAY).await, &format!("CL QUORUM SET {key} new"), "OK").await
    };
    assert_eq!(after_write_from_the_future(&cluster, later).await, "new");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rust_client_repeats_its_values_and_deletions() {
    let cluster = TestCluster::start_with(3, for_edits).await;
    let (key, options) = (|key: &str| Key::new(key.to_owned()).unwrap(), CallOptions::default());
    // A new client has seen no tag of the future, and learns the time from its first read.
    let with_time = async || {
        let client = client(&cluster).await;
        client.get(key("other"), &options).await.unwrap();
        client
    };
    let set = async |name: &str| {
        with_time().await.set(key(name), Value::new("new").unwrap(), None, &options).await.unwrap();
    };
    assert_eq!(after_write_from_the_future(&cluster, set).await, "new");
    let delete =
        async |name: &str| assert!(with_time().await.delete(key(name), &options).await.unwrap().existed);
    assert_eq!(after_write_from_the_future(&cluster, delete).await, "nil");
}

/// A value with the word [`SLOW`] reaches the other owners only seconds after the first node.
async fn with_stalls() -> TestCluster {
    let stall = |_, bytes: &[u8]| match bytes.windows(SLOW.len()).any(|it| it == SLOW.as_bytes()) {
        true => Fate::Delayed(Duration::from_secs(2)),
        false => Fate::Passed,
    };
    let mut cluster = TestCluster::prepare(3, |config| {
        for_edits(config);
        config.settle_step = Duration::from_secs(600);
    });
    for node in 1..3 {
        relay::install(&mut cluster.nodes[node].config, stall).await;
    }
    for node in 0..3 {
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_write_does_not_pass_one_that_began_later() {
    let cluster = with_stalls().await;
    let (mut first, mut second) = (cluster.connect(0).await, cluster.connect(1).await);
    let slow = async { check(&mut first, &format!("CL QUORUM SET k {SLOW}"), "OK").await };
    let later = async {
        eventually("the slow write has begun", async || !cluster.held(0).is_empty()).await;
        // The writes have to be further apart than the clocks.
        sleep(Duration::from_millis(500)).await;
        check(&mut second, "CL QUORUM SET k new", "OK").await;
    };
    tokio::join!(slow, later);
    check(&mut second, "CL ALL GET k", "new").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_value_that_was_read_and_deleted_during_its_write_stays_deleted() {
    let cluster = with_stalls().await;
    let (mut writer, key) = (cluster.connect(0).await, Key::new("k").unwrap());
    let slow = async { check(&mut writer, &format!("CL QUORUM SET k {SLOW}"), "OK").await };
    let later = async {
        eventually("the value can be read", async || !cluster.held(0).is_empty()).await;
        let local = cluster.node(0).local();
        let vnode = local.cluster.view().vnode_of(key.as_bytes()).unwrap();
        let read = local.store.peek(vnode, &key, local.now()).unwrap().rank().tag;
        // A quick client would delete it 0.1 ms later.
        let deletion = Entry::tombstone(Tag::from_ticks(read.ticks() + 100, WriterId::client(7)).unwrap());
        for local in (0..3).map(|node| cluster.node(node).local()) {
            local.store.put(vnode, &key, deletion.clone(), Cause::User, local.now());
        }
    };
    tokio::join!(slow, later);
    check(&mut cluster.connect(1).await, "CL ALL GET k", "nil").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_passes_the_edit_of_an_earlier_write() {
    let cluster = with_gateway().await;
    let later = async |key: &str| {
        check(&mut cluster.connect(0).await, &format!("APPEND {key} er"), "5").await;
        ask(&mut cluster.connect(GATEWAY).await, &format!("CL QUORUM DEL {key}")).await;
    };
    assert_eq!(after_write_from_the_future(&cluster, later).await, "nil");
}
