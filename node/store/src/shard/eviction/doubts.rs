//! Hides and evicts the values that are [in doubt](crate::eviction::doubts).

use crate::shard::*;

impl Shard {
    /// See [`Store::revision`](crate::Store::revision).
    pub(crate) fn revision(&self, vnode: Vnode, hash: u64) -> Option<(Tag, bool)> {
        let at = self.entries.find_by_hash(vnode, hash).filter(|at| self.is_live(*at))?;
        Some((self.entries.rank(at).revision(), self.is_in_doubt(vnode, at)))
    }

    /// Evicts the value with this hash if it is in doubt.
    pub(crate) fn evict_in_doubt(&mut self, vnode: Vnode, hash: u64) {
        if let Some(at) = self.entries.find_by_hash(vnode, hash).filter(|at| self.is_in_doubt(vnode, *at)) {
            self.evicted_in_doubt += 1;
            self.report(at, CopyFate::InDoubt);
            self.evict(at, hash);
        }
    }

    /// The value with this hash, if requests must not find it while it is in doubt.
    #[inline]
    pub(in crate::shard) fn hidden(&self, vnode: Vnode, hash: u64) -> Option<Loc> {
        (self.agreement.doubts.has_any() && self.agreement.doubts.hide(vnode)).then_some(())?;
        self.entries.find_by_hash(vnode, hash).filter(|at| self.is_in_doubt(vnode, *at))
    }

    /// What a read finds. A hidden value stays, because another owner may yet vouch for it.
    #[inline]
    pub(crate) fn find_shown(&mut self, place: Place<'_>, now: UnixMillis) -> Option<Loc> {
        if self.hidden(place.vnode, place.hash).is_some() { None } else { self.find_unexpired(place, now) }
    }

    /// Whether `entry` may be a value that this owner had evicted and forgotten when it accepted the edit at `at`, which ranks below it.
    ///
    /// Such a value stays evicted here. The owner that has returned with it may not have its doubt yet, and a copy would vouch for it.
    pub(in crate::shard) fn was_missed_by_edit(&self, at: Loc, entry: &Entry) -> bool {
        let version = entry.rank();
        !version.dead
            && !self.spared.includes(entry)
            && Some(version.stamp()) <= self.newest_dropped_record
            && Some(version.stamp()) < self.entries.rank(at).local_ballot()
            && version.ballot().is_none()
    }

    #[cold]
    pub(in crate::shard) fn is_in_doubt(&self, vnode: Vnode, at: Loc) -> bool {
        self.is_live(at)
            && self.entries.list(at) != SPARED
            && self.agreement.doubts.cover(
                vnode,
                self.entries.hash(at),
                &self.entries.key(at),
                &self.entries.rank(at),
            )
    }
}
