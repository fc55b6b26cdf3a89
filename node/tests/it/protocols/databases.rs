//! Redis's numbered databases, on real clusters.

use crate::support::{
    cluster::{TestCluster, connect, eventually},
    raw::{Raw, http_get},
};
use redis::{Value, aio::MultiplexedConnection};
use shoal_proto::types::MAX_KEY_BYTES;
use std::net::SocketAddr;

/// A connection whose writes reach every owner before they are answered.
pub(crate) async fn connect_at_all(node: SocketAddr) -> MultiplexedConnection {
    let mut client = connect(node).await;
    check(&mut client, "CL ALL", "OK").await;
    client
}

/// Sends commands in one pipeline and compares their replies. Semicolons separate both.
pub(crate) async fn check(client: &mut MultiplexedConnection, commands: &str, replies: &str) {
    assert_eq!(ask(client, commands).await, replies, "{commands}");
}

pub(crate) async fn ask(client: &mut MultiplexedConnection, commands: &str) -> String {
    let mut pipeline = redis::pipe();
    for command in commands.split("; ") {
        pipeline.add_command(redis::Cmd::new()).arg(Vec::from_iter(command.split(' ')));
    }
    let replies = client.send_packed_commands(&pipeline, 0, pipeline.len()).await.unwrap();
    Vec::from_iter(replies.iter().map(shown)).join("; ")
}

fn shown(reply: &Value) -> String {
    match reply {
        Value::Nil => "nil".into(),
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(shown)).join(" ")),
        Value::ServerError(error) => error.details().unwrap().into(),
        other => redis::from_redis_value_ref(other).unwrap(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_database_has_its_own_keys_listings_and_flushes() {
    let cluster = TestCluster::start(3).await;
    let (a, b) = (&mut connect_at_all(cluster.resp(0)).await, &mut connect_at_all(cluster.resp(1)).await);
    check(a, "SET k zero; SELECT 1; GET k; MSET k one j one; EXPIRE j 9999", "OK; OK; nil; OK; 1").await;
    check(a, "MULTI; GET k; SELECT 15; SET k last; EXEC", "OK; QUEUED; QUEUED; QUEUED; [one OK OK]").await;
    check(a, "GET k; RANDOMKEY; SCAN 0 MATCH k", "last; k; [0 [k]]").await;
    check(b, "KEYS *; DBSIZE; SELECT 1; KEYS ?; DBSIZE", "[k]; 1; OK; [j k]; 2").await;
    check(b, "CLUSTER KEYSLOT k; CLUSTER GETKEYSINSLOT 7629 9", "7629; [k]").await;
    let sizes = "# Keyspace\r\ndb0:keys=1,expires=0,avg_ttl=0\r\ndb1:keys=2,expires=1,avg_ttl=0\r\n\
        db15:keys=1,expires=0,avg_ttl=0\r\n";
    check(b, "INFO keyspace", sizes).await;
    assert!(ask(b, "CLIENT INFO").await.contains(" db=1 "));
    assert!(ask(b, &format!("GET {}", "k".repeat(MAX_KEY_BYTES))).await.contains("exceeds the limit"));
    check(b, "RESET; GET k; SELECT 2; RANDOMKEY", "RESET; zero; OK; nil").await;

    // No write lies between these flushes, so they read the same clocks.
    for (database, left) in [(0, "nil; OK; one"), (1, "nil; OK; nil")] {
        check(a, &format!("SELECT {database}; FLUSHDB"), "OK; OK").await;
        let replies = format!("OK; {left}; OK; last");
        check(b, "SELECT 0; GET k; SELECT 1; GET k; SELECT 15; GET k", &replies).await;
        eventually("the database is swept", async || ask(a, "DBSIZE").await == "0").await;
    }
    assert_eq!(cluster.info(2).status().namespaces, []);
    check(b, "SELECT 3; FLUSHALL; SELECT 15; GET k", "OK; OK; OK; nil").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_are_moved_copied_and_swapped_between_databases() {
    let cluster = TestCluster::start(3).await;
    let (a, b) = (&mut connect_at_all(cluster.resp(0)).await, &mut connect_at_all(cluster.resp(1)).await);
    check(a, "SET k 1 EXAT 4000000000; MOVE k 1; MOVE k 1; SET k zero; MOVE k 1", "OK; 1; 0; OK; 0").await;
    check(b, "SELECT 1; INCR k; EXPIRETIME k", "OK; 2; 4000000000").await;
    check(b, "COPY k k DB 0; COPY k {k}2 DB 0; INCR k; COPY k {k}2 REPLACE DB 0", "0; 1; 3; 1").await;
    check(a, "MGET k {k}2", "[zero 3]").await;
    for (command, error) in [
        ("MOVE k 1", "source and destination objects are the same"),
        ("COPY k k DB 1", "source and destination objects are the same"),
        ("MOVE k 16", "DB index is out of range"),
        ("COPY k k DB", "syntax error"),
        ("COPY k k DB x", "value is not an integer or out of range"),
        ("SWAPDB 0 -1", "DB index is out of range"),
        ("SWAPDB 0 x", "invalid second DB index"),
    ] {
        check(b, command, error).await;
    }

    check(a, "SWAPDB 0 1; GET k; KEYS *", "OK; 3; [k]").await;
    check(b, "GET k; MOVE {k}2 0", "zero; 1").await;
    assert!(http_get(cluster.http(2), "/cache/k").await.1.contains("zero"));
    check(a, "GET {k}2; FLUSHDB; GET k", "3; OK; nil").await;
    check(b, "MULTI; GET k; SWAPDB 1 0; GET k; EXEC", "OK; QUEUED; QUEUED; QUEUED; [zero OK nil]").await;
    check(a, "GET k", "zero").await;
    for (swap, result) in [("2 3", "[OK]"), ("1 2", "nil")] {
        let commands = format!("WATCH k; SWAPDB {swap}; MULTI; SET k new; EXEC");
        check(b, &commands, &format!("OK; OK; OK; QUEUED; {result}")).await;
    }
    check(b, "MULTI; INCR n; MOVE n 0; GET n; EXEC", "OK; QUEUED; QUEUED; QUEUED; [1 1 nil]").await;
    check(a, "GET n", "1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_selects_only_the_database_of_its_caller_also_after_a_swap() {
    let cluster = TestCluster::start(1).await;
    let client = &mut cluster.connect(0).await;
    let select = |index| format!("EVAL return(redis.pcall('select',{index})) 1 k");
    let both = format!("{}; {}", select(0), select(5));
    let refusal = "A script stays in its caller's database: send SELECT from the client";
    for before in ["SELECT 0", "SWAPDB 0 5"] {
        check(client, before, "OK").await;
        check(client, &both, &format!("OK; {refusal}")).await;
    }
    check(client, &format!("SELECT 5; {both}"), &format!("OK; {refusal}; OK")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tracking_and_monitoring_clients_see_names_and_database_numbers() {
    let cluster = TestCluster::start(1).await;
    let other = &mut cluster.connect(0).await;
    let (mut keeper, mut monitor) =
        (Raw::connect(cluster.resp(0)).await, Raw::connect(cluster.resp(0)).await);
    keeper.send(b"HELLO 3\r\nSELECT 7\r\nCLIENT TRACKING ON\r\nGET k\r\n").await;
    keeper.until("_").await;
    check(other, "SELECT 7", "OK").await;
    assert_eq!(monitor.ask(&[b"MONITOR"]).await, "+OK");
    for (command, invalidated) in [("SET k v", &["*1", "$1", "k"][..]), ("SWAPDB 7 8", &["_"])] {
        check(other, command, "OK").await;
        for expected in [">2", "$10", "invalidate"].iter().chain(invalidated) {
            assert_eq!(keeper.line().await, *expected);
        }
        assert!(monitor.line().await.contains(" [7 "));
    }
}
