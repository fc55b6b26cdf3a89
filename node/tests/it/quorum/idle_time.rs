//! `OBJECT IDLETIME` over all owners of a key.

use crate::{
    protocols::databases::{check, connect_at_all},
    support::cluster::{TestCluster, ask, eventually, for_edits},
};
use futures::future::join_all;
use redis::aio::MultiplexedConnection;
use tokio::time::Instant;

async fn idle(client: &MultiplexedConnection, key: &str) -> u64 {
    ask(client, &format!("OBJECT IDLETIME {key}")).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_counts_from_the_last_read_or_write_through_any_node() {
    let mut cluster = TestCluster::start_with(4, for_edits).await;
    let (mut user, mut asker) = (connect_at_all(cluster.resp(0)).await, cluster.connect(3).await);
    check(&mut asker, "SELECT 2; OBJECT IDLETIME read", "OK; nil").await;
    check(&mut user, "SELECT 2; HSET hash f v; MSET read 1 written 1 gone 1", "OK; 1; OK").await;
    // Keys share the times of their reads by chance.
    let unused = ["a", "b", "c", "d"];
    check(&mut user, "MSET a 1 b 1 c 1 d 1", "OK").await;
    eventually("a key is idle, although it is asked about", async || idle(&asker, "d").await >= 3).await;

    let began = Instant::now();
    check(&mut user, "CL ONE GET read; CL ONE HGET hash f; SET written 2; DEL gone", "1; v; OK; 1").await;
    for key in ["read", "hash", "written"] {
        assert!(idle(&asker, key).await <= began.elapsed().as_secs() + 1, "{key}");
    }
    check(&mut asker, "MULTI; OBJECT IDLETIME gone; EXEC", "OK; QUEUED; [nil]").await;

    cluster.kill_node(1).await;
    let longest = join_all(unused.map(|key| idle(&asker, key))).await.into_iter().max();
    assert!(longest >= Some(2), "{longest:?}");
    check(&mut asker, "SELECT 0; OBJECT IDLETIME read", "OK; nil").await;
}
