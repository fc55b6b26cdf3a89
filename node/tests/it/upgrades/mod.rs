//! Today's nodes beside those of the releases. The folder that `SHOAL_RELEASED` names holds each release's command as
//! `shoal-COMMIT-x86_64-linux.xz`, and what its nodes stored as `data-COMMIT.tar.xz`.
//!
//! `.ci/run` knows the tests that need this folder by `upgrades::` in their paths.

mod client;
mod members;
mod rolling;
mod stored;

use crate::{
    members::processes::Processes,
    protocols::databases::{ask, check, connect_at_all},
    support::{
        child::shoal,
        cluster::{connect, eventually},
        load::{Cell, Load},
        raw::Raw,
    },
};
use std::{
    env, fs,
    fs::File,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};
use tempfile::TempDir;

const FIRST_RELEASE: &str = "fefa150";
const RELEASE_WITH_EDITS: &str = "a29bb7a";
/// 0.1.1, the last with peer protocol 3.
const RELEASE_WITH_STREAMS: &str = "25a8092";
/// 0.1.2, the last without edits at ONE and commands over gRPC.
const RELEASE_WITH_LEVELS: &str = "0ac8feb";
pub(crate) const LAST_RELEASE: &str = "6411937";

/// A file of a release.
fn released(name: &str) -> PathBuf {
    let file = Path::new(&env::var_os("SHOAL_RELEASED").expect("SHOAL_RELEASED is not set")).join(name);
    assert!(file.exists(), "{} is missing", file.display());
    file
}

/// The command of a release, unpacked into `folder`.
pub(crate) fn command_of(release: &str, folder: &TempDir) -> PathBuf {
    let packed = released(&format!("shoal-{release}-x86_64-linux.xz"));
    let command = folder.path().join(format!("shoal-{release}"));
    let unpacked = Command::new("xz").arg("-dc").arg(packed).stdout(File::create(&command).unwrap()).status();
    assert!(unpacked.unwrap().success());
    fs::set_permissions(&command, fs::Permissions::from_mode(0o755)).unwrap();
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

/// Its last step is the one in which today's nodes speak peer protocol 3.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn the_first_release_is_upgraded_through_0_1_1_under_load() {
    let folder = tempfile::tempdir().unwrap();
    let mut processes = Processes::start_by(&command_of(FIRST_RELEASE, &folder), 3, 0, ["--vnodes", "64"]);
    processes.all_ready().await;
    let load = Load::start(&[0, 1, 2].map(|i| processes.listen[i].resp), 6, 3);
    load.goes_on().await;
    for command in [command_of(RELEASE_WITH_STREAMS, &folder), PathBuf::from(shoal().get_program())] {
        for i in 0..3 {
            restart(&mut processes, i, &command).await;
        }
    }
    let mut seen = load.stop().await;
    assert!(seen.cells.iter().any(Cell::was_acknowledged));
    for listen in &processes.listen {
        let mut client = connect(listen.resp).await;
        for cell in &mut seen.cells {
            cell.read(&mut client).await.unwrap();
        }
    }
    let client = &mut connect_at_all(processes.listen[0].resp).await;
    check(client, "INCR count; XADD log 1 f v; SELECT 1; SET a 1", "1; 1-0; OK; OK").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn a_node_that_skips_0_1_1_is_refused_and_both_sides_log_the_way() {
    let folder = tempfile::tempdir().unwrap();
    let mut processes =
        Processes::start_by(&command_of(RELEASE_WITH_EDITS, &folder), 3, 0, ["--vnodes", "64"]);
    processes.all_ready().await;
    check(&mut connect(processes.listen[0].resp).await, "CL QUORUM INCR count", "1").await;
    processes.running[2].kill();
    processes.running[2] = processes.serve(2);
    for node in &processes.running {
        eventually("the log names the release", async || {
            node.stderr().contains("which is too old: upgrade every node to 0.1.1 first")
        })
        .await;
    }
    restart(&mut processes, 2, &command_of(RELEASE_WITH_STREAMS, &folder)).await;
    check(&mut connect(processes.listen[2].resp).await, "CL QUORUM GET count", "1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn calls_reach_a_node_of_6411937_and_come_from_it() {
    calls_cross(LAST_RELEASE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn calls_cross_as_questions_in_peer_protocol_3() {
    calls_cross(RELEASE_WITH_STREAMS).await;
}

async fn calls_cross(release: &str) {
    let folder = tempfile::tempdir().unwrap();
    let options = ["--request-timeout", "20s", "--vnodes", "64"];
    let mut processes = Processes::start_by(&command_of(release, &folder), 2, 0, options);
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
