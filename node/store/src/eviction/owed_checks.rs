//! A value that a quorum has written stays on the partner of its home, which evicts at other times. So a home that has evicted such
//! values owes checks: it asks the other owners before it reports its next misses.

use crate::Store;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// For each miss of a home that another owner may answer, so many more are checked. Up to one in so many may then be needless.
pub const CHECKS_PER_FIND: u64 = 100;

/// How many misses a home has yet to check.
pub(crate) struct OwedChecks {
    count: AtomicU64,
    shard_bits: u32,
}

impl OwedChecks {
    pub(crate) fn new(shard_bits: u32) -> Self {
        Self { count: 0.into(), shard_bits }
    }

    /// Notes that a shard with so many `values` evicts one of a quorum. After as many misses as the store has values, the partner has
    /// replaced its own too, so no more are owed.
    pub(crate) fn note_eviction(&self, values: u64) {
        // Loads come first, which leaves the cache line shared between cores.
        if self.count.load(Relaxed) < values << self.shard_bits {
            self.count.fetch_add(CHECKS_PER_FIND, Relaxed);
        }
    }

    #[inline]
    fn note_check(&self) {
        let _ = self.count.fetch_update(Relaxed, Relaxed, |count| count.checked_sub(1));
    }
}

#[doc(hidden)]
impl Store {
    /// Whether it has lately evicted values that the partners of its vnodes may still hold.
    #[inline]
    pub fn owes_checks(&self) -> bool {
        self.agreement.owed_checks.count.load(Relaxed) > 0
    }

    /// Notes that another owner is asked about a miss in a vnode whose home this is.
    #[inline]
    pub fn note_checked_miss(&self) {
        self.agreement.owed_checks.note_check();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_follow_evictions_up_to_the_size_of_the_store() {
        let owed = OwedChecks::new(2);
        owed.note_check();
        owed.note_eviction(250);
        owed.note_check();
        assert_eq!(owed.count.load(Relaxed), CHECKS_PER_FIND - 1);
        (0..1_000).for_each(|_| owed.note_eviction(250));
        assert!((1_000..1_000 + CHECKS_PER_FIND).contains(&owed.count.load(Relaxed)));
    }
}
