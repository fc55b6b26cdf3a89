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

/// What a client has got.
#[derive(Default)]
struct Answers {
    count: AtomicU64,
    is_over: AtomicBool,
}

/// Repeats `commands` until the test is over. Returns the errors.
async fn repeat(node: SocketAddr, commands: &[&str], answers: &Answers) -> Vec<String> {
    let (mut client, mut errors) = (Raw::connect(node).await, Vec::new());
    for command in commands.iter().cycle().take_while(|_| !answers.is_over.load(Relaxed)) {
        client.send(format!("{command}\r\n").as_bytes()).await;
        errors.extend(Some(client.line().await).filter(|line| line.starts_with('-')));
        answers.count.fetch_add(1, Relaxed);
    }
    errors
}

/// The errors that clients of node 0 get while each set of nodes is paused for its time.
async fn errors_through(
    nodes: &Processes,
    commands: &[&[&str]],
    pauses: &[(&[usize], Duration)],
) -> Vec<String> {
    nodes.all_ready().await;
    let answers = Vec::from_iter(commands.iter().map(|_| Answers::default()));
    let go_on = async || {
        for answers in &answers {
            let before = answers.count.load(Relaxed);
            eventually("a client goes on", async || answers.count.load(Relaxed) > before + 5).await;
        }
    };
    let pause = async {
        for (paused, time) in pauses {
            for node in 0..3 {
                nodes.connected(node).await;
            }
            go_on().await;
            paused.iter().for_each(|node| nodes.running[*node].signal("STOP"));
            tokio::time::sleep(*time).await;
            paused.iter().for_each(|node| nodes.running[*node].signal("CONT"));
        }
        go_on().await;
        answers.iter().for_each(|answers| answers.is_over.store(true, Relaxed));
    };
    let clients = commands
        .iter()
        .zip(&answers)
        .map(|(commands, answers)| repeat(nodes.listen[0].resp, commands, answers));
    tokio::join!(pause, futures::future::join_all(clients)).1.concat()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pause_of_the_node_does_not_count_against_its_requests() {
    let commands: [&[&str]; 3] =
        [&["INCR a", "INCR b", "INCR c"], &["CL QUORUM SET s v"], &["CL QUORUM EXISTS s"]];
    // Longer than the timeout of requests, and well short of a freeze.
    let pause = (&[0][..], Duration::from_millis(1100));
    assert_eq!(errors_through(&Processes::start(), &commands, &[pause]).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_slot_database_outlasts_two_seconds_without_a_quorum() {
    let nodes = Processes::start_with(3, 0, ["--single-slot-databases", "0"]);
    let commands: [&[&str]; 2] = [&["INCR n"], &["CL QUORUM SET s v"]];
    assert_eq!(errors_through(&nodes, &commands, &[(&[1, 2], Duration::from_secs(2))]).await, [""; 0]);
}
