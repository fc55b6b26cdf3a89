//! Files come and go through pipes, and a part of an append-only log never passes for the whole.

use super::{Redis, arguments, ask, cluster, contents, run, shoal};
use crate::{
    cli::rdb::file,
    protocols::redis_tools::find,
    support::{
        child::{self, Process},
        cluster::eventually,
    },
};
use std::{fs, process::Command};
use tempfile::tempdir;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_goes_through_a_pipe_and_reports_beside_it() {
    let ((old, from), (new, to)) = tokio::join!(cluster(1), cluster(1));
    run(&from, "SET k v EX 3000; RPUSH list a b").await;
    let backup = shoal(&old, "backup -", 0).await;
    assert!(backup.stderr.contains(r#"{"keys":2,"#), "{}", backup.stderr);
    assert!(shoal(&old, "export -", 0).await.stdout.starts_with(b"REDIS0009"));

    let restore = async |input| {
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"cat | "$@""#, "sh"]).arg(child::shoal().get_program());
        Process::fed("restore", shell.args(arguments(&new, "restore -")), input).ended().await.code()
    };
    assert_eq!(restore(&backup.stdout[..backup.stdout.len() - 1]).await, Some(2));
    assert_eq!(ask::<u32>(&to, "DBSIZE").await, 0);
    assert_eq!(restore(&backup.stdout).await, Some(0));
    assert_eq!(contents(&to, 1).await, contents(&from, 1).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis or Valkey"]
async fn the_output_of_redis_cli_imports() {
    let (cli, redis) = (find("redis-cli"), Redis::start("--repl-diskless-sync yes").await);
    run(&redis.client, "SET k v").await;
    let (port, (cluster, target)) = (redis.address.port().to_string(), cluster(1).await);
    let mut tool = Process::start(
        "redis-cli",
        Command::new(cli).current_dir(&redis.folder).args(["-p", &port, "--rdb", "-"]),
    );
    assert!(tool.ended().await.success(), "{}", tool.stderr());
    // Before 6.2.5, it takes the dash for the name of a file.
    let output = fs::read(redis.folder.path().join("-")).unwrap_or_else(|_| tool.stdout_bytes());
    let said = child::run(&arguments(&cluster, "import -"), &output).await;
    assert_eq!(said.code, Some(0), "{}", said.stderr);
    assert_eq!(ask::<String>(&target, "GET k").await, "v");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis or Valkey"]
async fn no_file_of_a_real_append_only_log_imports_as_complete() {
    let redis = Redis::start("--appendfsync always").await;
    run(&redis.client, "SET k old; CONFIG SET appendonly yes").await;
    let is_rewritten = async || redis.statistic("aof_rewrite_in_progress").await == 0;
    eventually("the log has its base", is_rewritten).await;
    run(&redis.client, "SET k new").await;
    let (cluster, _) = cluster(1).await;
    let (mut paths, mut seen) = (vec![redis.folder.path().to_owned()], 0);
    while let Some(path) = paths.pop() {
        paths.extend(fs::read_dir(&path).into_iter().flatten().map(|entry| entry.unwrap().path()));
        let code = if path.extension().is_some_and(|it| it == "rdb") { 1 } else { 2 };
        let said = shoal(&cluster, &format!("import {}", path.display()), code).await;
        let said = format!("{}{}", said.text(), said.stderr);
        assert!(said.contains("append-only log") && said.contains("BGSAVE"), "{}: {said}", path.display());
        seen += 1;
    }
    assert!(seen >= 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_base_of_a_log_is_known_by_its_mark_or_by_its_name() {
    let ((cluster, _), folder) = (cluster(1).await, tempdir().unwrap());
    for (name, field, code) in [
        ("dump.rdb", &b"\xfa\x08aof-base\xc0\0"[..], 0),
        ("dump.rdb", b"\xfa\x08aof-base\xc0\x01", 1),
        ("dump.rdb", b"\xfa\x0caof-preamble\xc0\x01", 1),
        ("appendonly.aof.2.base.rdb", b"", 1),
    ] {
        let path = folder.path().join(name);
        fs::write(&path, file("REDIS0009", &[field, b"\0\x01k\x01v"].concat())).unwrap();
        assert_eq!(shoal(&cluster, &format!("import {}", path.display()), code).await.json()["keys"], 1);
    }
}
