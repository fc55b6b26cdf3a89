//! Tells a stream's [`Lateness`] when the client waits for its node: for a link, for answers, or for a probe.

use crate::heard::Heard;
use shoal_membership::Lateness;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The waits of one stream.
#[derive(Clone)]
pub(crate) struct Waits {
    /// `None` if the client avoids no late nodes.
    pub(crate) lateness: Option<Arc<Lateness>>,
    pub(crate) heard: Arc<Heard>,
}

impl Waits {
    pub(crate) fn begin(&self, now: Instant) {
        self.lateness.iter().for_each(|it| it.asked(self.heard.time_at(now)));
    }

    /// A node that was given up on stays late for a while: a frozen one would otherwise get calls again, which wait for a new link.
    pub(crate) fn end(&self, now: Instant) {
        self.lateness.iter().for_each(|it| it.probed(self.heard.time_at(now), false));
    }

    /// The `round_trip` is `None` if only probes were answered.
    pub(crate) fn answered(&self, now: Instant, round_trip: Option<Duration>, owes_more: bool) {
        let Some(lateness) = &self.lateness else { return };
        match round_trip {
            Some(round_trip) => lateness.answered(self.heard.time_at(now), round_trip, owes_more),
            None => lateness.probed(self.heard.time_at(now), owes_more),
        }
    }

    /// A part of an answer has arrived.
    pub(crate) fn arriving(&self, now: Instant) {
        self.lateness.iter().for_each(|it| it.arriving(self.heard.time_at(now)));
    }

    pub(crate) fn is_late(&self, at: Instant) -> bool {
        self.lateness.as_ref().is_some_and(|it| !it.at(self.heard.time_at(at)).is_zero())
    }
}
