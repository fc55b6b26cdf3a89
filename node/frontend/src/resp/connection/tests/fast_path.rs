//! The fast path against plans. A request takes the fast path as an array, and never as an inline command.

use crate::resp::testing::{
    client::{Client, arrays},
    cluster::Cluster,
};
use shoal_node_base::metrics::Operation;

/// Reads, plain writes and edits of each kind that the fast path serves, also on misses and on values of another type.
const COMMANDS: &str = "GET k; EXISTS k; SET k 1; GET k; EXISTS k; STRLEN k; TTL k; EXPIRE k 100; TTL k; SET k 2 EX 50; PTTL k; \
    SET k 3 KEEPTTL; TTL k; SETEX k 9 4; INCR k; INCR k; INCR k; EXPIRE k 70; TTL k; GET k; HGET k f; LPUSH k a; LPUSH k b; DEL k; \
    DEL k; EXPIRE k 5; HGET k f; HSET k f 1; HSET k g 2; HGET k f; HGET k h; HLEN k; GET k; TYPE k; INCR k; MGET k nobody; \
    SET k v; MGET k k; GETRANGE k 0 0; UNLINK k; RPUSH k a; RPUSH k b; LRANGE k 0 -1; LPOP k; LPOP k; LPOP k; EXISTS k";

/// The replies to `bytes`, and how many requests of each kind the node has counted for them.
async fn served(cluster: &Cluster, bytes: &[u8]) -> (String, [u64; 5]) {
    use Operation::{Atomic, Delete, Expire, Get, Set};
    let dispatcher = crate::resp::testing::backend_of(cluster.first());
    let counts = || [Get, Set, Delete, Expire, Atomic].map(|operation| dispatcher.answered(operation));
    let (mut client, before) = (Client::connect_by(&cluster.frontend, 1 << 20), counts());
    client.send(bytes).await;
    let (replies, after) = (client.rest().await.0, counts());
    (replies, std::array::from_fn(|kind| after[kind] - before[kind]))
}

#[tokio::test]
async fn the_fast_path_answers_and_counts_as_plans_do() {
    for (replicas, key) in [(1, "near"), (1, "far1"), (3, "near")] {
        let cluster = Cluster::start(replicas, if key == "far1" { &["far1"] } else { &[] }).await;
        for setup in ["CL QUORUM", "CL QUORUM; HELLO 3; SELECT 1", "CL ALL"] {
            let lines = format!("{setup}; PING start; {COMMANDS}; QUIT; ").replace(" k", &format!(" {key}"));
            let lines = lines.replace("; ", "\r\n");
            let (fast, planned) =
                (served(&cluster, &arrays(&lines)).await, served(&cluster, lines.as_bytes()).await);
            let [fast, planned] =
                [&fast, &planned].map(|(replies, counts)| (replies.split_once("start").unwrap().1, counts));
            assert_eq!(fast, planned, "{setup} on {key} of {replicas} owners");
        }
    }
}

#[tokio::test]
async fn a_sole_owner_joins_repeated_edits_only_on_the_fast_path() {
    let (cluster, lines) = (Cluster::start(1, &[]).await, "INCR k\r\nINCR k\r\nINCR k\r\n");
    let mut client = Client::connect(&cluster.frontend);
    client.ask(lines, ":1\r\n:2\r\n:3\r\n").await;
    assert_eq!(cluster.atomic_operations(), 1);
    client.send(lines.as_bytes()).await;
    client.expect(":4\r\n:5\r\n:6\r\n").await;
    assert_eq!(cluster.atomic_operations(), 4);
}
