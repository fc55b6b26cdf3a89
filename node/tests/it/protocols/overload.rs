//! More clients than the nodes can serve at once.

use crate::support::{
    cluster::{TestCluster, eventually, for_edits},
    raw::Raw,
};
use futures::future::join_all;

#[tokio::test]
async fn full_nodes_that_forward_to_each_other_answer_all_beside_blocked_clients() {
    const CLIENTS: usize = 30;
    const IDLE_WORKERS: usize = 2_100;
    // The pipelines of each node exceed its window.
    const DEPTH: usize = 40;
    rlimit::increase_nofile_limit(u64::MAX).unwrap();
    let cluster = TestCluster::start_with(3, for_edits).await;
    let connect = || join_all((0..CLIENTS).map(|n| Raw::connect(cluster.resp(n % 3))));
    let (mut blocked, mut flooding) = (connect().await, connect().await);
    let sum = |name| (0..3).map(|node| cluster.metric(node, name)).sum::<u64>();
    for (n, client) in blocked.iter_mut().enumerate() {
        client.send(format!("BLPOP queue{n} 0\r\n").as_bytes()).await;
    }
    for n in 0..IDLE_WORKERS {
        blocked.push(Raw::connect(cluster.resp(n % 3)).await);
        blocked[CLIENTS + n].send(format!("BLPOP idle{} 0\r\n", n % 7).as_bytes()).await;
    }
    eventually("all are blocked", async || sum("shoal_resp_blocked_clients") == blocked.len() as u64).await;
    for (n, client) in flooding.iter_mut().enumerate() {
        let edits = String::from_iter((0..DEPTH).map(|key| format!("INCR {n}:{key}\r\n")));
        client.send(format!("{edits}LPUSH queue{n} job\r\n").as_bytes()).await;
    }
    for (client, blocked) in flooding.iter_mut().zip(&mut blocked) {
        for _ in 0..=DEPTH {
            assert_eq!(client.line().await, ":1");
        }
        blocked.until("job").await;
    }
}
