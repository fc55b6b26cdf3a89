//! An import does its source no harm, outlives its troubles, and names what it lacks before the source forks.

use super::{Redis, arguments, ask, cluster, import, run, send, shoal};
use crate::{
    protocols::redis_tools::find,
    support::{
        child::{self, Process},
        cluster::{TestCluster, eventually},
        ports::free_addresses,
    },
};
use std::{fs, process::Command};
use tempfile::tempdir;
use tokio::net::TcpStream;

/// The rules that the manual gives for the source's user.
pub(super) fn documented_rules() -> &'static str {
    let manual = include_str!("../../../../../docs/operate/MIGRATION.md");
    manual.split('`').find(|part| part.contains("+psync")).unwrap()
}

pub(super) async fn following(cluster: &TestCluster, url: &str) -> Process {
    let import = import(cluster, url);
    eventually("it follows", async || import.stderr().contains("following")).await;
    import
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis or Valkey"]
async fn failover_promotes_the_real_replica_and_the_import_goes_on() {
    let primary = Redis::start("").await;
    let (cluster, target) = cluster(1).await;
    // Redis takes the first of its replicas that has caught up.
    let mut import = following(&cluster, &primary.url()).await;
    let replica = Redis::start(&format!("--replicaof 127.0.0.1 {}", primary.address.port())).await;
    run(&primary.client, "SET k before").await;
    assert_eq!(ask::<u32>(&primary.client, "WAIT 2 55000").await, 2);

    run(&primary.client, "FAILOVER").await;
    eventually("the replica takes writes", async || {
        send::<()>(&replica.client, "SET k after", b"").await.is_ok()
    })
    .await;
    eventually("the write arrives", async || ask::<String>(&target, "GET k").await == "after").await;
    import.signal("INT");
    assert_eq!(import.ended().await.code(), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis or Valkey"]
async fn neither_failover_nor_shutdown_waits_for_an_import_that_is_the_only_replica() {
    let mut redis = Redis::start("--min-replicas-to-write 1").await;
    let (cluster, target) = cluster(1).await;
    let import = following(&cluster, &redis.url()).await;
    assert!(import.stderr().contains("counts the import towards min-replicas-to-write"));
    run(&redis.client, "CONFIG SET min-replicas-to-write 0").await;
    redis.wait("writes").await;

    run(&redis.client, "FAILOVER").await;
    eventually("it aborts the failover", async || import.stderr().contains("aborted it")).await;
    assert_eq!(ask::<u32>(&redis.client, "INCR writes").await, 2);

    // Redis 6 waits for no replica, and so may lose its last writes.
    if send::<()>(&redis.client, "CONFIG SET shutdown-timeout 3600", b"").await.is_err() {
        assert_eq!(ask::<u32>(&redis.client, "WAIT 1 55000").await, 1);
    }
    redis.process.signal("TERM");
    assert!(redis.process.ended().await.success());
    assert_eq!(ask::<u32>(&target, "GET writes").await, 2);
}

/// The offset of a source that has never had a replica is 0, like that of a replica that has acknowledged nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis or Valkey"]
async fn failover_passes_over_an_import_that_waits_for_its_snapshot() {
    let redis = Redis::start("--repl-diskless-sync yes --repl-diskless-sync-delay 3600").await;
    let (cluster, _) = cluster(1).await;
    let import = import(&cluster, &redis.url());
    eventually("it is a replica", async || redis.statistic("connected_slaves").await == 1).await;
    run(&redis.client, "FAILOVER").await;
    eventually("it aborts the failover", async || import.stderr().contains("aborted it")).await;
    run(&redis.client, "SET k v").await;
    assert_eq!(redis.statistic("connected_slaves").await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis or Valkey"]
async fn an_import_copies_keys_while_its_source_is_out_of_memory_or_connections() {
    let redis = Redis::start("").await;
    let (source, (cluster, target)) = (&redis.client, cluster(1).await);
    run(source, &format!("ACL SETUSER mover on >secret {}", documented_rules())).await;
    run(source, "RPUSH a 1 2 3; CONFIG SET maxmemory 1").await;
    assert!(send::<()>(source, "SET k v", b"").await.is_err());
    let mut import = following(&cluster, &format!("redis://mover:secret@{}", redis.address)).await;
    run(source, "RENAME a b; LPOP b").await;
    assert_eq!(ask::<u32>(source, "WAIT 1 55000").await, 1);
    assert_eq!(ask::<Vec<u32>>(&target, "LRANGE b 0 -1").await, [2, 3]);

    run(source, "CONFIG SET maxclients 1; CLIENT KILL USER mover; RENAME b c").await;
    eventually("it has been turned away twice", async || redis.statistic("rejected_connections").await >= 2)
        .await;
    run(source, "CONFIG SET maxclients 100").await;
    import.signal("INT");
    assert_eq!(import.ended().await.code(), Some(0));
    assert_eq!(ask::<Vec<String>>(&target, "KEYS *").await, ["c"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis or Valkey"]
async fn an_import_names_what_it_lacks_before_the_source_forks() {
    let redis = Redis::start("").await;
    let (source, (cluster, target)) = (&redis.client, cluster(1).await);
    let line = format!("import redis://mover:secret@{}", redis.address);
    let allow = async |rules| {
        run(source, &format!("ACL SETUSER mover reset on >secret {} {rules}", documented_rules())).await;
    };
    for (rules, cause) in [
        ("-select", "'select'"),
        ("-role", "'role'"),
        ("-dump", "'dump'"),
        ("-multi", "'multi'"),
        ("-command", "'command"),
        ("resetkeys ~app:*", documented_rules()),
        ("-psync", "import its RDB file"),
    ] {
        allow(rules).await;
        let said = shoal(&cluster, &line, 2).await.stderr;
        assert!(said.contains(cause), "{rules}: {said}");
    }
    allow("+ping").await;
    let mut cramped =
        Process::start("import", child::shoal().args(arguments(&cluster, &line)).env("TMPDIR", "/dev/null"));
    assert_eq!(cramped.ended().await.code(), Some(2));
    assert!(cramped.stderr().contains("TMPDIR"), "{}", cramped.stderr());

    let said = shoal(&cluster, &format!("import redis://:secret@{}", redis.address), 2).await.stderr;
    assert!(said.contains("it has no password"), "{said}");
    run(source, "CONFIG SET maxclients 1").await;
    let said = shoal(&cluster, &line, 2).await.stderr;
    assert!(said.contains("max number of clients"), "{said}");

    run(source, "CONFIG SET maxclients 100").await;
    run(&target, "ACL SETUSER default -set").await;
    let said = shoal(&cluster, &line, 2).await.stderr;
    assert!(said.contains("the cluster refuses writes"), "{said}");
    assert_eq!(redis.statistic("sync_full").await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis or Valkey"]
async fn an_import_from_a_sentinel_names_the_primary() {
    let (server, primary) = (find("redis-server"), Redis::start("").await);
    let (folder, address) = (tempdir().unwrap(), free_addresses().resp);
    let (own, watched) = (address.port(), primary.address.port());
    let settings = format!("bind 127.0.0.1\nport {own}\nsentinel monitor shop 127.0.0.1 {watched} 1\n");
    fs::write(folder.path().join("conf"), settings).unwrap();
    let _sentinel =
        Process::start("sentinel", Command::new(server).current_dir(&folder).args(["conf", "--sentinel"]));
    eventually("it listens", async || TcpStream::connect(address).await.is_ok()).await;
    let said = shoal(&cluster(1).await.0, &format!("import redis://{address}"), 2).await.stderr;
    assert!(said.contains(&format!("it is a Sentinel: import from its primary {}", primary.url())), "{said}");
}
