//! Writes that come together, of which other owners are sent many with one message.

use crate::{
    members::processes::Processes,
    support::cluster::{TestCluster, at, connect, eventually},
};
use futures::future::join_all;
use redis::aio::MultiplexedConnection;
use shoal_proto::types::Consistency;

const KEYS: usize = 60;
/// How often all keys are written while an owner dies.
const TURNS: u64 = 20;

async fn cluster(level: Consistency) -> TestCluster {
    TestCluster::start_with(3, |config| config.write_consistency = level).await
}

fn key(number: usize) -> String {
    format!("key {number}")
}

/// One of the values is too long to go with the others.
fn value(number: usize, turn: u64) -> String {
    if number == 7 { format!("{turn:0>60000}") } else { format!("{turn:0>20}") }
}

async fn write_all(client: &mut MultiplexedConnection, turn: u64) -> redis::RedisResult<()> {
    let mut pipeline = redis::pipe();
    for number in 0..KEYS {
        pipeline.set(key(number), value(number, turn)).ignore();
    }
    pipeline.query_async(client).await
}

async fn read(client: &mut MultiplexedConnection, level: Consistency, number: usize) -> Option<u64> {
    let found: Option<String> = at(level, "GET").arg(key(number)).query_async(client).await.unwrap();
    found.map(|value| value.parse().unwrap())
}

#[tokio::test]
async fn writes_that_come_together_are_sent_together() {
    for level in [Consistency::One, Consistency::Quorum, Consistency::All] {
        let cluster = cluster(level).await;
        let mut client = cluster.connect(0).await;
        // Background work sends messages too, now and then many.
        eventually("the writes take few messages", async || {
            let before = cluster.metric(0, "shoal_peer_batches_total");
            write_all(&mut client, 1).await.unwrap();
            cluster.metric(0, "shoal_peer_batches_total") - before < 30
        })
        .await;
        for node in [1, 2] {
            let mut other = cluster.connect(node).await;
            for number in 0..KEYS {
                // Each has its own copy, sooner or later.
                eventually("the copy comes", async || {
                    read(&mut other, Consistency::One, number).await == Some(1)
                })
                .await;
            }
        }
    }
}

/// An owner dies while many writes are on their way to it: whatever was acknowledged is read elsewhere.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_acknowledged_together_outlives_an_owner() {
    let mut cluster = cluster(Consistency::Quorum).await;
    let mut writer = cluster.connect(0).await;
    for turn in 1..=TURNS {
        if turn == TURNS / 2 {
            cluster.kill_node(2).await;
        }
        write_all(&mut writer, turn).await.unwrap();
    }
    let mut other = cluster.connect(1).await;
    for number in 0..KEYS {
        assert_eq!(read(&mut other, Consistency::Quorum, number).await, Some(TURNS), "{number}");
    }
}

/// Three nodes write the same keys at the same time: what an owner has a newer version of is not taken with the others, and all agree
/// in the end.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn owners_agree_on_what_several_nodes_write_together() {
    let cluster = cluster(Consistency::Quorum).await;
    let mut clients = [cluster.connect(0).await, cluster.connect(1).await, cluster.connect(2).await];
    let write = |mut client: MultiplexedConnection, first: u64| async move {
        for turn in 0..30 {
            write_all(&mut client, first + 3 * turn).await.unwrap();
        }
    };
    let [a, b, c] = clients.clone();
    tokio::join!(write(a, 1), write(b, 2), write(c, 3));
    for number in 0..KEYS {
        let newest = read(&mut clients[0], Consistency::All, number).await;
        for client in &mut clients {
            eventually("owners agree", async || read(client, Consistency::One, number).await == newest).await;
        }
    }
}

/// An owner that returns makes deletions start again under its new generation. By then others hold only the tombstone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletions_count_their_keys_while_an_owner_restarts() {
    let mut processes = Processes::start_with(3, 0, ["--request-timeout", "20s", "--vnodes", "64"]);
    processes.all_ready().await;
    let resp = processes.listen[0].resp;
    let work = async |client: usize| {
        let keys = Vec::from_iter((0..KEYS).map(|number| key(client * KEYS + number)));
        let (mut connection, mut pipeline) = (connect(resp).await, redis::pipe());
        pipeline.cmd("CL").arg("QUORUM").ignore();
        keys.iter().for_each(|key| _ = pipeline.set(key, "value").ignore());
        pipeline.del(&keys);
        loop {
            assert_eq!(pipeline.query_async::<(usize,)>(&mut connection).await.unwrap(), (KEYS,));
        }
    };
    let restarts = async {
        for _ in 0..3 {
            processes.connected(0).await;
            processes.running[2].kill();
            processes.running[2].ended().await;
            processes.running[2] = processes.serve(2);
            processes.ready(2).await;
        }
    };
    tokio::select! {
        biased;
        () = restarts => {}
        _ = join_all((0..4).map(work)) => unreachable!("clients never stop"),
    }
}
