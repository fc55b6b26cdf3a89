//! A node that the others have gone on without starts nothing that its clients may have given up, and finishes what has begun.

use crate::{
    members::processes::serve,
    support::{
        child::Process,
        cluster::{TestCluster, eventually},
        hosts::{Hosts, in_own_network},
        ports::free_addresses,
        raw::{Raw, http_get},
    },
};
use futures::{FutureExt as _, SinkExt as _};
use shoal_node::config::ListenAddresses;
use shoal_proto::{
    frames::{FrameEncoder, PREFACE},
    wire::{
        commands::v1::{RunRequest, commands_client::CommandsClient},
        kv::v1::{Operation, PipelineRequest, SetRequest, operation::Op},
    },
};
use std::{cell::Cell, net::SocketAddr, sync::atomic::Ordering::SeqCst, time::Duration};
use tempfile::TempDir;
use tokio::{task::JoinHandle, time::sleep};
use tokio_util::codec::FramedWrite;
use tonic::transport::Channel;

/// Longer than a freeze, and shorter than gossip takes to notice.
const AWAY: Duration = Duration::from_millis(2_500);
const PROTOCOLS: [&str; 5] = ["resp", "memcached", "http", "frames", "grpc"];
const GATEWAY: usize = 3;

/// Three members, and perhaps a gateway.
struct Nodes {
    listen: Vec<ListenAddresses>,
    running: Vec<Process>,
    _state: TempDir,
}

impl Nodes {
    async fn start(count: usize, hosts: Option<&Hosts>) -> Self {
        let on_host = |i| {
            let at = |port| SocketAddr::from((Hosts::address(i), port));
            ListenAddresses {
                resp: at(7379),
                http: at(7380),
                grpc: at(7381),
                gossip: at(7382),
                memcached: Some(at(7383)),
            }
        };
        let listen =
            Vec::from_iter((0..count).map(|i| if hosts.is_some() { on_host(i) } else { free_addresses() }));
        let state = tempfile::tempdir().unwrap();
        let start = |i: usize| {
            let mut command = serve(&listen[..GATEWAY], listen[i], &state.path().join(i.to_string()));
            command.args(["--insecure-bind", "--memcached", &listen[i].memcached.unwrap().to_string()]);
            let mut command = hosts.map(|hosts| hosts.on(i, &command)).unwrap_or(command);
            Process::start(format!("node {i}"), &mut command)
        };
        let running = (0..count).map(start).collect();
        for node in &listen {
            eventually("the node is ready", async || http_get(node.http, "/health/ready").await.0 == 200)
                .await;
            await_reply(node.resp, "CL ALL SET ready yes", "+OK").await;
        }
        Self { listen, running, _state: state }
    }

    fn signal(&self, nodes: &[usize], signal: &str) {
        nodes.iter().for_each(|node| self.running[*node].signal(signal));
    }

    /// Pauses nodes while clients of the first one write: over open connections, and over some that wait to be accepted.
    async fn write_during_pause(&self, paused: &[usize]) -> [Sent; 2] {
        let node = self.listen[paused[0]];
        let open = Clients::connect(node, "open").await.greeted().await;
        self.signal(paused, "STOP");
        let sent = [open.write().await, Clients::connect(node, "waiting").await.write().await];
        sleep(AWAY).await;
        self.signal(paused, "CONT");
        sent
    }
}

/// A client of each protocol. Each is about to store the key `<name>-<protocol>`.
struct Clients {
    name: &'static str,
    sockets: [Raw; 4],
    grpc: CommandsClient<Channel>,
}

/// Clients that have sent their writes.
struct Sent(Clients, JoinHandle<bool>);

impl Clients {
    async fn connect(node: ListenAddresses, name: &'static str) -> Self {
        let mut sockets = [
            Raw::connect(node.resp).await,
            Raw::connect(node.memcached.unwrap()).await,
            Raw::connect(node.http).await,
            Raw::connect(node.grpc).await,
        ];
        // Only the body is missing.
        let head = format!("PUT /cache/{name}-http HTTP/1.1\r\nHost: {}\r\nContent-Length: 1\r\n", node.http);
        sockets[2].send(format!("{head}Content-Type: application/octet-stream\r\n\r\n").as_bytes()).await;
        sockets[3].send(&[PREFACE, &frame(String::new()).await].concat()).await;
        Self { name, sockets, grpc: CommandsClient::connect(format!("http://{}", node.grpc)).await.unwrap() }
    }

    async fn greeted(mut self) -> Self {
        assert_eq!(self.sockets[0].ask(&[b"PING"]).await, "+PONG");
        self.grpc.run(by_name("GET ready")).await.unwrap();
        self
    }

    async fn write(mut self) -> Sent {
        let (name, [resp, memcached, http, frames]) = (self.name, &mut self.sockets);
        resp.send(format!("SET {name}-resp v\r\n").as_bytes()).await;
        memcached.send(format!("set {name}-memcached 0 0 1 noreply\r\nv\r\n").as_bytes()).await;
        http.send(b"v").await;
        let set = SetRequest { key: format!("{name}-frames").into(), ..SetRequest::default() };
        let operations = vec![Operation { id: 1, op: Some(Op::Set(set)) }];
        frames.send(&frame(PipelineRequest { operations, sent_ms: 0 }).await).await;
        let mut grpc = self.grpc.clone();
        Sent(
            self,
            tokio::spawn(async move { grpc.run(by_name(&format!("SET {name}-grpc v"))).await.is_ok() }),
        )
    }

    async fn await_keys(&self, through: SocketAddr, exists: &str) {
        for protocol in PROTOCOLS {
            await_reply(through, &format!("CL ALL EXISTS {}-{protocol}", self.name), exists).await;
        }
    }
}

impl Sent {
    async fn assert_dropped(self, through: SocketAddr) {
        let Self(mut clients, call) = self;
        for socket in &mut clients.sockets {
            socket.closed().await;
        }
        assert!(!call.await.unwrap(), "an abandoned call has succeeded");
        clients.await_keys(through, ":0").await;
        eventually("gRPC connects again", async || clients.grpc.run(by_name("GET ready")).await.is_ok())
            .await;
    }
}

async fn frame(message: impl prost::Message) -> Vec<u8> {
    let mut writer = FramedWrite::new(Vec::new(), FrameEncoder);
    writer.send(message).await.unwrap();
    writer.into_inner()
}

fn by_name(line: &str) -> RunRequest {
    RunRequest {
        arguments: line.split(' ').map(|word| word.to_owned().into()).collect(),
        ..RunRequest::default()
    }
}

/// Repeats a command on new connections until its reply has this line.
async fn await_reply(node: SocketAddr, command: &str, line: &str) {
    eventually(&format!("{command} gets {line}"), async || {
        let mut client = Raw::connect(node).await;
        client.send(format!("{command}\r\nQUIT\r\n").as_bytes()).await;
        client.rest().await.lines().rev().skip(1).any(|it| it == line)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_node_runs_nothing_that_has_arrived_meanwhile() {
    let nodes = Nodes::start(4, None).await;
    for paused in [&[0][..], &[GATEWAY], &[1, 0]] {
        for sent in nodes.write_during_pause(paused).await {
            sent.assert_dropped(nodes.listen[2].resp).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_have_paused_together_drop_nothing() {
    let nodes = Nodes::start(3, None).await;
    for Sent(mut clients, call) in nodes.write_during_pause(&[0, 1, 2]).await {
        assert_eq!(clients.sockets[0].line().await, "+OK");
        assert!(call.await.unwrap());
        clients.await_keys(nodes.listen[2].resp, ":1").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_node_finishes_and_answers_the_transaction_that_has_begun() {
    const KEYS: usize = 100;
    let nodes = Nodes::start(3, None).await;
    let mut client = Raw::connect(nodes.listen[0].resp).await;
    let increments = String::from_iter((0..KEYS).map(|key| format!("INCR {key}\r\n")));
    client.send(format!("MULTI\r\n{increments}EXEC\r\n").as_bytes()).await;
    client.until(":1").await;
    nodes.signal(&[0], "STOP");
    client.send("SET late v\r\n".repeat(3_000).as_bytes()).await;
    sleep(AWAY).await;
    nodes.signal(&[0], "CONT");
    for _ in 1..KEYS {
        assert_eq!(client.line().await, ":1");
    }
    assert_eq!(client.rest().await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_blocked_clients_of_a_frozen_node_take_no_job() {
    let nodes = Nodes::start(3, None).await;
    let (frozen, other) = (nodes.listen[0], nodes.listen[1].resp);
    let Clients { sockets: [mut worker, ..], mut grpc, .. } = Clients::connect(frozen, "unused").await;
    worker.send(b"BRPOP jobs 0\r\n").await;
    let call = tokio::spawn(async move { grpc.run(by_name("BRPOP jobs 0")).await });
    await_reply(frozen.resp, "INFO clients", "blocked_clients:2").await;
    nodes.signal(&[0], "STOP");
    sleep(AWAY).await;
    await_reply(other, "RPUSH jobs a b", ":2").await;
    nodes.signal(&[0], "CONT");
    assert_eq!(worker.rest().await, "");
    assert_eq!(call.await.unwrap().unwrap().into_inner().reply.unwrap().kind, None);
    await_reply(other, "CL ALL LLEN jobs", ":2").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pop_that_a_freeze_has_interrupted_returns_its_job() {
    let nodes = Nodes::start(4, None).await;
    let (member, mut worker) = (nodes.listen[0].resp, Raw::connect(nodes.listen[GATEWAY].resp).await);
    await_reply(member, "RPUSH jobs a", ":1").await;
    nodes.signal(&[0, 1, 2], "STOP");
    // Both begin in one turn, and the pop then waits for the members.
    worker.send(b"PING\r\nBRPOP jobs 0\r\n").await;
    assert_eq!(worker.line().await, "+PONG");
    nodes.signal(&[GATEWAY], "STOP");
    nodes.signal(&[0, 1, 2], "CONT");
    sleep(AWAY).await;
    nodes.signal(&[GATEWAY], "CONT");
    assert_eq!(worker.rest().await, "");
    await_reply(member, "CL ALL LLEN jobs", ":1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sleep_that_no_timer_has_counted_is_a_freeze() {
    let cluster = TestCluster::start(3).await;
    let mut client = Raw::connect(cluster.resp(0)).await;
    assert_eq!(client.ask(&[b"PING"]).await, "+PONG");
    cluster.nodes[0].clock.slept_ms.store(10_000, SeqCst);
    client.send(b"SET k v\r\n").await;
    assert_eq!(client.rest().await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_survivor_keeps_its_connections() {
    let mut nodes = Nodes::start(3, None).await;
    let mut client = Raw::connect(nodes.listen[0].resp).await;
    nodes.running[1..].iter_mut().for_each(Process::kill);
    sleep(2 * AWAY).await;
    assert_eq!(client.ask(&[b"SET", b"k", b"v"]).await, "+OK");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_hears_no_member_serves_new_and_busy_connections() {
    let nodes = Nodes::start(3, None).await;
    let node = nodes.listen[0].resp;
    let (mut silent, mut busy) = (Raw::connect(node).await, Raw::connect(node).await);
    assert_eq!(silent.ask(&[b"PING"]).await, "+PONG");
    nodes.signal(&[1, 2], "STOP");
    let is_closed = Cell::new(false);
    let ping = async {
        while busy.ask(&[b"PING"]).await == "+PONG" && !is_closed.get() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::join!(ping, silent.closed().map(|()| is_closed.set(true)));
    for mut client in [busy, Raw::connect(node).await] {
        assert_eq!(client.ask(&[b"SET", b"k", b"v"]).await, "+OK");
    }
}

#[tokio::test]
#[ignore = "needs network namespaces"]
async fn what_tcp_delivers_after_a_cut_does_not_run() {
    if !in_own_network("quorum::abandoned_requests::what_tcp_delivers_after_a_cut_does_not_run") {
        return;
    }
    let hosts = Hosts::start(4);
    let nodes = Nodes::start(4, Some(&hosts)).await;
    for (node, time) in [(GATEWAY, AWAY), (0, AWAY), (1, 2 * AWAY)] {
        let clients = Clients::connect(nodes.listen[node], "cut").await.greeted().await;
        hosts.connect(node, false);
        let sent = clients.write().await;
        sleep(time).await;
        hosts.connect(node, true);
        sent.assert_dropped(nodes.listen[2].resp).await;
    }
}
