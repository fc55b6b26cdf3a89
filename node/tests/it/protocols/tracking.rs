//! Clients that keep copies are told when keys change, and clients that watch see what others do.

use crate::{
    members::processes::Processes,
    support::{
        cluster::{TestCluster, ask, connect, eventually, for_edits},
        raw::{Raw, command},
    },
};
use redis::AsyncCommands as _;
use shoal_proto::types;
use std::collections::{BTreeMap, BTreeSet};

/// Greets in RESP3, and asks to be told of changes.
async fn tracking(cluster: &TestCluster, node: usize, options: &[&[u8]]) -> Raw {
    let mut client = Raw::connect(cluster.resp(node)).await;
    client.ask(&[b"HELLO", b"3"]).await;
    client.until("*0").await;
    let words: Vec<&[u8]> = [&[&b"CLIENT"[..], b"TRACKING", b"ON"], options].concat();
    assert_eq!(client.ask(&words).await, "+OK");
    client
}

/// Reads a value of one line.
async fn read(client: &mut Raw, key: &str) -> String {
    let length = client.ask(&[b"GET", key.as_bytes()]).await;
    if length == "_" { length } else { client.line().await }
}

/// The next thing that the client is told unasked: keys that have changed.
async fn changed(client: &mut Raw) -> Vec<String> {
    assert_eq!(client.line().await, ">2");
    changed_keys(client).await
}

/// The keys that a message names whose first line has been read.
async fn changed_keys(client: &mut Raw) -> Vec<String> {
    for expected in ["$10", "invalidate"] {
        assert_eq!(client.line().await, expected);
    }
    let count = client.line().await;
    let mut keys = Vec::new();
    for _ in 0..count.strip_prefix('*').unwrap_or("0").parse().unwrap() {
        client.line().await;
        keys.push(client.line().await);
    }
    keys
}

/// A client that keeps what it has read until it is told that it has changed.
struct Keeper {
    client: Raw,
    copies: BTreeMap<String, String>,
}

impl Keeper {
    /// Waits until it reads this. Of a value that comes later it is told, so it never asks twice for what it keeps.
    async fn reads(&mut self, key: &str, expected: &str) {
        loop {
            if !self.copies.contains_key(key) {
                self.ask(key).await;
            }
            if self.copies.get(key).is_some_and(|copy| copy == expected) {
                return;
            }
            if self.copies.contains_key(key) {
                let first = self.client.line().await;
                self.drop_changed(&first).await;
            }
        }
    }

    async fn ask(&mut self, key: &str) {
        self.client.send(&command(&[b"GET", key.as_bytes()])).await;
        let mut first = self.client.line().await;
        while first.starts_with('>') {
            self.drop_changed(&first).await;
            first = self.client.line().await;
        }
        let value = if first == "_" { first } else { self.client.line().await };
        self.copies.insert(key.to_owned(), value);
    }

    async fn hears_of_flush(&mut self) {
        while !changed(&mut self.client).await.is_empty() {}
        self.copies.clear();
    }

    async fn drop_changed(&mut self, first: &str) {
        assert_eq!(first, ">2");
        for key in changed_keys(&mut self.client).await {
            self.copies.remove(&key);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_keeps_copies_is_told_of_every_change() {
    let cluster = TestCluster::start(3).await;
    let mut other = cluster.connect(1).await;
    let client = tracking(&cluster, 0, &[]).await;
    let mut keeper = Keeper { client, copies: BTreeMap::new() };
    let _: () = other.set("k", "one").await.unwrap();
    keeper.reads("k", "one").await;
    let _: () = other.set("k", "two").await.unwrap();
    keeper.reads("k", "two").await;
    let _: () = other.del("k").await.unwrap();
    keeper.reads("k", "_").await;
    // Of a key that is not there it is told when it comes, and when its time is over.
    let _: () = other.set("k", "brief").await.unwrap();
    keeper.reads("k", "brief").await;
    let _: () = other.pexpire("k", 300).await.unwrap();
    keeper.reads("k", "_").await;
    // Many at once, and nothing of what was not read.
    let _: () = other.mset(&[("a", "1"), ("b", "1"), ("c", "1")]).await.unwrap();
    keeper.reads("a", "1").await;
    keeper.reads("b", "1").await;
    let _: () = redis::cmd("FLUSHALL").query_async(&mut other).await.unwrap();
    keeper.hears_of_flush().await;
    cluster.node(0).local().wait_swept().await;
    keeper.reads("a", "_").await;
    keeper.reads("b", "_").await;
    let mut client = keeper.client;
    assert_eq!(client.ask(&[b"CLIENT", b"TRACKING", b"OFF"]).await, "+OK");
    assert_eq!(read(&mut client, "a").await, "_");
    let _: () = other.set("a", "2").await.unwrap();
    eventually("nobody is told", async || read(&mut client, "a").await == "2").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flush_is_told_even_by_an_owner_that_has_missed_the_value() {
    let cluster = TestCluster::start(3).await;
    let (other, local, key) =
        (cluster.connect(1).await, cluster.node(0).local(), types::Key::new("k").unwrap());
    ask::<()>(&other, "CL ALL SET k v").await.unwrap();
    let vnode = local.cluster.view().vnode_of(key.as_bytes()).unwrap();
    local.store.forget(vnode, &key, local.store.peek(vnode, &key, local.now()).unwrap().rank().tag);
    let mut keeper = Keeper { client: tracking(&cluster, 0, &[]).await, copies: BTreeMap::new() };
    keeper.reads("k", "v").await;
    ask::<()>(&other, "FLUSHALL").await.unwrap();
    keeper.hears_of_flush().await;
    keeper.reads("k", "_").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_client_chooses_it_is_told_of_and_nothing_else() {
    let cluster = TestCluster::start(1).await;
    let mut other = cluster.connect(0).await;
    let mut chooses = tracking(&cluster, 0, &[b"OPTIN"]).await;
    let mut follows = tracking(&cluster, 0, &[b"BCAST", b"PREFIX", b"user:"]).await;
    read(&mut chooses, "user:1").await;
    assert_eq!(chooses.ask(&[b"CLIENT", b"CACHING", b"YES"]).await, "+OK");
    read(&mut chooses, "user:2").await;
    read(&mut chooses, "user:3").await;
    for key in ["user:1", "item:1", "user:2", "user:3"] {
        let _: () = other.set(key, "new").await.unwrap();
    }
    assert_eq!(changed(&mut chooses).await, ["user:2"]);
    let mut seen = Vec::new();
    while seen.len() < 3 {
        seen.extend(changed(&mut follows).await);
    }
    assert_eq!(seen, ["user:1", "user:2", "user:3"]);
    let refused = follows.ask(&[b"CLIENT", b"TRACKING", b"ON", b"REDIRECT", b"1"]).await;
    assert!(
        refused.starts_with("-ERR clients are told of changes on the connection that tracks"),
        "{refused}"
    );
    let mut old = Raw::connect(cluster.resp(0)).await;
    let refused = old.ask(&[b"CLIENT", b"TRACKING", b"ON"]).await;
    assert!(refused.contains("HELLO 3"), "{refused}");
}

/// Node 0 is the only member, and node 1 a gateway.
async fn with_gateway() -> TestCluster {
    let mut cluster = TestCluster::prepare(2, |config| {
        for_edits(config);
        config.seeds.truncate(1);
        config.replicas = 1;
    });
    for node in 0..2 {
        cluster.start_node(node).await;
    }
    cluster.wait_ready().await;
    for node in 0..2 {
        let client = cluster.connect(node).await;
        eventually("the owner answers", async || ask::<()>(&client, "CL ALL SET ready 1").await.is_ok())
            .await;
    }
    cluster
}

/// Sends `commands`, and returns the keys that are invalidated until all are answered.
async fn run(client: &mut Raw, commands: &str) -> Vec<String> {
    client.send(format!("{}\r\nPING\r\n", commands.replace("; ", "\r\n")).as_bytes()).await;
    let mut keys = Vec::new();
    loop {
        match &*client.line().await {
            "+PONG" => return keys,
            ">2" => keys.extend(changed_keys(client).await),
            line => assert!(!line.starts_with('-'), "{commands}: {line}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_tracks_keys_through_their_owner() {
    let mut cluster = with_gateway().await;
    let other = cluster.connect(0).await;
    let mut client = tracking(&cluster, 1, &[]).await;
    assert!(
        run(&mut client, "GET a; HLEN b; MGET c d; MULTI; PTTL e; GET e; EXEC; GET own").await.is_empty()
    );
    for key in ["e", "d", "c", "b", "a"] {
        ask::<()>(&other, &format!("SET {key} 1")).await.unwrap();
        assert_eq!(changed(&mut client).await, [key]);
    }
    assert_eq!(client.ask(&[b"SET", b"own", b"1"]).await, "+OK");
    assert_eq!(run(&mut client, "GET a").await, ["own"]);

    let mut follower = tracking(&cluster, 1, &[b"BCAST", b"PREFIX", b"user:"]).await;
    assert!(run(&mut follower, "SELECT 2; GET user:1").await.is_empty());
    for line in ["SELECT 2", "SET user:1 new"] {
        ask::<()>(&other, line).await.unwrap();
    }
    assert_eq!(changed(&mut follower).await, ["user:1"]);

    cluster.kill_node(0).await;
    assert!(changed(&mut client).await.is_empty(), "any key may have changed");
}

/// The owner may have returned between the tracking and the read, and have answered with the only copy.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_was_read_while_an_owner_was_down_is_invalidated_when_it_returns() {
    let mut cluster = TestCluster::prepare(4, |config| {
        config.seeds.truncate(3);
        config.replicas = 3;
    });
    for node in 0..4 {
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    let (gateway, owner) = (cluster.node(3), cluster.nodes[2].config.node_id.clone());
    gateway.unplug([owner].into());
    eventually("the gateway takes the owner for down", async || {
        gateway.local().cluster.view().living().len() == 2
    })
    .await;
    let mut client = tracking(&cluster, 3, &[]).await;
    eventually("the client may keep the key", async || run(&mut client, "GET k").await.is_empty()).await;

    gateway.unplug(BTreeSet::new());
    assert!(changed(&mut client).await.is_empty(), "any key may have changed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_noloop_a_client_hears_only_of_the_changes_of_others() {
    let cluster = with_gateway().await;
    let other = cluster.connect(0).await;
    let writes = [
        "SET @ 2",
        "MSET @ 2 @x 2",
        "DEL @",
        "EXPIRE @ 1000",
        "INCR @; INCR @",
        "GETDEL @",
        "MULTI; INCR @; EXPIRE @ 1000; EXEC",
        "EVAL \"return redis.call('PEXPIRE', KEYS[1], 900000)\" 1 @",
    ];
    for node in 0..2 {
        let mut client = tracking(&cluster, node, &[b"NOLOOP"]).await;
        assert_eq!(client.ask(&[b"INCRBY", &[node as u8], b"7"]).await, ":7");
        // One change may be told twice.
        let mut told = BTreeSet::new();
        for (number, write) in writes.iter().enumerate() {
            let [key, later] = ["own", "later"].map(|name| format!("{name}{node}{number}"));
            ask::<()>(&other, &format!("MSET {key} 1 {later} 1")).await.unwrap();
            // A write that changes nothing has the key checked too, and after the first.
            let commands = format!("MGET @ {later}; {write}; SETNX {later} 2").replace('@', &key);
            assert!(run(&mut client, &commands).await.iter().all(|it| told.contains(it)), "{write}");
            for key in [later, key] {
                ask::<()>(&other, &format!("INCR {key}")).await.unwrap();
                let mut new = Vec::new();
                while new.is_empty() {
                    new.extend(changed(&mut client).await.into_iter().filter(|it| told.insert(it.clone())));
                }
                assert_eq!(new, [key], "{write}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_tells_what_it_is_asked_and_what_it_holds() {
    let cluster = TestCluster::start(3).await;
    let mut client = Raw::connect(cluster.resp(0)).await;
    let mut watching = Raw::connect(cluster.resp(0)).await;
    assert_eq!(watching.ask(&[b"MONITOR"]).await, "+OK");
    client.ask(&[b"HELLO", b"2", b"AUTH", b"default", b"a secret"]).await;
    let mut client = Raw::connect(cluster.resp(0)).await;
    assert_eq!(client.ask(&[b"SET", b"k\xff", b"\"v\"\r\n"]).await, "+OK");
    let line = watching.line().await;
    assert!(line.ends_with(r#"] "SET" "k\xff" "\"v\"\r\n""#) && line.contains(" [0 127.0.0.1:"), "{line}");

    assert_eq!(client.ask(&[b"RANDOMKEY"]).await, "$2");
    client.line_of_bytes().await;
    assert_eq!(client.ask(&[b"KEYS", b"a*"]).await, "*0");
    let mut redis = cluster.connect(1).await;
    for n in 0..30 {
        let _: () = redis.set(format!("a{n}"), n).await.unwrap();
    }
    let mut keys: Vec<String> = redis.keys("a1*").await.unwrap();
    keys.sort();
    assert_eq!(keys.len(), 11, "{keys:?}");
    let some: Option<Vec<u8>> = redis::cmd("RANDOMKEY").query_async(&mut redis).await.unwrap();
    assert!(some.is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_took_long_is_remembered() {
    let processes = Processes::start();
    processes.all_ready().await;
    processes.connected(0).await;
    // Nobody answers: the request takes its whole time.
    processes.running[1].signal("STOP");
    processes.running[2].signal("STOP");
    let mut client = Raw::connect(processes.listen[0].resp).await;
    let answer = client.ask(&[b"CL", b"ALL", b"GET", b"slow"]).await;
    // Where the machine is slow, the node gives the silent streams up first.
    assert!(answer.starts_with("-TIMEOUT") || answer.starts_with("-NOQUORUM"), "{answer}");
    let mut redis = connect(processes.listen[0].resp).await;
    type Entry = (u64, u64, u64, Vec<String>, String, String);
    let slow: Vec<Entry> = redis::cmd("SLOWLOG").arg("GET").query_async(&mut redis).await.unwrap();
    let (_, _, micros, command, peer, _) = &slow[0];
    assert_eq!(command, &["GET", "slow"]);
    assert!(*micros >= 500_000 && peer.starts_with("127.0.0.1:"), "{slow:?}");
    type Latest = (String, u64, u64, u64);
    let latest: Vec<Latest> = redis::cmd("LATENCY").arg("LATEST").query_async(&mut redis).await.unwrap();
    assert_eq!((&*latest[0].0, latest[0].2), ("command", *micros / 1_000));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_that_has_missed_a_value_still_reports_its_deletion() {
    let cluster = TestCluster::start(3).await;
    let mut client = tracking(&cluster, 0, &[]).await;
    let (key, value) = (types::Key::new("k").unwrap(), types::Value::new("v").unwrap());
    for local in [1, 2].map(|i| cluster.node(i).local()) {
        let (view, tag) =
            (local.cluster.view(), local.clock.tick(local.now(), types::WriterId::client(7)).unwrap());
        let entry = types::Entry::live(tag, 0, None, value.clone());
        local
            .write(&view, view.vnode_of(b"k").unwrap(), &key, entry, types::Cause::User, local.now())
            .unwrap();
    }
    assert_eq!(client.ask(&[b"GET", b"k"]).await, "$1");
    assert_eq!(client.line().await, "v");
    let _: () = ask(&cluster.connect(1).await, "DEL k").await.unwrap();
    assert_eq!(changed(&mut client).await, ["k"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_that_has_evicted_its_copy_still_reports_a_deletion() {
    let cluster = TestCluster::start_with(2, for_edits).await;
    let (full, other) = (cluster.connect(0).await, cluster.connect(1).await);
    let _: () = ask(&full, "CONFIG SET maxmemory 16mb").await.unwrap();
    let value = "v".repeat(50_000);
    for n in 0..400 {
        let _: () = ask(&other, &format!("CL ALL SET k{n} {value} EX 3600")).await.unwrap();
    }
    let kept = cluster.held(0);
    let evicted = cluster.held(1).into_keys().find(|key| !kept.contains_key(key)).unwrap();
    let (key, mut client) = (String::from_utf8(evicted).unwrap(), tracking(&cluster, 0, &[]).await);
    assert_eq!(client.ask(&[b"CL", b"ALL", b"GET", key.as_bytes()]).await, "$50000");
    assert_eq!(client.line().await, value);
    let _: () = ask(&other, &format!("DEL {key}")).await.unwrap();
    // No key at all stands for every key.
    assert!(changed(&mut client).await.iter().all(|it| *it == key));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_limit_on_prefixes_holds_for_the_first_call_and_for_their_sum() {
    let (cluster, most) = (TestCluster::start(1).await, shoal_node::limits::TRACKED_PREFIXES);
    let prefixes = Vec::from_iter((0..=most).map(|n| format!("{n:05}")));
    let mut client = tracking(&cluster, 0, &[]).await;
    for (range, expected) in
        [(0..most + 1, "-ERR too many"), (0..most, "+OK"), (0..1, "+OK"), (most..most + 1, "-ERR too many")]
    {
        let mut words: Vec<&[u8]> = vec![b"CLIENT", b"TRACKING", b"ON", b"BCAST"];
        words.extend(prefixes[range].iter().flat_map(|prefix| [b"PREFIX", prefix.as_bytes()]));
        let reply = client.ask(&words).await;
        assert!(reply.starts_with(expected), "{reply}");
    }
}
