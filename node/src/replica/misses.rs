//! Tells whether a second owner could know better when this node misses a key.
//!
//! It could if this node has lost the key, or if a write through another node is still on its way. So a node believes its own misses
//! only in vnodes to which no other node writes. That is the case with one address, with Sentinel, and with cluster clients.
//!
//! **Rejected:** believing every owner that is caught up. Behind a balancer, a read could then miss a key that a quorum has just stored.
//!
//! **Cost:** that can still happen to the first write through another node, for as long as it travels.

use super::LocalReplica;
use parking_lot::Mutex;
use shoal_peer::Completeness;
use shoal_proto::types::{NodeId, UnixMillis, Vnode};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// So many misses are checked after anything that has raised a doubt. Where they are rare, the checks cost nothing worth saving.
const CHECKED: u64 = 2_000;
/// For so long after its last write, another node is expected to write again.
const WRITER_STAYS_MS: u64 = 600_000;

/// What this node knows of its misses. Loads come before stores, which leaves the cache lines shared between cores.
#[derive(Debug)]
pub(crate) struct Misses {
    /// Whether each vnode has had a miss since another node last wrote to it.
    missed: Box<[AtomicBool]>,
    checked: AtomicU64,
    doubted_until: AtomicU64,
    /// How many misses it has reported without hearing the home of their key, and the last such home.
    without_home: Mutex<(u64, Option<NodeId>)>,
}

impl LocalReplica {
    /// Whether this node holds all values of `vnode` that have reached it. Ask after the lookup that has found none.
    #[inline]
    pub(crate) fn completeness(&self, vnode: Vnode) -> Completeness {
        match () {
            () if self.has_own_doubts(vnode) => Completeness::InDoubt,
            () if self.store.lacks_evicted_values() => Completeness::Evicted,
            () if self.vnodes.declined.contains(vnode) => Completeness::Declined,
            () => Completeness::Complete,
        }
    }

    /// Whether a miss at ONE in `vnode` needs no second owner.
    #[inline]
    pub(crate) fn is_sure_of_misses(&self, vnode: Vnode, now: UnixMillis) -> bool {
        self.vnodes.misses.has_no_other_writer(vnode, now)
            && self.store.is_whole()
            && !self.cluster_evicts()
            && !self.vnodes.declined.contains(vnode)
            && self.is_current(vnode, now)
    }
}

impl Misses {
    pub(super) fn new(vnodes: u16) -> Self {
        Self {
            missed: (0..vnodes).map(|_| false.into()).collect(),
            checked: 0.into(),
            doubted_until: 0.into(),
            without_home: Mutex::default(),
        }
    }

    /// Notes a miss of a read that this node coordinates.
    #[inline]
    pub(crate) fn note_miss(&self, vnode: Vnode) {
        if let Some(missed) = self.of(vnode).filter(|it| !it.load(Relaxed)) {
            missed.store(true, Relaxed);
        }
        if self.checked.load(Relaxed) < CHECKED {
            self.checked.fetch_add(1, Relaxed);
        }
    }

    /// Notes a miss that the `home` of its key has not confirmed.
    pub(crate) fn note_without_home(&self, home: &NodeId) {
        let (count, last) = &mut *self.without_home.lock();
        (*count, *last) = (*count + 1, Some(home.clone()));
    }

    /// How many such misses there were, and the home of the last.
    pub(crate) fn without_home(&self) -> (u64, Option<NodeId>) {
        self.without_home.lock().clone()
    }

    /// Notes a write, an edit, a hint or a repair from another node.
    #[inline]
    pub(super) fn note_foreign_write(&self, vnode: Vnode, now: UnixMillis) {
        if let Some(missed) = self.of(vnode).filter(|it| it.load(Relaxed)) {
            missed.store(false, Relaxed);
            self.doubted_until.store(now.0 + WRITER_STAYS_MS, Relaxed);
        }
    }

    /// Notes that writes may not have reached this node.
    pub(crate) fn doubt(&self) {
        self.checked.store(0, Relaxed);
    }

    #[inline]
    fn has_no_other_writer(&self, vnode: Vnode, now: UnixMillis) -> bool {
        self.checked.load(Relaxed) >= CHECKED
            && self.doubted_until.load(Relaxed) <= now.0
            && self.of(vnode).is_some_and(|it| it.load(Relaxed))
    }

    #[inline]
    fn of(&self, vnode: Vnode) -> Option<&AtomicBool> {
        self.missed.get(usize::from(vnode.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_write_from_elsewhere_to_a_vnode_with_misses_or_a_doubt_has_them_checked_again() {
        let (misses, [read, unread]) = (Misses::new(2), [0, 1].map(Vnode));
        let miss_often = || (0..CHECKED).for_each(|_| misses.note_miss(read));
        let is_believed = |millis| misses.has_no_other_writer(read, UnixMillis(millis));
        misses.note_miss(read);
        assert!(!is_believed(1));
        miss_often();
        misses.note_foreign_write(unread, UnixMillis(1));
        assert!(is_believed(1) && !misses.has_no_other_writer(unread, UnixMillis(1)));

        misses.note_foreign_write(read, UnixMillis(1));
        miss_often();
        assert_eq!([WRITER_STAYS_MS, WRITER_STAYS_MS + 1].map(is_believed), [false, true]);
        misses.doubt();
        assert!(!is_believed(WRITER_STAYS_MS + 1));
    }
}
