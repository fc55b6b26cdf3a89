//! With default settings, a short pause ends in late answers and not in errors.

use crate::{
    members::processes::Processes,
    support::{cluster::eventually, raw::Raw},
};
use std::{
    net::SocketAddr,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    time::Duration,
};
use tokio::time::Instant;

/// What a client has got.
#[derive(Default)]
struct Answers {
    count: AtomicU64,
    is_over: AtomicBool,
}

/// A request that has got an error.
#[derive(Debug)]
struct Failure {
    error: String,
    began: Instant,
    ended: Instant,
}

/// Repeats `commands` until the test is over.
async fn repeat(node: SocketAddr, commands: &[&str], answers: &Answers) -> Vec<Failure> {
    let (mut client, mut failures) = (Raw::connect(node).await, Vec::new());
    for command in commands.iter().cycle().take_while(|_| !answers.is_over.load(Relaxed)) {
        let began = Instant::now();
        client.send(format!("{command}\r\n").as_bytes()).await;
        let error = Some(client.line().await).filter(|line| line.starts_with('-'));
        failures.extend(error.map(|error| Failure { error, began, ended: Instant::now() }));
        answers.count.fetch_add(1, Relaxed);
    }
    failures
}

/// The failures of node 0's clients around a pause of some nodes, and when that has ended.
async fn failures_around(
    nodes: &Processes,
    commands: &[&[&str]],
    (paused, time): (&[usize], Duration),
) -> (Instant, Vec<Failure>) {
    let answers = Vec::from_iter(commands.iter().map(|_| Answers::default()));
    let go_on = async || {
        for answers in &answers {
            let before = answers.count.load(Relaxed);
            eventually("a client goes on", async || answers.count.load(Relaxed) > before + 5).await;
        }
    };
    let pause = async {
        go_on().await;
        paused.iter().for_each(|node| nodes.running[*node].signal("STOP"));
        tokio::time::sleep(time).await;
        let resumed = Instant::now();
        paused.iter().for_each(|node| nodes.running[*node].signal("CONT"));
        go_on().await;
        answers.iter().for_each(|answers| answers.is_over.store(true, Relaxed));
        resumed
    };
    let clients = commands
        .iter()
        .zip(&answers)
        .map(|(commands, answers)| repeat(nodes.listen[0].resp, commands, answers));
    let (resumed, failures) = tokio::join!(pause, futures::future::join_all(clients));
    (resumed, failures.into_iter().flatten().collect())
}

/// Checks that a pause passes without an error. On a busy machine a request may use up all of its time, and the pause is then repeated.
/// No request may fail while it still has time, which `has_time` tells from the end of the pause.
async fn check_pause(
    nodes: &Processes,
    commands: &[&[&str]],
    pause: (&[usize], Duration),
    has_time: impl Fn(&Failure, Instant) -> bool,
) {
    eventually("a pause passes without an error", async || {
        nodes.all_ready().await;
        for node in 0..3 {
            nodes.connected(node).await;
        }
        let (resumed, failures) = failures_around(nodes, commands, pause).await;
        for failure in &failures {
            assert!(
                !has_time(failure, resumed),
                "{} after {:?}",
                failure.error,
                failure.ended - failure.began
            );
        }
        failures.is_empty()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pause_of_the_node_does_not_count_against_its_requests() {
    let commands: [&[&str]; 3] =
        [&["INCR a", "INCR b", "INCR c"], &["CL QUORUM SET s v"], &["CL QUORUM EXISTS s"]];
    // Longer than the timeout of requests, and well short of a freeze.
    let pause = (&[0][..], Duration::from_millis(1100));
    let has_time = |it: &Failure, resumed| (resumed..resumed + Duration::from_secs(1)).contains(&it.ended);
    check_pause(&Processes::start(), &commands, pause, has_time).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_slot_database_outlasts_two_seconds_without_a_quorum() {
    let nodes = Processes::start_with(3, 0, ["--single-slot-databases", "0"]);
    let commands: [&[&str]; 2] = [&["INCR n"], &["CL QUORUM SET s v"]];
    let has_time = |it: &Failure, _| it.ended - it.began < Duration::from_secs(3);
    check_pause(&nodes, &commands, (&[1, 2], Duration::from_secs(2)), has_time).await;
}
