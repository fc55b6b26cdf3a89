//! Ends the connections of the gRPC port that outlast a stop or their permit. The library owns their tasks, so their sockets have to fail.

use futures::{StreamExt as _, stream};
use shoal_node_base::{cores::permits::Permit, limits};
use shoal_node_frontend::grpc::permitted::{Listed, Permits};
use shoal_peer::Socket;
use std::{
    io::{self, IoSlice},
    pin::{Pin, pin},
    task::{Context, Poll},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::{CancellationToken, DropGuard, WaitForCancellationFutureOwned};
use tonic::transport::server::{Connected, Router, TcpConnectInfo};

/// The end of the connections of one core.
#[derive(Clone, Default)]
pub(super) struct Cutoff(CancellationToken);

/// A socket that fails after its cutoff, where it would wait.
struct Severable<S> {
    _listed: Listed,
    socket: S,
    cutoff: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Tells its server that it has ended.
    _open: DropGuard,
}

impl Cutoff {
    /// Serves one connection. Each gets a server of its own, because the library sends `GOAWAY` only when a server stops.
    pub(super) fn serve<S: Socket + Connected<ConnectInfo = TcpConnectInfo>>(
        &self,
        router: Router,
        socket: S,
        permit: Permit,
        permits: &Permits,
        closing: CancellationToken,
    ) -> impl Future<Output = ()> + Send + use<S> {
        let (cutoff, ending) = (self.0.child_token(), closing.child_token());
        let socket = Severable {
            _listed: permits.list(&socket.connect_info(), permit.clone()),
            socket,
            cutoff: Box::pin(cutoff.clone().cancelled_owned()),
            _open: ending.clone().drop_guard(),
        };
        let incoming = stream::iter([io::Result::Ok(socket)]).chain(stream::pending());
        async move {
            let revoked = async {
                permit.revoked().await;
                ending.cancel();
                tokio::time::sleep(limits::DRAIN).await;
                cutoff.cancel();
            };
            tokio::select! {
                biased;
                served = router.serve_with_incoming_shutdown(incoming, ending.cancelled()) => {
                    if let Err(error) = served {
                        tracing::error!(%error, "a gRPC connection cannot be served");
                    }
                }
                () = revoked => {}
            }
        }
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
