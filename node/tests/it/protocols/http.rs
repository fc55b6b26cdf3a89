//! Health of real nodes, and what becomes of connections.

use crate::support::{
    cluster::{TestCluster, eventually},
    raw::http_get,
};
use std::net::SocketAddr;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_live_at_once_and_ready_with_the_others() {
    let mut cluster = TestCluster::prepare(3, |_| ());
    cluster.start_node(0).await;
    let address = cluster.http(0);
    assert_eq!(http_get(address, "/health/live").await, (200, "live\n".into()));
    let alone = r#"{"ready":false,"vnodes_ready":0,"vnodes_owned":0}"#;
    assert_eq!(http_get(address, "/health/ready").await, (503, alone.into()));
    cluster.start_node(1).await;
    cluster.start_node(2).await;
    eventually("the node is ready", async || http_get(address, "/health/ready").await.0 == 200).await;
    let together = r#"{"ready":true,"vnodes_ready":64,"vnodes_owned":64}"#;
    assert_eq!(http_get(address, "/health/ready").await.1, together);
    assert_eq!(http_get(address, "/nothing").await.0, 404);
}

/// A client that writes all of a request before it reads, and keeps its connection for the next one.
struct Kept(BufReader<TcpStream>);

impl Kept {
    async fn connect(address: SocketAddr) -> Self {
        Self(BufReader::new(TcpStream::connect(address).await.unwrap()))
    }

    /// The status, and whether the connection is said to close.
    async fn ask(&mut self, request: &str, body: &[u8]) -> (u16, bool) {
        let head = format!("{request}\r\nhost: a\r\ncontent-length: {}\r\n\r\n", body.len());
        self.0.write_all(head.as_bytes()).await.unwrap();
        // As two packets, as most libraries send it.
        self.0.flush().await.unwrap();
        tokio::task::yield_now().await;
        self.0.write_all(body).await.expect("nobody hangs up on who still writes");
        let (mut status, mut length, mut closes) = (0, 0, false);
        for number in 0.. {
            let mut line = String::new();
            self.0.read_line(&mut line).await.unwrap();
            match line.trim_end().to_ascii_lowercase().split_once(": ") {
                Some(("content-length", value)) => length = value.parse().unwrap(),
                Some(("connection", value)) => closes = value == "close",
                None if number == 0 => status = line.split(' ').nth(1).unwrap().parse().unwrap(),
                None => break,
                Some(_) => {}
            }
        }
        self.0.read_exact(&mut vec![0; length]).await.unwrap();
        (status, closes)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_refusal_a_connection_carries_the_next_request_or_is_said_to_close() {
    let cluster = TestCluster::start(1).await;
    let bytes = "content-type: application/octet-stream";
    let refusals = [
        ("PUT /cache/x HTTP/1.1".to_owned(), 415),
        (format!("PUT /cache/x?ttl=5 HTTP/1.1\r\n{bytes}"), 400),
        (format!("PUT /cache/x HTTP/1.1\r\nif-unmodified-since: 0\r\n{bytes}"), 501),
        (format!("PUT /cash/x HTTP/1.1\r\n{bytes}"), 404),
        (format!("PUT /metrics HTTP/1.1\r\n{bytes}"), 405),
        ("DELETE /cache/x HTTP/1.1".to_owned(), 200),
        ("GET /health/live HTTP/1.1".to_owned(), 200),
    ];
    let mut went_on = 0;
    for size in [10, 100_000, 1 << 20] {
        for (request, expected) in &refusals {
            let mut client = Kept::connect(cluster.http(0)).await;
            let (status, closes) = client.ask(request, &vec![b'x'; size]).await;
            assert_eq!(status, *expected, "{request}");
            assert!(closes || size <= 100_000, "{size} bytes more than are read for nothing: {request}");
            if closes {
                assert_eq!(client.0.read_to_end(&mut Vec::new()).await.unwrap(), 0, "{request}");
            } else {
                assert_eq!(client.ask("GET /health/live HTTP/1.1", b"").await, (200, false), "{request}");
                went_on += 1;
            }
        }
    }
    assert!(went_on > 0, "what comes at once is read");
    let mut client = Kept::connect(cluster.http(0)).await;
    let too_large = vec![b'x'; (8 << 20) + 1];
    let refused = client.ask(&format!("PUT /cache/x HTTP/1.1\r\n{bytes}"), &too_large).await;
    assert_eq!(refused, (413, true));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_waits_to_be_told_to_go_on_is_refused_at_once() {
    let cluster = TestCluster::start(1).await;
    let mut client = TcpStream::connect(cluster.http(0)).await.unwrap();
    let head = "PUT /cache/x HTTP/1.1\r\nhost: a\r\nexpect: 100-continue\r\ncontent-length: 10\r\n\r\n";
    client.write_all(head.as_bytes()).await.unwrap();
    let mut answer = String::new();
    client.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 415") && answer.contains("connection: close"), "{answer}");
}
