//! The connections of the gRPC frontend: how many there are, and when they write.

use bytes::Bytes;
use futures::{Stream, StreamExt as _, future};
use shoal_node_base::{
    limits,
    metrics::{Connections, Place},
};
use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

/// Lets in as many connections at once as `limit`; further ones are closed.
pub fn admit<S>(
    incoming: impl Stream<Item = io::Result<S>>,
    connections: Arc<Connections>,
    limit: usize,
) -> impl Stream<Item = io::Result<Placed<S>>> {
    incoming.filter_map(move |stream| {
        let placed = match stream {
            Ok(stream) => connections.admit(limit).map(|place| Ok(Placed::new(stream, place))),
            Err(error) => Some(Err(error)),
        };
        future::ready(placed)
    })
}

/// A connection that has its place until it is dropped.
///
/// Its calls run as tasks, each of which wakes the connection once it has its answer. So that small answers which are nearly ready
/// leave together, they are written once all tasks that were to run had their turn.
#[derive(Debug)]
pub struct Placed<S> {
    stream: S,
    /// They had their turn.
    is_due: bool,
    /// Bytes below which a write lets them go first.
    small_write: usize,
    /// Its first bytes, if they were looked at and are still to be read.
    peeked: Bytes,
    _place: Place,
}

impl<S> Placed<S> {
    #[doc(hidden)]
    pub fn new(stream: S, place: Place) -> Self {
        Self {
            stream,
            is_due: false,
            small_write: limits::GRPC_SMALL_WRITE,
            peeked: Bytes::new(),
            _place: place,
        }
    }

    /// Yields `peeked`, which was taken from the stream, before the rest.
    #[doc(hidden)]
    pub fn replaying(self, peeked: Bytes) -> Self {
        Self { peeked, ..self }
    }

    /// The same connection for one task, which has no others to wait for.
    #[doc(hidden)]
    pub fn writing_at_once(self) -> Self {
        Self { small_write: 0, ..self }
    }

    /// Lets the others go first, once, if so many bytes are few.
    fn after_others(&mut self, bytes: usize, context: &Context<'_>) -> Poll<()> {
        self.is_due = !self.is_due && bytes < self.small_write;
        if self.is_due {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(())
    }
}

impl<S: Connected> Connected for Placed<S> {
    type ConnectInfo = S::ConnectInfo;

    fn connect_info(&self) -> Self::ConnectInfo {
        self.stream.connect_info()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Placed<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.peeked.is_empty() {
            let count = self.peeked.len().min(buffer.remaining());
            buffer.put_slice(&self.peeked.split_to(count));
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Placed<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.after_others(bytes.len(), context));
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let bytes = slices.iter().map(|slice| slice.len()).sum();
        ready!(self.after_others(bytes, context));
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::stream;
    use parking_lot::Mutex;
    use std::future::poll_fn;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[tokio::test]
    async fn connections_beyond_the_limit_are_closed_and_leaving_makes_room() {
        let connections = Arc::<Connections>::default();
        let incoming = stream::iter((0..4).map(Ok::<u8, io::Error>));
        let mut admitted = std::pin::pin!(admit(incoming, connections.clone(), 2));
        let (first, _second) =
            (admitted.next().await.unwrap().unwrap(), admitted.next().await.unwrap().unwrap());
        assert_eq!((connections.open(), connections.refused()), (2, 0));
        assert!(admitted.next().await.is_none(), "the last two found no place");
        assert_eq!(connections.refused(), 2);
        drop(first);
        assert_eq!(connections.open(), 1);
    }

    #[tokio::test]
    async fn answers_that_are_nearly_ready_leave_together() {
        let (mut client, served) = tokio::io::duplex(64);
        let place = Arc::<Connections>::default().admit(1).unwrap();
        let (mut placed, answers) = (Placed::new(served, place), Arc::new(Mutex::new(b"a".to_vec())));
        let late = answers.clone();
        tokio::spawn(async move { late.lock().push(b'b') });
        let written = poll_fn(|context| Pin::new(&mut placed).poll_write(context, &answers.lock())).await;
        assert_eq!(written.unwrap(), 2);
        placed.write_all(b"c").await.unwrap();
        let mut read = [0; 3];
        client.read_exact(&mut read).await.unwrap();
        assert_eq!(&read, b"abc");
    }
}
