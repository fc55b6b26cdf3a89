//! TLS handshakes of one frontend: each in a task of its own, and none for long.

use super::{Core, accept::Handover};
use crate::{
    limits,
    lobby::{Lobby, Ticket},
    metrics::{HandshakeFailure, Metrics, SecuredFrontend},
    tls::{self, Stream, Tls},
};
use shoal_peer::Socket;
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::time::timeout;

/// Handshakes under way. Dropped, it ends them.
pub(super) struct Handshakes {
    host: Host,
    under_way: Lobby,
}

/// What every handshake needs.
#[derive(Clone)]
struct Host {
    frontend: SecuredFrontend,
    tls: Arc<Tls>,
    metrics: Arc<Metrics>,
    /// [`limits::HANDSHAKE_PATIENCE`], or less in a test.
    patience: Duration,
}

impl Handshakes {
    pub(super) fn new(frontend: SecuredFrontend, tls: Arc<Tls>, metrics: Arc<Metrics>) -> Self {
        let host = Host { frontend, tls, metrics, patience: limits::HANDSHAKE_PATIENCE };
        Self { host, under_way: Lobby::new(limits::HANDSHAKES) }
    }

    /// Shakes hands with one more client and hands its connection on once that has succeeded. Where too many are under
    /// way, the one that has been for longest ends: an honest client is done in a moment.
    pub(super) fn begin<S: Socket>(
        &mut self,
        core: &Core,
        stream: S,
        peer: SocketAddr,
        accepted: Handover<S>,
    ) {
        core.spawn(self.host.clone().shake(stream, peer, accepted, self.under_way.enter()));
    }
}

impl Host {
    async fn shake<S: Socket>(self, stream: S, peer: SocketAddr, accepted: Handover<S>, given_up: Ticket) {
        let shaken = tokio::select! {
            biased;
            _ = given_up => Err(HandshakeFailure::Crowded),
            shaken = self.shake_in_time(stream) => shaken,
        };
        match shaken {
            Ok(stream) => {
                self.metrics.handshakes.inc(self.frontend);
                accepted.send((stream, peer)).await;
            }
            Err(why) => {
                self.metrics.handshakes_failed.inc((self.frontend, why));
                tracing::debug!(door = self.frontend.name(), %peer, reason = why.name(), "TLS handshake failed");
            }
        }
    }

    async fn shake_in_time<S: Socket>(&self, stream: S) -> Result<Stream<S>, HandshakeFailure> {
        match timeout(self.patience, self.tls.accept(self.frontend, stream)).await {
            Ok(shaken) => shaken.map_err(|error| tls::refusal(&error)),
            Err(_) => Err(HandshakeFailure::Timeout),
        }
    }
}
