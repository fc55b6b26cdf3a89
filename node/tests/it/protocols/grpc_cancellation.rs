//! Calls that a gRPC client cancels cost its other calls nothing.

use crate::support::cluster::{PATIENCE, TestCluster};
use shoal_node::limits;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

// Types and flags of HTTP/2 frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const CANCEL: u32 = 8;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// A `Get` of the key `k`.
fn call(stream: u32) -> Vec<u8> {
    // POST, http, the path and the content type, by HPACK's static table.
    let headers = b"\x83\x86\x04\x13/shoal.kv.v1.Kv/Get\x0f\x10\x10application/grpc";
    let message = b"\0\0\0\0\x03\x0a\x01k";
    [frame(HEADERS, END_HEADERS, stream, headers), frame(DATA, END_STREAM, stream, message)].concat()
}

/// Returns the type and the stream of the next frame, and its payload.
async fn next_frame(socket: &mut TcpStream) -> (u8, u32, Vec<u8>) {
    let (length_and_kind, _flags) = (socket.read_u32().await.unwrap(), socket.read_u8().await.unwrap());
    let (stream, mut payload) = (socket.read_u32().await.unwrap(), vec![0; length_and_kind as usize >> 8]);
    socket.read_exact(&mut payload).await.unwrap();
    (length_and_kind as u8, stream, payload)
}

/// After a pause, a node finds calls in its socket together with the cancellations that their deadlines have caused.
#[tokio::test]
async fn a_call_is_answered_behind_many_that_were_cancelled_before_the_node_read_them() {
    let cluster = TestCluster::start(1).await;
    let mut socket = TcpStream::connect(cluster.nodes[0].config.listen.grpc).await.unwrap();
    let mut bytes = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), frame(SETTINGS, 0, 0, b"")].concat();
    let patient = 2 * limits::GRPC_STREAMS - 1;
    for stream in (1..patient).step_by(2) {
        bytes.extend([call(stream), frame(RST_STREAM, 0, stream, &CANCEL.to_be_bytes())].concat());
    }
    bytes.extend(call(patient));
    socket.write_all(&bytes).await.unwrap();

    let answered = async {
        loop {
            match next_frame(&mut socket).await {
                (DATA, stream, _) if stream == patient => return,
                (GOAWAY, _, why) => panic!("the node has closed the connection: {}", why.escape_ascii()),
                _ => {}
            }
        }
    };
    timeout(PATIENCE, answered).await.expect("no answer");
}
