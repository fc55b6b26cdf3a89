//! What the usual libraries of Java and Go send, and rely on.

use crate::{
    atomic::single_slot::start,
    protocols::databases::{ask, check},
    security::users::refused,
    support::{cluster::eventually, raw::Raw},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn probes_get_the_answers_that_libraries_expect() {
    let cluster = start(3, &[]).await;
    let client = &mut cluster.connect(0).await;
    refused(client, "WAITAOF 0 0 0", "unknown command").await;
    check(client, "INCR n; WAIT 0 0; CLUSTER REPLICAS id", "1; 0; []").await;
    let info = ask(client, "INFO").await;
    assert!(
        ["\nos:", "run_id:", "used_memory_peak_perc:", "connected_slaves:0"]
            .iter()
            .all(|it| info.contains(it)),
        "{info}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn strict_nodes_count_list_and_announce_each_key_once() {
    const KEYS: usize = 30;
    let (cluster, mut subscribers) = (start(3, &[]).await, Vec::new());
    for node in 0..3 {
        check(
            &mut cluster.connect(node).await,
            "CONFIG SET cluster_strict true; CONFIG SET notify-keyspace-events KE$",
            "OK; OK",
        )
        .await;
        let mut subscriber = Raw::connect(cluster.resp(node)).await;
        subscriber.send(b"PSUBSCRIBE *\r\n").await;
        subscriber.until(":1").await;
        subscribers.push(subscriber);
    }
    let client = &mut cluster.connect(0).await;
    for key in 0..KEYS {
        check(client, &format!("CL ALL SET key{key} v"), "OK").await;
    }
    ask(client, "PUBLISH last end").await;
    let mut events = 0;
    for subscriber in &mut subscribers {
        while let Some(line) = Some(subscriber.line().await).filter(|it| it != "end") {
            events += usize::from(line.starts_with("__key"));
        }
    }
    assert_eq!(events, 2 * KEYS);
    eventually("the nodes add up", async || {
        let (mut counted, mut listed) = (0, 0);
        for node in 0..3 {
            let client = &mut cluster.connect(node).await;
            counted += ask(client, "DBSIZE").await.parse::<usize>().unwrap();
            listed += ask(client, "KEYS *").await.matches("key").count();
        }
        [counted, listed] == [KEYS; 2]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_push_does_not_wait_for_later_requests() {
    const LATER: usize = 600;
    let cluster = start(3, &[]).await;
    let mut client = Raw::connect(cluster.resp(0)).await;
    client.send(b"HELLO 3\r\nCLIENT TRACKING ON\r\nGET price\r\nPING\r\n").await;
    client.until("+PONG").await;
    let edits = String::from_iter((0..LATER).map(|key| format!("INCR {key}\r\n")));
    client.send(format!("CL QUORUM SET price 2\r\n{edits}").as_bytes()).await;
    let mut replies = 0;
    while client.line().await != "invalidate" {
        replies += 1;
    }
    assert!(replies < LATER / 2, "{replies} replies have come first");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_takes_a_level_and_counts_the_subscribers_of_all_nodes() {
    const SCRIPT: &str = "return(redis.call('PUBLISH','news','x'))";
    let (cluster, mut subscribers) = (start(3, &[]).await, Vec::new());
    for (node, line) in ["SUBSCRIBE news\r\n", "SUBSCRIBE news\r\n", "PSUBSCRIBE n*\r\n"].iter().enumerate() {
        subscribers.push(Raw::connect(cluster.resp(node)).await);
        subscribers[node].send(line.as_bytes()).await;
    }
    // Only this node has the script.
    ask(&mut cluster.connect(1).await, &format!("EVAL {SCRIPT} 0")).await;
    let (client, digest) = (&mut cluster.connect(0).await, "aa6d36ff20798dfeff9365338821564fcd497ae0");
    for count in ["3", "2", "1", "0"] {
        for (level, keys) in [("QUORUM", "1 a"), ("ONE", "1 b"), ("DEFAULT", "0")] {
            let line = format!("CL {level} EVALSHA {digest} {keys}");
            eventually(&line, async || ask(client, &line).await == count).await;
        }
        subscribers.pop();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_diagnosis_names_the_refusals_that_one_redis_would_not_give() {
    let cluster = start(2, &[]).await;
    let client = &mut cluster.connect(1).await;
    check(client, "CLIENT SETNAME watchdog", "OK").await;
    refused(client, "EVAL return 2 a b", "same slot").await;
    refused(client, "EVAL return(redis.call('GET','b')) 1 a", "another hash slot").await;
    refused(client, "INCRBY a x", "not an integer").await;
    assert_eq!(cluster.metric(1, "shoal_resp_refusals_total{reason=\"cross_slot\"}"), 2);
    eventually("another node tells of them", async || {
        let causes = format!("{:?}", cluster.info(0).diagnosis().await.unwrap().causes);
        ["EVAL from 127.0.0.1:", "(watchdog)", "2 so far", "--single-slot"]
            .iter()
            .all(|it| causes.contains(it))
    })
    .await;
}
