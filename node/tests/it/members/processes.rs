//! Real processes: found, kill, restart, stop.

use crate::support::{
    child::{Process, shoal},
    cluster::{PATIENCE, connect, eventually},
    load::{Cell, Load},
    ports::free_addresses,
    raw::{Raw, command, http_get, metric, metric_sum},
};
use bytes::Bytes;
use futures::future::join_all;
use http_body_util::Full;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message as _;
use shoal_node::config::ListenAddresses;
use shoal_proto::wire::kv::v1::{Consistency, GetRequest};
use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};
use tempfile::TempDir;
use tokio::{
    net::TcpStream,
    time::{Instant, timeout},
};

const CONNECTIONS: usize = 8;
/// One request in so many is a write.
const WRITE_EVERY: usize = 5;
/// Longer than the others rely on the frozen one.
const FROZEN: Duration = Duration::from_secs(3);

/// Processes on ports of their own, with state directories that outlive them.
pub(crate) struct Processes {
    pub(crate) listen: Vec<ListenAddresses>,
    members: usize,
    options: Vec<&'static str>,
    /// The threads of each node from its next start on. Without an entry, the options decide.
    pub(crate) threads: Vec<usize>,
    directory: TempDir,
    pub(crate) running: Vec<Process>,
}

impl Processes {
    /// Three members.
    pub(crate) fn start() -> Self {
        Self::start_with(3, 0, [])
    }

    /// `members` members, and after them `gateways` nodes that own nothing; all with these options of `shoal serve`.
    pub(crate) fn start_with(
        members: usize,
        gateways: usize,
        options: impl IntoIterator<Item = &'static str>,
    ) -> Self {
        Self::start_by(Path::new(shoal().get_program()), members, gateways, options)
    }

    /// The same, run by `program`, which may be the command of another version.
    pub(crate) fn start_by(
        program: &Path,
        members: usize,
        gateways: usize,
        options: impl IntoIterator<Item = &'static str>,
    ) -> Self {
        let listen: Vec<ListenAddresses> = (0..members + gateways).map(|_| free_addresses()).collect();
        let directory = tempfile::tempdir().unwrap();
        let options = options.into_iter().collect();
        let mut processes =
            Self { listen, members, options, threads: Vec::new(), directory, running: Vec::new() };
        processes.running = (0..members + gateways).map(|i| processes.serve_by(program, i)).collect();
        processes
    }

    pub(crate) fn serve(&self, i: usize) -> Process {
        self.serve_by(Path::new(shoal().get_program()), i)
    }

    pub(crate) fn state_dir(&self, i: usize) -> PathBuf {
        self.directory.path().join(i.to_string())
    }

    pub(crate) fn serve_by(&self, program: &Path, i: usize) -> Process {
        let ours = serve(&self.listen[..self.members], self.listen[i], &self.state_dir(i));
        let mut command = Command::new(program);
        command.env_clear().args(ours.get_args()).args(&self.options);
        command.args(self.threads.get(i).map(|threads| format!("--threads={threads}")));
        command.envs(ours.get_envs().filter_map(|(name, value)| Some((name, value?))));
        Process::start(format!("node {i}"), &mut command)
    }

    pub(crate) async fn ready(&self, i: usize) {
        eventually(&format!("node {i} is ready"), async || {
            http_get(self.listen[i].http, "/health/ready").await.0 == 200
        })
        .await;
    }

    /// Waits until node `i` has streams to all other members; it may be ready with fewer.
    pub(crate) async fn connected(&self, i: usize) {
        eventually(&format!("node {i} reaches the others"), async || {
            let (status, metrics) = http_get(self.listen[i].http, "/metrics").await;
            status == 200 && metric(&metrics, "shoal_peers_up") == self.members as u64 - 1
        })
        .await;
    }

    pub(crate) async fn all_ready(&self) {
        for i in 0..self.listen.len() {
            self.ready(i).await;
        }
    }
}

/// The command that runs a node that listens there and keeps its state in `directory`.
pub(crate) fn serve(seeds: &[ListenAddresses], listen: ListenAddresses, directory: &Path) -> Command {
    let seeds: Vec<String> = seeds.iter().map(|seed| seed.gossip.to_string()).collect();
    let ListenAddresses { resp, http, grpc, gossip, .. } = listen;
    let mut command = shoal();
    command.args(["serve", "--seed", &seeds.join(","), "--state-dir"]).arg(directory);
    command.env("SHOAL_SECRET", "a secret of these tests");
    for (flag, address) in [("--resp", resp), ("--http", http), ("--grpc", grpc), ("--gossip", gossip)] {
        command.args([flag, &address.to_string()]);
    }
    command
}

/// Reads every key through a node.
async fn check(cells: &mut [Cell], processes: &Processes, frontend: usize) {
    let mut client = connect(processes.listen[frontend].resp).await;
    for cell in cells {
        cell.read(&mut client).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_process_costs_no_acknowledged_write_and_comes_back() {
    let started = Instant::now();
    let mut processes = Processes::start();
    processes.all_ready().await;
    eprintln!("three processes ready after {:?}", started.elapsed());

    let survivors = [processes.listen[0].resp, processes.listen[1].resp];
    let load = Load::start(&survivors, CONNECTIONS, WRITE_EVERY);
    load.goes_on().await;
    processes.running[2].kill();
    let killed = Instant::now();
    // What was under way at the kill has ended.
    load.goes_on().await;
    let noticed = killed.elapsed();
    load.goes_on().await;
    let mut seen = load.stop().await;
    let last = seen.errors.last().map(|(at, _)| at.duration_since(killed));
    eprintln!(
        "{} requests, {} errors, the last one {last:?} after the kill",
        seen.requests,
        seen.errors.len()
    );
    for (at, error) in seen.errors.iter().take(5) {
        eprintln!("  {:?} after the kill: {error}", at.duration_since(killed));
    }
    assert!(last.is_none_or(|last| last < noticed), "still errors {last:?} after the kill");
    assert!(seen.cells.iter().all(Cell::was_acknowledged), "too few requests: {}", seen.requests);
    check(&mut seen.cells, &processes, 0).await;
    check(&mut seen.cells, &processes, 1).await;

    let restarted = Instant::now();
    processes.running[2] = processes.serve(2);
    processes.ready(2).await;
    eprintln!("the killed process is ready {:?} after its restart", restarted.elapsed());
    check(&mut seen.cells, &processes, 2).await;
    let mut own_frontend = connect(processes.listen[2].resp).await;
    for cell in &mut seen.cells {
        cell.write(&mut own_frontend).await.unwrap();
    }
    check(&mut seen.cells, &processes, 0).await;

    for mut process in processes.running {
        process.signal("TERM");
        assert_eq!(process.ended().await.code(), Some(0), "{}", process.stderr());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_process_holds_nobody_up_and_catches_up() {
    let processes = Processes::start();
    processes.all_ready().await;
    let others = [processes.listen[0].resp, processes.listen[1].resp];
    let load = Load::start(&others, CONNECTIONS, WRITE_EVERY);
    load.goes_on().await;
    processes.running[2].signal("STOP");
    let frozen = Instant::now();
    load.goes_on().await;
    eventually("it stays away", async || frozen.elapsed() > FROZEN).await;
    processes.running[2].signal("CONT");
    let mut seen = load.stop().await;
    eprintln!("{} requests with a frozen process, {} errors", seen.requests, seen.errors.len());
    assert!(seen.errors.is_empty(), "{:?}", seen.errors);
    assert!(seen.cells.iter().all(Cell::was_acknowledged), "too few requests: {}", seen.requests);
    // It has slept through writes and does not know it.
    processes.connected(2).await;
    check(&mut seen.cells, &processes, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_process_leaves_its_row_of_the_status_blank() {
    let processes = Processes::start();
    processes.all_ready().await;
    processes.connected(0).await;
    processes.running[2].signal("STOP");
    let grpc = processes.listen[0].grpc.to_string();
    let frozen = processes.listen[2].gossip.to_string();
    eventually("the frozen process no longer reports, the others do", async || {
        let output = shoal().args(["status", "--json", "--node", &grpc]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let status: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        let nodes = status["nodes"].as_array().unwrap();
        let silent: Vec<&str> =
            nodes.iter().filter(|n| n["report"].is_null()).map(|n| n["node_id"].as_str().unwrap()).collect();
        nodes.len() == 3 && silent == [&frozen]
    })
    .await;
    processes.running[2].signal("CONT");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_connect_at_once_while_a_process_is_busy() {
    const AT_ONCE: usize = 300;
    let processes = Processes::start_with(1, 0, []);
    processes.all_ready().await;
    processes.running[0].signal("STOP");
    let listen = processes.listen[0];
    for frontend in [listen.resp, listen.http, listen.grpc] {
        let connecting = join_all((0..AT_ONCE).map(|_| TcpStream::connect(frontend)));
        let open = timeout(PATIENCE, connecting).await.expect("there is a place for each");
        assert!(open.iter().all(Result::is_ok), "{frontend}");
    }
    processes.running[0].signal("CONT");
    processes.ready(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_told_to_stop_answers_what_it_has_begun() {
    let mut processes = Processes::start();
    processes.all_ready().await;
    processes.connected(0).await;
    // Nobody answers: the request takes its whole time.
    processes.running[1].signal("STOP");
    processes.running[2].signal("STOP");
    let mut client = Raw::connect(processes.listen[0].resp).await;
    let both = [command(&[b"PING"]), command(&[b"CL", b"ALL", b"GET", b"k"])].concat();
    client.send(&both).await;
    assert_eq!(client.line().await, "+PONG");
    processes.running[0].signal("TERM");
    let answer = client.rest().await;
    // Where the machine is slow, the node gives the silent streams up first.
    let told = ["-TIMEOUT ALL needs 3 owners, ", "-NOQUORUM ALL needs 3 of 3 owners, "];
    assert!(told.iter().any(|told| answer.starts_with(told)), "{answer:?}");
    assert_eq!(processes.running[0].ended().await.code(), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grpc_call_ends_when_its_client_no_longer_waits() {
    let processes = Processes::start();
    processes.all_ready().await;
    // If the node gets no turn in the last 110 ms, its own library cuts the call off. If the call is late, the node has given the
    // silent streams up. Neither says anything about the deadline, so the call is then made again.
    eventually("the node's own word arrives before the deadline", async || {
        processes.connected(0).await;
        // A gRPC library would count the time from before the call has reached the node.
        let grpc = processes.listen[0].grpc;
        let socket = TokioIo::new(TcpStream::connect(grpc).await.unwrap());
        let (mut client, connection) = http2::handshake(TokioExecutor::new(), socket).await.unwrap();
        tokio::spawn(connection);
        let consistency = Consistency::Quorum.into();
        let get = GetRequest { key: "k".into(), consistency, deadline_ms: 0, session: None }.encode_to_vec();
        let body = Bytes::from([&[0, 0, 0, 0, get.len() as u8], &get[..]].concat());
        let request = http::Request::post(format!("http://{grpc}/shoal.kv.v1.Kv/Get"))
            .header("content-type", "application/grpc")
            // Longer than the node would take by itself, and over before it gives the silent streams up.
            .header("grpc-timeout", "2200m");
        processes.running[1..].iter().for_each(|other| other.signal("STOP"));
        let answer = client.send_request(request.body(Full::new(body)).unwrap()).await;
        processes.running[1..].iter().for_each(|other| other.signal("CONT"));
        // A node that was cut off for long closes its connections.
        let Ok(answer) = answer else { return false };
        let status = tonic::Status::from_header_map(answer.headers()).expect("it has failed");
        eprintln!("{status:?}");
        if matches!(status.code(), tonic::Code::Cancelled | tonic::Code::Unavailable) {
            return false;
        }
        assert_eq!(status.code(), tonic::Code::DeadlineExceeded, "{status:?}");
        assert!(status.message().starts_with("QUORUM needs 2 owners, 1 answered within 2"), "{status:?}");
        true
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rest_request_runs_to_its_end_when_its_client_hangs_up() {
    let processes = Processes::start();
    processes.all_ready().await;
    processes.connected(0).await;
    processes.running[1].signal("STOP");
    processes.running[2].signal("STOP");
    let http = processes.listen[0].http;
    let mut client = Raw::connect(http).await;
    let request = "PUT /cache/k?consistency=quorum HTTP/1.1\r\nhost: a\r\n\
         content-type: application/octet-stream\r\ncontent-length: 1\r\n\r\nv";
    client.send(request.as_bytes()).await;
    // Where the machine is slow, the node gives the silent streams up before the write's own time is over.
    let ended = |metrics: &str| {
        let count = |name| metric_sum(metrics, name, "level=\"QUORUM\"");
        count("shoal_coordinator_timeouts_total") + count("shoal_coordinator_unavailable_total") == 1
    };
    // Once it has begun, which is when the node's own copy is written.
    eventually("the write has begun", async || {
        let metrics = http_get(http, "/metrics").await.1;
        metric(&metrics, "shoal_store_entries") == 1 || ended(&metrics)
    })
    .await;
    drop(client);
    eventually("the write has waited for the others to its end", async || {
        ended(&http_get(http, "/metrics").await.1)
    })
    .await;
}
