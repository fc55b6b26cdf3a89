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
        ["\nos:", "used_memory_peak:", "connected_slaves:0"].iter().all(|it| info.contains(it)),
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
