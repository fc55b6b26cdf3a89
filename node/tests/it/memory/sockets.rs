//! The replies to a client that does not read stay in the node's buffers, which are counted, and not in its socket.

use crate::{
    protocols::databases::check,
    support::{
        cluster::{PATIENCE, TestCluster, eventually},
        raw::Raw,
    },
};
use std::net::SocketAddr;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpSocket,
    time::timeout,
};

/// The bytes that wait in the socket between these two ports.
fn queued(from: SocketAddr, to: SocketAddr) -> usize {
    let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let has_port = |address: &str, end: SocketAddr| address.ends_with(&format!(":{:04X}", end.port()));
    let mut rows = sockets.lines().map(|line| Vec::from_iter(line.split_whitespace()));
    let row = rows.find(|row| has_port(row[1], from) && has_port(row[2], to)).unwrap();
    usize::from_str_radix(row[4].split(':').next().unwrap(), 16).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_socket_holds_little_for_a_client_that_does_not_read() {
    const VALUE_BYTES: usize = 4 << 20;
    let cluster = TestCluster::start(1).await;
    let store = format!("SETRANGE k {} x", VALUE_BYTES - 1);
    check(&mut cluster.connect(0).await, &store, &VALUE_BYTES.to_string()).await;
    let listen = cluster.nodes[0].config.listen;
    for (port, request) in [
        (listen.resp, "GET k\r\n"),
        (listen.memcached.unwrap(), "get k\r\n"),
        (listen.http, "GET /cache/k HTTP/1.1\r\nHost: node\r\n\r\n"),
    ] {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(32 << 10).unwrap();
        let mut client = socket.connect(port).await.unwrap();
        client.write_all(request.as_bytes()).await.unwrap();
        // By then the node has had every chance to fill its socket.
        client.read_exact(&mut vec![0; VALUE_BYTES / 2]).await.unwrap();
        let queued = queued(port, client.local_addr().unwrap());
        assert!(queued < 512 << 10, "{queued} bytes after {request}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_memcached_client_may_send_all_its_requests_before_it_reads() {
    const VALUE_BYTES: usize = 512 << 10;
    let cluster = TestCluster::start(1).await;
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(32 << 10).unwrap();
    let mut client = socket.connect(cluster.nodes[0].config.listen.memcached.unwrap()).await.unwrap();
    let set = format!("set k 0 0 {VALUE_BYTES}\r\n{}\r\n", "v".repeat(VALUE_BYTES));
    // Far more than sockets hold follows a reply that nobody reads yet.
    let requests = format!("{set}get k\r\n{}set last 0 0 1 noreply\r\nv\r\n", set.repeat(64));
    timeout(PATIENCE, client.write_all(requests.as_bytes())).await.expect("the node reads on").unwrap();
    let mut other = Raw::connect(cluster.nodes[0].config.listen.resp).await;
    eventually("the last request has run", async || other.ask(&[b"EXISTS", b"last"]).await == ":1").await;
    let value = format!("VALUE k 0 {VALUE_BYTES}\r\n{}\r\nEND\r\n", "v".repeat(VALUE_BYTES));
    let expected = format!("STORED\r\n{value}{}", "STORED\r\n".repeat(64));
    let mut replies = vec![0; expected.len()];
    timeout(PATIENCE, client.read_exact(&mut replies)).await.expect("all replies arrive").unwrap();
    assert!(replies == expected.as_bytes());
}
