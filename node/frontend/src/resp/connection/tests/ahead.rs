//! Clients that write more than is read of them before they read themselves.

use crate::resp::{
    connection::Connection,
    session::Session,
    testing::{
        backend_of,
        client::{Client, arrays, within},
        frontend, frontend_of,
    },
};
use shoal_node_base::{
    limits,
    metrics::{Ending, Operation},
    testing::eventually,
};
use shoal_node_coordinator::testing::TestNode;
use shoal_proto::types::MAX_VALUE_BYTES;
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// What the socket takes at once.
const SOCKET_BYTES: usize = 128 * 1024;

fn set(key: &str, value: &str) -> String {
    format!("*3\r\n$3\r\nSET\r\n${}\r\n{key}\r\n${}\r\n{value}\r\n", key.len(), value.len())
}

#[tokio::test]
async fn a_client_may_write_more_than_fits_before_it_reads() {
    let mut client = Client::connect_by(&frontend(), SOCKET_BYTES);
    let value = "x".repeat(MAX_VALUE_BYTES);
    client.send(set("k", &value).as_bytes()).await;
    client.expect("+OK\r\n").await;
    let count = limits::RESP_REQUEST_BYTES / MAX_VALUE_BYTES + 2;
    client.request("GET k").await;
    for _ in 0..count {
        client.send(set("k", &value).as_bytes()).await;
    }
    client.expect(&format!("${MAX_VALUE_BYTES}\r\n{value}\r\n")).await;
    client.expect(&"+OK\r\n".repeat(count)).await;
    client.ask("PING", "+PONG\r\n").await;
}

#[tokio::test]
async fn who_reads_late_is_not_let_go_for_replies_that_piled_up() {
    reads_late(b"GET k\r\n", limits::RESP_AHEAD_BYTES).await;
    // These reads join batches, and the writes behind them leave the input.
    reads_late(&arrays("GET k"), 0).await;
}

/// Sends `get` for a large value many times, and then more than the node reads ahead. Reads once replies have piled
/// up, and `unread` bytes wait in the input.
async fn reads_late(get: &[u8], unread: usize) {
    let frontend = frontend();
    let mut client = Client::connect_by(&frontend, SOCKET_BYTES);
    client.ask("CONFIG SET client-output-buffer-limit 'normal 1000000 0 0'", "+OK\r\n").await;
    let value = "y".repeat(2 * limits::RESP_SHARED_BYTES);
    client.send(set("k", &value).as_bytes()).await;
    client.expect("+OK\r\n").await;
    let (mut reader, mut writer) = client.split();
    let reads = 100;
    let write = async {
        writer.write_all(&get.repeat(reads)).await.unwrap();
        let large = set("l", &"z".repeat(MAX_VALUE_BYTES));
        for _ in 0..=limits::RESP_AHEAD_BYTES / MAX_VALUE_BYTES {
            writer.write_all(large.as_bytes()).await.unwrap();
        }
        writer.write_all(b"QUIT\r\n").await.unwrap();
    };
    let read =
        async {
            while frontend.clients.list().iter().all(|seen| {
                seen.holding.unread < unread || seen.holding.unsent < 2 * limits::RESP_CHUNK_BYTES
            }) {
                tokio::task::yield_now().await;
            }
            let mut answers = Vec::new();
            reader.read_to_end(&mut answers).await.unwrap();
            answers
        };
    let ((), answers) = within(async { tokio::join!(write, read) }).await;
    let one = format!("${}\r\n{value}\r\n", value.len());
    let sets = limits::RESP_AHEAD_BYTES / MAX_VALUE_BYTES + 1;
    let expected = one.repeat(reads) + &"+OK\r\n".repeat(sets + 1);
    assert!(answers == expected.as_bytes(), "{} bytes instead of {}", answers.len(), expected.len());
}

#[tokio::test]
async fn the_rest_of_a_large_input_holds_no_more_memory_than_is_counted() {
    let frontend = frontend();
    let (now, identity) = (frontend.backend.now(), frontend.gate.anonymous());
    let session = Session::new(1, "client:1".into(), "node:1".into(), now, identity);
    let present = frontend.clients.enter(&session);
    let mut connection = Connection::new(&frontend, &present, session);
    let request = format!("EXISTS {}\r\n", "k".repeat(4_000));
    connection.input.bytes.extend_from_slice((request.repeat(200) + "PI").as_bytes());
    within(async {
        while connection.input.bytes.len() > 2 {
            connection.turn();
            tokio::task::yield_now().await;
        }
    })
    .await;
    assert_eq!(connection.input.bytes, "PI");
    let counted = connection.holding().input;
    connection.input.bytes.clear();
    assert!(!connection.input.bytes.try_reclaim(counted + limits::RESP_CHUNK_BYTES));
}

#[tokio::test]
async fn a_reply_that_would_exceed_the_limit_waits_until_the_client_has_read() {
    // Whole pages of the store, which the output shares. Together they stay just below the limit.
    let (first, second) = (4 * 16_384, 57 * 16_384);
    // A long value is then read in a batch, and a short one straight from the store.
    for last in [200_000, 12_000] {
        let node = TestNode::alone();
        let frontend = Arc::new(frontend_of(&node, Arc::default()));
        let mut client = Client::connect_by(&frontend, 4096);
        client.ask("CONFIG SET client-output-buffer-limit 'normal 1000000 0 0'", "+OK\r\n").await;
        let values = [("a", first), ("b", second), ("c", last)].map(|(key, len)| (key, "y".repeat(len)));
        for (key, value) in &values {
            client.send(set(key, value).as_bytes()).await;
            client.expect("+OK\r\n").await;
        }
        client.request("GET a\r\nGET b\r\nGET c").await;
        let sets = limits::RESP_AHEAD_BYTES / MAX_VALUE_BYTES;
        client.send(set("l", &"z".repeat(MAX_VALUE_BYTES)).repeat(sets).as_bytes()).await;
        eventually(|| backend_of(&node).answered(Operation::Get) == 3).await;
        assert_eq!(frontend.counters.connections.ended(Ending::OutputLimit), 0, "{last} bytes");
        for (_, value) in &values {
            client.expect(&format!("${}\r\n{value}\r\n", value.len())).await;
        }
        client.expect(&"+OK\r\n".repeat(sets)).await;
    }
}
