//! A value that a quorum has written stays on the partner of its home, which evicts at other times. So a home that has lately evicted
//! such values asks the other owners before it reports a miss.
//!
//! "Lately" is counted in evictions, because a partner keeps its values for as long as nothing displaces them.

use crate::Store;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A home may believe its misses while other owners would answer less than one in so many.
pub const MISSES_PER_FIND: u64 = 100;

/// What a home remembers of the values of quorums that it has evicted.
pub(crate) struct EvictedQuorums {
    /// After so many evictions of other values, they no longer count.
    remaining: AtomicU64,
    shard_bits: u32,
}

impl EvictedQuorums {
    pub(crate) fn new(shard_bits: u32) -> Self {
        Self { remaining: 0.into(), shard_bits }
    }

    /// Notes that a home evicts one of the `values` of a shard. Once it has replaced all its values, so has the partner.
    #[inline]
    pub(crate) fn note_eviction(&self, is_quorum: bool, values: impl FnOnce() -> u64) {
        // Loads come first, which leaves the cache line shared between cores.
        if !is_quorum {
            let _ = self.remaining.fetch_update(Relaxed, Relaxed, |count| count.checked_sub(1));
        } else if self.remaining.load(Relaxed) < values() << self.shard_bits {
            self.remaining.fetch_add(MISSES_PER_FIND, Relaxed);
        }
    }

    #[inline]
    fn are_recent(&self) -> bool {
        self.remaining.load(Relaxed) > 0
    }
}

impl Store {
    /// Whether it has lately evicted values of its homes that their partners may still hold.
    #[doc(hidden)]
    #[inline]
    pub fn lacks_values_of_partners(&self) -> bool {
        self.agreement.evicted_quorums.are_recent()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many other evictions make a store of 1,000 values forget so many of quorums.
    fn forgotten_after(of_quorums: usize) -> u64 {
        let evicted = EvictedQuorums::new(2);
        (0..of_quorums).for_each(|_| evicted.note_eviction(true, || 250));
        (0..).take_while(|_| evicted.are_recent()).map(|_: u64| evicted.note_eviction(false, || 250)).count()
            as u64
    }

    #[test]
    fn values_of_quorums_count_until_the_store_has_replaced_its_values() {
        assert_eq!([0, 1, 3, 5_000].map(forgotten_after), [0, MISSES_PER_FIND, 3 * MISSES_PER_FIND, 1_000]);
    }
}
