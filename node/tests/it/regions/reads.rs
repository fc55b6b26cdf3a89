//! What one region only reads, it does not change for another.

use super::{
    SMALL, compared,
    world::{Region, link, until},
};
use crate::{
    protocols::databases::ask,
    support::cluster::{connect, owners},
};
use futures::future::join_all;
use std::net::SocketAddr;

/// Repeats the commands until they have these replies.
async fn sees(node: SocketAddr, commands: &str, replies: &str) {
    until(commands, async || ask(&mut connect(node).await, commands).await == replies).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_and_failed_conditions_undo_nothing_of_another_region() {
    let options = format!("{SMALL} --request-timeout 4s --region-invalidate {{t}}local");
    let mut regions = [(); 2].map(|()| Region::new(3, &options));
    let cut = link(&mut regions).await;
    let [eu, us] = &regions;
    let order = owners(&us.listen, "{t}").await;
    let (home, reader) = (&mut connect(eu.listen[0].resp).await, us.listen[order[1]].resp);
    let fields = format!("f 1 padding {}", "x".repeat(6_000));
    for command in
        ["SET {t}n 1", "SET {t}local kept", "HSET {t}deleted f 1", &format!("HSET {{t}}large {fields}")]
    {
        eu.run(command).await;
    }
    for key in ["{t}script", "{t}watched", "{t}condition"] {
        eu.run(&format!("HSET {key} f 1")).await;
    }
    compared(&regions).await;
    eu.run("CL EACH_QUORUM SET {t}session v EX 10").await;

    cut.send_replace(true);
    let changes = "EXPIRE {t}session 3600; INCRBY {t}n 100; HDEL {t}deleted f; SET {t}lock mine NX EX 600; \
        HINCRBY {t}large f 100; HINCRBY {t}script f 100; HINCRBY {t}watched f 100; HINCRBY {t}condition f 100; \
        RPUSH {t}queue job";
    assert_eq!(ask(home, changes).await, "1; 101; 1; OK; 101; 101; 101; 101; 1");
    us.running[order[0]].signal("STOP");
    let reads = [
        ("MULTI; GET {t}n; TTL {t}n; EXEC", "OK; QUEUED; QUEUED; [1 -1]"),
        (
            "MULTI; HGETALL {t}deleted; GET {t}lock; GET {t}local; EXEC",
            "OK; QUEUED; QUEUED; QUEUED; [[f 1] nil nil]",
        ),
        ("CL QUORUM HGET {t}large f", "1"),
        ("EVAL_RO return(redis.call('HGET',KEYS[1],'f')) 1 {t}script", "1"),
        ("EVAL return(redis.call('HGET',KEYS[1],'f')) 1 {t}script", "1"),
        ("WATCH {t}watched", "OK"),
        ("SET {t}condition other NX", "nil"),
        ("HDEL {t}condition absent", "0"),
        ("LPOP {t}queue", "nil"),
    ];
    join_all(reads.map(|(commands, replies)| sees(reader, commands, replies))).await;
    us.running[order[0]].signal("CONT");
    sees(reader, "MULTI; GET {t}session; TTL {t}session; EXEC", "OK; QUEUED; QUEUED; [nil -2]").await;

    cut.send_replace(false);
    compared(&regions).await;
    let all = "CL QUORUM; MGET {t}session {t}n {t}lock; EXISTS {t}deleted; HGET {t}large f; HGET {t}script f; \
        HGET {t}watched f; HGET {t}condition f; LLEN {t}queue";
    for region in &regions {
        let found = ask(&mut connect(region.listen[0].resp).await, all).await;
        assert_eq!(found, "OK; [v 101 mine]; 0; 101; 101; 101; 101; 1");
    }
    assert_eq!(ask(home, "CL QUORUM GET {t}local").await, "kept");
}
