//! Connections that say nothing, or too little, keep nobody out.

use crate::{
    members::stops::Single,
    support::{
        child::run,
        cluster::{PATIENCE, eventually},
        ports::free,
        raw::{Raw, http_get},
    },
};
use shoal_node::limits;
use shoal_peer::PREFACE;
use std::{fs, net::SocketAddr};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

async fn say(address: SocketAddr, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    stream
}

/// Opens `count` connections, which send the `beginnings` in turn.
async fn crowd(address: SocketAddr, count: usize, beginnings: &[&[u8]]) -> Vec<TcpStream> {
    rlimit::increase_nofile_limit(u64::MAX).unwrap();
    let mut streams = Vec::new();
    for bytes in beginnings.iter().cycle().take(count) {
        streams.push(say(address, bytes).await);
    }
    streams
}

/// Waits until the node closes it, and returns what that has sent.
async fn closed(mut stream: TcpStream) -> Vec<u8> {
    let mut sent = Vec::new();
    let _ = timeout(PATIENCE, stream.read_to_end(&mut sent)).await.expect("not closed");
    sent
}

/// One after the other, so that the test has few files open.
#[tokio::test]
async fn a_full_port_still_lets_health_checks_commands_and_peers_in() {
    let node = Single::new();
    let (_process, _) = node.start("--threads=1").await;
    let (http, grpc) = (node.listen.http, node.listen.grpc);

    let mut silent = crowd(http, limits::HTTP_CLIENTS, &[b"", b"GET /"]).await;
    assert_eq!(http_get(http, "/health/live").await.0, 200);
    assert_eq!(closed(silent.swap_remove(0)).await, b"");

    silent.clear();
    silent = crowd(grpc, limits::GRPC_CLIENTS, &[b"", &HTTP2_PREFACE[..20], &PREFACE[..5]]).await;
    let said = run(&["status", &format!("--node={grpc}")], b"").await;
    assert_eq!(said.code, Some(0), "{}", said.stderr);

    silent.clear();
    let _clients = crowd(grpc, limits::GRPC_CLIENTS, &[HTTP2_PREFACE]).await;
    let open = async || node.metric(r#"shoal_connections{door="grpc"}"#).await;
    eventually("all places are taken", async || open().await == limits::GRPC_CLIENTS as u64).await;
    assert_eq!(closed(say(grpc, HTTP2_PREFACE).await).await, b"");
    // A frame that is no hello is rejected at once, and only a peer's connection gets that far.
    let answer = closed(say(grpc, &[PREFACE, &[0; 16]].concat()).await).await;
    assert!(answer.starts_with(PREFACE), "{}", answer.escape_ascii());
}

#[tokio::test]
async fn those_that_do_not_begin_to_speak_are_closed() {
    let (node, sentinel, directory) = (Single::new(), free(), tempfile::tempdir().unwrap());
    let (password, memcached) = (directory.path().join("password"), node.listen.memcached.unwrap());
    fs::write(&password, "a password of this test").unwrap();
    let ports = format!("--sentinel={sentinel} --standalone={} --memcached={memcached}", free());
    let _process = node.start(&format!("{ports} --password-file={}", password.display())).await;
    let mut subscriber = Raw::connect(sentinel).await;
    assert_eq!(subscriber.ask(&[b"PING"]).await, "+PONG");

    let mut silent = crowd(node.listen.grpc, 3, &[b"", &HTTP2_PREFACE[..20], &PREFACE[..5]]).await;
    silent.extend(crowd(sentinel, 2, &[b"", b"*1\r\n"]).await);
    silent.extend(crowd(memcached, 2, &[b"", b"se"]).await);
    let all = futures::future::join_all(silent.into_iter().map(closed));
    // Well below the minute that an authenticated client has for a request.
    timeout(4 * limits::UNPROVEN_PATIENCE, all).await.expect("not closed");
    assert_eq!(subscriber.ask(&[b"PING"]).await, "+PONG");
}
