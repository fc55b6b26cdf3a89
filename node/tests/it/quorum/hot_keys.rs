//! Copies of hot keys, and the near cache.

use crate::{
    members::processes::Processes,
    support::{
        child,
        cluster::{TestCluster, at, eventually, patient},
        raw::{Raw, http_get},
    },
};
use redis::{AsyncCommands as _, aio::MultiplexedConnection};
use serde_json::Value as Json;
use shoal_client::{CallOptions, Client, ClientError, Consistency, Key, Session, Value};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const PLAIN: &CallOptions = &CallOptions { consistency: None, timeout: None, tag: None };
const HOUR: Duration = Duration::from_secs(3_600);
const COPY_HITS: &str = "shoal_hot_copy_hits_total";

fn key() -> Key {
    Key::new("viral").unwrap()
}

async fn get(client: &Client) -> Option<u32> {
    let value = client.get(key(), PLAIN).await.unwrap().value?;
    Some(str::from_utf8(value.as_bytes()).unwrap().parse().unwrap())
}

async fn set(client: &Client, number: u32) {
    client.set(key(), Value::new(number.to_string()).unwrap(), None, PLAIN).await.unwrap();
}

/// Reads until the client answers `number` by itself.
async fn keeps(client: &Client, number: u32) {
    eventually("the client keeps the value", async || {
        let hits = client.stats().copy_hits;
        get(client).await == Some(number) && client.stats().copy_hits > hits
    })
    .await;
}

/// Two nodes, of which one owns the key: only a copy can make a read stale. Copies live as long as they may.
struct Rig {
    cluster: TestCluster,
    other: usize,
    at_owner: MultiplexedConnection,
    at_other: MultiplexedConnection,
}

impl Rig {
    async fn start() -> Self {
        let cluster = TestCluster::start_with(2, |config| {
            config.replicas = 1;
            config.told = vec![("hot_key_rate", "1".into()), ("hot_copy", "1s".into())];
        })
        .await;
        let other = usize::from(cluster.node(0).coordinator().hears_of(&key()).is_some());
        Self {
            at_owner: cluster.connect(1 - other).await,
            at_other: cluster.connect(other).await,
            cluster,
            other,
        }
    }

    /// Stores 1, and reads until the other node answers from a copy.
    async fn copy(&mut self) {
        let () = self.at_other.set("viral", 1).await.unwrap();
        let hits = self.cluster.metric(self.other, COPY_HITS);
        eventually("a copy answers", async || {
            let _: Vec<u32> = self.at_other.mget(&["viral"; 61][..]).await.unwrap();
            self.cluster.metric(self.other, COPY_HITS) > hits
        })
        .await;
    }

    async fn read(&mut self) -> Option<u32> {
        self.at_other.get("viral").await.unwrap()
    }

    fn grpc(&self) -> String {
        self.cluster.nodes[self.other].config.listen.grpc.to_string()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_copies_a_hot_key_and_keeps_its_promises() {
    let mut rig = Rig::start().await;
    for (write, expected) in [
        ("SET viral 2", Some(2)),
        ("INCRBY viral 2", Some(3)),
        ("DEL viral", None),
        ("PEXPIREAT viral 1", None),
        ("SWAPDB 0 1", None),
        ("FLUSHALL", None),
    ] {
        rig.copy().await;
        let words: Vec<&str> = write.split(' ').collect();
        let command = redis::cmd(words[0]).arg(&words[1..]).clone();
        command.exec_async(&mut rig.at_other).await.unwrap();
        assert_eq!(rig.read().await, expected, "{write}");
        // Swaps back.
        command.exec_async(&mut rig.at_other).await.unwrap();
    }

    let () = rig.at_other.pset_ex("viral", 1, 200).await.unwrap();
    rig.read().await;
    sleep(Duration::from_millis(250)).await;
    assert_eq!(rig.read().await, None, "a copy expires with its value");

    let mut follower = Raw::connect(rig.cluster.resp(rig.other)).await;
    follower.send(b"HELLO 3\r\nCLIENT TRACKING ON BCAST\r\n").await;
    follower.until("+OK").await;
    rig.copy().await;
    let () = rig.at_owner.set("viral", 22).await.unwrap();
    assert_eq!(
        at(Consistency::Quorum, "GET").arg("viral").query_async::<u32>(&mut rig.at_other).await.unwrap(),
        22
    );
    follower.send(b"GET viral\r\nPING\r\n").await;
    // The swap may still be reported.
    while !matches!(follower.line().await.as_str(), "$1" | "$2") {}
    assert_eq!(follower.line().await, "22");

    let () = rig.at_other.del("viral").await.unwrap();
    let hits = rig.cluster.metric(rig.other, COPY_HITS);
    let mut edits = 0;
    eventually("a copy answers for a hash", async || {
        edits += 1;
        let () = rig.at_other.hset("viral", "field", edits).await.unwrap();
        for _ in 0..2 {
            assert_eq!(rig.at_other.hget::<_, _, u32>("viral", "field").await.unwrap(), edits);
        }
        rig.cluster.metric(rig.other, COPY_HITS) > hits + 1
    })
    .await;

    rig.cluster.node(rig.other).live().set(&[("hot_key_rate", "0")]).unwrap();
    eventually("0 is off", async || rig.cluster.metric(rig.other, "shoal_hot_keys") == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_keeps_and_spreads_a_hot_key_and_operators_see_it() {
    let mut rig = Rig::start().await;
    rig.copy().await;
    let client = Client::connect(&[rig.grpc()], patient()).await.unwrap();
    // The owner knows from gossip that the key is hot.
    keeps(&client, 1).await;
    let (direct, hits) = (client.without_copies(), rig.cluster.metric(rig.other, COPY_HITS));
    eventually("reads spread, and hits are reported", async || {
        assert_eq!((get(&client).await, get(&direct).await), (Some(1), Some(1)));
        let reported = (0..2).any(|node| rig.cluster.metric(node, "shoal_hot_client_hits_total") > 0);
        reported && rig.cluster.metric(rig.other, COPY_HITS) > hits
    })
    .await;

    let everywhere = async || [get(&direct).await, get(&direct).await, get(&client).await];
    set(&client, 2).await;
    assert_eq!(everywhere().await, [Some(2); 3]);
    client.increment(key(), 1, None, PLAIN).await.unwrap();
    assert_eq!(everywhere().await, [Some(3); 3]);
    client.expire(key(), Some(HOUR), PLAIN).await.unwrap();
    assert!(client.get(key(), PLAIN).await.unwrap().outcome.ttl.is_some());
    let (writer, session) = (Client::connect(&[rig.grpc()], patient()).await.unwrap(), Session::default());
    // Its session orders the write after what it has read.
    let writer = writer.with_session(session.clone());
    get(&writer).await;
    set(&writer, 4).await;
    assert_eq!(get(&client.with_session(session)).await, Some(4));
    client.flush().await.unwrap();
    assert_eq!(everywhere().await, [None; 3]);

    eventually("the command tells what copies save", async || {
        rig.copy().await;
        let report = child::run(&["hotkeys", "--json", "--node", &rig.grpc()], b"").await.json();
        report["keys"][0]["hot"]["saved_per_second"].as_u64() > Some(0)
    })
    .await;
    let page: Json =
        serde_json::from_str(&http_get(rig.cluster.http(rig.other), "/cluster.json").await.1).unwrap();
    assert_eq!(page["hot_spots"][0]["key"], "viral");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_near_cache_hears_of_changes_and_ends_with_a_frozen_owner() {
    let processes = Processes::start_with(1, 0, ["--replicas", "1", "--hot-key-rate", "0"]);
    processes.all_ready().await;
    let node = [processes.listen[0].grpc.to_string()];
    let (near, writer) =
        (Client::connect(&node, patient()).await.unwrap(), Client::connect(&node, patient()).await.unwrap());
    for (bytes, max_age) in [(0, HOUR), (1, Duration::ZERO)] {
        assert!(
            matches!(near.enable_near_cache(bytes, max_age), Err(ClientError::Invalid(why)) if why.contains("zero"))
        );
    }
    near.enable_near_cache(1 << 20, HOUR).unwrap();
    let mut slowest = Duration::ZERO;
    for number in 0..10 {
        set(&writer, number).await;
        let written = Instant::now();
        eventually("the change arrives", async || get(&near).await == Some(number)).await;
        slowest = slowest.max(written.elapsed());
        keeps(&near, number).await;
    }
    println!("the near cache saw every write within {slowest:?}");
    writer.flush().await.unwrap();
    eventually("the flush arrives", async || get(&near).await.is_none()).await;

    set(&writer, 1).await;
    keeps(&near, 1).await;
    processes.running[0].signal("STOP");
    let (frozen, brief) =
        (Instant::now(), CallOptions { timeout: Some(Duration::from_millis(20)), ..*PLAIN });
    eventually("the copy ends", async || near.get(key(), &brief).await.is_err()).await;
    println!("its copy outlived the frozen owner by {:?}", frozen.elapsed());
}
