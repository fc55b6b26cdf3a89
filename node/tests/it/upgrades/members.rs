//! Members come and go while some of them run the last release.

use super::previous;
use crate::{
    members::processes::Processes,
    support::{
        child::run,
        cluster::{connect, eventually},
        load::Load,
    },
};

async fn await_members(processes: &Processes, through: usize, expected: &[usize]) {
    let node = processes.listen[through].grpc.to_string();
    let mut expected = Vec::from_iter(expected.iter().map(|i| processes.listen[*i].gossip.to_string()));
    expected.sort();
    eventually(&format!("the members are {expected:?}"), async || {
        let status = run(&["status", "--json", "--node", &node], b"").await.json();
        let members = status["nodes"].as_array().unwrap().iter().filter(|it| it["role"] == "member");
        let mut members = Vec::from_iter(members.map(|it| it["node_id"].as_str().unwrap()));
        members.sort();
        status["phase"] == 3 && members == expected
    })
    .await;
}

/// Has node `asked` do that to `node`.
async fn change(processes: &Processes, asked: usize, command: &str, node: usize) {
    let (asked, node) = (processes.listen[asked].grpc.to_string(), processes.listen[node].gossip.to_string());
    let said = run(&[command, &node, "--node", &asked], b"").await;
    assert_eq!(said.code, Some(0), "{command} {node}: {}", said.stderr);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs node/tests/released/previous.sh"]
async fn nodes_of_both_releases_join_and_leave_and_a_dead_one_is_removed() {
    let options = ["--request-timeout", "20s", "--vnodes", "64", "--dead-node-grace", "8s"];
    // Nodes 0, 1 and 4 stay on the release.
    let mut processes = Processes::start_by(&previous(), 3, 2, options);
    processes.all_ready().await;
    for i in [2, 3] {
        processes.running[i].kill();
        processes.running[i] = processes.serve(i);
        processes.ready(i).await;
    }
    let load = Load::start(&[processes.listen[0].resp, processes.listen[2].resp], 4, 3);
    load.goes_on().await;

    change(&processes, 0, "join", 3).await;
    change(&processes, 2, "join", 4).await;
    await_members(&processes, 2, &[0, 1, 2, 3, 4]).await;
    change(&processes, 2, "remove", 1).await;
    await_members(&processes, 0, &[0, 2, 3, 4]).await;
    let mut seen = load.stop().await;
    assert_eq!(seen.errors, [], "of {} requests", seen.requests);

    processes.running[4].kill();
    await_members(&processes, 3, &[0, 2, 3]).await;
    for i in [0, 2, 3] {
        let mut client = connect(processes.listen[i].resp).await;
        for cell in &mut seen.cells {
            cell.read(&mut client).await.unwrap();
        }
    }
}
