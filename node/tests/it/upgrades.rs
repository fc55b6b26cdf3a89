//! Today's nodes beside those of the releases. The folder that `SHOAL_RELEASED` names holds each release's command as
//! `shoal-COMMIT-x86_64-linux.xz`, and what its nodes stored as `data-COMMIT.tar.xz`.
//!
//! `.ci/run` knows the tests that need this folder by `upgrades::` in their paths.

mod rolling;
mod stored;

use crate::{
    child::{run, shoal},
    cluster::{connect, eventually, patient},
    databases::{self, connect_at_all},
    load::{Cell, Load},
    processes::Processes,
    raw::{http_get, metric},
    users::refused,
};
use shoal_client::{CallOptions, Client, Key, Source, Value};
use std::{
    env, fs,
    fs::File,
    net::SocketAddr,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};
use tempfile::TempDir;

pub(crate) const FIRST_RELEASE: &str = "fefa150";
const RELEASE_WITH_EDITS: &str = "a29bb7a";
pub(crate) const LAST_RELEASE: &str = "25a8092";

/// A file of a release.
fn released(name: &str) -> PathBuf {
    let file = Path::new(&env::var_os("SHOAL_RELEASED").expect("SHOAL_RELEASED is not set")).join(name);
    assert!(file.exists(), "{} is missing", file.display());
    file
}

/// The command of a release, unpacked into `folder`.
pub(crate) fn command_of(release: &str, folder: &TempDir) -> PathBuf {
    let packed = released(&format!("shoal-{release}-x86_64-linux.xz"));
    let command = folder.path().join("shoal");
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn nodes_are_upgraded_one_after_another_and_back_again_under_load() {
    let folder = tempfile::tempdir().unwrap();
    let old = command_of(FIRST_RELEASE, &folder);
    let mut processes = Processes::start_by(&old, 3, 0, []);
    processes.all_ready().await;
    let load = Load::start(&[0, 1, 2].map(|i| processes.listen[i].resp), 6, 3);
    let new = PathBuf::from(shoal().get_program());
    for command in [&new, &old] {
        for i in 0..3 {
            restart(&mut processes, i, command).await;
            loads_whichever_release_owns_the_key(processes.listen[0].grpc, &format!("{command:?} {i}")).await;
            if command == &new {
                locks_once_all_are_upgraded(processes.listen[i].resp, i == 2).await;
            }
        }
    }
    let mut seen = load.stop().await;
    eprintln!("{} requests, {} errors", seen.requests, seen.errors.len());
    assert!(seen.cells.iter().any(Cell::was_acknowledged));
    for node in 0..3 {
        let mut client = connect(processes.listen[node].resp).await;
        for cell in &mut seen.cells {
            cell.read(&mut client).await.unwrap();
        }
        let holder: String = redis::cmd("GET").arg("lock").query_async(&mut client).await.unwrap();
        assert_eq!(holder, "taken", "the release keeps what an atomic operation has stored");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn streams_long_collections_and_single_slot_databases_begin_when_the_last_member_is_upgraded() {
    let folder = tempfile::tempdir().unwrap();
    let (old, new) = (command_of(RELEASE_WITH_EDITS, &folder), PathBuf::from(shoal().get_program()));
    let mut processes = Processes::start_by(&old, 2, 0, ["--request-timeout", "20s"]);
    processes.all_ready().await;
    restart(&mut processes, 0, &new).await;
    let mut client = connect(processes.listen[0].resp).await;
    let refusal = databases::ask(&mut client, "XADD s 1 f v").await;
    assert!(refusal.starts_with("streams begin when every member is upgraded; "), "{refusal}");
    // Either node leads some of these keys.
    for key in 0..16 {
        let script = format!("EVAL redis.call('XADD',KEYS[1],1,'f','v') 1 {key}");
        assert_ne!(databases::ask(&mut client, &script).await, "nil");
        databases::check(&mut client, &format!("CL ALL EXISTS {key}"), "0").await;
    }
    let set = ["database", "set", "1", "--single-slot", "--node", &processes.listen[0].grpc.to_string()];
    let refusal = run(&set, b"").await.stderr;
    assert!(refusal.contains("runs an older release, which has no single-slot databases"), "{refusal}");
    for key in 0..16 {
        let derived = format!("EVAL return(redis.call('INCR','{{'..KEYS[1]..'}}more')) 1 {key}");
        databases::check(&mut client, &derived, "1").await;
    }
    // Either node may lead the list, and each has its own words.
    let refusal = crate::long_collections::fill(&client, "list").await.unwrap_err().to_string();
    assert!(refusal.contains("a collection holds at most"), "{refusal}");
    restart(&mut processes, 1, &new).await;
    let grows = async || crate::long_collections::fill(&client, "list").await.is_ok();
    crate::cluster::eventually("a list grows beyond the old limit", grows).await;
    databases::check(&mut client, "XADD s 1 f v; CL ALL XLEN s", "1-0; 1").await;
    assert_eq!(run(&set, b"").await.code, Some(0));
}

async fn loads_whichever_release_owns_the_key(node: SocketAddr, prefix: &str) {
    let client = Client::connect(&[node.to_string()], patient()).await.unwrap();
    for key in (0..8).map(|n| Key::new(format!("{prefix} {n}")).unwrap()) {
        let loaded =
            client.get_or_load(key, None, &CallOptions::default(), || async { Value::new("row") }).await;
        assert!(matches!(loaded.as_ref().unwrap().source, Source::Loader(Ok(_))), "{loaded:?}");
    }
}

async fn locks_once_all_are_upgraded(node: SocketAddr, are_upgraded: bool) {
    let mut client = connect(node).await;
    eventually("SETNX works only when all are upgraded", async || {
        match redis::cmd("SETNX").arg("lock").arg("taken").exec_async(&mut client).await {
            Ok(()) if are_upgraded => true,
            Ok(()) => panic!("SETNX ran beside a node of the release"),
            Err(error) => !are_upgraded && error.to_string().contains("runs an older release"),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn atomic_operations_wait_for_an_older_member_that_is_down_through_all_restarts() {
    let folder = tempfile::tempdir().unwrap();
    let old = command_of(FIRST_RELEASE, &folder);
    let mut processes = Processes::start_by(&old, 3, 0, []);
    processes.all_ready().await;
    let new = PathBuf::from(shoal().get_program());
    for i in 0..2 {
        restart(&mut processes, i, &new).await;
    }
    processes.running[2].kill();
    for i in 0..2 {
        processes.running[i].kill();
        processes.running[i] = processes.serve(i);
        let listen = processes.listen[i];
        eventually("the node has a peer", async || {
            let (status, metrics) = http_get(listen.http, "/metrics").await;
            status == 200 && metric(&metrics, "shoal_peers_up") == 1
        })
        .await;
        locks_once_all_are_upgraded(listen.resp, false).await;
    }
    processes.running[2] = processes.serve(2);
    processes.all_ready().await;
    locks_once_all_are_upgraded(processes.listen[0].resp, true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn atomic_operations_go_on_through_an_upgrade_and_back() {
    let folder = tempfile::tempdir().unwrap();
    let old = command_of(RELEASE_WITH_EDITS, &folder);
    let mut processes = Processes::start_by(&old, 3, 0, ["--request-timeout", "20s"]);
    processes.all_ready().await;
    let (new, job, mut count) = (PathBuf::from(shoal().get_program()), "x".repeat(2_000), 0);
    for (i, command) in [(0, &new), (1, &new), (2, &new), (0, &old)] {
        restart(&mut processes, i, command).await;
        for (node, key) in (0..3).flat_map(|node| ["{a}", "{b}", "{c}", "{d}"].map(|key| (node, key))) {
            let client = &mut connect(processes.listen[node].resp).await;
            count += 1;
            let commands = format!("WATCH {key}; MULTI; RPUSH {key} {job}; LPOP {key}; EXEC; INCR count");
            databases::check(client, &commands, &format!("OK; OK; QUEUED; QUEUED; [1 {job}]; {count}")).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn the_release_follows_flushes_of_database_0_and_keeps_the_others_closed() {
    let folder = tempfile::tempdir().unwrap();
    let release = command_of(FIRST_RELEASE, &folder);
    let mut processes = Processes::start();
    processes.all_ready().await;
    let new = &mut connect_at_all(processes.listen[0].resp).await;
    databases::check(new, "SET gone 1; FLUSHDB; SET kept 1", "OK; OK; OK").await;
    restart(&mut processes, 2, &release).await;
    let old = &mut connect_at_all(processes.listen[2].resp).await;
    databases::check(old, "MGET gone kept; KEYS *", "[nil 1]; [kept]").await;
    databases::check(new, "GET kept; SELECT 1; FLUSHDB; SET late 1", "1; DB index is out of range; OK; OK")
        .await;
    databases::check(old, "MGET kept late; FLUSHDB", "[nil 1]; OK").await;
    databases::check(new, "GET late", "nil").await;
    refused(new, "ACL SETUSER shop", "runs an older release").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn the_release_cannot_join_a_cluster_that_has_users() {
    let folder = tempfile::tempdir().unwrap();
    let release = command_of(FIRST_RELEASE, &folder);
    let mut processes = Processes::start_with(1, 1, ["--replicas", "1"]);
    processes.running[1].kill();
    processes.running[1] = processes.serve_by(&release, 1);
    processes.all_ready().await;
    databases::check(&mut connect(processes.listen[0].resp).await, "ACL SETUSER shop", "OK").await;
    let (old, member) = (processes.listen[1].gossip.to_string(), processes.listen[0].grpc.to_string());
    eventually("the member names the reason", async || {
        let said = crate::child::run(&["join", &old, "--node", &member], b"").await;
        assert_eq!(said.code, Some(2));
        said.stderr.contains("runs an older release")
    })
    .await;
}
