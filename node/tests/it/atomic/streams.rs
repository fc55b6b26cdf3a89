//! Streams on real clusters. `node/tests/clients/differential.py` compares single commands with Redis.

use crate::{
    atomic::blocked_clients::block,
    protocols::databases::{ask, check},
    support::{
        cluster::{TestCluster, ask as typed, connect_by, eventually, owners},
        raw::http_get,
    },
};
use futures::future::join_all;
use redis::{Value, aio::MultiplexedConnection};
use std::{collections::BTreeSet, time::Duration};

async fn start(nodes: usize) -> TestCluster {
    TestCluster::start_with(nodes, |config| config.request_timeout = Duration::from_secs(20)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entry_reaches_every_reader_and_one_consumer_of_each_group() {
    let cluster = start(4).await;
    let mut writer = cluster.connect(1).await;
    check(&mut writer, "XADD s 1 old 1; XGROUP CREATE s g $; XGROUP CREATE s h $", "1-0; OK; OK").await;
    let far = block(&cluster, "XREAD BLOCK 0 STREAMS s 2").await;
    let mut served = Vec::new();
    for read in [
        "XREAD BLOCK 0 STREAMS s $",
        "XREAD BLOCK 0 STREAMS elsewhere s $ $",
        "XREAD BLOCK 0 STREAMS {s}near s 0 1",
        "XREADGROUP GROUP g first BLOCK 0 STREAMS s >",
        "XREADGROUP GROUP h only BLOCK 0 STREAMS s >",
    ] {
        served.push(block(&cluster, read).await);
    }
    let second = block(&cluster, "XREADGROUP GROUP g second BLOCK 0 STREAMS s >").await;
    assert!(ask(&mut writer, "CL QUORUM XINFO CONSUMERS s g").await.contains("second"));
    check(&mut writer, "XADD s 2 new 2", "2-0").await;
    for reply in join_all(served).await {
        assert_eq!(reply.unwrap(), "[[s [[2-0 [new 2]]]]]");
    }
    check(&mut writer, "XADD s 3 new 3", "3-0").await;
    for reply in join_all([far, second]).await {
        assert_eq!(reply.unwrap(), "[[s [[3-0 [new 3]]]]]");
    }
    check(&mut writer, "CL QUORUM XPENDING s g", "[2 2-0 3-0 [[first 1] [second 1]]]").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_outlasts_its_key_and_a_consumer_learns_that_its_group_is_gone() {
    let cluster = start(3).await;
    let mut other = cluster.connect(2).await;
    check(&mut other, "SELECT 3; XGROUP CREATE s g $ MKSTREAM", "OK; OK").await;
    let reader = block(&cluster, "SELECT 3; XREAD BLOCK 0 STREAMS s $").await;
    let consumer = block(&cluster, "SELECT 3; XREADGROUP GROUP g c BLOCK 0 STREAMS s >").await;
    check(&mut other, "DEL s", "1").await;
    assert!(consumer.await.unwrap().contains("No such key 's' or consumer group 'g'"));
    check(&mut other, "RPUSH s x; DEL s; XADD s 1 f v", "1; 1; 1-0").await;
    assert_eq!(reader.await.unwrap(), "OK; [[s [[1-0 [f v]]]]]");
    check(
        &mut other,
        "XREAD BLOCK 1 STREAMS s $; MULTI; XREAD BLOCK 0 STREAMS s $; EXEC",
        "nil; OK; QUEUED; [nil]",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_of_several_slots_are_read_at_once_and_are_a_map_in_resp3() {
    let cluster = start(1).await;
    let mut client = cluster.connect(0).await;
    check(
        &mut client,
        "XADD a 1 f 1; XADD b 2 f 2; XGROUP CREATE a g 0; XGROUP CREATE b g 0",
        "1-0; 2-0; OK; OK",
    )
    .await;
    let (both, group) = ("[[a [[1-0 [f 1]]]] [b [[2-0 [f 2]]]]]", "XREADGROUP GROUP g c STREAMS a b > >");
    for read in ["XREAD STREAMS a b c 0 0 0", "XREAD BLOCK 0 STREAMS a b 0 +", group] {
        check(&mut client, read, both).await;
    }
    check(&mut client, group, "nil").await;
    assert!(ask(&mut client, "XREADGROUP GROUP g c STREAMS a b 0 x").await.starts_with("Invalid stream ID"));
    assert!(ask(&mut client, "SET c text; XREAD BLOCK 0 STREAMS a c 0 0").await.contains("wrong kind"));

    let mut client = connect_by(&format!("redis://{}?protocol=resp3", cluster.resp(0))).await.unwrap();
    let is_map = |reply: &Value| matches!(reply, Value::Map(streams) if streams.len() == 1);
    for read in ["XREAD STREAMS a 0", "XREAD BLOCK 0 STREAMS a 0", "XREADGROUP GROUP g c STREAMS a 0"] {
        assert!(is_map(&typed(&client, read).await.unwrap()), "{read}");
        let mut transaction = redis::pipe();
        transaction
            .atomic()
            .incr("{a}n", 1)
            .add_command(redis::Cmd::new())
            .arg(Vec::from_iter(read.split(' ')));
        let (_, reply): (i64, Value) = transaction.query_async(&mut client).await.unwrap();
        assert!(is_map(&reply), "{read}");
    }
    let script = "EVAL redis.setresp(3)return#redis.call('XREAD','STREAMS','a',0).map.a 1 a";
    assert_eq!(typed::<i64>(&client, script).await.unwrap(), 1);

    let (status, why) = http_get(cluster.http(0), "/cache/a").await;
    assert!(status == 422 && why.contains("XRANGE"), "{status} {why}");
}

/// Reads and acknowledges jobs until the one named `end`, and returns them.
async fn consume(client: MultiplexedConnection, name: &str) -> Vec<String> {
    type Entries = Vec<(String, Vec<(String, [String; 2])>)>;
    let (mut jobs, read) = (Vec::new(), format!("XREADGROUP GROUP g {name} COUNT 1 BLOCK 0 STREAMS jobs >"));
    loop {
        let (id, [job, _]) = typed::<Entries>(&client, &read).await.unwrap().remove(0).1.remove(0);
        assert_eq!(typed::<i64>(&client, &format!("XACK jobs g {id}")).await.unwrap(), 1);
        if job == "end" {
            return jobs;
        }
        jobs.push(job);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_job_is_delivered_once_while_every_owner_dies_in_turn() {
    const JOBS_PER_DEATH: usize = 30;
    let mut cluster = start(4).await;
    let listen = Vec::from_iter(cluster.nodes.iter().map(|node| node.config.listen));
    let owners = owners(&listen, "jobs").await;
    let contact = (0..4).find(|node| !owners.contains(node)).unwrap();
    let (producer, payload) = (cluster.connect(contact).await, "x".repeat(300));
    typed::<()>(&producer, "XGROUP CREATE jobs g $ MKSTREAM").await.unwrap();
    let consumers = [cluster.connect(contact).await, cluster.connect(contact).await];
    let consumers =
        consumers.into_iter().zip(["a", "b"]).map(|(client, name)| tokio::spawn(consume(client, name)));
    let (consumers, mut ids) = (Vec::from_iter(consumers), Vec::new());
    for owner in owners {
        for job in 0..JOBS_PER_DEATH {
            if job == JOBS_PER_DEATH / 2 {
                cluster.kill_node(owner).await;
            }
            let id: String = typed(&producer, &format!("XADD jobs * {} {payload}", ids.len())).await.unwrap();
            ids.push(Vec::from_iter(id.split('-').map(|part| part.parse::<u64>().unwrap())));
        }
        cluster.start_node(owner).await;
        cluster.wait_ready().await;
        eventually("another may stop", async || cluster.info(owner).stop_risk().is_none()).await;
    }
    for _ in &consumers {
        typed::<()>(&producer, "XADD jobs * end now").await.unwrap();
    }
    let done = Vec::from_iter(join_all(consumers).await.into_iter().flat_map(Result::unwrap));
    assert!(ids.is_sorted_by(|a, b| a < b));
    assert_eq!((done.len(), BTreeSet::from_iter(&done).len()), (ids.len(), ids.len()));
    check(&mut producer.clone(), "CL QUORUM XPENDING jobs g; CL ALL XLEN jobs", "[0 nil nil nil]; 92").await;
}

/// The ids of the entries in a reply.
fn ids(reply: &Value) -> Vec<String> {
    match reply.as_sequence() {
        Some([Value::BulkString(id), Value::Array(_)]) if id.ends_with(b"-0") => {
            vec![String::from_utf8_lossy(id).into()]
        }
        items => items.into_iter().flatten().flat_map(ids).collect(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_that_is_behind_gets_its_backlog_in_parts() {
    let cluster = start(3).await;
    let mut client = cluster.connect(0).await;
    for id in 1..=5 {
        let mut add = redis::cmd("XADD");
        add.arg(("s", id, "f", vec![b'v'; 2_000_000])).exec_async(&mut client).await.unwrap();
    }
    check(&mut client, "XGROUP CREATE s g 0; XGROUP CREATE s h 0", "OK; OK").await;
    let mut send = async |line: &str| {
        let words = Vec::from_iter(line.split(' '));
        redis::Cmd::new().arg(words).query_async::<Value>(&mut client).await.expect(line)
    };
    let (most, rest) = (["1-0", "2-0", "3-0", "4-0"], ["5-0"]);
    for (first, second) in [
        ("XREAD BLOCK 100 STREAMS s 0", "XREAD BLOCK 100 STREAMS s 4"),
        ("XREADGROUP GROUP g c COUNT 10 STREAMS s >", "XREADGROUP GROUP g c COUNT 10 STREAMS s >"),
        ("XREADGROUP GROUP h c NOACK STREAMS s >", "XREADGROUP GROUP h c NOACK STREAMS s >"),
        ("XREADGROUP GROUP g c STREAMS s 0", "XREADGROUP GROUP g c STREAMS s 4"),
        ("XCLAIM s g d 0 1 2 3 4 5", "XCLAIM s g d 0 5"),
    ] {
        assert_eq!(ids(&send(first).await), most, "{first}");
        assert_eq!(ids(&send(second).await), rest, "{second}");
    }
    let claimed = send("XAUTOCLAIM s g e 0 0").await.into_sequence().unwrap();
    assert!(claimed[0] == Value::BulkString("5-0".into()) && ids(&claimed[1]) == most);
    assert_eq!(ids(&send("CL QUORUM XREAD STREAMS s 0").await).len(), 5, "a plain read has more room");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_group_on_another_slot_fails_the_read_before_it_delivers() {
    let cluster = start(3).await;
    let client = &mut cluster.connect(0).await;
    check(client, "XADD one 1 f v; XGROUP CREATE one g 0; XADD two 2 f v", "1-0; OK; 2-0").await;
    let read = "XREADGROUP GROUP g c STREAMS one two > >";
    let refused = ask(client, read).await;
    assert!(refused.contains("No such key 'two' or consumer group 'g' in XREADGROUP"), "{refused}");
    check(client, "XGROUP CREATE two g 0", "OK").await;
    check(client, read, "[[one [[1-0 [f v]]]] [two [[2-0 [f v]]]]]").await;
}
