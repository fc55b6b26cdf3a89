//! Commands on keys of several slots, while other clients keep changing these keys.

use crate::{
    members::processes::Processes,
    protocols::databases::check,
    support::cluster::{ask, connect, eventually},
};
use futures::future::join_all;
use redis::aio::MultiplexedConnection;
use std::cell::Cell;

/// Separate processes, whose writers leave no gaps between their rounds.
async fn start() -> Processes {
    let processes = Processes::start_with(3, 0, ["--request-timeout", "20s"]);
    processes.all_ready().await;
    for node in 0..3 {
        processes.connected(node).await;
    }
    processes
}

async fn number(client: &MultiplexedConnection, line: &str) -> i64 {
    ask::<Option<i64>>(client, line).await.unwrap().unwrap_or(0)
}

/// Runs `work` while six clients of all nodes repeat `write`, with a new number in the place of `#`. Returns how many writes
/// they have made.
async fn while_busy(cluster: &Processes, write: &str, work: impl Future<Output = ()>) -> i64 {
    let (count, is_done) = (Cell::new(0), Cell::new(false));
    let writers = join_all((0..6).map(async |writer| {
        let client = connect(cluster.listen[writer % 3].resp).await;
        while !is_done.get() {
            let line = write.replace('#', &count.replace(count.get() + 1).to_string());
            ask::<()>(&client, &line).await.unwrap();
        }
    }));
    let work = async {
        eventually("the writers have begun", async || count.get() > 12).await;
        work.await;
        is_done.set(true);
    };
    tokio::join!(writers, work);
    count.get()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renames_of_a_busy_hash_neither_lose_nor_double_an_increment() {
    let cluster = start().await;
    let flushed = Cell::new(0);
    let flushers = join_all((0..2).map(async |node| {
        let (client, mut renames) = (connect(cluster.listen[node].resp).await, 0);
        while renames < 5 {
            match ask::<()>(&client, &format!("RENAME buffer flushing{node}")).await {
                Ok(()) => renames += 1,
                Err(error) => assert_eq!(error.detail(), Some("no such key")),
            }
            let hits = number(&client, &format!("HINCRBY flushing{node} hits 0")).await;
            flushed.set(flushed.get() + hits);
            number(&client, &format!("DEL flushing{node}")).await;
        }
    }));
    let increments = while_busy(&cluster, "HINCRBY buffer hits 1", async { drop(flushers.await) }).await;
    let left = number(&connect(cluster.listen[0].resp).await, "CL QUORUM HGET buffer hits").await;
    assert_eq!(flushed.get() + left, increments);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn moves_merges_and_stores_succeed_on_busy_keys() {
    let cluster = start().await;
    let client = connect(cluster.listen[0].resp).await;
    let run = async |commands, answers| check(&mut client.clone(), commands, answers).await;
    run("SADD set a b; ZADD today 1000000 m; PFADD seen a", "2; 1; 1").await;

    let added =
        while_busy(&cluster, "SADD set #", run("SMOVE set to a; SMOVE set to b; SMOVE to set a", "1; 1; 1"))
            .await;
    assert_eq!(number(&client, "CL QUORUM SCARD set").await, added + 1);
    run("CL QUORUM SMEMBERS to", "[b]").await;

    let added = while_busy(&cluster, "ZINCRBY total 1 m", run("ZUNIONSTORE total 2 total today", "1")).await;
    assert_eq!(number(&client, "CL QUORUM ZSCORE total m").await, added + 1_000_000);

    let added = while_busy(&cluster, "PFADD all #", run("PFMERGE all seen", "OK")).await;
    let elements: String = (0..added).map(|element| format!(" {element}")).collect();
    assert_eq!(number(&client, &format!("PFADD all a{elements}")).await, 0, "it has them all");

    while_busy(&cluster, "RPUSH list #", run("SORT to ALPHA STORE list", "1")).await;
    run("CL QUORUM LINDEX list 0", "b").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rename_that_a_plain_write_overtakes_leaves_no_copy() {
    let cluster = start().await;
    let (renamer, deleter) = (connect(cluster.listen[0].resp).await, connect(cluster.listen[1].resp).await);
    for round in 0..40 {
        let (rename, delete) = (format!("RENAME from{round} to{round}"), format!("DEL from{round}"));
        number(&renamer, &format!("HSET from{round} f new")).await;
        number(&renamer, &format!("HSET to{round} f old")).await;
        let late_delete = async {
            // Each round meets another step of the rename.
            for _ in 0..round % 8 {
                number(&deleter, "INCR pause").await;
            }
            number(&deleter, &delete).await
        };
        let (renamed, _) = tokio::join!(ask::<()>(&renamer, &rename), late_delete);
        let held: String = ask(&renamer, &format!("CL QUORUM HGET to{round} f")).await.unwrap();
        assert_eq!(held, if renamed.is_ok() { "new" } else { "old" }, "{renamed:?}");
    }
}
