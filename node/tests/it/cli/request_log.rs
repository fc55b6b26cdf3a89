//! What `SLOWLOG`, `MONITOR`, `shoal top` and errors tell of the requests of all four protocols.

use crate::{
    members::processes::serve,
    support::{
        child::{Process, run},
        cluster::{TestCluster, ask, connect, connect_by, eventually, for_edits},
        ports::free_addresses,
        raw::{Raw, http_get},
        rest_client::send,
    },
};
use serde_json::Value;
use shoal_node::config::ListenAddresses;
use shoal_proto::wire::kv::v1::{BatchGetRequest, GetRequest, kv_client::KvClient};
use std::{collections::BTreeMap, time::Duration};

/// Each way to read, and its protocol.
const WAYS: [(&str, &str); 7] = [
    ("resp", "resp"),
    ("rest", "rest"),
    ("rest-many", "rest"),
    ("memcached", "memcached"),
    ("unary", "grpc"),
    ("batch", "grpc"),
    ("pipeline", "grpc"),
];

/// Reads the key that is named after the `way`, and returns the answer as text.
async fn read(node: ListenAddresses, way: &'static str) -> String {
    let grpc = async || KvClient::connect(format!("http://{}", node.grpc)).await.unwrap();
    match way {
        "resp" => Raw::connect(node.resp).await.ask(&[b"GET", b"resp"]).await,
        "rest" => http_get(node.http, "/cache/rest").await.1,
        "rest-many" => http_get(node.http, "/cache?keys=rest-many").await.1,
        "memcached" => {
            let mut client = Raw::connect(node.memcached.unwrap()).await;
            client.send(b"get memcached\r\n").await;
            client.line().await
        }
        "unary" => {
            format!("{:?}", grpc().await.get(GetRequest { key: way.into(), ..Default::default() }).await)
        }
        "batch" => format!(
            "{:?}",
            grpc().await.batch_get(BatchGetRequest { keys: vec![way.into()], ..Default::default() }).await
        ),
        _ => run(&["get", way, "--node", &node.grpc.to_string()], b"").await.stderr,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_protocol_is_monitored_and_logged_with_the_owner_that_it_lacks() {
    let (listen, directory) = ([(); 3].map(|()| free_addresses()), tempfile::tempdir().unwrap());
    let mut running = [0, 1, 2].map(|i| {
        let mut command = serve(&listen, listen[i], &directory.path().join(i.to_string()));
        command.args([
            "--vnodes=16",
            "--read-consistency=ALL",
            &format!("--memcached={}", listen[i].memcached.unwrap()),
        ]);
        Process::start(format!("node {i}"), &mut command)
    });
    let (node, third) = (listen[0], listen[2].gossip.to_string());
    let all_answer = async || {
        eventually("all owners answer", async || http_get(node.http, "/cache/k").await.0 == 404).await
    };
    all_answer().await;
    let (operator, mut monitor) = (connect(node.resp).await, Raw::connect(node.resp).await);
    assert_eq!(monitor.ask(&[b"MONITOR"]).await, "+OK");
    for (way, _) in WAYS {
        read(node, way).await;
        let line = monitor.line().await;
        assert!(line.contains(" [0 127.0.0.1:") && line.ends_with(&format!(r#"] "GET" "{way}""#)), "{line}");
    }
    drop(monitor);

    let details =
        async |client| ask::<Vec<BTreeMap<String, String>>>(client, "SLOWLOG GET -1 DETAILS").await.unwrap();
    let all_are_logged = async || {
        let entries = details(&operator).await;
        WAYS.iter().all(|(way, protocol)| {
            entries.iter().any(|it| {
                ["command", "key", "protocol", "level", "user", "waited_for"].map(|field| &*it[field])
                    == ["GET", way, protocol, "ALL", "default", &third]
                    && it["address"].starts_with("127.0.0.1:")
                    && it["error"].starts_with("ALL needs 3")
            })
        })
    };
    let read_all = async || {
        ask::<()>(&operator, "SLOWLOG RESET").await.unwrap();
        futures::future::join_all(WAYS.map(|(way, _)| read(node, way))).await
    };
    // On a busy machine, a read may come after the node has given the frozen owner up.
    eventually("all have waited for the frozen owner", async || {
        all_answer().await;
        running[2].signal("STOP");
        read_all().await;
        running[2].signal("CONT");
        let slow: Vec<(u64, u64, u64, Vec<String>, String, String)> =
            ask(&operator, "SLOWLOG GET -1").await.unwrap();
        WAYS.iter().all(|(way, _)| slow.iter().any(|entry| entry.3 == ["GET", way])) && all_are_logged().await
    })
    .await;

    eventually("there is a user", async || {
        ask::<()>(&operator, "ACL SETUSER few on >secret ~rest +@all").await.is_ok()
    })
    .await;
    let few = connect_by(&format!("redis://few:secret@{}", node.resp)).await.unwrap();
    let mut keys = Vec::from_iter(details(&few).await.iter().map(|it| it["key"].clone()));
    keys.sort();
    keys.dedup();
    assert_eq!(keys, ["(redacted)", "rest"]);

    running[2].kill();
    eventually("all name the dead owner", async || {
        read_all().await.iter().all(|said| said.contains(&format!("; missing owners: {third}")))
            && all_are_logged().await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn top_names_who_floods_a_key_and_who_reads_big_values_on_other_nodes() {
    let cluster = TestCluster::start_with(3, for_edits).await;
    let (mut flooder, reader) = (cluster.connect(1).await, cluster.connect(2).await);
    ask::<()>(&flooder, "CLIENT SETNAME flooder").await.unwrap();
    ask::<()>(&reader, "CLIENT SETNAME reader").await.unwrap();
    for key in ["one", "quorum", "rest"] {
        ask::<()>(&reader, &format!("CL ALL SET {key} {}", "v".repeat(20_000))).await.unwrap();
    }
    let mut flood = redis::pipe();
    (0..100).for_each(|_| _ = flood.get("hot"));
    let load = async {
        loop {
            flood.exec_async(&mut flooder).await.unwrap();
            for line in ["GET one", "CL QUORUM GET quorum", &format!("SET written {}", "v".repeat(20_000))] {
                ask::<()>(&reader, line).await.unwrap();
            }
            send(cluster.http(2), "GET", "/cache/rest", &[("user-agent", "browser")], b"").await;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let node = cluster.nodes[0].config.listen.grpc.to_string();
    let is_named = eventually("top names them", async || {
        let top = run(&["top", "--once", "--json", "--node", &node], b"").await.json();
        println!("{top}");
        let has = |list: &str, key: &str, name: &str| {
            let is_caller = |it: &Value| it.get("caller").unwrap_or(it)["name"] == name;
            top[list].as_array().unwrap().iter().any(|it| it["key"] == key && is_caller(it))
        };
        has("callers", "hot", "flooder")
            && top["hot_keys"][0]["key"] == "hot"
            && ["one", "quorum", "written"].iter().all(|key| has("big_keys", key, "reader"))
            && has("big_keys", "rest", "browser")
            && [&top["total"], &top["protocols"]["rest"], &top["levels"]["QUORUM"]]
                .iter()
                .all(|it| it["p99_us"].as_u64() > Some(0))
    });
    tokio::select! {
        biased;
        () = is_named => {}
        () = load => {}
    }
}
