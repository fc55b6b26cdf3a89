//! A TCP relay that delays everything, as a long line does.

use bytes::BytesMut;
use futures::future::try_join;
use std::{io, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
    sync::mpsc,
    time::{Instant, sleep_until},
};

const CHUNK_BYTES: usize = 32 * 1024;
/// Chunks on their way in one direction.
const CHUNKS: usize = 256;

/// Relays between `near` and a new connection to `target`, each way after `delay`.
pub(crate) async fn relay(near: TcpStream, target: String, delay: Duration) -> io::Result<()> {
    let far = TcpStream::connect(target).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let ((from_near, to_near), (from_far, to_far)) = (tokio::io::split(near), tokio::io::split(far));
    try_join(carry(from_near, to_far, delay), carry(from_far, to_near, delay)).await.map(drop)
}

async fn carry(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    delay: Duration,
) -> io::Result<()> {
    let (sent, mut under_way) = mpsc::channel(CHUNKS);
    let read = async move {
        loop {
            let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
            if from.read_buf(&mut chunk).await? == 0
                || sent.send((Instant::now() + delay, chunk)).await.is_err()
            {
                return Ok(());
            }
        }
    };
    let write = async {
        while let Some((due, chunk)) = under_way.recv().await {
            sleep_until(due).await;
            to.write_all(&chunk).await?;
        }
        to.shutdown().await
    };
    try_join(read, write).await.map(drop)
}
