//! Bytes from a client's socket to its buffer.

use bytes::{BufMut as _, BytesMut};
use shoal_node_base::limits;
use std::{
    future::poll_fn,
    io,
    mem::MaybeUninit,
    pin::Pin,
    task::{Poll, ready},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, ReadBuf},
    time::timeout,
};

/// How much a buffer grows at once, so that a large value is hardly copied. A length alone allocates nothing: the client has to send
/// the bytes.
const GROWTH: usize = 64;
/// A client that is silent for so long has nothing more on its way.
const QUIET: Duration = Duration::from_millis(250);

/// Reads what has come. An empty buffer is given room only once there is something to put there. `missing` bytes
/// are announced.
pub(crate) async fn receive(
    reader: &mut (impl AsyncRead + Unpin),
    input: &mut BytesMut,
    missing: usize,
) -> io::Result<usize> {
    if !input.is_empty() {
        let least = if missing == 0 { limits::RESP_READ_BYTES } else { missing.min(limits::RESP_READ_BYTES) };
        if input.capacity() - input.len() < least {
            input.reserve(missing.min(GROWTH * input.len()).max(limits::RESP_READ_BYTES));
        }
        return reader.read_buf(&mut input.limit(limits::RESP_TURN_BYTES)).await;
    }
    poll_fn(|context| {
        let mut bytes = [const { MaybeUninit::uninit() }; limits::RESP_READ_BYTES];
        let mut read = ReadBuf::uninit(&mut bytes);
        ready!(Pin::new(&mut *reader).poll_read(context, &mut read))?;
        input.extend_from_slice(read.filled());
        Poll::Ready(Ok(read.filled().len()))
    })
    .await
}

/// Drops what the client still sends. To close a socket with unread input would reset it, and destroy the replies that have not left.
pub(crate) async fn linger(reader: &mut (impl AsyncRead + Unpin)) {
    let discard =
        async { while let Ok(Ok(1..)) = timeout(QUIET, receive(reader, &mut BytesMut::new(), 0)).await {} };
    // Boxed, so that open connections hold no room for its timers.
    let _ = Box::pin(timeout(limits::DRAIN, discard)).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[tokio::test]
    async fn a_buffer_grows_to_an_announced_length_in_few_steps_as_the_bytes_arrive() {
        let (request, mut input, mut capacities) = (vec![7; 1 << 20], BytesMut::new(), BTreeSet::new());
        let mut socket = &request[..];
        while let missing @ 1.. = socket.len() {
            let before = input.len().max(limits::RESP_READ_BYTES);
            receive(&mut socket, &mut input, missing).await.unwrap();
            assert!(input.capacity() <= (GROWTH + 1) * before);
            capacities.insert(input.capacity());
        }
        assert!(input == request);
        assert_eq!((capacities.len(), input.capacity()), (2, request.len()));
    }
}
