//! Single-slot databases, on real clusters.

use crate::{
    atomic::undeclared_keys::eval,
    protocols::databases::{ask, check},
    security::users::refused,
    support::{
        child::{Said, run},
        cluster::{TestCluster, eventually, for_edits},
        raw::http_get,
    },
};
use futures::future::join_all;
use shoal_proto::types::Database;
use std::collections::BTreeSet;

/// A cluster that is founded with these single-slot databases.
pub(crate) async fn start(nodes: usize, databases: &[u8]) -> TestCluster {
    let mut cluster = TestCluster::prepare(nodes, for_edits);
    for node in 0..nodes {
        let databases = databases.iter().filter_map(|number| Database::new(*number));
        cluster.nodes[node].options.single_slot_databases = databases.collect();
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    cluster
}

impl TestCluster {
    /// Runs a command of `shoal` against the first node.
    pub(crate) async fn shoal(&self, line: &str) -> Said {
        run(&Vec::from_iter(format!("{line} --node {}", self.nodes[0].config.listen.grpc).split(' ')), b"")
            .await
    }

    /// The place of the node that leads `database`.
    async fn leader_of(&self, database: u8) -> usize {
        let all = self.info(0).single_slot_databases().await;
        let leader = &all.iter().find(|it| it.database.number() == database).unwrap().owners[0];
        self.nodes.iter().position(|node| node.config.node_id == *leader).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_database_is_set_listed_and_unset() {
    let cluster = start(3, &[]).await;
    let client = &mut cluster.connect(1).await;
    refused(client, "MSETNX a 1 b 2", "shoal database set N --single-slot").await;
    check(client, "CL QUORUM SET a 1", "OK").await;
    assert!(cluster.shoal("database set 0 --single-slot").await.stderr.contains("database 0 has keys"));
    check(client, "DEL a", "1").await;
    for database in [0, 4, 9, 9] {
        let said = cluster.shoal(&format!("database set {database} --single-slot")).await;
        assert_eq!(said.code, Some(0), "{}", said.stderr);
    }
    check(
        client,
        "MSETNX a 1 b 2; RENAME a c; SWAPDB 0 4; KEYS *; SWAPDB 4 0; KEYS *",
        "1; OK; OK; []; OK; [b c]",
    )
    .await;
    refused(client, "SWAPDB 0 1", "only with another one").await;

    let listed = cluster.shoal("database list --json").await.json();
    let column = |name: &str| Vec::from_iter(listed.as_array().unwrap().iter().map(|it| it[name].clone()));
    assert_eq!(
        (column("database"), column("keys")),
        ([0, 4, 9].map(Into::into).into(), [2, 0, 0].map(Into::into).into())
    );
    assert_eq!(BTreeSet::from_iter(column("owners").iter().map(|owners| owners[0].to_string())).len(), 3);
    assert_eq!(cluster.shoal("status --json").await.json()["single_slot_databases"], listed);
    let page: serde_json::Value =
        serde_json::from_str(&http_get(cluster.http(2), "/cluster.json").await.1).unwrap();
    assert_eq!(page["single_slot_databases"], listed);

    assert!(cluster.shoal("database unset 0").await.stderr.contains("database 0 has keys"));
    check(client, "FLUSHDB; DBSIZE", "OK; 0").await;
    assert_eq!(cluster.shoal("database unset 0").await.code, Some(0));
    refused(client, "MSETNX a 1 b 2", "same slot").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_are_atomic_and_in_order_through_any_node() {
    let cluster = &start(5, &[0]).await;
    check(&mut cluster.connect(0).await, "MSET a 0 b 0", "OK").await;
    let work = |node: usize| async move {
        let client = &mut cluster.connect(node).await;
        for turn in 0..10 {
            let value = 10 * node + turn;
            let replies =
                ask(client, &format!("MSET a {value} b {value}; RPUSH log {value}; MGET a b")).await;
            let (a, b) = replies.split_once('[').unwrap().1.trim_end_matches(']').split_once(' ').unwrap();
            assert_eq!(a, b);
        }
    };
    join_all((0..5).map(work)).await;
    let mut clients = join_all((0..5).map(|node| cluster.connect(node))).await;
    for turn in 0..10 {
        check(&mut clients[turn % 5], &format!("SET k {turn} EX 999"), "OK").await;
        check(&mut clients[(turn + 1) % 5], "GET k; DBSIZE; LLEN log", &format!("{turn}; 4; 50")).await;
        assert_eq!(
            http_get(cluster.http((turn + 2) % 5), "/cache/k").await.1,
            format!(r#"{{"value":"{turn}"}}"#)
        );
    }
    let client = &mut clients[0];
    check(
        client,
        "WATCH a log; MULTI; LMOVE log done LEFT LEFT; DEL a b; KEYS *",
        "OK; OK; QUEUED; QUEUED; QUEUED",
    )
    .await;
    assert!(ask(client, "EXEC").await.ends_with(" 2 [done k log]]"));
    assert_eq!(cluster.shoal("scan").await.text().lines().count(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_owner_that_no_round_needs_gets_every_edit() {
    let cluster = start(3, &[0]).await;
    for node in 0..3 {
        let client = &mut cluster.connect(node).await;
        check(client, &format!("INCR a{node}; MSET b{node} 1 c{node} 1"), "1; OK").await;
        check(client, "WAIT 2 0", "2").await;
        assert_eq!([0, 1, 2].map(|owner| cluster.held(owner).len()), [3 * (node + 1); 3]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scripts_list_the_keys_of_their_database() {
    let cluster = start(3, &[2]).await;
    let client = &mut cluster.connect(0).await;
    let keys =
        eval("redis.call('SET', 'new', 1) redis.call('DEL', 'k:1') return redis.call('KEYS', ARGV[1])", "0");
    refused(client, &eval("return redis.call('KEYS', '*')", "0"), "--single-slot").await;
    let fill = eval("for i = 1, 1010 do redis.call('SET', 'k:' .. i, i) end", "0");
    check(client, &format!("SET k:0 elsewhere; SELECT 2; {fill}; DBSIZE"), "OK; OK; nil; 1010").await;
    let drawn = ask(client, &["RANDOMKEY"; 8].join("; ")).await;
    assert!(BTreeSet::from_iter(drawn.split("; ")).len() > 1, "{drawn}");
    check(client, &format!("{keys} [kn]?[1w2]"), "[k:2 new]").await;
    let sweep = "local cursor, count = 0, 0 repeat
        local page = redis.call('SCAN', cursor, 'MATCH', 'k:*', 'COUNT', 100) cursor = tonumber(page[1])
        for _, key in ipairs(page[2]) do count = count + redis.call('DEL', key) end until cursor == 0 return count";
    check(client, &format!("{}; SCAN 0 COUNT 4000", eval(sweep, "0")), "1009; [0 [new]]").await;
    check(client, "SET own 1; ACL SETUSER u on >p ~own +@all; AUTH u p; KEYS *", "OK; OK; OK; [own]").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_whose_answers_exceed_one_operation_runs_in_order() {
    let cluster = start(3, &[0]).await;
    let client = &mut cluster.connect(0).await;
    check(client, "SETRANGE long 3000000 x", "3000001").await;
    let replies = ask(client, &["INCR n; GET long"; 4].join("; ")).await;
    let replies = Vec::from_iter(replies.split("; ").map(|reply| reply.trim_start_matches('\0')));
    assert_eq!(replies, ["1", "x", "2", "x", "3", "x", "4", "x"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_outlives_the_death_of_each_node_and_comes_back_from_a_backup() {
    let mut cluster = start(3, &[3]).await;
    let leader = cluster.leader_of(3).await;
    let add = eval("local id = redis.call('INCR', 'id') redis.call('SET', 'job:' .. id, id) return id", "0");
    for (turn, dead) in (0..3).map(|turn| (turn + 1, (leader + turn) % 3)) {
        cluster.kill_node(dead).await;
        let client = &mut cluster.connect((dead + 1) % 3).await;
        check(client, &format!("SELECT 3; {add}"), &format!("OK; {turn}")).await;
        cluster.start_node(dead).await;
        // The node that has returned may lead before it has all keys.
        eventually("it is rebuilt", async || {
            check(client, "DBSIZE", &(turn + 1).to_string()).await;
            cluster.info(dead).is_ready()
        })
        .await;
        cluster.wait_known().await;
    }
    let (folder, other) = (tempfile::tempdir().unwrap(), start(1, &[]).await);
    let file = folder.path().join("backup.rdb");
    let library = "#!lua\tname=l\nredis.register_function('f',function()return(redis.call('KEYS','*'))end)";
    check(&mut cluster.connect(0).await, &format!("FUNCTION LOAD {library}"), "l").await;
    for (cluster, command) in [(&cluster, "backup"), (&other, "restore")] {
        let said = cluster.shoal(&format!("{command} {}", file.display())).await;
        assert_eq!(said.code, Some(0), "{}", said.stderr);
        let client = &mut cluster.connect(0).await;
        eventually("the leader has all keys", async || {
            ask(client, "SELECT 3; FCALL f 0").await == "OK; [id job:1 job:2 job:3]"
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_commands_may_exceed_one_operation() {
    let cluster = start(3, &[1]).await;
    let client = &mut cluster.connect(0).await;
    let (keys, value) = ("k0 k1 k2 k3 k4", "v".repeat(2 << 20));
    check(client, "SELECT 1", "OK").await;
    for (key, len) in keys.split(' ').zip(1..) {
        check(client, &format!("SET {key} {value}; RPUSH list {value}"), &format!("OK; {len}")).await;
    }
    let values = format!("[{}]", [value.as_str(); 5].join(" "));
    assert!(ask(client, &format!("MGET {keys}")).await == values);
    assert!(ask(client, "INCR n; LRANGE list 0 -1; INCR n").await == format!("1; {values}; 2"));
    check(client, &format!("EXISTS {keys} missing; DEL {keys} missing; EXISTS {keys}"), "5; 5; 0").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_move_and_are_copied_between_databases_of_any_kind() {
    let cluster = start(3, &[1, 2]).await;
    let client = &mut cluster.connect(0).await;
    for (lines, expected) in [
        (
            "SELECT 1; SET s v EXAT 4000000000; RPUSH l a b; MOVE s 2; MOVE s 2; EXISTS s",
            "OK; OK; 2; 1; 0; 0",
        ),
        ("COPY l l DB 0; COPY l s DB 2; COPY l m DB 2; MOVE l 0; LLEN l", "1; 0; 1; 0; 2"),
        ("SELECT 2; GET s; EXPIRETIME s; LRANGE m 0 -1; MOVE m 0", "OK; v; 4000000000; [a b]; 1"),
        ("SELECT 0; CL QUORUM LLEN m; MOVE m 1; COPY l other; CL QUORUM LLEN other", "OK; 2; 1; 1; 2"),
    ] {
        check(client, lines, expected).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_of_a_large_database_are_listed_beside_its_rounds() {
    let cluster = start(1, &[0]).await;
    let client = &mut cluster.connect(0).await;
    for part in 0..11 {
        let pairs = String::from_iter((0..10_000).map(|key| format!(" {part}:{key} v")));
        check(client, &format!("CL ONE MSET{pairs}"), "OK").await;
    }
    check(
        client,
        "KEYS 7:999?; KEYS none*",
        &format!("[{}]; []", Vec::from_iter((9990..10_000).map(|key| format!("7:{key}"))).join(" ")),
    )
    .await;
}
