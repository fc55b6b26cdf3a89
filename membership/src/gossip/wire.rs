//! Chitchat's way to the other nodes: through the filter, in parts, under a seal.

use super::{
    filter::{Filter, Passed, Verdict},
    parts::{Arrival, Assembly},
    sealed_socket::{LOG_INTERVAL, SealedSocket},
};
use crate::LogGate;
use parking_lot::Mutex;
use std::{fmt::Display, io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{sync::Notify, time::Instant};
use tracing::warn;

/// The parts of a message leave together. They are awaited for this fraction of an interval.
const PATIENCE_PER_INTERVAL: u32 = 5;

/// The filter with its clock, for chitchat's task and the driver.
#[derive(Clone)]
pub(super) struct SharedFilter {
    // Held for one message, never across an await.
    filter: Arc<Mutex<Filter>>,
    began: Instant,
    /// A new start has greeted this node, or a rival is known.
    pub(super) news: Arc<Notify>,
}

impl SharedFilter {
    pub(super) fn new(filter: Filter) -> Self {
        Self { filter: Arc::new(Mutex::new(filter)), began: Instant::now(), news: Arc::default() }
    }

    /// Does `work` with the filter and the time. That is read under the lock, so it never runs backwards.
    pub(super) fn with<T>(&self, work: impl FnOnce(&mut Filter, Duration) -> T) -> T {
        let mut filter = self.filter.lock();
        work(&mut filter, self.began.elapsed())
    }

    fn incoming(&self, arrival: &Arrival) -> Verdict {
        let known = |filter: &Filter| (filter.roster.greeted, filter.claim.rival());
        self.with(|filter, now| {
            let (before, verdict) = (known(filter), filter.incoming(arrival, now));
            if known(filter) != before {
                self.news.notify_one();
            }
            verdict
        })
    }
}

pub(super) struct Wire {
    socket: SealedSocket,
    filter: SharedFilter,
    assembly: Assembly,
    warnings: LogGate,
}

impl Wire {
    pub(super) fn new(socket: SealedSocket, filter: SharedFilter, interval: Duration) -> Self {
        let assembly = Assembly::new(interval / PATIENCE_PER_INTERVAL);
        Self { socket, filter, assembly, warnings: LogGate::new(LOG_INTERVAL) }
    }

    pub(super) async fn send(&mut self, to: SocketAddr, message: &[u8]) {
        for payload in self.filter.with(|filter, now| filter.outgoing(to, message, now)) {
            self.socket.send(to, &payload).await;
        }
    }

    /// The next message for chitchat, with its sender. When the future is dropped, at most one message is lost.
    ///
    /// # Errors
    /// When the socket is broken.
    pub(super) async fn receive(&mut self) -> io::Result<(SocketAddr, Vec<u8>)> {
        loop {
            let Some(arrival) = self.assembly.next(self.filter.began.elapsed()) else {
                let (origin, payload) = self.socket.receive().await?;
                if let Err(why) = self.assembly.add(origin, payload, self.filter.began.elapsed()) {
                    self.undecodable(origin.address, &why);
                }
                continue;
            };
            let sender = arrival.origin.address;
            match self.filter.incoming(&arrival) {
                Verdict::Pass(passed) => {
                    self.warn_of(&passed, sender);
                    if let Some(answer) = &passed.answer {
                        self.socket.send(sender, answer).await;
                    }
                    return Ok((sender, passed.message));
                }
                Verdict::OtherCluster(cluster_id) => self.socket.of_other_cluster(sender, cluster_id),
                Verdict::Malformed => self.undecodable(sender, &"malformed digest"),
                Verdict::Ignore => {}
            }
        }
    }

    /// Notes that a message opened but made no sense.
    pub(super) fn undecodable(&mut self, sender: SocketAddr, error: &dyn Display) {
        self.socket.undecodable(sender, error);
    }

    fn warn_of(&mut self, passed: &Passed, sender: SocketAddr) {
        if !passed.is_cut && passed.duplicate.is_none() {
            return;
        }
        let Some(held_back) = self.warnings.pass(Instant::now()) else { return };
        match &passed.duplicate {
            Some(node) => {
                warn!(?node, %sender, held_back, "a start is refused: another one counts under its node id")
            }
            None => warn!(
                held_back,
                "gossip has no room for more nodes: new ones wait until dead ones are dropped"
            ),
        }
    }
}
