//! Backups of one instant, and on a schedule.

use crate::{
    members::recovery::shoal,
    protocols::databases::{ask, check},
    support::{
        child::{self, Process, stalled_pipe},
        cluster::{TestCluster, eventually, for_edits},
    },
};
use shoal_proto::types::Database;
use std::{
    cell::Cell,
    fs::{self, File},
};

const ACCOUNTS: usize = 600;

/// Each transaction moves a unit to another account, renames the key that counts them, and adds to a list that exceeds a page of the undo log.
async fn backup_is_one_instant(nodes: usize) {
    let mut cluster = TestCluster::prepare(nodes, for_edits);
    for node in 0..nodes {
        cluster.nodes[node].options.single_slot_databases = vec![Database::new(0).unwrap()];
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    let (client, directory) = (&mut cluster.connect(0).await, tempfile::tempdir().unwrap());
    let (accounts, file) =
        (Vec::from_iter((0..ACCOUNTS).map(|it| format!("a{it}"))), directory.path().join("all.rdb"));
    let setup = format!("MSET {} 0 step0 0; RPUSH list {}", accounts.join(" 0 "), "x".repeat(600_000));
    check(client, &setup, "OK; 1").await;
    check(client, "HSETEX expiring EX 3600 FIELDS 1 f 0", "1").await;
    let is_done = Cell::new(false);
    let backup = async {
        let words = format!("backup {}", file.display());
        // A busy machine may make another owner lead for a moment.
        eventually("a backup is complete", async || shoal(&cluster, &words).await.code == Some(0)).await;
        is_done.set(true);
    };
    let transfers = async {
        for step in (0..).take_while(|_| !is_done.get()) {
            let (from, to, next) = (step * 7 % ACCOUNTS, (step * 211 + 300) % ACCOUNTS, step + 1);
            let moves = format!("DECR a{from}; INCR a{to}; DEL step{step}; SET step{next} 0; RPUSH list y");
            ask(client, &format!("MULTI; {moves}; HINCRBY expiring f 1; EXEC")).await;
        }
    };
    tokio::join!(backup, transfers);
    check(client, "FLUSHALL", "OK").await;
    assert_eq!(shoal(&cluster, &format!("restore {}", file.display())).await.code, Some(0));
    let units: Vec<i64> = redis::cmd("MGET").arg(&accounts).query_async(client).await.unwrap();
    assert_eq!(units.iter().sum::<i64>(), 0);
    let steps = ask(client, "LLEN list").await.parse::<u64>().unwrap() - 1;
    check(client, "KEYS step*; HGET expiring f; TTL expiring", &format!("[step{steps}]; {steps}; -1")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_backup_of_a_single_slot_database_is_one_instant() {
    backup_is_one_instant(3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn so_is_that_of_a_sole_owner() {
    backup_is_one_instant(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schedule_keeps_the_newest_backups_and_tells_their_age() {
    let (cluster, directory) = (TestCluster::start_with(1, for_edits).await, tempfile::tempdir().unwrap());
    let [other, oldest, older] =
        ["notes.rdb", "shoal-2001-01-01T00.00.00Z.rdb", "shoal-2001-09-09T01.46.40Z.rdb"];
    [other, oldest, older].iter().for_each(|name| fs::write(directory.path().join(name), "").unwrap());
    let names = || {
        let names =
            fs::read_dir(&directory).unwrap().map(|it| it.unwrap().file_name().into_string().unwrap());
        Vec::from_iter(std::collections::BTreeSet::from_iter(names))
    };
    let schedule = || {
        let mut command = child::shoal();
        command.arg("backup").arg(directory.path()).args(["--every", "1h", "--keep", "2", "--node"]);
        Process::start("schedule", command.arg(cluster.nodes[0].config.listen.grpc.to_string()))
    };
    let taken_at = || cluster.metric(0, "shoal_backup_taken_at_seconds");

    let in_vain = schedule();
    eventually("an empty cluster is refused", async || in_vain.stderr().contains("the cluster is empty"))
        .await;
    assert_eq!(names(), [other, oldest, older]);
    assert_eq!((taken_at(), cluster.metric(0, "shoal_backup_interval_seconds")), (1_000_000_000, 3_600));

    check(&mut cluster.connect(0).await, "SET k v", "OK").await;
    let mut running = schedule();
    eventually("the node is told of a new backup", async || taken_at() > 1_000_000_000).await;
    let kept = names();
    assert!(kept.len() == 3 && kept[..2] == [other, older], "{kept:?}");
    assert!(running.stdout().contains(&format!("{}: wrote 1 keys", kept[2])));
    running.signal("TERM");
    assert!(running.ended().await.success());
}

/// No schedule sees the loss happen, and the cluster has as many keys afterwards.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schedule_keeps_the_last_backup_before_a_loss_and_removes_abandoned_files() {
    let (cluster, directory) = (TestCluster::start_with(1, for_edits).await, tempfile::tempdir().unwrap());
    let (client, folder) = (&mut cluster.connect(0).await, directory.path().display());
    let write =
        |prefix: &str| format!("MSET{}", String::from_iter((0..200).map(|n| format!(" {prefix}{n} v"))));
    check(client, &write("old"), "OK").await;
    assert_eq!(
        shoal(&cluster, &format!("backup {folder}/shoal-2001-01-01T00.00.00Z.rdb")).await.code,
        Some(0)
    );
    check(client, &format!("FLUSHALL; {}", write("new")), "OK; OK").await;
    let [abandoned, in_use] = ["a", "b"].map(|name| directory.path().join(format!(".shoal-partial-{name}")));
    fs::write(&abandoned, "half").unwrap();
    let writer = File::create(&in_use).unwrap();
    writer.lock().unwrap();

    let command = || {
        let mut command = child::shoal();
        command.arg("backup").arg(directory.path()).args(["--every=1s", "--keep=1", "--node"]);
        command.arg(cluster.nodes[0].config.listen.grpc.to_string());
        command
    };
    let kept = format!("{folder}/shoal-2001-01-01T00.00.00Z-before-loss.rdb");
    let mut schedule = Process::start("schedule", &mut command());
    eventually("it tells of the loss", async || schedule.stderr().contains(&kept)).await;
    eventually("it has written", async || schedule.stdout().contains("wrote 200 keys")).await;
    schedule.kill();
    assert!(!abandoned.exists() && in_use.exists());

    let (_reader, stalled) = stalled_pipe();
    let mut schedule = Process::writing_to("schedule", &mut command(), stalled);
    for _ in 0..3 {
        let taken_at = || cluster.metric(0, "shoal_backup_taken_at_seconds");
        let before = taken_at();
        eventually("it goes on although nobody reads its output", async || taken_at() > before).await;
    }
    schedule.kill();
    let listed = shoal(&cluster, &format!("backup {folder} --list --json")).await.json();
    let files = Vec::from_iter(listed.as_array().unwrap().iter().map(|it| it["file"].as_str().unwrap()));
    // The kill may have come between a new file and the removal of the old one.
    assert!((2..=3).contains(&files.len()) && files[0] == kept, "{files:?}");
    assert!(!files[1..].iter().any(|file| file.contains("loss")), "{files:?}");
    assert_eq!(shoal(&cluster, &format!("restore {kept} --json")).await.json()["keys"], 200);
    check(client, "EXISTS old0 old199", "2").await;
}
