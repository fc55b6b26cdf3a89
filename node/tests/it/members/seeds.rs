//! Members that have lost their seed, or their state.

use crate::{
    members::processes::Processes,
    protocols::databases::check,
    support::{
        child::run,
        cluster::{connect, eventually},
        raw::{http_get, metric},
    },
};
use std::fs;

async fn await_live(processes: &Processes, node: usize, members: u64) {
    eventually(&format!("node {node} sees {members} members"), async || {
        let (status, metrics) = http_get(processes.listen[node].http, "/metrics").await;
        status == 200 && metric(&metrics, "shoal_members_live") == members
    })
    .await;
}

async fn seed_and_two_members() -> Processes {
    let processes = Processes::start_with(1, 2, ["--vnodes", "16"]);
    processes.all_ready().await;
    for node in [1, 2] {
        let grpc = processes.listen[node].grpc.to_string();
        eventually("it joins", async || run(&["join", "--node", &grpc], b"").await.code == Some(0)).await;
    }
    processes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_find_each_other_without_their_seed() {
    let mut processes = seed_and_two_members().await;
    let kept = |node| fs::read_to_string(processes.state_dir(node).join("addresses")).unwrap_or_default();
    eventually("both have the others' addresses", async || {
        [1, 2].map(|it| kept(it).lines().count()) == [2, 2]
    })
    .await;
    processes.running.iter_mut().for_each(|process| process.kill());
    processes.running[1] = processes.serve(1);
    for _ in 0..2 {
        processes.running[2].kill();
        processes.running[2] = processes.serve(2);
        await_live(&processes, 2, 2).await;
    }

    // The others remember three starts of it. It passes them with a single restart.
    processes.running[2].kill();
    fs::remove_dir_all(processes.state_dir(2)).unwrap();
    let mut wiped = processes.serve(2);
    wiped.ended().await;
    assert!(wiped.stderr().contains("duplicate node id"));
    processes.running[2] = processes.serve(2);
    await_live(&processes, 2, 2).await;
    await_live(&processes, 1, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sole_seed_that_returns_with_an_empty_disk_founds_no_second_cluster() {
    let mut processes = seed_and_two_members().await;
    check(&mut connect(processes.listen[1].resp).await, "CL ALL SET k v", "OK").await;
    processes.running[0].kill();
    fs::remove_dir_all(processes.state_dir(0)).unwrap();
    // The others remember its start, so it may refuse its first one.
    processes.running[0] = processes.serve(0);
    eventually("it is ready", async || {
        if processes.running[0].stderr().contains("duplicate node id") {
            processes.running[0].ended().await;
            processes.running[0] = processes.serve(0);
        }
        http_get(processes.listen[0].http, "/health/ready").await.0 == 200
    })
    .await;
    check(&mut connect(processes.listen[0].resp).await, "CL QUORUM GET k", "v").await;
}
