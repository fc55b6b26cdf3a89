//! The pipelined edits of one connection begin together, whichever nodes lead their keys.

use crate::{
    atomic::{series::pipeline, undeclared_keys::start},
    support::{
        cluster::{TestCluster, for_edits},
        raw::Raw,
    },
};

const KEYS: usize = 60;

/// One command for each key. `#` stands for its number.
fn for_each_key(line: &str) -> String {
    Vec::from_iter((0..KEYS).map(|number| line.replace('#', &number.to_string()))).join("; ")
}

async fn connect(cluster: &TestCluster) -> Raw {
    let mut client = Raw::connect(cluster.resp(0)).await;
    pipeline(&mut client, "CL QUORUM").await;
    client
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replies_keep_their_order_beside_errors_series_and_reads() {
    let cluster = start(3).await;
    let client = &mut connect(&cluster).await;
    pipeline(client, "SET n7 text; RPUSH n30 item").await;
    let before = cluster.requests(0, "atomic");
    let replies =
        pipeline(client, &(for_each_key("INCRBY n# #") + "; INCRBY n59 1; INCRBY n0 5; GET n58")).await;
    for (number, reply) in replies[..KEYS].iter().enumerate() {
        match number {
            7 => assert!(reply.starts_with("ERR value is not an integer"), "{reply}"),
            30 => assert!(reply.starts_with("WRONGTYPE"), "{reply}"),
            _ => assert_eq!(*reply, number.to_string()),
        }
    }
    assert_eq!(replies[KEYS..], ["60", "5", "58"]);
    assert_eq!(cluster.requests(0, "atomic") - before, KEYS as u64 + 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_replies_arrive_whole_and_in_order() {
    let cluster = start(3).await;
    let (client, filler) = (&mut connect(&cluster).await, "v".repeat(8_000));
    pipeline(client, &for_each_key(&format!("RPUSH l# #{filler}"))).await;
    let popped = pipeline(client, &for_each_key("LPOP l#")).await;
    assert!(popped.into_iter().eq((0..KEYS).map(|number| format!("{number}{filler}"))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn those_of_a_dead_leader_go_on_at_the_next_owner_and_count_once() {
    let mut cluster = start(3).await;
    let client = &mut connect(&cluster).await;
    assert_eq!(pipeline(client, &for_each_key("INCR n#")).await, ["1"; KEYS]);
    cluster.kill_node(1).await;
    assert_eq!(pipeline(client, &for_each_key("INCR n#")).await, ["2"; KEYS]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_owns_no_copy_shows_its_own_edits_at_one() {
    let mut cluster = TestCluster::prepare(4, |config| {
        for_edits(config);
        config.seeds.truncate(3);
    });
    for node in 0..4 {
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    let (mut client, keys) = (cluster.connect(3).await, Vec::from_iter((0..8).map(|n| format!("count:{n}"))));
    for count in 1..=100 {
        let mut pipeline = redis::pipe();
        for key in &keys {
            pipeline.cmd("INCR").arg(key).ignore();
        }
        let (counts,): (Vec<u32>,) = pipeline.cmd("MGET").arg(&keys).query_async(&mut client).await.unwrap();
        assert_eq!(counts, [count; 8]);
    }
}
