//! Lets requests outlast a hiccup: a pause of this node, or a short loss of the quorum of a single-slot database. Client libraries
//! take a late answer well, and an error that they do not know badly.
//!
//! A node's own pause does not count against its requests: they get `request_timeout` again when it resumes. A
//! request in a single-slot database tries for 3 s to find a quorum. Neither holds where the client has set a deadline.

use super::Coordinator;
use crate::limits;
use parking_lot::Mutex;
use shoal_proto::types::Keyspace;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// How often the node notes that it runs.
const TICK: Duration = Duration::from_millis(100);
/// A tick that comes so long after the last one shows a pause.
const PAUSE: Duration = Duration::from_millis(500);
/// For so long a request in a single-slot database tries again. Its clients take it for one server, which would answer late.
const SINGLE_SLOT_OUTAGE: Duration = Duration::from_secs(3);

/// When this node last ran, and when it last came back from a pause.
#[derive(Default)]
pub(super) struct Pauses(Mutex<Ticks>);

#[derive(Default)]
struct Ticks {
    last: Option<Instant>,
    resumed: Option<Instant>,
}

impl Pauses {
    fn tick(&self, now: Instant) {
        let mut ticks = self.0.lock();
        *ticks = Ticks { resumed: ticks.resumed(now), last: Some(now) };
    }
}

impl Ticks {
    /// A request may wake before the first tick after the pause.
    fn resumed(&self, now: Instant) -> Option<Instant> {
        if self.last.is_some_and(|last| now >= last + PAUSE) { Some(now) } else { self.resumed }
    }
}

impl Coordinator {
    /// Notes this node's pauses until shutdown.
    pub(crate) async fn watch_pauses(self: Arc<Self>, shutdown: CancellationToken) {
        while !shutdown.is_cancelled() {
            let (now, view) = (Instant::now(), self.cluster.view());
            self.pauses.tick(now);
            let is_apart = view.members().iter().any(|it| !it.live)
                || view.my_index().and_then(|me| view.undialled_by(me)).is_some();
            if is_apart || self.pauses.0.lock().resumed == Some(now) {
                self.replicas.local.vnodes.misses.doubt();
            }
            self.replicas.peers.cores.freezes.tick(self.has_other_nodes());
            shutdown.run_until_cancelled(sleep(TICK)).await;
        }
        self.replicas.peers.cores.freezes.tick(false);
    }

    /// Whether clients could go on without this node. Before it has a ring they might, because a freeze can precede the next tick.
    fn has_other_nodes(&self) -> bool {
        let view = self.cluster.glance();
        view.record().is_none()
            || view.members().iter().any(|it| it.node_id != *view.me())
            || self.regions().is_some()
    }

    /// Whether a request on `key` that has found no quorum in time tries again. Its client has set no timeout.
    pub(super) fn outlasts(&self, key: &[u8], began: Instant) -> bool {
        let now = Instant::now();
        let resumed = self.pauses.0.lock().resumed(now);
        let until = match self.single_slot(Keyspace::of(key)) {
            Some(_) => Some(resumed.map_or(began, |it| it.max(began)) + SINGLE_SLOT_OUTAGE),
            None => resumed.map(|resumed| resumed + self.config.live.request_timeout()),
        };
        until.is_some_and(|until| now < until.min(began + limits::REQUEST_TIMEOUT))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_shows_before_and_after_the_tick_that_ends_it() {
        let (pauses, start) = (Pauses::default(), Instant::now());
        let resumed = |now| pauses.0.lock().resumed(now);
        assert_eq!(resumed(start + 2 * PAUSE), None, "nothing is known without ticks");
        pauses.tick(start);
        assert_eq!([resumed(start + TICK), resumed(start + PAUSE)], [None, Some(start + PAUSE)]);
        pauses.tick(start + PAUSE);
        pauses.tick(start + PAUSE + TICK);
        assert_eq!(resumed(start + PAUSE + 2 * TICK), Some(start + PAUSE));
    }
}
