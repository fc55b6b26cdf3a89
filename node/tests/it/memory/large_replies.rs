//! While stalled clients hold all of `client_memory`, gRPC, REST and memcached refuse every kind of large reply. RESP counts
//! the values that wait for a client, and closes the largest clients.

use crate::{
    protocols::databases::ask,
    support::{
        cluster::{TestCluster, eventually},
        raw::{Raw, http_get},
    },
};
use shoal_node::config::ListenAddresses;
use shoal_proto::wire::{
    commands::v1::{RunRequest, commands_client::CommandsClient},
    kv::v1::{self as kv, batch_get_response::item, kv_client::KvClient},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tonic::Code;

const MIB: usize = 1 << 20;
/// So many values of 10,000 bytes make a large reply.
const SMALL_VALUES: usize = 300;

#[derive(Debug, Clone, Copy)]
enum Read {
    Resp(&'static str),
    Memcached(&'static str),
    Rest(&'static str),
    Command(&'static str),
    Get,
    BatchGet,
}

/// `*` stands for the keys of all small values. Each reply has 3 MB.
const READS: [Read; 18] = [
    Read::Resp("GET string"),
    Read::Resp("MGET *"),
    Read::Resp("LRANGE list 0 -1"),
    Read::Resp("INCR {string}.count\r\nSET string other NX GET"),
    Read::Resp("MULTI\r\nGET s0\r\nGET string\r\nEXEC"),
    Read::Resp(r#"EVAL "return redis.call('GET', KEYS[1])" 1 string"#),
    Read::Memcached("get string"),
    Read::Memcached("gets string"),
    Read::Memcached("gat 0 string"),
    Read::Memcached("mg string v"),
    Read::Memcached("get *"),
    Read::Rest("/cache/string"),
    Read::Rest("/cache?keys=*"),
    Read::Command("GET string"),
    Read::Command("LRANGE list 0 -1"),
    Read::Command("MGET *"),
    Read::Get,
    Read::BatchGet,
];

fn small_keys() -> Vec<String> {
    (0..SMALL_VALUES).map(|number| format!("s{number}")).collect()
}

/// Whether the node answers, or else says that it is overloaded.
async fn is_served(listen: ListenAddresses, read: Read) -> bool {
    let (grpc, keys) = (format!("http://{}", listen.grpc), small_keys());
    let is_done = |failure: Option<tonic::Status>| {
        failure.inspect(|it| assert_eq!(it.code(), Code::ResourceExhausted, "{read:?}")).is_none()
    };
    match read {
        Read::Resp(line) => is_flood_served(listen, &line.replace('*', &keys.join(" "))).await,
        Read::Memcached(line) => {
            let mut client = Raw::connect(listen.memcached.unwrap()).await;
            client.send(format!("{}\r\n", line.replace('*', &keys.join(" "))).as_bytes()).await;
            loop {
                match client.line().await {
                    line if line.starts_with("SERVER_ERROR overloaded") => return false,
                    line if line == "END" || line.len() >= 3 * MIB => return true,
                    _ => {}
                }
            }
        }
        Read::Rest(path) => {
            let (status, _) = http_get(listen.http, &path.replace('*', &keys.join(","))).await;
            assert!(matches!(status, 200 | 503), "{read:?}: {status}");
            status == 200
        }
        Read::Command(line) => {
            let line = line.replace('*', &keys.join(" "));
            let arguments = line.split(' ').map(|word| word.to_owned().into()).collect();
            let mut client = CommandsClient::connect(grpc).await.unwrap();
            is_done(client.run(RunRequest { arguments, ..Default::default() }).await.err())
        }
        Read::Get => {
            let request = kv::GetRequest { key: "string".into(), ..Default::default() };
            is_done(KvClient::connect(grpc).await.unwrap().get(request).await.err())
        }
        Read::BatchGet => {
            let request = kv::BatchGetRequest {
                keys: keys.into_iter().map(Into::into).collect(),
                ..Default::default()
            };
            let reply = KvClient::connect(grpc).await.unwrap().batch_get(request).await.unwrap();
            reply.into_inner().items.iter().all(|it| matches!(it.result, Some(item::Result::Answer(_))))
        }
    }
}

/// Whether all clients get their reply if they read it only once all replies have begun. Together they need more than the quarter of
/// `client_memory` that RESP always has.
async fn is_flood_served(listen: ListenAddresses, request: &str) -> bool {
    let mut clients = Vec::new();
    for _ in 0..10 {
        let mut client = TcpStream::connect(listen.resp).await.unwrap();
        client.write_all(format!("{request}\r\nQUIT\r\n").as_bytes()).await.unwrap();
        if client.read_exact(&mut vec![0; 20_000]).await.is_err() {
            return false;
        }
        clients.push(client);
    }
    for mut client in clients {
        let mut rest = Vec::new();
        if client.read_to_end(&mut rest).await.is_err() || !rest.ends_with(b"+OK\r\n") {
            return false;
        }
    }
    true
}

/// The second node is a gateway, so its values come from a peer.
async fn member_and_gateway() -> TestCluster {
    let mut cluster = TestCluster::prepare(2, |config| {
        (config.clients.client_memory, config.replicas) = (64 * MIB as u64, 1);
        config.seeds.truncate(1);
    });
    for node in 0..2 {
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_protocol_builds_a_large_reply_without_room() {
    let cluster = member_and_gateway().await;
    let (mut writer, small) = (cluster.connect(0).await, "x".repeat(10_000));
    ask(&mut writer, &format!("SET string {}; SET filler {}", "x".repeat(3 * MIB), "x".repeat(2 * MIB)))
        .await;
    for key in small_keys() {
        ask(&mut writer, &format!("SET {key} {small}; RPUSH list {small}")).await;
    }

    for listen in cluster.nodes.iter().map(|node| node.config.listen) {
        let mut stalled = Vec::new();
        loop {
            let mut client = Raw::connect(listen.memcached.unwrap()).await;
            client.send(b"get filler\r\n").await;
            if !client.line().await.starts_with("VALUE") {
                break;
            }
            stalled.push(client);
            assert!(stalled.len() < 64, "stalled clients get more than client_memory");
        }
        for read in READS {
            assert!(!is_served(listen, read).await, "{read:?}");
        }
        assert!(is_served(listen, Read::Memcached("get s0")).await);
        drop(stalled);
        for read in READS {
            eventually(&format!("{read:?} is served"), async || is_served(listen, read).await).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_values_that_arrive_for_a_resp_client_count_while_it_cannot_be_answered() {
    let cluster = member_and_gateway().await;
    let (mut writer, mut observer) = (cluster.connect(0).await, cluster.connect(1).await);
    let (large, small) = ("x".repeat(8 * MIB), "x".repeat(3 * MIB));
    ask(&mut writer, &format!("SET first {large}; SET string {small}; RPUSH list {small}")).await;
    for read in ["GET string", "MGET string missing", "LRANGE list 0 -1", "GETRANGE string 0 -1"] {
        let mut stalled = Raw::connect(cluster.resp(1)).await;
        stalled.send(format!("CLIENT SETNAME stalled\r\nMGET first\r\n{read}\r\n").as_bytes()).await;
        eventually(&format!("{read} counts"), async || {
            held_for_stalled(&mut observer).await > Some(10 * MIB)
        })
        .await;
        drop(stalled);
        eventually("it has left", async || held_for_stalled(&mut observer).await.is_none()).await;
    }
}

async fn held_for_stalled(observer: &mut redis::aio::MultiplexedConnection) -> Option<usize> {
    let clients = ask(observer, "CLIENT LIST").await;
    clients.split_once("name=stalled")?.1.split_once("tot-mem=")?.1.split(' ').next()?.parse().ok()
}
