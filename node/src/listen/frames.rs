//! Peers and clients open streams of frames on the gRPC port. The preface of a connection tells them from gRPC.
//!
//! A connection gets a place only after its preface, and a peer always gets one. So neither silent connections nor clients can keep
//! a member out.

use super::cutoff::Cutoff;
use bytes::Bytes;
use futures::{Stream, StreamExt as _, future::ready};
use shoal_node_base::{
    cores::{Cores, permits::Permit},
    limits,
    lobby::{Lobby, Ticket},
    metrics::Connections,
};
use shoal_node_frontend::{grpc::GrpcFrontend, places::Placed};
use shoal_node_replica::ReplicaService;
use shoal_peer::{PREFACE, Socket};
use shoal_proto::frames::PREFACE as CLIENT_PREFACE;
use std::{io, sync::Arc};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    time::timeout,
};
use tokio_util::task::TaskTracker;
use tonic::transport::server::{Connected, TcpConnectInfo};

const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Yields each connection with its preface. Of those that still owe it, `waiting` stay open at most.
pub(super) fn prefaced<S: AsyncRead + Unpin>(
    incoming: impl Stream<Item = (S, Permit)>,
    waiting: usize,
) -> impl Stream<Item = (S, Permit, Bytes)> {
    let mut lobby = Lobby::new(waiting);
    incoming
        .map(move |(socket, permit)| await_preface(socket, permit, lobby.enter()))
        .buffer_unordered(waiting + 1)
        .filter_map(ready)
}

async fn await_preface<S: AsyncRead + Unpin>(
    mut socket: S,
    permit: Permit,
    dismissed: Ticket,
) -> Option<(S, Permit, Bytes)> {
    let preface = tokio::select! {
        biased;
        read = timeout(limits::UNPROVEN_PATIENCE, read_preface(&mut socket)) => read.ok()?.ok()?,
        _ = dismissed => return None,
    };
    Some((socket, permit, preface))
}

/// Reads until it has one of the prefaces, or something else, which is refused later.
async fn read_preface(socket: &mut (impl AsyncRead + Unpin)) -> io::Result<Bytes> {
    let mut read = Vec::with_capacity(PREFACE.len());
    while [PREFACE, CLIENT_PREFACE, HTTP2_PREFACE]
        .iter()
        .any(|it| it.len() > read.len() && it.starts_with(&read))
    {
        if socket.read_buf(&mut read).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(read.into())
}

/// Who serves the connections that speak frames.
#[derive(Clone)]
pub(super) struct Framed {
    pub(super) replica: ReplicaService,
    pub(super) grpc: GrpcFrontend,
    /// Those of clients. Each accompanies a gRPC connection, so it takes no place of another client.
    pub(super) pipelines: Arc<Connections>,
    pub(super) cores: Cores,
}

/// Serves the connections that speak frames, each in one of `tasks`. Returns the others that find a place.
pub(super) fn divert<S: Socket + Connected<ConnectInfo = TcpConnectInfo>>(
    incoming: impl Stream<Item = (S, Permit, Bytes)>,
    connections: Arc<Connections>,
    Framed { replica, grpc, pipelines, cores }: Framed,
    tasks: TaskTracker,
    cutoff: Cutoff,
) -> impl Stream<Item = (Placed<S>, Permit)> {
    incoming.filter_map(move |(socket, permit, preface)| {
        if preface.starts_with(CLIENT_PREFACE) {
            if let Some(place) = pipelines.admit(limits::GRPC_CLIENTS) {
                let peer = socket.connect_info().remote_addr().map(|it| it.to_string()).unwrap_or_default();
                let placed = Placed::new(socket, place).replaying(preface).writing_at_once();
                let served = grpc.clone().serve_frames(placed, peer, permit);
                tasks.spawn(cutoff.task(cores.watch("grpc", served)));
            }
            return ready(None);
        }
        let is_peer = preface.first() == PREFACE.first();
        // The service bounds the peers that have yet to prove themselves.
        let place = connections.admit(if is_peer { usize::MAX } else { limits::GRPC_CLIENTS });
        ready(match place.map(|place| Placed::new(socket, place).replaying(preface)) {
            Some(placed) if is_peer => {
                let serving = replica.clone().serve_frames(placed.writing_at_once());
                tasks.spawn(cutoff.task(cores.watch("peer", serving)));
                None
            }
            placed => placed.map(|placed| (placed, permit)),
        })
    })
}
