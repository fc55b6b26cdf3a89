//! The default levels of edits and misses, on real sockets. The simulation judges them under faults.

use crate::{
    protocols::databases::{ask, check},
    quorum::default_levels::{set, shoal},
    support::cluster::{TestCluster, connect_by, eventually, for_edits},
};
use futures::future::join_all;
use redis::aio::MultiplexedConnection;
use std::time::Duration;

fn in_place(cluster: &TestCluster) -> u64 {
    (0..cluster.nodes.len()).map(|node| cluster.metric(node, "shoal_atomic_in_place_total")).sum()
}

async fn runs_in_place(cluster: &TestCluster, client: &mut MultiplexedConnection, commands: &str) -> bool {
    let (before, replies) = (in_place(cluster), ask(client, commands).await);
    assert!(!replies.contains("ERR"), "{commands}: {replies}");
    in_place(cluster) > before
}

/// A leader needs a moment for its lease, and may lose it on a busy machine.
async fn await_in_place(cluster: &TestCluster, client: &mut MultiplexedConnection, commands: &str) {
    eventually(&format!("{commands} runs in place"), async || runs_in_place(cluster, client, commands).await)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_those_who_ask_edit_at_one() {
    let cluster = TestCluster::start_with(3, for_edits).await;
    check(
        &mut cluster.connect(0).await,
        "ACL SETUSER quick on >p ~* +@all; ACL SETUSER careful on >p ~* +@all",
        "OK; OK",
    )
    .await;
    for line in [
        "level set --database 1 --async",
        "level set --user quick --edit one",
        "level set --user careful --edit quorum",
        "namespace set views: --edit one",
        "namespace set views:paid: --edit quorum",
    ] {
        set(&cluster, line).await;
    }
    assert_eq!(shoal(&cluster, "database set 2 --single-slot").await.0, Some(0));
    set(&cluster, "level set --database 2 --async").await;
    set(&cluster, "namespace set login: --write quorum --delete quorum").await;
    for (user, database, commands, is_at_one) in [
        ("", 1, "INCR {k}", true),
        ("", 1, "SET {k}lock v NX; DEL {k}lock", true),
        ("", 1, "MULTI; INCR {k}; SADD {k}set a; EXEC", true),
        ("", 1, "EVAL return(redis.call('INCR',KEYS[1])) 1 {k}", true),
        ("", 1, "CL QUORUM RPUSH {k}list a; BLPOP {k}list 0", true),
        ("", 2, "MSET a 1 b 2", true),
        ("", 0, "INCR views:{k}", true),
        ("quick:p@", 0, "INCR {k}", true),
        ("", 0, "INCR {k}", false),
        ("", 0, "CL ONE INCR {k}", false),
        ("", 0, "INCR views:paid:{k}", false),
        ("", 0, "MULTI; INCR views:{k}; INCR {k}; EXEC", false),
        ("quick:p@", 0, "INCR views:paid:{k}", false),
        ("careful:p@", 1, "INCR {k}", false),
        ("", 1, "CL QUORUM INCR {k}", false),
        ("", 1, "CL QUORUM; MULTI; INCR {k}; EXEC; RPUSH {k}list a; BLPOP {k}list 0", false),
        ("", 1, "SHOAL.LOCK {k}lock 1", false),
        ("", 1, "MULTI; SHOAL.LOCK {k}lock 1; EXEC", false),
        ("", 2, "CL LINEARIZABLE GET a", false),
        ("", 2, "MSET a 1 login:1 2", false),
        ("", 2, "DEL a login:1", false),
        ("", 2, "EVAL return(redis.call('INCR','views:paid:1')) 1 a", false),
        ("", 0, "EVAL return(redis.call('INCR','{k}')) 1 views:{k}", false),
        ("quick:p@", 0, "EVAL return(redis.call('INCR','{k}other')) 1 {k}", true),
    ] {
        for node in 0..3 {
            let client =
                &mut connect_by(&format!("redis://{user}{}/{database}", cluster.resp(node))).await.unwrap();
            match is_at_one {
                true => await_in_place(&cluster, client, commands).await,
                false => assert!(
                    !runs_in_place(&cluster, client, commands).await,
                    "{user} in {database}: {commands}"
                ),
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mixed_pipeline_keeps_the_order_of_each_key_through_every_node() {
    let cluster = TestCluster::start_with(4, |config| {
        for_edits(config);
        // A read at ONE is sure to see the edit before it only while no owner is slow.
        config.read_patience = Duration::from_secs(5);
    })
    .await;
    set(&cluster, "level set --database 0 --async").await;
    await_in_place(&cluster, &mut cluster.connect(0).await, "INCR warm").await;
    let work = async |node: usize| {
        let client = &mut cluster.connect(node).await;
        for turn in 0..10 {
            let commands = "SET a# 5; HSET h# f 1; INCR a#; EXPIRE h# 999; GET a#; HINCRBY h# f 2; DEL a#; SET b# x; DEL b#; \
                            SET a# 1 NX; DEL b#; HGET h# f; EXPIRE b# 9; PERSIST h#; GET b#; KEYS a#";
            let replies = "OK; 1; 6; 1; 6; 3; 1; OK; 1; OK; 0; 3; 0; 1; nil; [a#]";
            let [commands, replies] =
                [commands, replies].map(|it| it.replace('#', &format!("{node}.{turn}")));
            check(client, &commands, &replies).await;
            ask(client, "INCR shared; INCR other; INCR shared").await;
        }
    };
    join_all((0..4).map(work)).await;
    check(&mut cluster.connect(3).await, "CL QUORUM MGET shared other", "[80 40]").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_owner_gets_the_expiries_that_a_pipeline_renews() {
    let cluster = TestCluster::start_with(3, for_edits).await;
    set(&cluster, "level set --database 0 --async").await;
    let each = |text: &str| Vec::from_iter((0..12).map(|key| text.replace('#', &key.to_string()))).join("; ");
    let client = &mut cluster.connect(0).await;
    check(client, &each("SET s# v#"), &each("OK")).await;
    for at in [4_000_000_002_u32, 4_000_000_003, 4_000_000_001] {
        check(client, &each(&format!("EXPIREAT s# {at}")), &each("1")).await;
    }
    for node in 0..3 {
        let client = &mut cluster.connect(node).await;
        eventually("the last expiry stands", async || {
            ask(client, &each("EXPIRETIME s#; GET s#")).await == each("4000000001; v#")
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scripts_of_any_length_edit_their_undeclared_keys_once() {
    let cluster = TestCluster::start_with(3, for_edits).await;
    set(&cluster, "level set --database 0 --async").await;
    await_in_place(&cluster, &mut cluster.connect(0).await, "INCR {q}warm").await;
    let mut runs = 0;
    for padding in [0, 20_000] {
        let script = "return{redis.call('INCR',KEYS[1]),redis.call('RPUSH','{q}list','x')}";
        let eval = format!("EVAL {script}--{} 1 {{q}}count", "x".repeat(padding));
        for node in (0..3).cycle().take(9) {
            runs += 1;
            check(&mut cluster.connect(node).await, &eval, &format!("[{runs} {runs}]")).await;
        }
    }
    check(&mut cluster.connect(0).await, "CL ALL LLEN {q}list", &runs.to_string()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_miss_at_one_asks_no_second_owner() {
    let cluster = TestCluster::start_with(3, for_edits).await;
    set(&cluster, "namespace set page: --miss one").await;
    let client = &mut cluster.connect(0).await;
    for (command, asked) in
        [("GET page:1", "asked 1"), ("GET other", "asked 2"), ("CL QUORUM GET page:1", "asked 2")]
    {
        eventually(command, async || {
            ask(client, &format!("SHOAL.OUTCOME ON; {command}")).await.contains(asked)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_keeps_the_levels_and_a_refused_command_changes_none() {
    let (cluster, folder) = (TestCluster::start_with(1, for_edits).await, tempfile::tempdir().unwrap());
    let listed = async || {
        [shoal(&cluster, "level list --json").await.1, shoal(&cluster, "namespace list --json").await.1]
    };
    let none = listed().await;
    set(&cluster, "level set --database 3 --async --miss quorum").await;
    set(&cluster, "namespace set a=b: --edit one").await;
    let all = listed().await;
    assert!(all[0].contains("QUORUM") && all.iter().all(|it| it.contains("edit")), "{all:?}");
    for (line, cause) in
        [("--edit all", "expected one or quorum"), ("--edit quorum --read three", "needs 3 owners")]
    {
        let (code, said) = shoal(&cluster, &format!("level set --database 3 {line}")).await;
        assert!(code != Some(0) && said.contains(cause), "{said}");
    }
    let file = folder.path().join("backup.rdb");
    assert_eq!(shoal(&cluster, &format!("backup {}", file.display())).await.0, Some(0));
    set(&cluster, "level rm --database 3").await;
    set(&cluster, "namespace rm a=b:").await;
    assert_eq!(listed().await, none);
    assert_eq!(shoal(&cluster, &format!("restore {}", file.display())).await.0, Some(0));
    assert_eq!(listed().await, all);
}
