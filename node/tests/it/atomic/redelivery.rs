//! With `redeliver_pops`, an element returns to its list when the node of its blocking pop dies, or its client has left.

use crate::{
    atomic::single_slot::start,
    members::processes::Processes,
    protocols::databases::{ask, check},
    security::users::refused,
    support::{
        cluster::{connect, eventually},
        raw::Raw,
    },
};
use redis::aio::MultiplexedConnection;
use std::time::Duration;
use tokio::time::Instant;

/// A pop whose node lives for a second counts as delivered.
const IN_TIME: Duration = Duration::from_millis(900);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_pop_of_a_client_is_undone_when_its_node_dies() {
    let mut cluster = start(3, &[0]).await;
    let mut lists = (0_u32..).map(|number| format!("list{number}"));
    // One of the three leads. Database 1 is an ordinary one.
    for (dead, database, pop, popped, left) in [
        (0, 0, "BRPOP none jobs 0", "[jobs e]; [jobs d]", "[a b c d]"),
        (1, 0, "BLPOP jobs 0", "[jobs a]; [jobs b]", "[b c d e]"),
        (2, 0, "BLMPOP 0 1 jobs RIGHT COUNT 2", "[jobs [e d]]; [jobs [c b]]", "[a b c]"),
        (0, 1, "BLPOP jobs 0", "[jobs a]; [jobs b]", "[b c d e]"),
    ] {
        // A late kill may or may not undo the pop, so a busy machine tries again with another list.
        for list in lists.by_ref() {
            let named = |text: &str| text.replace("jobs", &list);
            let worker = &mut cluster.connect(dead).await;
            check(worker, &format!("CONFIG SET redeliver_pops true; SELECT {database}"), "OK; OK").await;
            check(worker, &named("RPUSH jobs a b c d e"), "5").await;
            eventually("all links stand", async || ask(worker, "WAIT 2 0").await == "2").await;
            let began = Instant::now();
            check(worker, &named(&format!("{pop}; {pop}")), &named(popped)).await;
            cluster.kill_node(dead).await;
            let is_in_time = began.elapsed() < IN_TIME;
            if is_in_time {
                let observer = &mut cluster.connect((dead + 1) % 3).await;
                let read = named(&format!("SELECT {database}; CL QUORUM LRANGE jobs 0 -1"));
                eventually(pop, async || ask(observer, &read).await == format!("OK; {left}")).await;
            }
            cluster.start_node(dead).await;
            cluster.wait_known().await;
            cluster.wait_ready().await;
            if is_in_time {
                break;
            }
        }
    }
}

const JOBS: usize = 8;

/// Small nodes that evict nothing, with a list of jobs.
async fn start_queue(nodes: usize) -> (Processes, MultiplexedConnection) {
    let options =
        "--redeliver-pops --vnodes 16 --max-memory 16MiB --eviction-policy noeviction --request-timeout 20s";
    let replicas = ["--replicas", if nodes == 1 { "1" } else { "3" }];
    let processes = Processes::start_with(nodes, 0, options.split(' ').chain(replicas));
    processes.all_ready().await;
    processes.connected(0).await;
    let mut client = connect(processes.listen[0].resp).await;
    for job in 1..=JOBS {
        check(&mut client, &format!("RPUSH jobs {job}"), &job.to_string()).await;
    }
    (processes, client)
}

/// Workers pop at a paused node, and hang up before it wakes. Each job must then be in the list once.
async fn abandon_pops(processes: &Processes, client: &mut MultiplexedConnection) {
    let mut workers = Vec::new();
    for _ in 0..JOBS {
        let mut worker = Raw::connect(processes.listen[0].resp).await;
        assert_eq!(worker.ask(&[b"PING"]).await, "+PONG");
        workers.push(worker);
    }
    processes.running[0].signal("STOP");
    // The answer to `PING` meets a closed socket, which breaks the connection.
    let pops = ["BRPOP jobs 2\r\n", "BLMPOP 0 2 none jobs LEFT\r\n", "PING\r\nBLPOP jobs 0\r\n"];
    for (mut worker, pop) in workers.into_iter().zip(pops.iter().cycle()) {
        worker.send(pop.as_bytes()).await;
    }
    processes.running[0].signal("CONT");
    eventually("the workers are gone", async || ask(client, "CLIENT LIST").await.lines().count() == 1).await;
    eventually("all jobs are back", async || ask(client, "SORT_RO jobs").await == "[1 2 3 4 5 6 7 8]").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_pops_of_clients_that_have_left_are_undone() {
    let (processes, mut client) = start_queue(3).await;
    abandon_pops(&processes, &mut client).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_node_takes_popped_elements_back() {
    let (processes, mut client) = start_queue(1).await;
    let (mut keys, value) = (0.., "v".repeat(200_000));
    // A script that has written may use the reserve, so that the pops free no room.
    let overdraw = "EVAL redis.call('DEL',KEYS[1]);redis.call('SET',KEYS[1],ARGV[1]) 1";
    while ask(&mut client, &format!("SET {} {value}", keys.next().unwrap())).await == "OK" {}
    for key in keys.take(2) {
        assert_eq!(ask(&mut client, &format!("{overdraw} {key} {value}")).await, "nil");
    }
    refused(&mut client, "RPUSH jobs 9", "memory").await;
    abandon_pops(&processes, &mut client).await;
}
