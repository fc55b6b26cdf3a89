//! What `node/tests/released/record.py` has had each release store.

use crate::{
    protocols::databases::{ask, check},
    security::users::refused,
    support::{child, cluster::connect, raw::Raw},
};
use redis::aio::MultiplexedConnection;
use serde_json::{Value, json};
use shoal_node::config::ListenAddresses;
use std::{collections::BTreeMap, net::SocketAddr};

/// When the keys and fields with an expiry expire, in Unix time.
const EXPIRY: u64 = 4_000_000_000;

/// A release, by what it has added. Its archive also has the contents of all earlier ones.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(super) enum Release {
    Strings,
    Collections,
    Streams,
    Levels,
    EditsAtOne,
    Locks,
    Doubts,
}

impl Release {
    pub(super) const ALL: [Self; 7] = [
        Self::Strings,
        Self::Collections,
        Self::Streams,
        Self::Levels,
        Self::EditsAtOne,
        Self::Locks,
        Self::Doubts,
    ];
    pub(super) const LAST: Self = Self::ALL[Self::ALL.len() - 1];

    pub(super) fn and_later(self) -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(move |it| *it >= self)
    }

    pub(super) fn commit(self) -> &'static str {
        match self {
            Self::Strings => "fefa150",
            Self::Collections => "a29bb7a",
            Self::Streams => "25a8092",
            Self::Levels => "0ac8feb",
            Self::EditsAtOne => "6411937",
            Self::Locks => "72656bf",
            Self::Doubts => "c36f59f",
        }
    }

    /// Those in database 0.
    fn added_keys(self) -> usize {
        match self {
            Self::Strings => 450 + 100 + 6,
            Self::Collections => 5 * 100 + 3,
            Self::Streams => 2 * 100 + 1,
            Self::Levels => 600 + 2,
            Self::EditsAtOne => 100,
            Self::Locks => 2,
            Self::Doubts => 0,
        }
    }
}

/// The settings that only a state file has.
pub(super) async fn check_state(release: Release, node: &ListenAddresses) {
    if release >= Release::Collections {
        let client = &mut connect(node.resp).await;
        let quota = listed("quota", "shop:", node.grpc).await;
        assert_eq!(quota["max_bytes"], json!(1 << 20));
        check(client, "CONFIG GET max_clients", "[max_clients 777]").await;
        refused(client, "AUTH shop guess", "invalid username-password pair").await;
        check(client, "AUTH shop a-long-password-of-the-shop; GET shop:1", "OK; nil").await;
        refused(client, "GET plain:1", "no permissions").await;
    }
    if release >= Release::Streams {
        assert_eq!(listed("namespace", "report:", node.grpc).await["compression"], "zstd");
        assert_eq!(listed("namespace", "draft:", node.grpc).await["compression"], "lz4");
    }
    if release >= Release::Levels {
        assert_eq!(levels(node.grpc, "user").await, ["shop QUORUM QUORUM"]);
    }
    if release >= Release::Doubts {
        check(&mut connect(node.resp).await, "CONFIG GET pipeline_order", "[pipeline_order slot]").await;
    }
}

/// The keys, and the settings that a backup has too.
pub(super) async fn check_data(release: Release, node: &ListenAddresses, level: &str) {
    let client = &mut connect(node.resp).await;
    check(client, &format!("CL {level}"), "OK").await;
    let (mut key_count, mut database_levels) = (0, Vec::new());
    for part in Release::ALL.into_iter().filter(|it| *it <= release) {
        match part {
            Release::Strings => check_strings(client, node).await,
            Release::Collections => check_collections(client).await,
            Release::Streams => check_streams_and_long_lists(client).await,
            Release::Levels => {
                check_compressed_values(client).await;
                database_levels.push("2 QUORUM QUORUM");
            }
            Release::EditsAtOne => {
                check_edits_at_one(client, node).await;
                database_levels.push("4 ONE ONE ONE ONE");
            }
            Release::Locks => check_locks(client).await,
            Release::Doubts => {}
        }
        check(client, "SELECT 0", "OK").await;
        key_count += part.added_keys();
    }
    let keys: Vec<Vec<u8>> = redis::cmd("KEYS").arg("*").query_async(client).await.unwrap();
    assert_eq!(keys.len(), key_count);
    assert_eq!(levels(node.grpc, "database").await, database_levels);
}

async fn check_strings(client: &mut MultiplexedConnection, node: &ListenAddresses) {
    let namespace = listed("namespace", "session:", node.grpc).await;
    assert_eq!(["prefix", "read", "write"].map(|field| &namespace[field]), ["session:", "QUORUM", "QUORUM"]);
    let value = |n| if n % 10 == 0 { "nil".into() } else { format!("value {n}") };
    check_values(client, (0..500).map(|n| (format!("plain:{n}"), value(n)))).await;
    let values = (0..100).map(|n| (format!("ttl:{n}"), format!("expires {n}")));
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
    check(client, "MGET flushed:before flushed:after", "[nil 1]").await;
    let mut memcached = Raw::connect(node.memcached.unwrap()).await;
    memcached.send(b"get flagged\r\n").await;
    assert_eq!(memcached.line().await.trim_end(), "VALUE flagged 77 2");
}

async fn check_collections(client: &mut MultiplexedConnection) {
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
    assert!(large == (1..3_000).map(|n| (format!("f{n}"), format!("v{n}").repeat(20))).collect());
    check(client, "PFCOUNT hll; GEOSEARCH geo FROMLONLAT 13.4 52.5 BYRADIUS 1 m", "3; [berlin]").await;
}

async fn check_streams_and_long_lists(client: &mut MultiplexedConnection) {
    let events = Vec::from_iter((1..300).map(|n| format!("[{n}-1 [n {n}]]"))).join(" ");
    check(client, "XRANGE events - +", &format!("[{events}]")).await;
    refused(client, "XADD events 300-1 n 300", "equal or smaller").await;
    check(client, "XPENDING events workers; FCALL length 1 events", "[9 2-1 10-1 [[first 9]]]; 299").await;
    for name in ["report", "draft"] {
        check_values(client, (0..100).map(|n| (format!("{name}:{n}"), format!("{name} {n} ").repeat(400))))
            .await;
    }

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

async fn check_compressed_values(client: &mut MultiplexedConnection) {
    let pages = (0..600).map(|n| (format!("report:page:{n}"), format!("page {n:06} ").repeat(5_000)));
    check_values(client, pages).await;
    let patched: Vec<u8> = redis::cmd("GET").arg("patched").query_async(client).await.unwrap();
    assert!(patched == [&[1][..], &vec![0; 999_989], b"0123456789end"].concat());
    let renamed: Vec<usize> =
        redis::cmd("LRANGE").arg("{r}new").arg(0).arg(-1).query_async(client).await.unwrap();
    assert!(renamed.into_iter().eq(0..5_000));
    check(client, "EXISTS {r}old; SELECT 2; GET careful", "0; OK; yes").await;
}

async fn check_edits_at_one(client: &mut MultiplexedConnection, node: &ListenAddresses) {
    assert_eq!(listed("namespace", "views:", node.grpc).await["edit"], "ONE");
    check_values(client, (0..100).map(|n| (format!("views:{n}"), "3".into()))).await;
    check(client, "SELECT 4", "OK").await;
    let (jobs, tally): (Vec<usize>, BTreeMap<usize, usize>) =
        redis::pipe().lrange("jobs", 0, -1).hgetall("tally").query_async(client).await.unwrap();
    assert!(jobs.into_iter().eq(500..2_000));
    assert_eq!(tally, (0..10).map(|field| (field, 200)).collect());
}

pub(super) async fn check_locks(client: &mut MultiplexedConnection) {
    let held = ask(client, "GET held").await;
    assert!(held.strip_prefix("lock:").is_some_and(|token| token.parse::<u64>().is_ok()), "{held}");
    check(client, "EXPIRETIME held; SHOAL.LOCK held 1", &format!("{EXPIRY}; nil")).await;
    check(client, "GET like-a-lock; EXPIRETIME like-a-lock", &format!("lock:1798800000000001; {EXPIRY}"))
        .await;
}

pub(super) async fn check_values(
    client: &mut MultiplexedConnection,
    pairs: impl Iterator<Item = (String, String)>,
) {
    for part in Vec::from_iter(pairs).chunks(100) {
        let (keys, values): (Vec<_>, Vec<_>) = part.iter().cloned().unzip();
        check(client, &format!("MGET {}", keys.join(" ")), &format!("[{}]", values.join(" "))).await;
    }
}

/// Each `holder`, "user" or "database", that has levels, with those of its reads, writes, edits and misses.
pub(super) async fn levels(node: SocketAddr, holder: &str) -> Vec<String> {
    let list = child::run(&["level", "list", "--json", "--node", &node.to_string()], b"").await.json();
    let line = |it: &Value| {
        let levels =
            Vec::from_iter(["read", "write", "edit", "miss"].iter().filter_map(|of| it[of].as_str()));
        format!("{} {}", it[holder], levels.join(" ")).replace('"', "")
    };
    let mut lines =
        Vec::from_iter(list.as_array().unwrap().iter().filter(|it| !it[holder].is_null()).map(line));
    lines.sort();
    lines
}

/// What `shoal WHAT list` prints for `prefix`.
async fn listed(what: &str, prefix: &str, node: SocketAddr) -> Value {
    let list = child::run(&[what, "list", "--json", "--node", &node.to_string()], b"").await.json();
    let found = list.as_array().unwrap().iter().find(|entry| entry["prefix"] == prefix);
    found.unwrap_or_else(|| panic!("no {prefix} in {list}")).clone()
}
