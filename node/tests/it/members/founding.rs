//! First members that come one after another, by names that DNS comes to know one after another.

use crate::support::{
    child::{self, Process, shoal},
    cluster::{connect, eventually},
    hosts::{Hosts, in_own_network},
    raw::http_get,
};
use std::{fs, net::SocketAddr, path::Path, process::Command};
use tempfile::TempDir;

/// Runs a command with files of its own in the place of `/etc/hosts` and `/etc/resolv.conf`.
const WITH_NAMES: &str = r#"mount --bind "$1/hosts" /etc/hosts && mount --bind "$1/resolv.conf" /etc/resolv.conf && shift && exec "$@""#;

/// Machines that find each other by names.
struct Site {
    hosts: Hosts,
    files: TempDir,
}

impl Site {
    fn new() -> Self {
        let site = Self { hosts: Hosts::start(3), files: tempfile::tempdir().unwrap() };
        site.name("");
        fs::write(
            site.files.path().join("resolv.conf"),
            "nameserver 127.0.0.1\noptions timeout:1 attempts:1\n",
        )
        .unwrap();
        site
    }

    /// What names stand for from now on.
    fn name(&self, hosts: &str) {
        fs::write(self.files.path().join("hosts"), format!("127.0.0.1 localhost\n{hosts}")).unwrap();
    }

    /// A node that is not called after its address.
    fn serve(&self, i: usize, seed: &[&str]) -> Process {
        self.serve_on(i, i, seed)
    }

    /// The same on any machine: it finds its state there.
    fn serve_on(&self, machine: usize, i: usize, seed: &[&str]) -> Process {
        let files: &Path = self.files.path();
        let mut command = Command::new("unshare");
        command.args(["-m", "sh", "-c", WITH_NAMES, "sh"]).arg(files).arg(shoal().get_program());
        command.args(["serve", "--insecure-bind", "--node-id", &format!("cache-{i}"), "--state-dir"]);
        command.arg(files.join(i.to_string())).args(seed).env("SHOAL_SECRET", "a secret of these tests");
        for (flag, port) in [("--resp", 7379), ("--http", 7380), ("--grpc", 7381), ("--gossip", 7382)] {
            command.args([flag, &frontend(machine, port).to_string()]);
        }
        Process::start(format!("node {i}"), &mut self.hosts.on(machine, &command))
    }
}

fn frontend(i: usize, port: u16) -> SocketAddr {
    (Hosts::address(i), port).into()
}

async fn ready(i: usize) {
    eventually(&format!("node {i} is ready"), async || {
        http_get(frontend(i, 7380), "/health/ready").await.0 == 200
    })
    .await;
}

/// Waits until a node that is not ready says why.
async fn notice(i: usize, expected: &str) {
    eventually(&format!("node {i} says: {expected}"), async || {
        let (status, body) = http_get(frontend(i, 7380), "/health/ready").await;
        status == 503 && body.contains(expected)
    })
    .await;
}

async fn status(i: usize) -> serde_json::Value {
    child::run(&["status", "--json", "--node", &frontend(i, 7381).to_string()], b"").await.json()
}

#[test]
#[ignore = "needs network namespaces"]
fn one_name_for_all_founds_one_cluster_however_late_nodes_and_names_come() {
    if !in_own_network(
        "members::founding::one_name_for_all_founds_one_cluster_however_late_nodes_and_names_come",
    ) {
        return;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let site = Site::new();
        let seed = ["--seed", "shoal:7382", "--first-members", "3"];
        let mut nodes = vec![site.serve(0, &seed), site.serve(1, &seed)];
        // Nobody waits for DNS but to found the cluster.
        notice(0, "unknown to DNS").await;
        assert_eq!(http_get(frontend(0, 7380), "/health/live").await.0, 200);
        site.name("10.77.0.1 shoal\n");
        notice(0, "1 of 3 first members in sight, 2 are needed").await;
        assert!(status(0).await["notice"].as_str().unwrap().contains("1 of 3 first members"));
        site.name("10.77.0.1 shoal\n10.77.0.2 shoal\n");
        ready(0).await;
        ready(1).await;
        let members = |status: &serde_json::Value| {
            let nodes = status["nodes"].as_array().unwrap();
            nodes.iter().filter(|node| node["role"] == "member").count()
        };
        assert_eq!(members(&status(0).await), 3, "one is yet to come");

        site.name("10.77.0.1 shoal\n10.77.0.2 shoal\n10.77.0.3 shoal\n");
        nodes.push(site.serve(2, &seed));
        ready(2).await;
        let late = status(2).await;
        let late_one = late["nodes"].as_array().unwrap().iter().find(|node| node["node_id"] == "cache-2");
        assert_eq!((members(&late), &late_one.unwrap()["owned_vnodes"]), (3, &1024.into()), "{late}");
        assert_eq!(late.get("notice"), None);

        let mut client = connect(frontend(2, 7379)).await;
        eventually("every key has three owners", async || {
            let mut all = redis::cmd("CL");
            all.arg(&["ALL", "SET", "k", "v"]).query_async::<()>(&mut client).await.is_ok()
        })
        .await;
        nodes[1].kill();
        eventually("two of them are a quorum", async || {
            let mut quorum = redis::cmd("CL");
            let held = quorum.arg(&["QUORUM", "GET", "k"]).query_async::<String>(&mut client).await;
            held.is_ok_and(|held| held == "v")
        })
        .await;

        // All return at once under other addresses, which DNS knows a little later.
        nodes.iter_mut().for_each(Process::kill);
        site.name("");
        let _returned: Vec<Process> = (0..3).map(|i| site.serve_on((i + 1) % 3, i, &seed)).collect();
        eventually("a node is up and waits for the others", async || {
            http_get(frontend(0, 7380), "/health/ready").await.0 == 503
        })
        .await;
        site.name("10.77.0.1 shoal\n10.77.0.2 shoal\n10.77.0.3 shoal\n");
        for i in 0..3 {
            ready(i).await;
        }
        assert_eq!(members(&status(0).await), 3);
    });
}
