//! How long values live, and how often that can be changed, at every frontend.

use crate::{
    quorum::touch::ask,
    support::{
        cluster::{TestCluster, eventually, patient},
        raw::Raw,
        rest_client::{JSON, send},
    },
};
use redis::aio::MultiplexedConnection;
use shoal_client::{CallOptions, Client, ClientConfig, Routing};
use shoal_proto::{
    types::{Cause, Entry, Key, ReplicaAnswer, ReplicaOp, Tag, UnixMillis, Value, WriterId},
    wire::kv::v1::{self as kv, kv_client::KvClient},
};
use std::time::Duration;

/// Nodes that wait for owners on a busy machine: no answer here may depend on how fast it is.
async fn start() -> TestCluster {
    TestCluster::start_with(3, |config| config.request_timeout = Duration::from_secs(20)).await
}

/// Puts a value whose expiry was changed `touch` times into every owner's memory, and tells its tag.
fn store_touched(cluster: &TestCluster, name: &str, touch: u16) -> Tag {
    let (key, first) = (Key::new(name.to_owned()).unwrap(), cluster.node(0).local());
    let [written, touched] = [(); 2].map(|()| first.clock.tick(first.now(), WriterId::client(7)).unwrap());
    let expires_at = first.now().checked_add(Duration::from_secs(5_000));
    let entry = Entry::live(written, touch, expires_at, Value::new("v").unwrap()).touched_at(touched);
    for local in [0, 1, 2].map(|i| cluster.node(i).local()) {
        let view = local.cluster.view();
        let stamp = view.stamp(view.vnode_of(key.as_bytes()).unwrap());
        let op = ReplicaOp::Write { key: key.clone(), entry: entry.clone(), cause: Cause::User };
        assert!(matches!(local.handle(stamp.as_ref(), op), ReplicaAnswer::Write(_)));
    }
    written
}

/// Seconds left of what was `ttl` a moment ago.
fn is_left(told: i64, ttl: i64) -> bool {
    told == ttl || (told > 0 && (ttl - 200..ttl).contains(&told))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expiry_can_be_changed_for_ever_at_every_frontend() {
    let cluster = start().await;
    let mut nodes = [cluster.connect(0).await, cluster.connect(1).await, cluster.connect(2).await];
    for (line, answer, ttl) in [
        ("GETEX k EX 9000", "v", 9_000),
        ("GETEX k EX 1000", "v", 1_000),
        ("GETEX k PERSIST", "v", -1),
        ("EXPIRE k 1000 LT", "1", 1_000),
        ("PEXPIREAT k 1 LT", "1", -2),
        ("PERSIST k", "1", -1),
    ] {
        // The last change that is counted, the first that is not, and a count that only the first release reaches.
        for touch in [u16::MAX - 2, u16::MAX - 1, u16::MAX] {
            let written = store_touched(&cluster, "k", touch);
            // At ONE, which every owner can give by itself, however busy the others are.
            let words: Vec<&str> = ["CL", "ONE"].into_iter().chain(line.split(' ')).collect();
            assert_eq!(ask::<String>(&mut nodes[0], &words).await, answer, "{line} after {touch}");
            for node in &mut nodes {
                let is_known = async || is_left(ask(node, &["TTL", "k"]).await, ttl);
                eventually(&format!("{line} after {touch}"), is_known).await;
            }
            let again: Option<String> = ask(&mut nodes[0], &["GETEX", "k", "EX", "7000"]).await;
            assert_eq!(again.as_deref(), (ttl != -2).then_some("v"), "{line} after {touch}");
            // No write is undone that is later than the value, though by next to nothing.
            let newer = Tag::from_ticks(written.ticks() + 1, WriterId::member(1).unwrap()).unwrap();
            let held = cluster.node(0).dump().remove(0).1;
            assert!(held.rank().tag < newer, "{line} after {touch}: {held:?}");
        }
    }

    let listen = cluster.nodes[0].config.listen;
    let mut memcached = Raw::connect(listen.memcached.unwrap()).await;
    for (line, answers) in [
        ("touch m 1000\r\n", &["TOUCHED"][..]),
        ("gat 2000 m\r\n", &["VALUE m 0 1", "v", "END"]),
        ("mg m T3000 v\r\n", &["VA 1", "v"]),
    ] {
        store_touched(&cluster, "m", u16::MAX);
        memcached.send(line.as_bytes()).await;
        for answer in answers {
            assert_eq!(memcached.line().await.trim_end(), *answer, "{line}");
        }
    }
    for key in ["h", "g"] {
        store_touched(&cluster, key, u16::MAX);
    }
    let touched = send(listen.http, "PATCH", "/cache/h", &[JSON], br#"{"ttlSeconds":1000}"#).await;
    assert_eq!((touched.status, touched.text()), (200, r#"{"status":"touched"}"#));
    let mut grpc = KvClient::connect(format!("http://{}", listen.grpc)).await.unwrap();
    let request = kv::ExpireRequest { key: "g".into(), ttl_ms: 1_000_000, ..Default::default() };
    assert!(grpc.expire(request).await.unwrap().into_inner().existed);
    for (key, ttl) in [("m", 3_000), ("h", 1_000), ("g", 1_000)] {
        let told: i64 = ask(&mut nodes[0], &["TTL", key]).await;
        assert!(is_left(told, ttl), "{key}: {told}");
    }
}

/// The last second of the year 9999, with which some libraries say "never".
const YEAR_9999: &str = "253402300799";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expiry_beyond_the_last_instant_is_kept_until_then_at_every_frontend() {
    let cluster = start().await;
    let listen = cluster.nodes[0].config.listen;
    let mut resp = cluster.connect(0).await;
    let mut told = Vec::new();
    for line in [
        "SET k v EX 3000000000",
        "SET k v EXAT 253402300799",
        "SET k v PXAT 253402300799000",
        "SETEX k 3000000000 v",
        "PSETEX k 9000000000000000000 v",
        "EXPIRE k 3000000000",
        "PEXPIRE k 3000000000000",
        "EXPIREAT k 253402300799",
        "PEXPIREAT k 9223372036854775807",
        "GETEX k EX 3000000000",
        "GETEX k EXAT 253402300799",
    ] {
        let _: () = ask(&mut resp, &["SET", "k", "v"]).await;
        let _: redis::Value = ask(&mut resp, &line.split(' ').collect::<Vec<_>>()).await;
        told.push((line, expires_at(&mut resp, "k").await));
    }
    let mut memcached = Raw::connect(listen.memcached.unwrap()).await;
    for (line, answer) in [
        (format!("set m 0 {YEAR_9999} 1\r\nv\r\n"), "STORED"),
        (format!("touch m {YEAR_9999}\r\n"), "TOUCHED"),
        (format!("ms m 1 T{YEAR_9999}\r\nv\r\n"), "HD"),
    ] {
        memcached.send(line.as_bytes()).await;
        assert_eq!(memcached.line().await.trim_end(), answer, "{line}");
        told.push(("memcached", expires_at(&mut resp, "m").await));
    }
    let body = format!(r#"{{"value":"v","ttlSeconds":{YEAR_9999}}}"#);
    assert_eq!(send(listen.http, "PUT", "/cache/h", &[JSON], body.as_bytes()).await.status, 204);
    told.push(("REST", expires_at(&mut resp, "h").await));
    let touched = send(listen.http, "PATCH", "/cache/h", &[JSON], br#"{"ttlSeconds":3000000000}"#).await;
    assert_eq!(touched.header("shoal-expires-at"), UnixMillis::MAX.0.to_string());

    let mut grpc = KvClient::connect(format!("http://{}", listen.grpc)).await.unwrap();
    let (key, value, ttl_ms) = ("g".into(), "v".into(), 3_000_000_000_000);
    let set = kv::SetRequest { key, value, ttl_ms, ..Default::default() };
    let at = kv::SetRequest { ttl_ms: 0, expires_at: 253_402_300_799_000, ..set.clone() };
    for request in [set, at] {
        grpc.set(request).await.unwrap();
        told.push(("gRPC", expires_at(&mut resp, "g").await));
    }
    for routing in [Routing::Contact, Routing::Owners] {
        let config = ClientConfig { routing, timeout: Duration::from_secs(20), ..patient() };
        let client = Client::connect(&[listen.grpc.to_string()], config).await.unwrap();
        let (key, ttl) = (Key::new("c").unwrap(), Some(Duration::from_secs(3_000_000_000)));
        let stored = client.set(key, Value::new("v").unwrap(), ttl, &CallOptions::default()).await.unwrap();
        told.push(("Rust client", stored.outcome.expires_at.unwrap().0 as i64));
    }
    for (what, expires_at) in told {
        assert_eq!(expires_at, UnixMillis::MAX.0 as i64, "{what}");
    }
}

async fn expires_at(client: &mut MultiplexedConnection, key: &str) -> i64 {
    ask(client, &["PEXPIRETIME", key]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_expiry_beside_the_first_edit_is_not_lost() {
    let cluster = start().await;
    let [mut editor, mut changer] = [cluster.connect(0).await, cluster.connect(1).await];
    for (turn, level) in ["ONE", "QUORUM"].into_iter().cycle().take(400).enumerate() {
        let (key, persists) = (&format!("k{turn}"), turn % 8 >= 6);
        let _: () = ask(&mut editor, &["CL", "ALL", "SET", key, "1"]).await;
        let change = async {
            assert!(ask::<bool>(&mut changer, &["CL", level, "EXPIRE", key, "5000"]).await);
            if persists {
                let _: bool = ask(&mut changer, &["CL", level, "PERSIST", key]).await;
            }
        };
        let increment = ["INCR", key];
        assert_eq!(tokio::join!(ask::<i64>(&mut editor, &increment), change).0, 2);
        let mut has_changed =
            async || (ask::<i64>(&mut editor, &["CL", "ALL", "TTL", key]).await > 0) != persists;
        match level {
            "ONE" => eventually(&format!("the expiry of {key} stands"), &mut has_changed).await,
            _ => assert!(has_changed().await, "{key}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_of_expiry_beside_the_first_edits_of_many_keys_of_a_slot_are_not_lost() {
    const KEYS: usize = 20;
    let cluster = start().await;
    let [mut editor, mut changer] = [cluster.connect(0).await, cluster.connect(1).await];
    for (turn, level) in ["ONE", "QUORUM"].into_iter().cycle().take(20).enumerate() {
        let each = async |client: &mut MultiplexedConnection, line: &str| {
            let mut pipeline = redis::pipe();
            for key in 0..KEYS {
                let line = line.replace('#', &format!("{{{turn}}}{key}"));
                let words = Vec::from_iter(line.split(' '));
                pipeline.cmd(words[0]).arg(&words[1..]);
            }
            pipeline.query_async::<Vec<redis::Value>>(client).await.unwrap()
        };
        each(&mut editor, "CL ALL SET # 1 EX 1000").await;
        let change = format!("CL {level} EXPIRE # 5000");
        tokio::join!(each(&mut editor, "INCR #"), each(&mut changer, &change));
        let is_renewed = |ttl: &redis::Value| matches!(ttl, redis::Value::Int(1_001..));
        eventually("all expiries stand", async || {
            each(&mut editor, "CL ALL TTL #").await.iter().all(is_renewed)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_round_that_changes_nothing_leaves_later_changes_of_expiry_alone() {
    let cluster = start().await;
    let mut client = cluster.connect(0).await;
    for (turn, level) in ["ONE", "QUORUM"].into_iter().cycle().take(20).enumerate() {
        let key = &format!("k{turn}");
        let _: () = ask(&mut client, &["CL", "ALL", "SET", key, "1", "EX", "1000"]).await;
        let _: () = ask(&mut client, &["SET", key, "2", "NX"]).await;
        assert!(ask::<bool>(&mut client, &["CL", level, "PERSIST", key]).await, "{key}");
    }
}
