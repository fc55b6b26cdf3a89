//! Whom the slow requests of a batch have waited for.

use super::{Batch, Stage};
use crate::quorum::each_place;
use shoal_node_base::limits;
use shoal_proto::types::UnixMillis;
use std::time::Duration;

impl Batch<'_> {
    /// Call it after a wait that began `before`, ahead of counting the answers.
    #[inline]
    pub(super) fn note_delays(&mut self, before: Duration) {
        if self.shared.elapsed < limits::SLOW_COMMAND {
            return;
        }
        let was_longest = self.shared.elapsed > 2 * before;
        for request in &mut self.requests {
            let unheard = match &request.stage {
                Stage::Reading(read) => read.unheard(),
                Stage::Writing(writing) => writing.attempt.unheard(),
                _ => continue,
            };
            // Neither an owner that has answered since, nor one that a hedge or a repair has just asked, is the cause.
            if request.delayed_by & unheard != 0 {
                request.delayed_by &= unheard;
            } else if request.delayed_by == 0 || was_longest {
                request.delayed_by = unheard;
            }
        }
    }

    /// The names of the owners that have made a request slow.
    pub fn delayed_by(&self, number: usize) -> Vec<String> {
        let request = &self.requests[number];
        let view = request.links.as_ref().unwrap_or(&self.shared.links).view();
        let holders = view.holders(request.vnode);
        let owners = each_place(request.delayed_by).filter_map(|place| holders.get(place));
        owners.map(|owner| view.member(*owner).node_id.to_string()).collect()
    }

    /// Whether any request has failed.
    #[inline]
    pub fn has_failure(&self) -> bool {
        self.shared.has_failure
    }

    /// The cluster's time after the last wait.
    #[inline]
    pub fn now(&self) -> UnixMillis {
        self.shared.now.millis()
    }
}
