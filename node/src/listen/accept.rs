//! One way into the node for all frontends: a connection is accepted, shakes hands where the frontend has TLS, and is handed on.

use super::{handshakes::Handshakes, has_files_for, is_crowded};
use crate::{limits, metrics::SecuredFrontend, tls::Stream};
use shoal_membership::LogGate;
use std::net::SocketAddr;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::mpsc,
    task::JoinHandle,
    time::Instant,
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

/// A connection that its frontend may serve, and whose it is.
pub(super) type Accepted = (Stream<TcpStream>, SocketAddr);

/// Accepts connections until `closing` is cancelled or what comes of it is dropped; the listener is gone when the task has
/// ended. With `handshakes` the frontend has TLS.
pub(super) fn accept(
    frontend: SecuredFrontend,
    listener: TcpListener,
    handshakes: Option<Handshakes>,
    closing: CancellationToken,
) -> (JoinHandle<()>, ReceiverStream<Accepted>) {
    let (accepted, incoming) = mpsc::channel(limits::ACCEPTED_AHEAD);
    let accepting = tokio::spawn(run(frontend, listener, handshakes, accepted, closing));
    (accepting, ReceiverStream::new(incoming))
}

async fn run(
    frontend: SecuredFrontend,
    listener: TcpListener,
    mut handshakes: Option<Handshakes>,
    accepted: mpsc::Sender<Accepted>,
    closing: CancellationToken,
) {
    let mut complaints = LogGate::new(limits::LOGGED_AGAIN);
    loop {
        let connection = tokio::select! {
            biased;
            () = closing.cancelled() => return,
            () = accepted.closed() => return,
            connection = listener.accept() => connection,
        };
        let (stream, peer) = match connection {
            Ok(connection) => connection,
            Err(error) => {
                // Out of file descriptors, most likely: leave the clients in the backlog for a moment.
                if let Some(held_back) = complaints.pass(Instant::now()) {
                    tracing::warn!(door = frontend.name(), %error, held_back, "cannot accept a connection");
                }
                tokio::time::sleep(limits::ACCEPT_PAUSE).await;
                continue;
            }
        };
        if !has_files_for(frontend, &stream) {
            if let Some(held_back) = complaints.pass(Instant::now()) {
                let frontend = frontend.name();
                tracing::warn!(
                    door = frontend,
                    held_back,
                    "too few files may be open for one more connection: it is closed"
                );
            }
            continue;
        }
        let _ = stream.set_nodelay(true);
        match &mut handshakes {
            Some(handshakes) => handshakes.begin(stream, peer, accepted.clone()),
            // An error says that the frontend is closed.
            None => drop(accepted.send((Stream::Plain(stream), peer)).await),
        }
        // Those who are connected come first: to let one in costs several times what an answer does, and whoever has waited
        // too long for an answer comes back as one more who knocks.
        tokio::task::yield_now().await;
        if is_crowded() {
            tokio::time::sleep(limits::CROWDED_PAUSE).await;
        }
    }
}
