//! Keeps the reads of one key in order. They run side by side, but an earlier one that needs a second attempt may find a newer
//! version. Then the later one is repeated.

use super::{Batch, Request, Stage};
use crate::coordinator::quorum::comparable;

impl Batch<'_> {
    /// Has the read that was added last take effect after an `earlier` one of its key, which has not ended.
    pub(crate) fn order_after(&mut self, earlier: usize) {
        let later = self.len() - 1;
        self.requests[later].awaits_earlier = true;
        self.ordered.push((earlier, later));
    }

    /// Compares the reads that have ended with the ones before them.
    pub(super) fn keep_order(&mut self) {
        let mut ordered = std::mem::take(&mut self.ordered);
        ordered.retain(|(earlier, later)| {
            if self.requests[*earlier].is_waiting() || self.requests[*later].is_running() {
                return true;
            }
            self.requests[*later].awaits_earlier = false;
            if !may_follow(&self.requests[*earlier], &self.requests[*later]) {
                self.shared.waiting += 1;
                let mut driver = self.driver(*later);
                driver.enter(Stage::Busy);
                driver.try_again(None);
            }
            false
        });
        self.ordered = ordered;
    }
}

/// Whether the two have found the same version, or one has failed.
fn may_follow(earlier: &Request, later: &Request) -> bool {
    match (&earlier.stage, &later.stage) {
        (Stage::Found(one), Stage::Found(other)) => {
            one.version.map(comparable) == other.version.map(comparable)
        }
        (Stage::Failed(_), _) | (_, Stage::Failed(_)) => true,
        _ => false,
    }
}
