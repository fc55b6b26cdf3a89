//! Evicts the values that are [in doubt](crate::doubts).

use super::*;

impl Shard {
    /// See [`Store::revision`](crate::Store::revision).
    pub(crate) fn revision(&self, vnode: Vnode, hash: u64) -> Option<(Tag, bool)> {
        let at = self.entries.find_by_hash(vnode, hash).filter(|at| self.is_live(*at))?;
        Some((self.entries.rank(at).revision(), self.is_in_doubt(vnode, at)))
    }

    /// Evicts the value with this hash if it is in doubt. Every lookup begins with it.
    #[inline]
    pub(crate) fn evict_in_doubt(&mut self, vnode: Vnode, hash: u64) {
        if self.agreement.doubts.has_any()
            && let Some(at) = self.entries.find_by_hash(vnode, hash)
            && self.is_in_doubt(vnode, at)
        {
            self.evicted_in_doubt += 1;
            self.evict(at, hash);
        }
    }

    /// Whether `entry` may be a value that this owner had evicted and forgotten when it accepted the edit at `at`, which ranks below it.
    ///
    /// Such a value stays evicted here. The owner that has returned with it may not have its doubt yet, and a copy would vouch for it.
    pub(super) fn was_missed_by_edit(&self, at: Loc, entry: &Entry) -> bool {
        let version = entry.rank();
        !version.dead
            && !self.spared.includes(entry)
            && Some(version.stamp()) <= self.newest_dropped_record
            && Some(version.stamp()) < self.entries.rank(at).local_ballot()
            && version.ballot().is_none()
    }

    #[cold]
    fn is_in_doubt(&self, vnode: Vnode, at: Loc) -> bool {
        self.is_live(at)
            && self.entries.list(at) != SPARED
            && self.agreement.doubts.cover(vnode, &self.entries.key(at), &self.entries.rank(at))
    }
}
