//! TLS handshakes of one frontend: each in a task of its own, and none for long.

use super::{Core, accept::Handover};
use parking_lot::Mutex;
use shoal_node_base::{
    limits,
    lobby::{Lobby, Ticket},
    metrics::{HandshakeFailure, Metrics, SecuredFrontend},
    tls::{self, Revocable, Stream, Tls},
};
use shoal_peer::Socket;
use std::{
    io,
    net::SocketAddr,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::{Instant, timeout};

/// A port logs so many different reasons for refusals within [`limits::LOGGED_AGAIN`].
const LOGGED_REASONS: usize = 8;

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
    logged: Arc<Mutex<Logged>>,
}

/// The reasons that were lately logged, and when. Each has its own gate, so that a probe in plain text hides no other client's.
#[derive(Default)]
struct Logged(Vec<(String, Instant)>);

impl Logged {
    fn passes(&mut self, reason: &str, now: Instant) -> bool {
        // Some reasons name the current time.
        let reason = reason.replace(|letter: char| letter.is_ascii_digit(), "");
        self.0.retain(|(_, at)| now.duration_since(*at) < limits::LOGGED_AGAIN);
        let passes = self.0.len() < LOGGED_REASONS && self.0.iter().all(|(known, _)| *known != reason);
        self.0.extend(passes.then_some((reason, now)));
        passes
    }
}

impl Handshakes {
    pub(super) fn new(frontend: SecuredFrontend, tls: Arc<Tls>, metrics: Arc<Metrics>) -> Self {
        let host =
            Host { frontend, tls, metrics, patience: limits::HANDSHAKE_PATIENCE, logged: Arc::default() };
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
        let connection = accepted.permit().holder().map(|holder| holder as Weak<dyn Revocable>);
        let shaken = tokio::select! {
            biased;
            _ = given_up => Err(HandshakeFailure::Crowded),
            shaken = self.shake_in_time(stream, peer, connection) => shaken,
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

    async fn shake_in_time<S: Socket>(
        &self,
        stream: S,
        peer: SocketAddr,
        connection: Option<Weak<dyn Revocable>>,
    ) -> Result<Stream<S>, HandshakeFailure> {
        let mut why = HandshakeFailure::Timeout;
        let refused = |error: &io::Error| {
            why = tls::refusal(error);
            self.log(peer, error);
        };
        let shaken = timeout(self.patience, self.tls.admit(self.frontend, stream, connection, refused)).await;
        shaken.ok().and_then(Result::ok).ok_or(why)
    }

    /// A client that just hangs up, as the probe of a load balancer does, is no fault of TLS.
    fn log(&self, peer: SocketAddr, error: &io::Error) {
        if let Some(reason) = tls::fault(error).filter(|it| self.logged.lock().passes(it, Instant::now())) {
            tracing::warn!(door = self.frontend.name(), %peer, reason, "TLS handshake refused");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_is_logged_once_in_a_while_and_only_some_of_many() {
        let (mut logged, now) = (Logged::default(), Instant::now());
        let reasons = ["plain", "plain", "expired 5 s ago", "expired 6 s ago"];
        assert_eq!(reasons.map(|it| logged.passes(it, now)), [true, false, true, false]);
        assert_eq!(('a'..='z').filter(|it| logged.passes(&it.to_string(), now)).count(), LOGGED_REASONS - 2);
        assert!(logged.passes("plain", now + limits::LOGGED_AGAIN));
    }
}
