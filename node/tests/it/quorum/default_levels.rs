//! The default levels of users and databases, and what a level does to edits and transactions.

use crate::{
    protocols::databases::{ask, check},
    security::users::refused,
    support::{
        child::run,
        cluster::{TestCluster, connect_by, eventually, patient},
        raw::Raw,
        rest_client::{BYTES, send},
    },
};
use redis::aio::MultiplexedConnection;
use shoal_client::{CallOptions, Client, ClientConfig, Key, Value};

/// Runs the command `shoal`, and returns its exit code and what it has printed.
pub(crate) async fn shoal(cluster: &TestCluster, line: &str) -> (Option<i32>, String) {
    let node = cluster.nodes[0].config.listen.grpc.to_string();
    let said = run(&Vec::from_iter(line.split(' ').chain(["--node", &node])), b"").await;
    (said.code, [said.text(), &said.stderr].concat())
}

pub(crate) async fn set(cluster: &TestCluster, line: &str) {
    let (code, said) = shoal(cluster, line).await;
    assert!(
        code == Some(0) && said.contains(&format!("adopted by {0} of {0}", cluster.nodes.len())),
        "{line}: {said}"
    );
}

/// The level that `command` has met.
async fn reached(client: &mut MultiplexedConnection, command: &str) -> String {
    let told = ask(client, &format!("SHOAL.OUTCOME ON; {command}; SHOAL.OUTCOME OFF")).await;
    told.split_once("reached ").and_then(|(_, rest)| rest.split(' ').next()).expect(&told).into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_stronger_of_the_levels_of_user_and_key_applies_unless_the_client_names_one() {
    let cluster = TestCluster::start(3).await;
    check(&mut cluster.connect(0).await, "ACL SETUSER careful on >p ~* +@all", "OK").await;
    set(&cluster, "level set --user careful --read quorum --write quorum").await;
    set(&cluster, "level set --database 1 --read two --write linearizable --delete all").await;
    set(&cluster, "namespace set flag: --read one --write one").await;
    let connect = async |user: &str, database: u8| {
        connect_by(&format!("redis://{user}{}/{database}", cluster.resp(1))).await.unwrap()
    };
    for (user, database, command, level) in [
        ("", 0, "GET k", "ONE"),
        ("careful:p@", 0, "GET k", "QUORUM"),
        ("careful:p@", 0, "SET flag:k v", "QUORUM"),
        ("careful:p@", 0, "CL ONE SET k v", "ONE"),
        ("careful:p@", 0, "CL ONE; GET k", "ONE"),
        ("", 1, "GET k", "TWO"),
        ("", 1, "DEL k", "ALL"),
        ("", 1, "SET flag:k v", "ONE"),
        ("careful:p@", 1, "GET k", "QUORUM"),
        ("careful:p@", 1, "SET k v", "LINEARIZABLE"),
        // Levels stay with the number of their database.
        ("", 2, "SWAPDB 1 2; GET k", "ONE"),
        ("", 1, "GET k", "TWO"),
    ] {
        let mut client = connect(user, database).await;
        assert_eq!(reached(&mut client, command).await, level, "{user} in {database}: {command}");
    }

    let (code, said) = shoal(&cluster, "replicas 3").await;
    assert_eq!(code, Some(0), "{said}");
    let (code, said) = shoal(&cluster, "replicas 1").await;
    assert!(code != Some(0) && said.contains("TWO needs 2 owners"), "{said}");
    let listed = shoal(&cluster, "level list --json").await.1;
    assert!(listed.contains("careful") && listed.contains("LINEARIZABLE"), "{listed}");
    check(&mut cluster.connect(0).await, "ACL DELUSER careful", "1").await;
    set(&cluster, "level rm --database 1").await;
    assert_eq!(shoal(&cluster, "level list --json").await.1.trim(), "[]");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_levels_of_a_user_hold_in_every_protocol() {
    let mut cluster = TestCluster::start(3).await;
    let anybody = &mut cluster.connect(0).await;
    check(anybody, "ACL SETUSER careful on >p ~* +@all; CL ALL SET k v; CL ALL HSET h f v", "OK; OK; 1")
        .await;
    set(&cluster, "level set --user careful --read all --write all --delete all").await;
    cluster.stop_node(2).await;
    let listen = cluster.nodes[0].config.listen;
    let careful = &mut connect_by(&format!("redis://careful:p@{}/", listen.resp)).await.unwrap();
    eventually("ALL is out of reach", async || ask(careful, "GET k").await.contains("can be asked")).await;

    for command in
        ["EXISTS k", "HGET h f", "HGETALL h", "MGET k j", "SET j v", "MSET i v j v", "DEL j", "EXPIRE k 999"]
    {
        refused(careful, command, "ALL needs 3").await;
    }
    check(anybody, "GET k; SET j v", "v; OK").await;

    let token = ("authorization", "Bearer p");
    assert_eq!(send(listen.http, "GET", "/cache/k", &[], b"").await.status, 200);
    assert_eq!(send(listen.http, "GET", "/cache/k", &[token], b"").await.status, 503);
    assert_eq!(send(listen.http, "PUT", "/cache/j", &[token, BYTES], b"v").await.status, 503);

    let config = ClientConfig { token: Some("p".parse().unwrap()), ..patient() };
    let client = Client::connect(&[listen.grpc.to_string()], config).await.unwrap();
    let (key, options) = (Key::new("k").unwrap(), CallOptions::default());
    let read = client.get(key.clone(), &options).await.map(drop).unwrap_err();
    let written = client.set(key, Value::new("v").unwrap(), None, &options).await.map(drop).unwrap_err();
    assert!([&read, &written].iter().all(|error| error.to_string().contains("ALL")), "{read}, {written}");

    // The text protocol names a user only to a node that asks for one.
    check(anybody, "ACL SETUSER default >secret", "OK").await;
    let mut memcached = Raw::connect(listen.memcached.unwrap()).await;
    memcached.send(b"set auth 0 0 9\r\ncareful p\r\nget k\r\nset j 0 0 1\r\nv\r\n").await;
    assert_eq!(memcached.line().await, "STORED");
    for line in [memcached.line().await, memcached.line().await] {
        assert!(line.starts_with("SERVER_ERROR") && line.contains("ALL"), "{line}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edit_at_all_reaches_the_living_owners_and_tells_how_many() {
    let mut cluster =
        TestCluster::start_with(3, |config| config.request_timeout = std::time::Duration::from_secs(20))
            .await;
    let client = &mut cluster.connect(0).await;
    let version = |cluster: &TestCluster, node: usize, name: &str| {
        let (key, local) = (Key::new(name.to_owned()).unwrap(), cluster.node(node).local());
        let vnode = local.cluster.view().vnode_of(key.as_bytes()).unwrap();
        local.store.peek(vnode, &key, local.now()).map(|entry| entry.rank())
    };
    for round in 0..20 {
        for commands in
            ["CL ALL HSET k f v", "CL ALL EXPIRE k 999", "MULTI; CL ALL DEL k; CL ALL SET k v; EXEC"]
        {
            let key = format!("k{round}");
            ask(client, &commands.replace(" k", &format!(" {key}"))).await;
            let held = [0, 1, 2].map(|node| version(&cluster, node, &key));
            assert!(
                held[0].is_some_and(|it| it.ballot().is_some()) && held == [held[0]; 3],
                "{commands}: {held:?}"
            );
        }
    }

    let mut raw = Raw::connect(cluster.resp(0)).await;
    let mut told = async || {
        raw.send(b"HELLO 3\r\nSHOAL.OUTCOME ON\r\nCL ALL INCR n\r\nPING\r\n").await;
        let mut lines = Vec::new();
        while lines.last().is_none_or(|line| line != "+PONG") {
            lines.push(raw.line().await);
        }
        lines.retain(|line| !line.starts_with('$'));
        lines.join(" ")
    };
    let all = told().await;
    assert!(all.contains("reached ALL asked 3 answered 3") && all.ends_with(":1 +PONG"), "{all}");
    cluster.stop_node(2).await;
    let fewer = told().await;
    assert!(fewer.contains("reached QUORUM asked 3 answered 2") && fewer.contains("degraded"), "{fewer}");
    assert_eq!(cluster.metric(0, "shoal_degraded_edits_total"), 1);
    check(client, "SHOAL.OUTCOME ON; CL ALL INCR n", "OK; 3").await;
}
