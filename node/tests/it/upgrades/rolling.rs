//! A rolling upgrade and back, in which no request may fail. There are more nodes than copies, so old and new nodes forward to
//! each other. Each node returns with another number of threads.

use super::{previous, restart};
use crate::{
    members::processes::Processes,
    support::{
        child::shoal,
        cluster::{connect, eventually},
        raw::http_get,
    },
};
use futures::future::join_all;
use redis::{Value, aio::MultiplexedConnection};
use std::{cell::Cell, path::PathBuf, time::Duration};
use tokio::sync::Mutex;

const NODES: usize = 4;
/// Keys that all owners have from the start.
const STORED: usize = 100;
/// What a client rests after each round, which leaves the processor to the nodes.
const PACE: Duration = Duration::from_millis(20);

/// The client of one node. In each round it writes, at ONE and at QUORUM, a new key and the number of the round.
/// It also counts, pushes and transfers.
struct Client {
    /// Whoever restarts the node holds the lock, as a balancer takes a node out of service.
    connection: Mutex<MultiplexedConnection>,
    /// The last round that was acknowledged. The next one may be under way.
    round: Cell<usize>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs node/tests/released/previous.sh"]
async fn no_request_fails_through_an_upgrade_from_c36f59f_and_back() {
    let (old, new) = (previous(), PathBuf::from(shoal().get_program()));
    let mut processes = Processes::start_by(&old, NODES, 0, ["--request-timeout", "20s", "--vnodes", "64"]);
    processes.threads = vec![8, 1, 3, 24];
    let mut clients = Vec::new();
    for i in 0..NODES {
        processes.ready(i).await;
        processes.connected(i).await;
        let connection = Mutex::new(connect(processes.listen[i].resp).await);
        clients.push(Client { connection, round: Cell::new(0) });
    }
    let mut fill = pipeline("ALL");
    for key in (0..STORED).map(|n| format!("stored:{n}")) {
        fill.set(&key, &key);
    }
    fill.exec_async(&mut *clients[0].connection.lock().await).await.unwrap();

    let upgrade = async {
        all_go_on(&clients).await;
        for command in [&new, &old] {
            for (i, client) in clients.iter().enumerate() {
                let listen = processes.listen[i];
                let is_safe = async || http_get(listen.http, "/health/safe-to-stop").await.0 == 200;
                eventually(&format!("node {i} is safe to stop"), is_safe).await;
                let mut connection = client.connection.lock().await;
                restart(&mut processes, i, command).await;
                *connection = connect(listen.resp).await;
                drop(connection);
                all_go_on(&clients).await;
            }
            // Every node has lost its memory once by now.
            for (i, listen) in processes.listen.iter().enumerate() {
                let writer = (i + 1) % NODES;
                let keys = (1..=clients[writer].round.get()).map(|round| format!("QUORUM:{writer}:{round}"));
                all_exist(&mut connect(listen.resp).await, keys.collect()).await;
            }
        }
    };
    tokio::select! {
        biased;
        () = upgrade => {}
        _ = join_all((0..NODES).map(|i| work(i, &clients))) => unreachable!("clients never stop"),
    }
    eprintln!("{} rounds", clients.iter().map(|client| client.round.get()).sum::<usize>());
}

async fn all_go_on(clients: &[Client]) {
    for client in clients {
        let enough = client.round.get() + 3;
        eventually("requests are answered", async || client.round.get() >= enough).await;
    }
}

async fn all_exist(connection: &mut MultiplexedConnection, keys: Vec<String>) {
    for keys in keys.chunks(100) {
        let (values,): (Vec<Option<String>>,) =
            pipeline("QUORUM").cmd("MGET").arg(keys).query_async(connection).await.unwrap();
        assert_eq!(values, Vec::from_iter(keys.iter().cloned().map(Some)));
    }
}

async fn work(i: usize, clients: &[Client]) {
    for round in 1.. {
        let mut connection = clients[i].connection.lock().await;
        for level in ["ONE", "QUORUM"] {
            exchange(&mut connection, level, i, round, clients).await;
        }
        edit(&mut connection, i, round).await;
        renew_and_delete(&mut connection, i, round).await;
        clients[i].round.set(round);
        drop(connection);
        tokio::time::sleep(PACE).await;
    }
}

/// Sends one pipeline of writes, hits and misses through node `i`, and checks its replies. A value is the name of its key.
async fn exchange(
    connection: &mut MultiplexedConnection,
    level: &str,
    i: usize,
    round: usize,
    clients: &[Client],
) {
    let stored = |n| format!("stored:{}", (4 * round + n) % STORED);
    let missing = |n| format!("missing:{round}:{n}");
    let written = format!("{level}:{i}:{round}");
    let mut requests = pipeline(level);
    requests.get(stored(0)).set(&written, &written).get(missing(0)).set(format!("{level}:{i}"), round);
    requests.cmd("MGET").arg(&[stored(1), missing(1), stored(2), missing(2), stored(3)]);
    requests.cmd("MGET").arg(Vec::from_iter((0..NODES).map(|writer| format!("{level}:{writer}"))));

    let acknowledged = Vec::from_iter(clients.iter().map(|client| client.round.get()));
    let context = format!("round {round} through node {i} at {level}");
    type Replies = (Option<String>, Value, Option<String>, Value, Vec<Option<String>>, Vec<Option<usize>>);
    let (hit, first_set, miss, second_set, several, rounds): Replies =
        requests.query_async(connection).await.unwrap_or_else(|error| panic!("{context}: {error}"));

    assert_eq!((hit, miss), (Some(stored(0)), None), "{context}");
    assert_eq!([first_set, second_set], [Value::Okay, Value::Okay], "{context}");
    assert_eq!(several, [Some(stored(1)), None, Some(stored(2)), None, Some(stored(3))], "{context}");
    assert_eq!(rounds.len(), NODES, "{context}");
    for (writer, read) in rounds.into_iter().enumerate() {
        let oldest = if level == "QUORUM" { acknowledged[writer] } else { 0 };
        let possible = oldest..=clients[writer].round.get() + 1;
        assert!(
            possible.contains(&read.unwrap_or(0)),
            "{context}: {read:?} of node {writer}, not {possible:?}"
        );
    }
}

/// Counts, pushes and transfers on keys that only this client changes, and checks that each edit has counted once. The clients'
/// keys have different leaders.
async fn edit(connection: &mut MultiplexedConnection, i: usize, round: usize) {
    let [count, list, from, to] = ["count", "list", "from", "to"].map(|name| format!("{{edits {i}}}{name}"));
    let context = |error| panic!("round {round} of edits through node {i}: {error}");
    let single: (i64, i64) =
        redis::pipe().incr(count, 1).rpush(list, round).query_async(connection).await.unwrap_or_else(context);
    let transfer: (i64, i64) = redis::pipe()
        .atomic()
        .decr(from, 1)
        .incr(to, 1)
        .query_async(connection)
        .await
        .unwrap_or_else(context);
    let round = round as i64;
    assert_eq!([single, transfer], [(round, round), (-round, round)], "through node {i}");
}

async fn renew_and_delete(connection: &mut MultiplexedConnection, i: usize, round: usize) {
    const EXPIRY: i64 = 4_000_000_000;
    let (key, mut requests) = (format!("session:{i}:{round}"), pipeline("QUORUM"));
    requests.set(&key, "value").ignore().expire_at(&key, EXPIRY).expire_time(&key).strlen(&key);
    requests.llen(format!("{{edits {i}}}list")).del(&key).exists(&key);
    let replies: Vec<i64> = requests
        .query_async(connection)
        .await
        .unwrap_or_else(|error| panic!("round {round} through node {i}: {error}"));
    assert_eq!(replies, [1, EXPIRY, 5, round as i64, 1, 0], "round {round} through node {i}");
}

fn pipeline(level: &str) -> redis::Pipeline {
    let mut pipeline = redis::pipe();
    pipeline.cmd("CL").arg(level).ignore();
    pipeline
}
