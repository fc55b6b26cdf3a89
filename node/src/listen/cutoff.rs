//! Ends the connections of the gRPC port that outlast a stop or a freeze. The library owns their tasks, so their sockets have to fail.

use crate::{cores::freezes::Thaw, limits};
use std::{
    io::{self, IoSlice},
    pin::{Pin, pin},
    task::{Context, Poll},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::server::Connected;

/// The end of the connections of one core.
#[derive(Clone, Default)]
pub(super) struct Cutoff(CancellationToken);

/// A socket that fails after its cutoff, where it would wait. After a freeze it yields nothing more.
pub(super) struct Severable<S> {
    socket: S,
    cutoff: Pin<Box<WaitForCancellationFutureOwned>>,
    thaw: Thaw,
}

impl Cutoff {
    pub(super) fn socket<S>(&self, socket: S, thaw: Thaw) -> Severable<S> {
        Severable { socket, thaw, cutoff: Box::pin(self.0.clone().cancelled_owned()) }
    }

    pub(super) fn task<F: Future>(&self, task: F) -> impl Future<Output = Option<F::Output>> + use<F> {
        self.0.clone().run_until_cancelled_owned(task)
    }

    /// Runs `serving` to its end, and cuts its connections off if they outlast `closing` for too long.
    pub(super) async fn drain(self, closing: CancellationToken, serving: impl Future<Output = ()>) {
        let mut serving = pin!(serving);
        let overdue = async {
            closing.cancelled().await;
            tokio::time::sleep(limits::DRAIN).await;
        };
        tokio::select! {
            biased;
            () = &mut serving => return,
            () = overdue => tracing::warn!("stalled connections to the gRPC port are cut off"),
        }
        self.0.cancel();
        serving.await;
    }
}

impl<S: Unpin> Severable<S> {
    fn poll<T>(
        &mut self,
        context: &mut Context<'_>,
        call: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match call(Pin::new(&mut self.socket), context) {
            _ if Pin::new(&mut self.thaw).poll(context).is_ready() => {
                Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()))
            }
            Poll::Pending => {
                self.cutoff.as_mut().poll(context).map(|()| Err(io::ErrorKind::ConnectionAborted.into()))
            }
            ready => ready,
        }
    }
}

impl<S: Connected> Connected for Severable<S> {
    type ConnectInfo = S::ConnectInfo;

    fn connect_info(&self) -> Self::ConnectInfo {
        self.socket.connect_info()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Severable<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.get_mut().poll(context, |socket, context| socket.poll_read(context, buffer))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Severable<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().poll(context, |socket, context| socket.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().poll(context, |socket, context| socket.poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll(context, S::poll_flush)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll(context, S::poll_shutdown)
    }
}
