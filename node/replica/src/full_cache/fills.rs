//! A *fill* is the write with which a client stores a value after its miss. In a full cache these are most writes, and the other owners
//! keep them only as extra copies. So a home that [serves its keys alone](super::misses) lets them wait for a later message.
//!
//! An owner that lacks the key asks its home meanwhile, and one that has an older value returns that. If the home is absent,
//! a listing or an edit may take the key for missing. The fill is then in doubt (`doubts/`), and is evicted on arrival.
//!
//! **Rejected:** the same for every value that is new to its home. Without a miss it may be an update, and other owners may hold the old
//! value that the home has evicted.
//!
//! **Cost:** the death of a home loses its fills of the last 50 ms. Another owner may then still hold an older value of such a key.

use crate::LocalReplica;
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_node_base::mutant;
use shoal_proto::types::{Cause, Entry, Key, Refusal, UnixMillis, Vnode, WriteAnswer};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

/// The misses that are remembered: those of 40 ms at 100,000 a second. A fill whose miss is forgotten leaves like any write.
const REMEMBERED: usize = 4_096;
/// An older write is no fill. Its client has chosen the timestamp.
const FRESH: Duration = Duration::from_millis(50);

/// The keys that this node has lately reported as missing without asking another owner. A cell has the upper half of a hash.
#[derive(Debug)]
pub(crate) struct RecentMisses(Box<[AtomicU32]>);

impl Default for RecentMisses {
    fn default() -> Self {
        Self((0..REMEMBERED).map(|_| 0.into()).collect())
    }
}

impl RecentMisses {
    #[inline]
    pub(super) fn add(&self, hash: u64) {
        let (cell, mark) = self.place(hash);
        cell.store(mark, Relaxed);
    }

    /// Forgets the key with this hash, and returns whether it was among them.
    #[inline]
    fn take(&self, hash: u64) -> bool {
        let (cell, mark) = self.place(hash);
        let is_known = cell.load(Relaxed) == mark;
        if is_known {
            cell.store(0, Relaxed);
        }
        is_known
    }

    #[inline]
    fn place(&self, hash: u64) -> (&AtomicU32, u32) {
        (&self.0[hash as usize % REMEMBERED], (hash >> u32::BITS) as u32 | 1)
    }
}

impl LocalReplica {
    /// Whether `entry`, which this node has just stored at ONE, is a fill that may wait. It has replaced a value if that `was_live`.
    #[doc(hidden)]
    #[inline]
    pub fn is_fill(
        &self,
        (view, vnode): (&ClusterView, Vnode),
        (key, entry): (&Key, &Entry),
        was_live: bool,
        now: UnixMillis,
    ) -> bool {
        let misses = &self.vnodes.misses;
        if !misses.serves_alone(now) || !self.store.lacks_evicted_values() {
            return false;
        }
        let hash = self.store.hash(key);
        let follows_miss = misses.recent.take(hash) && !was_live;
        let is_extra_copy = || !self.store.spares(entry) && self.store.popular_hits(hash).is_none();
        (follows_miss || mutant::active("delay_any_write"))
            && now.saturating_since(entry.rank().tag.millis()) < FRESH
            && self.has_had_all_keys(view, vnode)
            && (is_extra_copy() || mutant::active("delay_spared_fill"))
    }

    /// Keeps only the eviction record of a fill that is in doubt. `None` if it is not.
    #[inline]
    pub(crate) fn evict_fill_in_doubt(
        &self,
        view: &Arc<ClusterView>,
        (vnode, key): (Vnode, &Key),
        entry: &Entry,
        now: UnixMillis,
    ) -> Option<Result<WriteAnswer, Refusal>> {
        let version = entry.rank();
        if !self.doubts_value(|_| true, (vnode, key), &version) || mutant::active("store_late_fill") {
            return None;
        }
        sometimes("late fill evicted");
        self.clock.observe(version.stamp());
        self.vnodes.losses.note_refused(now);
        Some(self.evict_on_arrival(view, (vnode, key), &version, Cause::Round, now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_miss_makes_one_fill_and_is_forgotten_for_a_later_one_in_its_cell() {
        let (recent, first, rival) = (RecentMisses::default(), 7, 7 + (2 << u32::BITS));
        assert!(!recent.take(first));
        recent.add(first);
        assert_eq!([rival, first, first].map(|hash| recent.take(hash)), [false, true, false]);
        [first, rival].into_iter().for_each(|hash| recent.add(hash));
        assert_eq!([first, rival].map(|hash| recent.take(hash)), [false, true]);
    }
}
