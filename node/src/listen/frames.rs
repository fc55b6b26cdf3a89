//! Peers open streams of frames on the gRPC port. The first byte of a connection tells them from gRPC.

use super::cutoff::{Cutoff, Severable};
use crate::{frontend::places::Placed, limits, replica::ReplicaService};
use futures::{Stream, StreamExt as _, future::ready};
use shoal_peer::{PREFACE, Socket};
use std::io;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

/// Has `service` serve the connections that speak frames, each in a task of `peers`. Returns the others.
pub(super) fn divert<S: Socket>(
    incoming: impl Stream<Item = io::Result<Placed<S>>>,
    service: ReplicaService,
    peers: TaskTracker,
    cutoff: Cutoff,
) -> impl Stream<Item = io::Result<Severable<Placed<S>>>> {
    let sniff = async |placed: io::Result<Placed<S>>| {
        let mut placed = placed?;
        // gRPC sees to a client that is silent or has failed.
        let first = timeout(limits::PEER_HANDSHAKE, placed.peek()).await;
        Ok((matches!(first, Ok(Ok(byte)) if byte == PREFACE[0]), placed))
    };
    // Each has a place, so there is room for all.
    incoming.map(sniff).buffer_unordered(limits::GRPC_CLIENTS + 1).filter_map(move |sniffed| {
        ready(match sniffed {
            Ok((true, placed)) => {
                peers.spawn(cutoff.task(service.clone().serve_frames(placed.writing_at_once())));
                None
            }
            other => Some(other.map(|(_, placed)| cutoff.socket(placed))),
        })
    })
}
