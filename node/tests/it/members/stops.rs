//! A process that stops in order keeps everything, or says what it loses and exits with 2.

use crate::{
    members::processes::serve,
    support::{
        child::{Process, closed_pipe, stalled_pipe},
        cluster::{ask, connect, eventually},
        ports::free_addresses,
        raw::{Raw, command, http_get, metric},
    },
};
use redis::{RedisResult, aio::MultiplexedConnection as Connection};
use shoal_node::config::ListenAddresses;
use std::{
    fs::{self, File},
    net::UdpSocket,
    ops::Range,
    os::fd::OwnedFd,
    path::PathBuf,
    process::Command,
};
use tempfile::TempDir;

/// A cluster of one node, with snapshots.
pub(crate) struct Single {
    pub(crate) listen: ListenAddresses,
    directory: TempDir,
}

impl Single {
    pub(crate) fn new() -> Self {
        Self { listen: free_addresses(), directory: tempfile::tempdir().unwrap() }
    }

    fn snapshot(&self) -> PathBuf {
        self.directory.path().join("node.snapshot")
    }

    fn command(&self) -> Command {
        let mut command = serve(&[self.listen], self.listen, &self.directory.path().join("state"));
        command.args(["--replicas=1", "--vnodes=16", "--request-timeout=30s", "--snapshot-dir"]);
        command.arg(self.directory.path());
        command
    }

    fn spawn(&self, flags: &str) -> Process {
        Process::start("node", self.command().args(flags.split_whitespace()))
    }

    pub(crate) async fn start(&self, flags: &str) -> (Process, Connection) {
        (self.spawn(flags), self.client().await)
    }

    async fn client(&self) -> Connection {
        eventually("it is ready", async || http_get(self.listen.http, "/health/ready").await.0 == 200).await;
        connect(self.listen.resp).await
    }

    pub(crate) async fn metric(&self, name: &str) -> u64 {
        metric(&http_get(self.listen.http, "/metrics").await.1, name)
    }
}

/// Returns its log.
async fn stop(mut process: Process, code: i32) -> String {
    process.signal("TERM");
    assert_eq!(process.ended().await.code(), Some(code));
    process.stderr()
}

fn value(number: usize) -> String {
    format!("{number:>15},").repeat(4_096)
}

/// Writes values of 64 KiB.
pub(crate) async fn fill(client: &mut Connection, numbers: Range<usize>) -> RedisResult<()> {
    for number in numbers {
        redis::cmd("SET").arg(number).arg(value(number)).exec_async(client).await?;
    }
    Ok(())
}

async fn check(client: &Connection, numbers: Range<usize>) {
    for number in numbers {
        let found: Option<String> = ask(client, &format!("GET {number}")).await.unwrap();
        assert!(found == Some(value(number)), "key {number} is lost");
    }
}

/// Asks for more than the sockets hold, and reads only the first line.
async fn stall(address: std::net::SocketAddr, request: &[u8]) -> Raw {
    let mut client = Raw::connect(address).await;
    client.send(&request.repeat(4)).await;
    client.line().await;
    client
}

#[tokio::test]
async fn stalled_clients_of_every_protocol_are_cut_off() {
    let node = Single::new();
    let ListenAddresses { resp, http, grpc, memcached, .. } = node.listen;
    let (process, mut client) = node.start(&format!("--threads=2 --memcached={}", memcached.unwrap())).await;
    fill(&mut client, 0..3).await.unwrap();
    redis::cmd("SET").arg("large").arg("x".repeat(8_000_000)).exec_async(&mut client).await.unwrap();
    // It never answers the ping that follows a GOAWAY.
    let mut silent = Raw::connect(grpc).await;
    silent.send(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await;
    silent.send(b"\0\0\x08\x06\0\0\0\0\0a ping!\n").await;
    silent.line_of_bytes().await;
    let _stalled = [
        stall(resp, &command(&[b"GET", b"large"])).await,
        stall(memcached.unwrap(), b"get large\r\n").await,
        stall(http, format!("GET /cache/large HTTP/1.1\r\nHost: {http}\r\n\r\n").as_bytes()).await,
    ];
    let log = stop(process, 0).await;
    let (_process, client) = node.start("").await;
    check(&client, 0..3).await;
    assert_eq!(log.matches("are cut off").count(), 4, "{log}");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's /proc")]
async fn a_small_volume_is_announced_and_a_lost_snapshot_is_an_error() {
    let node = Single::new();
    let (process, mut client) = node.start("").await;
    fill(&mut client, 0..3).await.unwrap();
    fs::create_dir(node.snapshot()).unwrap();
    let log = stop(process, 2).await;
    assert!(log.contains("3 values of") && log.contains("the snapshot cannot be written"), "{log}");

    // This file system has no free block.
    let mut command = serve(&[node.listen], node.listen, &node.directory.path().join("other"));
    let process = Process::start("node", command.args(["--replicas=1", "--snapshot-dir=/proc/self"]));
    eventually("it warns", async || process.stderr().contains("too little space")).await;
}

#[tokio::test]
async fn a_start_that_fails_leaves_the_snapshot_to_the_next() {
    let node = Single::new();
    let flags = |bytes: u64| format!("--eviction-policy=noeviction --max-memory={bytes}");
    let (process, mut client) = node.start(&flags(32 << 20)).await;
    fill(&mut client, 0..384).await.unwrap();
    stop(process, 0).await;

    let taken = UdpSocket::bind(node.listen.gossip).unwrap();
    assert_eq!(node.spawn(&flags(32 << 20)).ended().await.code(), Some(2));
    drop(taken);
    assert!(node.snapshot().exists());

    let mut small = node.spawn(&flags(16 << 20));
    assert_eq!(small.ended().await.code(), Some(2));
    let log = small.stderr();
    let missing: u64 = log.split_once("lacks ").unwrap().1.split(' ').next().unwrap().parse().unwrap();
    assert_eq!(missing >> 20, 8);
    let (_process, client) = node.start(&flags((16 << 20) + missing)).await;
    check(&client, 0..384).await;
}

#[tokio::test]
async fn a_refused_snapshot_stays_and_is_never_resumed() {
    let node = Single::new();
    let (process, mut client) = node.start("").await;
    fill(&mut client, 0..1).await.unwrap();
    stop(process, 0).await;
    let whole = fs::read(node.snapshot()).unwrap();
    for bytes in [&whole[1..], &whole] {
        fs::write(node.snapshot(), bytes).unwrap();
        let (_killed, client) = node.start("--rebuild-patience=1s").await;
        assert_eq!(ask(&client, "EXISTS 0").await, Ok(0));
        assert!(fs::read(node.snapshot()).unwrap() == bytes);
    }
}

#[tokio::test]
async fn values_stay_compressed_until_compression_is_off_and_they_fit() {
    let node = Single::new();
    let (process, mut client) = node.start("--max-memory=16MiB --compression=lz4").await;
    fill(&mut client, 0..400).await.unwrap();
    stop(process, 0).await;
    for memory in ["16MiB", "64MiB"] {
        assert!(fs::metadata(node.snapshot()).unwrap().len() < 4 << 20);
        let (process, client) = node.start(&format!("--max-memory={memory}")).await;
        check(&client, 0..400).await;
        stop(process, 0).await;
    }
    assert!(fs::metadata(node.snapshot()).unwrap().len() > 400 << 16, "earlier releases read this one");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's /dev/full")]
async fn a_log_that_is_stalled_closed_or_full_costs_no_request_and_no_snapshot() {
    let (node, (_reader, stalled)) = (Single::new(), stalled_pipe());
    let taken = UdpSocket::bind(node.listen.gossip).unwrap();
    let mut failing = Process::writing_to("node", &mut node.command(), &stalled);
    assert_eq!(failing.ended().await.code(), Some(2), "the last line waits only for a moment");
    drop(taken);

    let full = File::options().write(true).open("/dev/full").unwrap();
    for (number, log) in [OwnedFd::from(stalled), closed_pipe().into(), full.into()].into_iter().enumerate() {
        let mut process = Process::writing_to("node", &mut node.command(), log);
        let mut client = node.client().await;
        check(&client, 0..number).await;
        fill(&mut client, number..number + 1).await.unwrap();
        if number > 0 {
            eventually("lost lines count", async || node.metric("shoal_log_lines_dropped_total").await > 0)
                .await;
        }
        process.signal("TERM");
        assert_eq!(process.ended().await.code(), Some(0));
    }
    let (_process, client) = node.start("").await;
    check(&client, 0..3).await;
    assert_eq!(node.metric("shoal_log_lines_dropped_total").await, 0);
}

#[tokio::test]
async fn a_node_refuses_the_snapshot_directory_of_another() {
    let node = Single::new();
    let is_refused = async |why: &str| {
        let listen = free_addresses();
        let mut command = serve(&[listen], listen, &node.directory.path().join("other"));
        let mut other = Process::start("other", command.arg("--snapshot-dir").arg(node.directory.path()));
        assert_eq!(other.ended().await.code(), Some(2));
        assert!(other.stderr().contains(why), "{}", other.stderr());
    };
    let (process, mut client) = node.start("").await;
    fill(&mut client, 0..3).await.unwrap();
    is_refused("another node uses this directory").await;
    stop(process, 0).await;
    is_refused(&format!("it holds the snapshot of node {}", node.listen.gossip)).await;
    let (_process, client) = node.start("").await;
    check(&client, 0..3).await;
}
