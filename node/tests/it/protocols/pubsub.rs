//! Messages, keyspace events and blocking commands, with each client on another node.

use crate::support::{
    cluster::{TestCluster, eventually},
    raw::Raw,
};
use std::time::Duration;

/// Speaks inline commands, and reads replies as their words.
struct Client(Raw);

impl Client {
    async fn connect(cluster: &TestCluster, node: usize) -> Self {
        let mut client = Self(Raw::connect(cluster.resp(node)).await);
        client.check("CL QUORUM", "OK").await;
        client
    }

    async fn send(&mut self, line: &str) {
        self.0.send(format!("{line}\r\n").as_bytes()).await;
    }

    async fn next(&mut self) -> String {
        let (mut words, mut wanted) = (Vec::new(), 1);
        while words.len() < wanted {
            match self.0.line().await.split_at(1) {
                ("*" | "$", "-1") => words.push("nil".to_owned()),
                ("*", len) => wanted = wanted + len.parse::<usize>().unwrap() - 1,
                ("$", _) => words.push(self.0.line().await),
                (_, text) => words.push(text.to_owned()),
            }
        }
        words.join(" ")
    }

    async fn ask(&mut self, line: &str) -> String {
        self.send(line).await;
        self.next().await
    }

    async fn check(&mut self, line: &str, expected: &str) {
        assert_eq!(self.ask(line).await, expected, "{line}");
    }
}

/// Three members, and the gateway 3.
async fn start() -> TestCluster {
    TestCluster::start_with(4, |config| {
        config.seeds.truncate(3);
        config.request_timeout = Duration::from_secs(20);
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_and_events_reach_another_node_once() {
    let cluster = start().await;
    let mut publisher = Client::connect(&cluster, 0).await;
    let mut subscriber = Client::connect(&cluster, 3).await;
    subscriber.check("SUBSCRIBE c", "subscribe c 1").await;
    // Large batches take another stream than small ones.
    let payloads = (0..300).map(|n| n.to_string().repeat(if n % 50 < 3 { 20_000 } else { 1 }));
    for payload in payloads.clone() {
        publisher.send(&format!("PUBLISH c {payload}")).await;
    }
    for payload in payloads {
        assert_eq!(publisher.next().await, "0");
        assert!(subscriber.next().await == format!("message c {payload}"));
    }

    let undone =
        publisher.ask(r#"EVAL "redis.call('publish','c','undone') redis.call('get','other')" 1 k"#).await;
    assert!(undone.starts_with("ERR"), "{undone}");
    for keys in ["1 k", "0"] {
        publisher.check(&format!(r#"EVAL "redis.call('publish','c','{keys}') return 7" {keys}"#), "7").await;
        assert_eq!(subscriber.next().await, format!("message c {keys}"));
    }

    // A node that has received the message knows the setting.
    let (mut second, mut third) = (Client::connect(&cluster, 1).await, Client::connect(&cluster, 2).await);
    for client in [&mut second, &mut third] {
        client.check("SUBSCRIBE on", "subscribe on 1").await;
    }
    publisher.check("CONFIG SET notify-keyspace-events KA", "OK").await;
    publisher.check("PUBLISH on x", "0").await;
    assert_eq!([second.next().await, third.next().await], ["message on x"; 2]);
    third.check("UNSUBSCRIBE", "unsubscribe on 0").await;
    third.check("SELECT 3", "OK").await;
    subscriber.check("SUBSCRIBE __keyspace@3__:k", "subscribe __keyspace@3__:k 2").await;
    for (line, events) in [
        ("SET k 1 EX 1000", "set expire"),
        ("SET k 2 KEEPTTL", "set"),
        ("SET k 2 PXAT 1", "del"),
        ("MSETEX 2 k 1 elsewhere 1 EX 1000", "set expire"),
        ("PERSIST k", "persist"),
        ("GETEX k PERSIST", ""),
        ("INCR k", "incrby"),
        ("EXPIRE k 1000", "expire"),
        ("DEL k", "del"),
        ("DEL k", ""),
        ("HSET k f v", "hset"),
        ("HDEL k missing", ""),
        ("HDEL k f", "hdel del"),
        ("HSET k f v", "hset"),
        ("RENAME k elsewhere", "rename_from"),
        ("SADD k m", "sadd"),
        ("PEXPIRE k 3000", "expire expired"),
        ("HSETEX k PX 2000 FIELDS 1 f v", "hset hexpire hexpired del"),
        ("RPUSH k a", "rpush"),
        ("BLPOP k 0", "lpop del"),
    ] {
        third.ask(line).await;
        for event in events.split_whitespace() {
            assert_eq!(subscriber.next().await, format!("message __keyspace@3__:k {event}"), "{line}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_go_only_to_nodes_with_a_subscriber_and_to_a_new_one_at_once() {
    const BYTES: u64 = 10_000;
    let cluster = start().await;
    let (mut publisher, mut first) = (Client::connect(&cluster, 0).await, Client::connect(&cluster, 1).await);
    let (payload, sent) =
        ("x".repeat(BYTES as usize), || cluster.metric(0, "shoal_peer_payload_bytes_total"));
    first.check("SUBSCRIBE c", "subscribe c 1").await;
    let mut copies = async || {
        let before = sent();
        for _ in 0..10 {
            publisher.check(&format!("PUBLISH c {payload}"), "0").await;
            assert!(first.next().await == format!("message c {payload}"));
        }
        (sent() - before) / (10 * BYTES)
    };
    eventually("one node gets them", async || copies().await == 1).await;

    for (node, subscribe, message) in
        [(2, "SUBSCRIBE d", "message d x"), (3, "PSUBSCRIBE d*", "pmessage d* d x")]
    {
        let mut subscriber = Client::connect(&cluster, node).await;
        subscriber.ask(subscribe).await;
        publisher.check("PUBLISH d x", "0").await;
        assert_eq!(subscriber.next().await, message);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_reach_a_peer_before_gossip_believes_in_it() {
    let mut cluster = TestCluster::prepare(2, |config| config.gossip.interval = Duration::from_secs(1));
    for node in 0..2 {
        cluster.start_node(node).await;
    }
    let (mut publisher, mut subscriber) =
        (Client::connect(&cluster, 0).await, Client::connect(&cluster, 1).await);
    subscriber.check("SUBSCRIBE c", "subscribe c 1").await;
    eventually("a stream stands", async || cluster.metric(0, "shoal_peers_up") == 1).await;
    publisher.check("PUBLISH c early", "0").await;
    assert_eq!(subscriber.next().await, "message c early");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocked_clients_are_served_by_pushes_through_another_node() {
    let mut cluster = start().await;
    let mut pusher = Client::connect(&cluster, 0).await;
    let (mut first, mut second) = (Client::connect(&cluster, 1).await, Client::connect(&cluster, 1).await);
    let blocked = async |count| {
        eventually("clients block", async || cluster.metric(1, "shoal_resp_blocked_clients") == count).await;
    };
    first.check("BLPOP a b 0.01", "nil").await;
    first.check("BLPOP a -1", "ERR timeout is negative").await;
    for (pop, push, answer) in [
        ("BRPOP a b 0", "RPUSH b x", "b x"),
        ("BLMPOP 0 2 a b LEFT COUNT 5", "RPUSH b x y", "b x y"),
        ("BLMOVE a {a}2 LEFT LEFT 0", "RPUSH a x", "x"),
        ("BZPOPMIN a b 0", "ZADD a 1 m", "a m 1"),
    ] {
        let wake_ups =
            || (0..3).map(|node| cluster.metric(node, "shoal_pubsub_published_total")).sum::<u64>();
        first.send(pop).await;
        blocked(1).await;
        let before = wake_ups();
        pusher.ask(push).await;
        assert_eq!(first.next().await, answer, "{pop}");
        assert!(wake_ups() > before, "only the check has served {pop}");
    }

    for (client, count) in [(&mut first, 1), (&mut second, 2)] {
        client.send("BLPOP q 0").await;
        blocked(count).await;
    }
    pusher.check("RPUSH q 1 2", "2").await;
    assert_eq!([first.next().await, second.next().await], ["q 1", "q 2"]);

    for (line, answer) in [("MULTI", "OK"), ("BLPOP q 0", "QUEUED"), ("EXEC", "nil")] {
        first.check(line, answer).await;
    }
    let id = first.ask("CLIENT ID").await;
    first.send("BLPOP q 0").await;
    blocked(1).await;
    second.check(&format!("CLIENT UNBLOCK {id} ERROR"), "1").await;
    assert!(first.next().await.starts_with("UNBLOCKED"));

    first.send("BLPOP q 0\r\nLPOP {a}2").await;
    blocked(1).await;
    drop(first);
    blocked(0).await;
    pusher.check("RPUSH q kept", "1").await;
    second.check("BLPOP q 0", "q kept").await;
    second.check("LPOP {a}2", "x").await;

    second.send("BLPOP q 0").await;
    blocked(1).await;
    cluster.stop_node(1).await;
    assert_eq!(second.0.rest().await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_of_a_node_arrive_after_its_start_from_a_snapshot() {
    let mut cluster = TestCluster::prepare(2, |_| ());
    cluster.nodes[0].snapshot = Some(Default::default());
    for node in 0..2 {
        cluster.start_node(node).await;
    }
    let mut subscriber = Client::connect(&cluster, 1).await;
    subscriber.check("SUBSCRIBE c", "subscribe c 1").await;
    for message in ["before", "after"] {
        cluster.wait_known().await;
        eventually("a stream stands", async || cluster.metric(0, "shoal_peers_up") == 1).await;
        Client::connect(&cluster, 0).await.check(&format!("PUBLISH c {message}"), "0").await;
        assert_eq!(subscriber.next().await, format!("message c {message}"));
        cluster.stop_node(0).await;
        cluster.start_node(0).await;
    }
}
