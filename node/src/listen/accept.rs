//! One way into the node for all frontends: a connection is accepted, moves to a core, shakes hands where the frontend has TLS, and
//! is handed on.

use super::{Core, bound_unsent, handshakes::Handshakes, has_files_for, take_backlog};
use shoal_node_base::{
    cores::{pauses::Pauses, permits::Permit},
    limits,
    metrics::SecuredFrontend,
    tls::Stream,
};

use shoal_membership::LogGate;
use std::{collections::VecDeque, net::SocketAddr, sync::Arc};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::mpsc,
    time::Instant,
};
use tokio_util::sync::CancellationToken;

/// A connection that its frontend may serve, whose it is, and its permit.
pub(super) type Accepted<S> = (Stream<S>, SocketAddr, Permit);

/// Makes the sockets of one frontend on one core.
pub(super) trait Adopter: Send + 'static {
    type Socket: shoal_peer::Socket;

    fn adopt(&mut self, stream: TcpStream) -> Self::Socket;

    /// The core with the least gets the next connection.
    fn load(&self) -> usize;

    /// Whether many sockets wait for their turn.
    fn is_crowded(&self) -> bool;
}

/// Leaves sockets to make their own system calls. The cores get them in turn.
#[derive(Default)]
pub(super) struct Direct {
    adopted: usize,
}

/// A frontend on one core.
pub(super) struct Branch<A: Adopter> {
    pub(super) core: Core,
    pub(super) adopter: A,
    pub(super) accepted: mpsc::Sender<Accepted<A::Socket>>,
}

/// The way of one connection to its frontend.
pub(super) struct Handover<S>(mpsc::Sender<Accepted<S>>, Permit);

impl<S> Handover<S> {
    pub(super) fn permit(&self) -> &Permit {
        &self.1
    }

    /// Drops the connection if its frontend is closed.
    pub(super) async fn send(self, (stream, peer): (Stream<S>, SocketAddr)) {
        let _ = self.0.send((stream, peer, self.1)).await;
    }
}

impl Adopter for Direct {
    type Socket = TcpStream;

    fn adopt(&mut self, stream: TcpStream) -> TcpStream {
        self.adopted += 1;
        stream
    }

    fn load(&self) -> usize {
        self.adopted
    }

    fn is_crowded(&self) -> bool {
        false
    }
}

/// The port of peers takes so many connections in one turn. With one, a starved node of a large cluster would reach each call only after
/// its peer had given up and called again.
const PEERS_IN_A_ROW: usize = 32;

/// Accepts connections until `closing` is cancelled or the frontend has ended. With `handshakes` the frontend has TLS.
pub(super) async fn accept<A: Adopter>(
    frontend: SecuredFrontend,
    listener: TcpListener,
    mut branches: Vec<Branch<A>>,
    mut handshakes: Option<Handshakes>,
    pauses: Arc<Pauses>,
    closing: CancellationToken,
) {
    let (mut complaints, mut freezes) = (LogGate::new(limits::LOGGED_AGAIN), pauses.freezes());
    // Each with the earliest time at which it may have been opened.
    let mut taken = VecDeque::new();
    let mut in_a_row = 0;
    loop {
        let Some((connection, opened)) = taken.pop_front() else {
            let first = tokio::select! {
                biased;
                () = closing.cancelled() => return,
                () = branches[0].accepted.closed() => return,
                Ok(()) = freezes.changed() => None,
                connection = listener.accept() => Some(connection),
            };
            let (mut opened, mut backlog) = (pauses.look(), Vec::new());
            if first.is_none() || freezes.has_changed().unwrap_or(false) {
                opened = freezes.borrow_and_update().start;
                backlog = take_backlog(&listener).await;
            }
            taken.extend(first.into_iter().chain(backlog).map(|connection| (connection, opened)));
            continue;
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
        bound_unsent(&stream);
        let least_loaded = branches.iter_mut().min_by_key(|branch| branch.adopter.load());
        let Branch { core, adopter, accepted } = least_loaded.expect("a node has a core");
        let stream = match core.take_over(stream) {
            Ok(stream) => adopter.adopt(stream),
            Err(error) => {
                tracing::debug!(%peer, %error, "no core takes the connection");
                continue;
            }
        };
        let handover = Handover(accepted.clone(), Permit::new(pauses.clone(), opened));
        match &mut handshakes {
            Some(handshakes) => handshakes.begin(core, stream, peer, handover),
            None => handover.send((Stream::Plain(stream), peer)).await,
        }
        // Those who are connected come first: to let one in costs several times what an answer does, and whoever has waited
        // too long for an answer comes back as one more who knocks.
        in_a_row = (in_a_row + 1) % if frontend == SecuredFrontend::Grpc { PEERS_IN_A_ROW } else { 1 };
        if in_a_row == 0 {
            tokio::task::yield_now().await;
        }
        if adopter.is_crowded() {
            tokio::time::sleep(limits::CROWDED_PAUSE).await;
        }
    }
}
