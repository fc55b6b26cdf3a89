//! Today's nodes beside those of the last release, and on what any release has stored.

mod client;
mod contents;
mod doubts;
mod locks;
mod members;
mod rolling;
mod stored;

use crate::{
    members::processes::Processes,
    protocols::databases::{ask, check, connect_at_all},
    support::{child::shoal, cluster::eventually, raw::Raw},
};
use contents::Release;
use std::{
    env,
    path::{Path, PathBuf},
};

/// The command of the last release.
pub(crate) fn previous() -> PathBuf {
    let built = format!("target/released/shoal-{}", Release::LAST.commit());
    let command = env::var("SHOAL_PREVIOUS").ok().filter(|it| !it.is_empty()).unwrap_or(built);
    let command = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(command);
    assert!(command.exists(), "{} is missing: run node/tests/released/previous.sh", command.display());
    command
}

/// Has `command` run node `i`, and waits until the cluster is whole again.
async fn restart(processes: &mut Processes, i: usize, command: &Path) {
    processes.running[i].signal("TERM");
    let ended = processes.running[i].ended().await;
    assert!(ended.success(), "{}", processes.running[i].stderr());
    processes.running[i] = processes.serve_by(command, i);
    for node in 0..processes.listen.len() {
        processes.ready(node).await;
        processes.connected(node).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs node/tests/released/previous.sh"]
async fn calls_reach_a_node_of_c36f59f_and_come_from_it() {
    let options = ["--request-timeout", "20s", "--vnodes", "64"];
    let mut processes = Processes::start_by(&previous(), 2, 0, options);
    processes.all_ready().await;
    restart(&mut processes, 1, Path::new(shoal().get_program())).await;
    for (asker, other) in [(0, 1), (1, 0)] {
        let [asker, other] = [asker, other].map(|i: usize| processes.listen[i].resp);
        let (client, remote) = (&mut connect_at_all(asker).await, &mut connect_at_all(other).await);
        let (name, mut subscriber) = (format!("from-{}", asker.port()), Raw::connect(other).await);
        check(client, "CONFIG SET cluster_pubsub true", "OK").await;
        subscriber.ask(&[b"SUBSCRIBE", name.as_bytes()]).await;
        let counts = format!("PUBLISH {name} x; PUBSUB NUMSUB {name}; PUBSUB CHANNELS {name}");
        let expected = format!("1; [{name} 1]; [{name}]");
        eventually("the subscriber counts", async || ask(client, &counts).await == expected).await;

        check(remote, "EVAL return(1) 0", "1").await;
        let digest = shoal_node::program::digest(b"return(1)");
        check(client, &format!("SCRIPT EXISTS {digest}; SCRIPT FLUSH"), "[1]; OK").await;
        check(remote, &format!("SCRIPT EXISTS {digest}"), "[0]").await;

        // Both owners have to answer.
        check(client, "SET key v; WAIT 1 20000", "OK; 1").await;
        assert!(ask(client, "OBJECT IDLETIME key").await.parse::<u64>().is_ok());
    }
}
