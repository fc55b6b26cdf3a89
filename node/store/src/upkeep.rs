//! Background work in bounded steps: expiry, eviction of excess, and the clearing of a vnode.

use crate::{Store, shard::Due};
use shoal_proto::types::{UnixMillis, Vnode};
use std::sync::atomic::Ordering;

/// Steps of expiry under one hold of a shard's lock. Requests wait meanwhile.
const STEPS_AT_ONCE: usize = 32;

/// Entries forgotten in one step.
const CLEARED_AT_ONCE: usize = 256;

impl Store {
    /// Turns expired values into tombstones, drops tombstones and eviction records that are settled or have stood for their life,
    /// gives back memory beyond the limit, and compresses cold values; at most `budget` steps of all these, a few at a time from each shard in turn.
    /// Returns how many: fewer than `budget` means that nothing is due any more.
    pub fn expire(&self, now: UnixMillis, budget: usize) -> usize {
        self.settle_loan(now);
        self.settle_loans(now);
        self.sweep_versions(now);
        shoal_pages::release_unused();
        let (mut done, mut idle) = (0, 0);
        while done < budget && idle < self.shards.len() {
            // Goes on next time where it ended, lest a shard that is always busy keep the others from their turn.
            let number = self.next_expired.fetch_add(1, Ordering::Relaxed) % self.shards.len();
            let steps = (budget - done).min(STEPS_AT_ONCE);
            let taken = self.shards[number].lock().expire(now, steps);
            let taken = taken + self.cool(number, Due::All, steps - taken, now);
            done += taken;
            idle = if taken < steps { idle + 1 } else { 0 };
        }
        done
    }

    /// Forgets the entries, eviction records and watermarks of `vnode`. Nobody may use it meanwhile.
    pub fn clear_vnode(&self, vnode: Vnode) {
        while !self.clear_some(vnode) {}
    }

    /// Takes one short step of [`Store::clear_vnode`]. Returns whether it was the last.
    #[doc(hidden)]
    pub fn clear_some(&self, vnode: Vnode) -> bool {
        let mut budget = CLEARED_AT_ONCE;
        for shard in &self.shards {
            budget -= shard.lock().clear_vnode(vnode, budget);
            if budget == 0 {
                return false;
            }
        }
        self.agreement.marks.reset(vnode);
        self.agreement.digests.reset(vnode);
        self.agreement.reset_regions(vnode);
        true
    }
}
