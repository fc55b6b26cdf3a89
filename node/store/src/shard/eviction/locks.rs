//! Keeps held locks from eviction, which would give them to a second holder.
//!
//! They stand among the spared values under every policy. The leader of a round refuses a new lock beyond their share. The
//! other owners allow more, because they may have less memory.

use crate::{
    limits::{KEPT_LOCKS_PERCENT, LOCKS_PERCENT},
    shard::*,
};

impl Shard {
    /// Whether `entry` is a lock that it spares in the place of what it has `found`.
    #[inline]
    pub(in crate::shard) fn spares_lock(&self, entry: &Entry, found: Option<Loc>) -> bool {
        entry.rank().may_be_lock()
            && entry.value().is_some_and(Value::is_lock)
            && (self.locks_fit(KEPT_LOCKS_PERCENT) || found.is_some_and(|at| self.entries.list(at) == SPARED))
    }

    /// Whether the leader of a round may add a lock.
    pub(crate) fn admits_lock(&mut self) -> bool {
        self.counted(self.locks_fit(LOCKS_PERCENT))
    }

    /// Tells the store when locks reach their share, or leave it. Only then need rounds ask.
    #[inline]
    pub(super) fn note_locks(&mut self) {
        if self.has_room_for_locks != self.locks_fit(LOCKS_PERCENT) {
            self.has_room_for_locks ^= true;
            self.agreement.note_room_for_locks(self.has_room_for_locks);
        }
    }

    /// Where nothing is evicted, locks are values like any other.
    #[inline]
    fn locks_fit(&self, percent: u64) -> bool {
        self.spared == Spared::All
            || self.entries.lock_bytes() * 100 < (self.limits.bytes - self.limits.lent) * percent
    }
}
