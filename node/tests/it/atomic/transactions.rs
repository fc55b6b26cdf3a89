//! `MULTI` and `EXEC` as libraries send them, on real clusters.

use crate::{
    protocols::databases::{ask, check, connect_at_all},
    support::{
        cluster::{TestCluster, eventually},
        raw::{Raw, command},
    },
};
use futures::future::join_all;
use redis::{AsyncCommands as _, ErrorKind, ServerErrorKind, aio::MultiplexedConnection};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_library_has_commands_run_together_and_none_of_those_that_are_refused() {
    let cluster = TestCluster::start(3).await;
    let mut client = cluster.connect(0).await;
    // Keys of several owners, of which each command sees what was written before it.
    let keys: Vec<String> = (0..50).map(|n| format!("key {n}")).collect();
    let mut pipe = redis::pipe();
    pipe.atomic();
    for key in &keys {
        pipe.set_ex(key, key, 60).ignore().get(key).strlen(key).ignore();
    }
    let told: Vec<String> = pipe.query_async(&mut client).await.unwrap();
    assert_eq!(told, keys);
    let refused =
        redis::pipe().atomic().set("other", 1).cmd("LCS").arg("key 1").query_async::<()>(&mut client).await;
    let error = refused.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Server(ServerErrorKind::ExecAbort), "{error}");
    for node in 0..3 {
        let mut client = cluster.connect(node).await;
        assert_eq!(client.get::<_, Option<u64>>("other").await.unwrap(), None);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_keeps_copies_of_what_a_transaction_has_read() {
    let cluster = TestCluster::start(3).await;
    let (mut here, mut other) = (cluster.connect(0).await, cluster.connect(1).await);
    let _: () = other.mset(&[("k", "one"), ("j", "one")]).await.unwrap();
    eventually("the values are there", async || {
        here.mget::<_, Vec<Option<String>>>(&["k", "j"]).await.unwrap().iter().all(Option::is_some)
    })
    .await;
    let mut client = Raw::connect(cluster.resp(0)).await;
    client.ask(&[b"HELLO", b"3"]).await;
    client.until("*0").await;
    assert_eq!(client.ask(&[b"CLIENT", b"TRACKING", b"ON", b"OPTIN"]).await, "+OK");
    let words: [&[&[u8]]; 5] =
        [&[b"CLIENT", b"CACHING", b"YES"], &[b"MULTI"], &[b"PTTL", b"k"], &[b"GET", b"k"], &[b"EXEC"]];
    client.send(&words.map(command).concat()).await;
    for expected in ["+OK", "+OK", "+QUEUED", "+QUEUED", "*2", ":-1", "$3", "one"] {
        assert_eq!(client.line().await, expected);
    }
    assert_eq!((client.ask(&[b"GET", b"j"]).await, client.line().await), ("$3".into(), "one".into()));
    for key in ["j", "k"] {
        let _: () = other.set(key, "two").await.unwrap();
    }
    for expected in [">2", "$10", "invalidate", "*1", "$1", "k"] {
        assert_eq!(client.line().await, expected);
    }
}

/// Moves 1 from one key to another by reading and writing both, until nobody comes between.
async fn transfer(client: &mut MultiplexedConnection) {
    loop {
        redis::cmd("WATCH").arg(&["{t}from", "{t}to"]).exec_async(client).await.unwrap();
        let (from, to): (i64, i64) = client.mget(&["{t}from", "{t}to"]).await.unwrap();
        let mut pipe = redis::pipe();
        pipe.atomic().set("{t}from", from - 1).incr("transfers", 1).set("{t}to", to + 1);
        if pipe.query_async::<Option<()>>(client).await.unwrap().is_some() {
            return;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_of_all_nodes_lose_no_update_and_only_plain_transactions_outlast_the_quorum() {
    let mut cluster = TestCluster::start(3).await;
    let mut client = cluster.connect(0).await;
    assert!(client.mset_nx::<_, _, bool>(&[("{t}from", 100), ("{t}to", 0)]).await.unwrap());
    join_all((0..3).map(async |node| {
        let mut client = cluster.connect(node).await;
        for _ in 0..10 {
            transfer(&mut client).await;
            let counts = redis::pipe().atomic().incr("n", 1).decr("n", 1).query_async(&mut client).await;
            assert_eq!(counts, Ok((1, 0)));
        }
    }))
    .await;
    let mut totals = redis::pipe();
    totals.incr("{t}from", 0).incr("{t}to", 0).incr("transfers", 0).incr("transfers", 1).get("transfers");
    assert_eq!(totals.query_async(&mut client).await, Ok((70, 30, 30, 31, 31)));

    let large = "x".repeat(1 << 20);
    let mut reads = redis::pipe();
    reads.atomic().set("large", &large).ignore().mget(&["large"; 10]);
    let (values,): (Vec<String>,) = reads.query_async(&mut client).await.unwrap();
    assert!(values == vec![large; 10], "plain commands may answer more than an atomic operation");

    cluster.kill_node(1).await;
    cluster.kill_node(2).await;
    eventually("plain writes run one after another", async || {
        redis::pipe().atomic().set("k", 1).expire("k", 900).exec_async(&mut client).await.is_ok()
    })
    .await;
    let swap = redis::pipe().atomic().get("k").set("k", 2).exec_async(&mut client).await;
    assert!(swap.is_err(), "nothing keeps others from writing in between");
    let reads = redis::pipe().atomic().exists("k").get("k").exec_async(&mut client).await;
    assert!(reads.is_err(), "nor from writing between two reads");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_notices_a_missing_key_that_came_and_went() {
    let cluster = TestCluster::start_with(3, |config| config.settle_step = Duration::from_secs(1)).await;
    let (watcher, other) = (&mut cluster.connect(0).await, &mut connect_at_all(cluster.resp(1)).await);
    let exec = "MULTI; SET claim mine; DEL claim; EXEC";
    for (commands, replies, result) in [
        ("GET claim", "nil", "[OK 1]"),
        ("SET claim 1; DEL claim", "OK; 1", "nil"),
        ("RPUSH claim 1; LPOP claim", "1; 1", "nil"),
        ("MULTI; INCR claim; DEL claim; EXEC", "OK; QUEUED; QUEUED; [1 1]", "nil"),
        ("LPOP claim; HDEL claim f; EXPIRE claim 9", "nil; 0; 0", "[OK 1]"),
        ("SET claim 1; FLUSHALL", "OK; OK", "nil"),
    ] {
        check(watcher, "WATCH claim", "OK").await;
        check(other, commands, replies).await;
        assert_eq!(ask(watcher, exec).await, format!("OK; QUEUED; QUEUED; {result}"), "{commands}");
    }

    check(other, "HSET h f 1 brief 1; HPEXPIRE h 1 FIELDS 1 brief", "2; [1]").await;
    eventually("the field expires", async || ask(other, "HLEN h").await == "1").await;
    check(watcher, "WATCH h", "OK").await;
    check(other, "HDEL h absent; HSETNX h f 2; HGETEX h FIELDS 1 f", "0; 0; [1]").await;
    check(watcher, "MULTI; DEL h; EXEC", "OK; QUEUED; [1]").await;

    let idle = &mut cluster.connect(2).await;
    check(watcher, "WATCH claim", "OK").await;
    check(idle, "WATCH untouched", "OK").await;
    check(other, "SET claim 1 PX 1", "OK").await;
    let is_empty = |node| cluster.node(node).dump().is_empty();
    eventually("owners drop the tombstone", async || (0..3).all(is_empty)).await;
    check(watcher, exec, "OK; QUEUED; QUEUED; nil").await;
    check(idle, "MULTI; SET untouched 1; EXEC", "OK; QUEUED; [OK]").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_of_one_read_needs_a_quorum() {
    let mut cluster = crate::atomic::undeclared_keys::start(3).await;
    let client = &mut cluster.connect(0).await;
    check(client, "CL ALL SET n 1; MULTI; GET n; EXEC", "OK; OK; QUEUED; [1]").await;
    for node in [1, 2] {
        cluster.kill_node(node).await;
    }
    check(client, "CONFIG SET request_timeout 200ms; GET n", "OK; 1").await;
    for read in ["GET n", "MGET n", "EXISTS n", "TTL n", "STRLEN n", "TYPE n", "HGETALL h", "PING; GET n"] {
        let answer = ask(client, &format!("MULTI; {read}; EXEC")).await;
        assert!(answer.contains("QUORUM"), "{read}: {answer}");
    }
}

/// The reply to `EXEC`.
async fn exec(client: &mut MultiplexedConnection, commands: &str) -> String {
    let replies = ask(client, &format!("MULTI; {commands}; EXEC")).await;
    replies.rsplit_once("QUEUED; ").unwrap().1.into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_without_keys_leave_a_transaction_whole() {
    let cluster = TestCluster::start(3).await;
    let keyless = "SELECT 0; SELECT 99; SELECT 1, SELECT 0; CLIENT SETNAME a; CLIENT ID; CL; CL QUORUM; SHOAL.OUTCOME OFF; HELLO 2; \
                   AUTH default any; ACL WHOAMI; INFO cluster; ROLE; CONFIG GET maxmemory; COMMAND COUNT; CLUSTER KEYSLOT a; \
                   READWRITE; SCRIPT EXISTS 00; SCRIPT LOAD return; SCRIPT FLUSH; FUNCTION LIST; SLOWLOG LEN; PUBSUB NUMPAT; \
                   PUBLISH a b; WAIT 0 0; OBJECT HELP; PING; TIME; UNWATCH";
    let client = &mut cluster.connect(0).await;
    for command in keyless.split("; ").map(|it| it.replace(',', ";")) {
        for first in ["UNWATCH", "WATCH n"] {
            check(client, first, "OK").await;
            let reply = exec(client, &format!("INCR n; {command}; DECR n")).await;
            assert!(reply.starts_with("[1 ") && reply.ends_with(" 0]"), "{first}, {command}: {reply}");
        }
    }
    join_all((0..3).map(async |node| {
        let client = &mut cluster.connect(node).await;
        for _ in 0..20 {
            assert_eq!(exec(client, "INCR n; SELECT 0; DECR n").await, "[1 OK 0]");
        }
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_of_a_transaction_see_the_effect_of_those_without_keys() {
    let cluster = TestCluster::start(1).await;
    let client = &mut cluster.connect(0).await;
    let source = "return(redis.call('INCR',KEYS[1]))";
    let sha = shoal_node::program::digest(source.as_bytes());
    let unknown = "No matching script. Please use EVAL.";
    for (first, commands, reply) in [
        ("WATCH n", "SELECT 1; INCR n; INCR n; SELECT 0", "[OK 1 2 OK]"),
        ("UNWATCH", "GET n; SELECT 1; GET n; SELECT 0", "[nil OK 2 OK]"),
        ("WATCH n; SET n 0", "SELECT 1; INCR n", "nil"),
        ("WATCH n", "INCR n; KEYS *; GET n", "[1 [n] 1]"),
        ("UNWATCH", "INCR n; KEYS *; DEL n", "[2 [n] 1]"),
        ("WATCH n", &format!("SCRIPT LOAD {source}; EVALSHA {sha} 1 n; DECR n"), &format!("[{sha} 1 0]")),
        ("UNWATCH", &format!("INCR n; SCRIPT FLUSH; EVALSHA {sha} 1 n"), &format!("[1 OK {unknown}]")),
        (
            "UNWATCH",
            &format!("EVALSHA {sha} 1 n; SCRIPT LOAD {source}; EVALSHA {sha} 1 n; DECR n"),
            &format!("[{unknown} {sha} 2 1]"),
        ),
    ] {
        ask(client, first).await;
        assert_eq!(exec(client, commands).await, reply, "{commands}");
    }
    check(client, "ACL SETUSER reader on >a-long-password-of-the-reader ~* +@read", "OK").await;
    let reply = exec(client, "INCR n; AUTH reader a-long-password-of-the-reader; INCR n").await;
    assert!(reply.starts_with("[2 OK ") && reply.contains("no permissions"), "{reply}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_runs_once_whatever_error_it_returns() {
    let cluster = TestCluster::start(3).await;
    let client = &mut cluster.connect(0).await;
    for text in [shoal_commands::OUT_OF_TIME, shoal_commands::REBUILDING] {
        let mut script = redis::cmd("EVAL");
        script.arg("redis.call('INCR', KEYS[1]) return {err = ARGV[1]}").arg(1).arg("n").arg(text);
        let error = script.exec_async(client).await.unwrap_err().to_string();
        assert!(error.contains(text.split_once(' ').unwrap().1), "{error}");
        check(client, "GETDEL n", "1").await;
    }
}
