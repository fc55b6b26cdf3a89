//! `redis-cli` and `redis-benchmark` against a real node.

use crate::support::{
    child::Process,
    cluster::{TestCluster, eventually},
};
use std::{collections::BTreeSet, net::SocketAddr, process::Command};

/// The name under which a program of Redis, or Valkey's twin of it, is installed.
pub(crate) fn find(tool: &str) -> String {
    let names = [tool.to_owned(), tool.replace("redis", "valkey")];
    let found = names.into_iter().find(|name| Command::new(name).arg("--version").output().is_ok());
    found.unwrap_or_else(|| panic!("{tool} is not installed"))
}

/// Runs a tool against a node and returns what it printed.
async fn run(tool: &str, node: SocketAddr, arguments: &[&str]) -> String {
    let (host, port) = (node.ip().to_string(), node.port().to_string());
    let mut process =
        Process::start(tool, Command::new(find(tool)).args(["-h", &host, "-p", &port]).args(arguments));
    let status = process.ended().await;
    assert!(status.success(), "{tool} {arguments:?}: {status}, {}{}", process.stdout(), process.stderr());
    process.stdout()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis or Valkey"]
async fn redis_cli_sets_gets_and_sees_errors() {
    let cluster = TestCluster::start(3).await;
    for (node, arguments, expected) in [
        (0, vec!["CL", "QUORUM", "SET", "greeting", "hello", "EX", "100"], "OK\n"),
        (1, vec!["CL", "QUORUM", "GET", "greeting"], "hello\n"),
        (1, vec!["-3", "CL", "QUORUM", "GET", "greeting"], "hello\n"),
        (2, vec!["-c", "DEL", "greeting"], "1\n"),
        (0, vec!["CL", "QUORUM", "EXISTS", "greeting"], "0\n"),
        (0, vec!["PING"], "PONG\n"),
    ] {
        let said = run("redis-cli", cluster.resp(node), &arguments).await;
        assert_eq!(said, expected, "{arguments:?}");
    }
    let said = run("redis-cli", cluster.resp(0), &["LCS", "n", "m"]).await;
    assert!(said.starts_with("ERR 'LCS' computes from whole values"), "{said}");
    let said = run("redis-cli", cluster.resp(0), &["CLUSTER", "INFO"]).await;
    assert!(said.contains("cluster_state:ok") && said.contains("cluster_slots_assigned:16384"), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis or Valkey"]
async fn redis_cli_looks_at_all_keys_and_at_the_whole_cluster() {
    let mut cluster = TestCluster::start(4).await;
    let node = cluster.resp(1);
    let pairs: Vec<String> =
        (0..60).map(|n| format!("{}:{n}", if n < 20 { "few" } else { "many" })).collect();
    let mut set = vec!["CL", "ALL", "MSET"];
    pairs.iter().for_each(|pair| set.extend([pair.as_str(), "v"]));
    let said = run("redis-cli", node, &set).await;
    assert_eq!(said, "OK\n");
    let keys = |said: &str| said.lines().map(str::to_owned).collect::<BTreeSet<_>>();
    let said = run("redis-cli", node, &["--scan"]).await;
    assert_eq!(keys(&said), pairs.iter().cloned().collect());
    let said = run("redis-cli", node, &["--scan", "--pattern", "few:*"]).await;
    assert_eq!(keys(&said), pairs[..20].iter().cloned().collect());
    let said = run("redis-cli", node, &["--bigkeys"]).await;
    assert!(said.contains("Sampled 60 keys"), "{said}");
    let said = run("redis-cli", node, &["--memkeys"]).await;
    assert!(said.contains("Sampled 60 keys"), "{said}");

    let address = node.to_string();
    let said = run("redis-cli", node, &["--cluster", "check", &address]).await;
    assert!(said.contains("[OK] All 16384 slots covered."), "{said}");
    assert!(said.contains("[OK] All nodes agree about slots configuration."), "{said}");

    cluster.stop_node(2).await;
    let gone = format!("127.0.0.1:{}@", cluster.resp(2).port());
    eventually("the node that is gone is the master of nothing", async || {
        let said = run("redis-cli", node, &["CLUSTER", "NODES"]).await;
        let line = said.lines().find(|line| line.contains(&gone)).unwrap().to_owned();
        line.contains("master,fail") && line.ends_with("disconnected")
    })
    .await;
    let said = run("redis-cli", node, &["CLUSTER", "INFO"]).await;
    assert!(said.contains("cluster_state:ok") && said.contains("cluster_slots_ok:16384"), "{said}");
    let said = run("redis-cli", node, &["CLUSTER", "LINKS"]).await;
    assert!(said.contains("direction") && said.contains("create-time"), "{said}");
    for n in 0..60 {
        let key = format!("{}:{n}", if n < 20 { "few" } else { "many" });
        let said = run("redis-cli", node, &["-c", "CL", "QUORUM", "GET", &key]).await;
        assert_eq!(said, "v\n", "{key}");
    }
    let said = run("redis-cli", node, &["FLUSHDB", "ASYNC"]).await;
    assert_eq!(said, "OK\n");
    assert_eq!(run("redis-cli", node, &["--scan"]).await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis or Valkey"]
async fn redis_benchmark_runs_through() {
    let cluster = TestCluster::start(3).await;
    let arguments = ["-t", "get,set", "-n", "20000", "-P", "16", "-q"];
    let said = run("redis-benchmark", cluster.resp(0), &arguments).await;
    let results: Vec<&str> = said.split(['\r', '\n']).filter(|line| line.contains("per second")).collect();
    eprintln!("{}", results.join("\n"));
    for test in ["SET: ", "GET: "] {
        assert!(results.iter().any(|line| line.starts_with(test)), "{said}");
    }
    assert!(!said.to_lowercase().contains("err"), "{said}");
}
