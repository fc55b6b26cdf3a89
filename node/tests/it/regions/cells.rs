//! Cells of real processes. `SHOAL_CELL_NODES=3` gives each three nodes instead of one.

use crate::{
    members::processes::Processes,
    support::{
        child::{Said, run},
        cluster::{PATIENCE, eventually, patient},
    },
};
use futures::future::join_all;
use shoal_client::{
    Cache, CallOptions, Cells, Client, ClientError, Consistency, Key, Reply, Value,
    cells::{DeadCells, Layout},
};
use std::{cell::Cell, time::Duration};

pub(crate) const QUORUM: &CallOptions =
    &CallOptions { consistency: Some(Consistency::Quorum), timeout: Some(PATIENCE), tag: None };
const HOUR: Option<Duration> = Some(Duration::from_secs(3_600));

pub(crate) fn key(text: &str) -> Key {
    Key::new(text.to_owned()).unwrap()
}

pub(crate) fn value(text: impl ToString) -> Value {
    Value::new(text.to_string()).unwrap()
}

/// Clusters that do not know each other, and a gRPC address of each.
pub(crate) async fn independent<const COUNT: usize>() -> ([Processes; COUNT], [String; COUNT]) {
    let (nodes, replicas) =
        if std::env::var("SHOAL_CELL_NODES").is_ok_and(|nodes| nodes == "3") { (3, "3") } else { (1, "1") };
    let options = ["--replicas", replicas, "--vnodes", "64", "--request-timeout", "10s"];
    let clusters = [(); COUNT].map(|()| Processes::start_with(nodes, 0, options));
    join_all(clusters.iter().map(Processes::all_ready)).await;
    let addresses = clusters.each_ref().map(|cluster| cluster.listen[0].grpc.to_string());
    (clusters, addresses)
}

async fn command(node: &str, line: &str) -> Said {
    let line = format!("cells {line} --json --node {node}");
    run(&line.split_whitespace().collect::<Vec<_>>(), b"").await
}

async fn succeed(node: &str, line: &str) -> serde_json::Value {
    let said = command(node, line).await;
    assert_eq!(said.code, Some(0), "{line}: {}", said.stderr);
    said.json()
}

async fn refuse(node: &str, line: &str, why: &str) {
    let said = command(node, line).await;
    assert!(said.code == Some(2) && said.stderr.contains(why), "{line}: {}", said.stderr);
}

async fn read(cells: &Cells, name: &str) -> Option<Value> {
    cells.get(key(name), QUORUM).await.unwrap().value
}

async fn learns(cells: &Cells, version: u64) {
    eventually("the client has the map", async || cells.map().version == version).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_cell_affects_only_its_users_and_can_be_removed() {
    let (mut clusters, addresses) = independent().await;
    let [a, b, c] = &addresses;
    refuse(a, "", "shoal cells init").await;
    refuse(a, &format!("init a={a} b={a}"), "the same cluster").await;
    succeed(a, &format!("init a={a} b={b} c={c} --lease 1s")).await;
    refuse(a, &format!("init a={a}"), "already has another map").await;
    refuse(a, "move ann d", "no cell \"d\"").await;
    refuse(a, "remove d", "no cell \"d\"").await;
    let cells = Cells::connect(&addresses, patient()).await.unwrap();
    let users: Vec<String> = (0..90).map(|number| format!("user-{number}")).collect();
    for user in &users {
        cells.set(key(user), value(user), None, QUORUM).await.unwrap();
    }

    clusters[2].running.iter_mut().for_each(|node| node.kill());
    let map = cells.map();
    let (lost, kept): (Vec<_>, Vec<_>) = users.iter().partition(|user| map.place(&key(user)).0 == "c");
    assert!((20..=40).contains(&lost.len()), "{} of 90", lost.len());
    let newcomer = Cells::connect(&addresses, patient()).await.unwrap();
    for user in &kept {
        assert_eq!(read(&cells, user).await, Some(value(user)));
        newcomer.set(key(user), value("new"), None, QUORUM).await.unwrap();
    }
    assert!(cells.get(key(lost[0]), QUORUM).await.is_err());

    refuse(a, "remove c", "cell c").await;
    succeed(a, "remove c --accept-loss").await;
    learns(&cells, 4).await;
    assert_eq!((read(&cells, lost[0]).await, read(&cells, kept[0]).await), (None, Some(value("new"))));

    let first = Client::connect(&addresses[..1], patient()).await.unwrap();
    first.flush().await.unwrap();
    let is_restored =
        async || first.get(key("shoal:cells"), QUORUM).await.unwrap().value == Some(value(cells.map()));
    eventually("a client restores the map", is_restored).await;
}

/// Two clients take turns in writing and deleting a key, and both read each change, until the move `is_over`.
async fn load(clients: &[Cells; 2], name: &str, is_over: &Cell<bool>) {
    for number in (0..).take_while(|_| !is_over.get()) {
        let (writer, expected) = (&clients[number % 2], (number % 3 > 0).then(|| value(number)));
        // Tags of different clients follow each other only at this level.
        let options = &CallOptions { consistency: Some(Consistency::Linearizable), ..*QUORUM };
        match expected.clone() {
            Some(value) => drop(writer.set(key(name), value, None, options).await.unwrap()),
            None => drop(writer.delete(key(name), options).await.unwrap()),
        }
        for reader in clients {
            assert_eq!(read(reader, name).await, expected, "{reader:?}");
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_moves_under_load_and_never_reads_behind_a_write() {
    let (_clusters, addresses) = independent().await;
    let [a, b] = &addresses;
    succeed(a, &format!("init a={a} b={b} --lease 1s")).await;
    let (home, away) = if succeed(a, "where ann").await["cell"] == "a" { ("a", "b") } else { ("b", "a") };
    let connect = async || Cells::connect(&addresses, patient()).await.unwrap();
    let clients = [connect().await, connect().await];
    let cells = &clients[0];
    for name in ["{ann}:kept", "{ann}:deleted"] {
        cells.set(key(name), value(1), HOUR, QUORUM).await.unwrap();
    }
    let ann = async |line: &str| {
        let cache = Cache::from(cells.client(&key("ann")).await.unwrap()).with_prefix("{ann}:");
        cache.command(Vec::from_iter(line.split(' '))).quorum().await.unwrap()
    };
    for line in [
        "SADD set x",
        "HSET hash f v",
        "EXPIRE hash 3600",
        "RPUSH list a b",
        "ZADD sorted 2 m",
        "XADD stream 1-1 f v",
        "XGROUP CREATE stream g 0",
    ] {
        ann(line).await;
    }
    let reads = [
        "SMEMBERS set",
        "HGETALL hash",
        "PEXPIRETIME hash",
        "LRANGE list 0 -1",
        "ZSCORE sorted m",
        "XRANGE stream - +",
        "XINFO GROUPS stream",
    ];
    let collections = join_all(reads.map(ann)).await;

    let half = format!("RPUSH long {}", "x".repeat(5 << 20));
    for _ in 0..2 {
        ann(&half).await;
    }
    let refusal =
        cells.change(|layout| layout.assign("ann", away), DeadCells::Fail).await.unwrap_err().to_string();
    assert!(refusal.contains("{ann}:long cannot move") && cells.map().version == 1, "{refusal}");
    ann("DEL long").await;

    let is_over = Cell::new(false);
    let moving = async {
        assert_eq!(succeed(a, &format!("move ann {away}")).await["left_behind"], 0);
        join_all(clients.iter().map(|cells| learns(cells, 4))).await;
        is_over.set(true);
    };
    futures::join!(moving, join_all(["{ann}:0", "{ann}:1"].map(|name| load(&clients, name, &is_over))));
    assert_eq!(cells.map().place(&key("ann")), (away, away));
    assert_eq!(join_all(reads.map(ann)).await, collections);
    let kept = cells.get(key("{ann}:kept"), QUORUM).await.unwrap();
    assert!(kept.value == Some(value(1)) && kept.outcome.ttl.is_some(), "{kept:?}");

    // The old cell still holds all keys.
    ann("DEL set").await;
    ann("LPOP list").await;
    cells.delete(key("{ann}:deleted"), QUORUM).await.unwrap();
    cells.client(&key("ann")).await.unwrap().increment(key("{ann}:kept"), 1, None, QUORUM).await.unwrap();
    interrupt(cells, |layout| layout.assign("ann", home)).await;
    assert!(matches!(cells.client(&key("ann")).await, Err(ClientError::Unavailable { maybe: false, .. })));
    assert!(cells.expire(key("{ann}:kept"), None, QUORUM).await.unwrap().existed);
    refuse(a, "weight a 5", "under way").await;
    cells.resume(DeadCells::Fail).await.unwrap();
    assert_eq!((read(cells, "{ann}:kept").await, read(cells, "{ann}:deleted").await), (Some(value(2)), None));
    assert_eq!([ann("SCARD set").await, ann("LLEN list").await], [0, 1].map(Reply::Integer));

    interrupt(cells, |layout| layout.assign("ann", away)).await;
    cells.abort(DeadCells::Fail).await.unwrap();
    assert_eq!(cells.map().place(&key("ann")), (home, home));
}

/// Drops a change once it has begun.
async fn interrupt(cells: &Cells, edit: impl FnOnce(&mut Layout)) {
    tokio::select! {
        biased;
        () = eventually("the change begins", async || cells.map().next.is_some()) => {}
        ended = cells.change(edit, DeadCells::Fail) => panic!("{ended:?}"),
    }
}
