//! Keeps the requests on one key in order, while those on other keys go on.
//!
//! A request queues behind a write. Reads run side by side, but an earlier one that needs a second attempt may find a newer
//! version. Then the later one is repeated.

use super::{Batch, Driver, Job, Name, Request, Stage};
use crate::{RequestOptions, quorum::comparable};
use shoal_proto::types::Key;

impl Batch<'_> {
    /// Has the read that was added last take effect after an `earlier` one of its key, which has not ended.
    pub fn order_after(&mut self, earlier: usize) {
        let later = self.len() - 1;
        self.requests[later].awaits_earlier = true;
        self.ordered.push((earlier, later));
    }

    /// Whether the request that was added last stores a value under `key`, and has not ended.
    pub fn is_setting(&self, key: &Key) -> bool {
        self.requests.last().is_some_and(|last| {
            matches!(last.job, Job::Set(..))
                && last.is_waiting()
                && last.key.of(&self.shared.bytes) == key.as_bytes()
        })
    }

    /// Adds a request that begins once that one has ended.
    pub fn add_after_last(&mut self, key: Key, job: Job, options: &RequestOptions) {
        self.ordered.push((self.len() - 1, self.len()));
        let mut driver = self.push(Name::Owned(key), None, job, options);
        driver.choose_level();
        driver.enter(Stage::Queued);
    }

    /// Begins the queued requests whose turn it is, and compares the reads that have ended with the ones before them.
    pub(super) fn keep_order(&mut self) {
        let mut ordered = std::mem::take(&mut self.ordered);
        ordered.retain(|(earlier, later)| {
            if matches!(self.requests[*later].stage, Stage::Queued) && !self.requests[*earlier].is_waiting() {
                self.driver(*later).leave_queue();
                return false;
            }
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

impl Driver<'_, '_> {
    /// Begins it with all of its timeout.
    fn leave_queue(&mut self) {
        self.enter(Stage::Busy);
        self.request.timeout += self.batch.elapsed;
        if self.renew() {
            self.start(self.batch.knows_time);
        }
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
