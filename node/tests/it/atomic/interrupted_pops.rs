//! What an operation takes reaches its client, whatever becomes of its leader.

use crate::{
    members::processes::Processes,
    support::cluster::{TestCluster, ask, connect, eventually, owners},
};
use bytes::Bytes;
use futures::future::{join, join_all};
use shoal_node::coordinator::RequestOptions;
use shoal_proto::types::{Key, MAX_VALUE_BYTES, OperationNumber, Output, Program};
use std::{cell::Cell, net::SocketAddr, sync::Arc, time::Duration};

/// A command on the keys "{t}0" and so on, with `value` in the place of `@`.
fn program(number: usize, line: &str, value: &Bytes) -> Arc<Program> {
    let key = Key::new(format!("{{t}}{number}")).unwrap();
    let word = |word: &str| match word {
        "key" => key.to_bytes(),
        "@" => value.clone(),
        word => word.to_owned().into(),
    };
    Arc::new(Program { keys: vec![key.clone().into()], arguments: line.split(' ').map(word).collect() })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeat_gets_the_answer_of_a_dead_leader_at_any_size() {
    let mut cluster =
        TestCluster::start_with(3, |config| config.request_timeout = Duration::from_secs(40)).await;
    let order = owners(&cluster.nodes.iter().map(|node| node.config.listen).collect::<Vec<_>>(), "{t}").await;
    let (coordinator, options) = (cluster.node(order[2]).coordinator(), RequestOptions::default());
    let mut taken = Vec::new();
    for (id, (bytes, fill, take)) in (0..).zip([
        (300, "RPUSH key @ @", "LPOP key"),
        (2_000, "RPUSH key @ @ @", "RPOP key 2"),
        (2_000, "SADD key @", "SPOP key"),
        (2_000, "ZADD key 1 @", "ZPOPMIN key"),
        (100_000, "HSET key f @", "HGETDEL key FIELDS 1 f"),
        (100_000, "RPUSH key @", "EVAL return(redis.call('LPOP',KEYS[1])) 1 key"),
        (100_000, "SET key @", "SHOAL.EXEC 0 2 GET key 2 DEL key"),
        (2 << 20, "SET key @", "GETDEL key"),
        (MAX_VALUE_BYTES, "SET key @", "GETSET key @"),
    ]) {
        let [old, new] = [b'o', b'n'].map(|byte| Bytes::from(vec![byte; bytes]));
        coordinator.perform(program(id, fill, &old), None, &options).await.unwrap();
        let number = OperationNumber { id: id as u128 + 1, issued: coordinator.now(), is_repeat: false };
        let take = program(id, take, &new);
        let output: Output = coordinator.perform(take.clone(), Some(number), &options).await.unwrap();
        assert!(output.bytes() > bytes, "{:?}: {output:?}", take.arguments[0]);
        taken.push((take, OperationNumber { is_repeat: true, ..number }, output));
    }
    cluster.kill_node(order[0]).await;
    // They share rounds, and their outputs do not fit one message.
    join_all(taken.into_iter().map(async |(take, number, output)| {
        let repeated = coordinator.perform(take.clone(), Some(number), &options).await;
        assert!(repeated.unwrap() == output, "{:?}", take.arguments[0]);
    }))
    .await;
}

/// Pushes numbered elements of 2,000 bytes and pops them again until `is_over`. Counts them.
async fn work(node: SocketAddr, queue: String, count: &Cell<u32>, is_over: &Cell<bool>) {
    let client = connect(node).await;
    while !is_over.get() {
        let jobs: Vec<_> = (0..8).map(|job| format!("{:x<2000}", count.get() + job)).collect();
        assert_eq!(ask(&client, &format!("RPUSH {queue} {}", jobs.join(" "))).await, Ok(jobs.len()));
        for job in jobs {
            assert_eq!(ask(&client, &format!("BLPOP {queue} 50")).await, Ok((queue.clone(), job)));
            count.update(|count| count + 1);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_large_element_is_lost_while_its_leader_pauses_and_dies() {
    let mut processes = Processes::start_with(3, 0, ["--request-timeout", "12s"]);
    processes.all_ready().await;
    let order = owners(&processes.listen, "{t}").await;
    let (counts, is_over): ([Cell<u32>; 8], _) = (Default::default(), Cell::new(false));
    let nodes = [1, 2].map(|place| processes.listen[order[place]].resp);
    let workers =
        counts.iter().enumerate().map(|(n, count)| work(nodes[n % 2], format!("{{t}}{n}"), count, &is_over));
    let advance = async || {
        let before = counts.each_ref().map(Cell::get);
        eventually("pops go on", async || counts.iter().zip(before).all(|(now, before)| now.get() > before))
            .await;
    };
    let faults = async {
        for signal in ["STOP", "CONT", "KILL"] {
            advance().await;
            advance().await;
            processes.running[order[0]].signal(signal);
        }
        processes.running[order[0]].ended().await;
        advance().await;
        is_over.set(true);
    };
    join(join_all(workers), faults).await;
}
