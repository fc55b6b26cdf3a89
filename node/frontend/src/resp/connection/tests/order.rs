//! What may overlap on one connection. The keys that begin with `far` have different slots and owners.

use crate::resp::testing::{
    backend_of,
    client::Client,
    cluster::{Cluster, NEAR},
};
use shoal_node_base::{limits, metrics::Operation, testing::eventually};
use tokio::time::Instant;

/// The keys whose commands run together, stage by stage.
type Stages<'a> = &'a [&'a [&'a str]];

/// Pauses the peers, and sends `lines` at once.
async fn send(cluster: &Cluster, lines: &str) -> Client {
    cluster.pause();
    let mut client = Client::connect_by(&cluster.frontend, 1 << 20);
    client.request(&format!("{lines}; PING end").replace("; ", "\r\n")).await;
    client
}

/// Checks that the commands of each stage run together, after those before, and that the `PING` of [`send`] waits for all.
async fn follow(cluster: &Cluster, mut client: Client, stages: Stages<'_>) -> Result<(), String> {
    for keys in stages {
        let (waiting, replies) = (cluster.waiting_with(keys).await, client.arrived());
        if waiting != *keys || replies.ends_with("end\r\n") {
            return Err(format!("{waiting:?} wait in the stage of {keys:?}, after the replies {replies:?}"));
        }
        keys.iter().for_each(|key| cluster.resume(key));
    }
    client.until("end\r\n").await;
    Ok(())
}

async fn runs_in_stages(cluster: &Cluster, lines: &str, stages: Stages<'_>) {
    assert_eq!(follow(cluster, send(cluster, lines).await, stages).await, Ok(()), "{lines:.80}");
}

#[tokio::test]
async fn a_transaction_on_several_slots_starts_each_command_after_the_last_has_ended() {
    let (cluster, stages) = (Cluster::paused().await, [&["far1"][..], &["far2"], &["far3"]]);
    for lines in [
        "MULTI; HSET far1 f v; SET far2 1; RPUSH far3 job; EXEC",
        "MULTI; SET far1 1; SET far2 1; SET far3 1; EXEC",
        "MULTI; INCR far1; INCR far1; INCR far2; INCR far3; EXEC",
        "MULTI; GET far1; SET far2 1; GET far3; EXEC",
        "MULTI; GET far1; HGET far2 f; MGET far3; EXEC",
        "WATCH a; MULTI; SET a 1; SET far1 1; SET far2 1; SET far3 1; EXEC",
    ] {
        runs_in_stages(&cluster, lines, &stages).await;
    }
}

#[tokio::test]
async fn the_reads_of_a_transaction_overlap_and_nothing_overtakes_them() {
    let cluster = Cluster::paused().await;
    let reads = "MULTI; GET far1; GET far2; HGET far3 f; GET near; EXEC";
    runs_in_stages(&cluster, reads, &[&["far1"], &["far2", "far3"]]).await;
    for lines in
        ["MULTI; GET far1; GET far2; SET far3 1; EXEC", "MULTI; GET far1; GET far2; EXEC; SET far3 1"]
    {
        runs_in_stages(&cluster, lines, &[&["far1"], &["far2"], &["far3"]]).await;
    }
}

/// A paused cluster that keeps order only within each slot.
async fn by_slot() -> Cluster {
    let cluster = Cluster::paused().await;
    cluster.frontend.live.set(&[("pipeline_order", "slot")]).unwrap();
    cluster
}

#[tokio::test]
async fn by_slot_a_command_waits_for_no_other_slot() {
    let cluster = by_slot().await;
    for lines in [
        "HSET far1 f v; DEL far2; GET far3",
        "GET far1; RPUSH far2 job; SET far3 1",
        "SET near 1; INCR {far1}n; MGET far2 far3",
        "HGET far1 f; EXPIRE far1 100; GET {far1}x; DEL far2; SET far2 1; INCR far2; INCR far3",
        "SET {far1}a 1; RPUSH {far1}b job; INCR far2; DECR {far2}a; EVAL return 1 far3",
        "MULTI; SET far1 1; INCR far1; SET {far1}a 2; INCR far2; GET far2; GET far3; EXEC",
        "MULTI; GET far1; HGET far2 f; MGET far3; EXEC",
    ] {
        runs_in_stages(&cluster, lines, &[&["far1", "far2", "far3"]]).await;
    }
}

#[tokio::test]
async fn by_slot_commands_without_keys_or_on_a_busy_slot_of_several_still_wait() {
    let cluster = by_slot().await;
    for lines in [
        "INCR far1; PUBLISH news a; INCR far2",
        "INCR far1; SELECT 0; INCR far2",
        "INCR far1; MGET far1 near; INCR far2",
        "INCR far1; MULTI; INCR far2; EXEC",
        "MULTI; INCR near; INCR far1; EXEC; INCR far2",
    ] {
        runs_in_stages(&cluster, lines, &[&["far1"], &["far2"]]).await;
    }
}

#[tokio::test]
async fn by_slot_nothing_is_deferred_that_could_wait_for_a_load() {
    let cluster = by_slot().await;
    for lines in [
        "INCR far1; SHOAL.LEASE far1 WAIT 1000; INCR far2",
        "SHOAL.LEASE far1 WAIT 1000; SET far1 1; INCR far2",
    ] {
        runs_in_stages(&cluster, lines, &[&["far1"], &["far2"]]).await;
    }
}

#[tokio::test]
async fn by_slot_the_commands_of_one_slot_overlap_only_as_those_of_a_connection_do() {
    let cluster = by_slot().await;
    let sent = || cluster.first().peers().counters().snapshot().operations;
    for (lines, overlap) in [
        ("DEL far2; GET {far1}a; SET {far1}b 1; INCR far3", true),
        ("DEL far2; HSET {far1}c f v; HSET {far1}d f v; INCR far3", true),
        ("DEL far2; INCR {far1}a; GET {far1}b; INCR far3", false),
        ("DEL far2; INCR {far1}a; SET {far1}b 1; INCR far3", false),
        ("GET {far1}a; HSET {far2}c f v; HSET {far1}c f v; HSET {far3}c f v", false),
        ("HSET {far2}c f v; GET {far1}a; HSET {far1}c f v; HSET {far3}c f v", false),
        ("MULTI; DEL far2; SET {far1}a 1; SET {far1}b 1; INCR far3; EXEC", false),
    ] {
        let mut client = send(&cluster, lines).await;
        for key in ["far1", "far2", "far3"] {
            cluster.reached(key).await;
        }
        let at_first = sent();
        ["far1", "far2", "far3"].into_iter().for_each(|key| cluster.resume(key));
        client.until("end\r\n").await;
        assert_eq!(sent() == at_first, overlap, "{lines}");
    }
}

#[tokio::test]
async fn by_slot_a_write_waits_for_a_read_that_has_to_be_repeated() {
    let (cluster, large) = (by_slot().await, shoal_proto::types::MAX_VALUE_BYTES);
    let mut client = Client::connect_by(&cluster.frontend, 1 << 20);
    cluster.resume("far2");
    client.ask(&format!("SETRANGE far2 {} x", large - 1), &format!(":{large}\r\n")).await;
    cluster.resume("far3");
    client.ask(&format!("SETRANGE far3 {} x", large - 1), &format!(":{large}\r\n")).await;
    // Their values find no room behind the first command.
    let reads = limits::RESP_OUTPUT_BYTES / large + 2;
    let gets = || backend_of(cluster.first()).answered(Operation::Get) as usize;
    let each = "GET far2\r\n".repeat(reads / 2) + &"GET far3\r\n".repeat(reads / 2);
    client.request(&format!("INCR far1\r\n{each}DEL far2\r\nDEL far3")).await;
    eventually(|| gets() >= reads).await;
    cluster.resume("far1");
    client.expect(":1\r\n").await;
    let value = format!("${large}\r\n{}x\r\n", "\0".repeat(large - 1));
    for _ in 0..reads {
        client.expect(&value).await;
    }
    client.expect(":1\r\n:1\r\n").await;
    assert!(gets() > reads);
}

#[tokio::test]
async fn commands_that_were_received_run_although_their_client_is_gone() {
    for lines in ["MULTI; SET far1 1; SET far2 1; SET far3 1; EXEC", "PING; INCR far1; DEL far2; INCR far3"] {
        let cluster = Cluster::paused().await;
        let client = send(&cluster, lines).await;
        cluster.reached("far1").await;
        drop(client);
        for key in ["far1", "far2", "far3"] {
            cluster.expect_waiting(&[key]).await;
            cluster.resume(key);
        }
    }
}

#[tokio::test]
async fn only_reads_plain_sets_and_runs_of_one_command_overlap_in_a_pipeline() {
    let cluster = Cluster::paused().await;
    for lines in [
        "GET far1; HGET far2 f",
        "GET far1; SET far2 1",
        "SET far1 1; GET far2",
        "SET far1 1; SET far2 1",
        "HSET far1 f v; HSET far2 f v",
        "DEL far1; DEL far2",
        "EVAL return 1 far1; EVAL return 1 far2",
    ] {
        runs_in_stages(&cluster, lines, &[&["far1", "far2"]]).await;
    }
    let large = "x".repeat(65_000);
    for lines in [
        "HSET far1 f v; RPUSH far2 job",
        "HSET far1 f v; SET far2 1",
        "SET far1 1; RPUSH far2 job",
        "SET far1 1; SET far2 1 NX",
        "SET far1 1; DEL far2",
        "SET far1 1 NX; GET far2",
        "GET far1; DEL far2",
        "HSET far1 f v; HDEL far1 f; HDEL far2 f",
        "EVAL return 1 far1; EVAL return(1) 1 far2",
        &format!("RPUSH far1 {large} {large}; RPUSH far2 job"),
    ] {
        runs_in_stages(&cluster, lines, &[&["far1"], &["far2"]]).await;
    }
}

#[tokio::test]
async fn a_command_that_may_tell_of_a_plain_write_waits_for_its_owners() {
    let large = format!("SET near {}", "x".repeat(70_000));
    // Each has the replies that come although the other owner of `near` is paused.
    for (lines, replies, stages) in [
        ("SET near 1; RPUSH far1 job; RPUSH far2 job", "+OK\r\n", &[&[NEAR][..], &["far1", "far2"]][..]),
        ("SET near 1; DEL far1", "+OK\r\n", &[&[NEAR], &["far1"]]),
        ("SET near 1; PUBLISH news a", "+OK\r\n", &[&[NEAR]]),
        ("CL ONE DEL near; PUBLISH news a", ":1\r\n", &[&[NEAR]]),
        ("MULTI; SET near 1; PUBLISH news a; INCR far2; EXEC", "+OK\r\n", &[&[NEAR], &["far2"]]),
        (&format!("{large}; SET far1 1"), "+OK\r\n", &[&[NEAR], &["far1"]]),
        (&format!("{large}; {large}; GET far1"), "+OK\r\n+OK\r\n", &[&[NEAR, "far1"]]),
        ("SET near 1; GET near; SET far1 1", "+OK\r\n$1\r\n1\r\n", &[&[NEAR, "far1"]]),
    ] {
        loop {
            let cluster = Cluster::start(2, &["far1", "far2"]).await;
            Client::connect(&cluster.frontend).ask("CL ALL SET near 0", "+OK\r\n").await;
            let (began, mut client) = (Instant::now(), send(&cluster, lines).await);
            client.expect(replies).await;
            let Err(fault) = follow(&cluster, client, stages).await else { break };
            // The node waits only so long for a silent owner. If a busy machine has taken longer, the attempt proves nothing.
            assert!(began.elapsed() >= limits::ORDER_PATIENCE, "{lines:.80}: {fault}");
        }
    }
}
