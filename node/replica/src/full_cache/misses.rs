//! Tells whether a second owner could know better when this node misses a key.
//!
//! It could if this node has lost the key, or if a write through another node is still on its way. So a node believes its own misses
//! only in vnodes to which no other node writes. That is the case with one address, with Sentinel, and with cluster clients. In a full
//! cache only the home does. What it has evicted is a miss, although another owner may still hold a copy. That is rare unless the home is
//! busier than the others. So it checks a sample, and all misses once more than one in a hundred is found. It also checks them while it evicts
//! the values of quorums, which its partner keeps too.
//!
//! If no other node reads in those vnodes either, the node *serves alone*, and its [fills](super::fills) may wait.
//!
//! **Rejected:** believing every owner that is caught up. Behind a balancer, a read could then miss a key that a quorum has just stored.
//!
//! **Cost:** that can still happen to the first write through another node, for as long as it travels.

use super::fills::RecentMisses;
use crate::{LocalReplica, full_cache::homes::home};
use parking_lot::Mutex;
use shoal_membership::ClusterView;
use shoal_node_base::mutant;
use shoal_peer::Completeness;
use shoal_proto::types::{Key, NodeId, ReplicaOp, UnixMillis, Vnode};
use shoal_store::MISSES_PER_FIND;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// So many misses are checked after anything that has raised a doubt. Where they are rare, the checks cost nothing worth saving.
const CHECKED: u64 = 2_000;
/// In a full cache, the misses of one millisecond in so many are checked in any case.
const SAMPLED: u64 = 256;
/// For so long after its last write, another node is expected to write again.
const WRITER_STAYS_MS: u64 = 600_000;
/// For so long after its last read, another node is expected to read again. It asks only about its misses and a sample of its hits.
const READER_STAYS_MS: u64 = 60_000;

/// What this node knows of its misses. Loads come before stores, which leaves the cache lines shared between cores.
#[derive(Debug)]
pub struct Misses {
    /// Whether each vnode has had a miss since another node last wrote to it.
    missed: Box<[AtomicBool]>,
    checked: AtomicU64,
    pub(super) recent: RecentMisses,
    doubted_until: AtomicU64,
    /// Until when other nodes count as readers of the vnodes with misses.
    read_until: AtomicU64,
    /// A rebuild has ended without an owner that may hold keys alone.
    has_unheard_owner: AtomicBool,
    /// How many misses it has reported without hearing the home of their key, and the last such home.
    without_home: Mutex<(u64, Option<NodeId>)>,
}

impl LocalReplica {
    /// Whether this node holds all values of `vnode` that have reached it. Ask after the lookup that has found none.
    #[doc(hidden)]
    #[inline]
    pub fn completeness(&self, vnode: Vnode) -> Completeness {
        match () {
            () if self.has_own_doubts(vnode) || self.store.lacks_evicted_values() => Completeness::Evicted,
            () if self.vnodes.declined.contains(vnode) => Completeness::Declined,
            () => Completeness::Complete,
        }
    }

    /// Whether a miss at ONE in `vnode` needs no second owner.
    #[doc(hidden)]
    #[inline]
    pub fn is_sure_of_misses(&self, view: &ClusterView, vnode: Vnode, now: UnixMillis) -> bool {
        self.vnodes.misses.has_no_other_writer(vnode, now)
            && match self.cluster_evicts() {
                true => {
                    self.has_had_all_keys(view, vnode)
                        && !self.store.lacks_values_of_partners()
                        && !now.0.is_multiple_of(SAMPLED)
                }
                false => self.store.is_whole(),
            }
            && !self.vnodes.declined.contains(vnode)
            && self.is_current(vnode, now)
    }

    /// Whether this node is the home of `vnode`, and lacks only what it has evicted there itself. A stand-in never had the cold keys.
    #[inline]
    pub(super) fn has_had_all_keys(&self, view: &ClusterView, vnode: Vnode) -> bool {
        let is_first =
            |me| view.owners(vnode).first() == Some(&me) || mutant::active("any_owner_believes_miss");
        view.my_index().is_some_and(|me| is_first(me) && view.is_ready(me))
            && !view.is_changing(vnode)
            && !self.vnodes.misses.has_unheard_owner.load(Relaxed)
            && !self.store.has_regions()
            && !self.has_own_doubts(vnode)
    }

    /// Notes a miss of a read that this node coordinates, with the hash of its key if it is `believed`. In a full cache, a miss of
    /// another home's key is no check: it says nothing of this node's own.
    #[doc(hidden)]
    #[inline]
    pub fn note_miss(&self, view: &ClusterView, vnode: Vnode, believed: Option<u64>) {
        let is_check =
            || believed.is_some() || !self.cluster_evicts() || home(view, vnode) == view.my_index();
        self.vnodes.misses.note_miss(vnode, believed, is_check);
    }

    /// Notes that another owner has had a key of `vnode` which this node has missed.
    #[doc(hidden)]
    #[inline]
    pub fn note_found_elsewhere(&self, view: &ClusterView, vnode: Vnode) {
        if self.cluster_evicts() && home(view, vnode) == view.my_index() {
            self.vnodes.misses.note_find();
        }
    }

    /// Notes `op` if it may be a write of another node. A repair that returns an evicted write of this node is none.
    pub(crate) fn note_change(&self, op: &ReplicaOp) {
        let view = self.cluster.glance();
        let is_foreign = match op {
            ReplicaOp::Write { entry, .. } => {
                let me = view.record().zip(view.my_index()).map(|(it, me)| &it.members()[usize::from(me)]);
                let is_own = me.is_some_and(|me| me.writer_id == entry.rank().stamp().writer());
                !(is_own && self.store.lacks_evicted_values())
            }
            op => matches!(op, ReplicaOp::Accept(_)),
        };
        if is_foreign && let Some(vnode) = op.keys().next().and_then(|key| view.vnode_of(key.as_bytes())) {
            self.vnodes.misses.note_foreign_write(vnode, self.now());
        }
    }

    /// Notes that another node reads `key`.
    pub(crate) fn note_foreign_read(&self, key: &Key) {
        let vnode = self.cluster.glance().vnode_of(key.as_bytes());
        vnode.into_iter().for_each(|vnode| self.vnodes.misses.note_foreign_read(vnode, self.now()));
    }
}

impl Misses {
    pub(crate) fn new(vnodes: u16) -> Self {
        Self {
            missed: (0..vnodes).map(|_| false.into()).collect(),
            checked: 0.into(),
            recent: RecentMisses::default(),
            doubted_until: 0.into(),
            read_until: 0.into(),
            has_unheard_owner: false.into(),
            without_home: Mutex::default(),
        }
    }

    #[inline]
    fn note_miss(&self, vnode: Vnode, believed: Option<u64>, is_check: impl FnOnce() -> bool) {
        believed.into_iter().for_each(|hash| self.recent.add(hash));
        if let Some(missed) = self.of(vnode).filter(|it| !it.load(Relaxed)) {
            missed.store(true, Relaxed);
        }
        if self.checked.load(Relaxed) < CHECKED && is_check() {
            self.checked.fetch_add(1, Relaxed);
        }
    }

    fn note_find(&self) {
        self.checked.store(self.checked.load(Relaxed).saturating_sub(MISSES_PER_FIND), Relaxed);
    }

    /// Notes a miss that the `home` of its key has not confirmed.
    pub fn note_without_home(&self, home: &NodeId) {
        let (count, last) = &mut *self.without_home.lock();
        (*count, *last) = (*count + 1, Some(home.clone()));
    }

    /// How many such misses there were, and the home of the last.
    pub fn without_home(&self) -> (u64, Option<NodeId>) {
        self.without_home.lock().clone()
    }

    /// Notes a write, an edit, a hint or a repair from another node.
    #[inline]
    pub(crate) fn note_foreign_write(&self, vnode: Vnode, now: UnixMillis) {
        if let Some(missed) =
            self.of(vnode).filter(|it| it.load(Relaxed) && !mutant::active("overlook_other_writers"))
        {
            missed.store(false, Relaxed);
            self.doubted_until.store(now.0 + WRITER_STAYS_MS, Relaxed);
        }
    }

    /// Notes a read from another node.
    #[inline]
    pub(crate) fn note_foreign_read(&self, vnode: Vnode, now: UnixMillis) {
        let until = (now.0 + READER_STAYS_MS).next_multiple_of(1_000);
        if self.has_missed(vnode) && self.read_until.load(Relaxed) < until {
            self.read_until.store(until, Relaxed);
        }
    }

    /// Notes that writes may not have reached this node.
    pub fn doubt(&self) {
        self.checked.store(0, Relaxed);
    }

    /// Notes that a rebuild has ended without an owner. That one may hold keys which this node has never had.
    pub(crate) fn note_unheard_owner(&self) {
        self.has_unheard_owner.store(true, Relaxed);
    }

    /// Whether no other node reads or writes in the vnodes in which this node misses.
    #[inline]
    pub(super) fn serves_alone(&self, now: UnixMillis) -> bool {
        self.is_only_writer(now) && self.read_until.load(Relaxed) <= now.0
    }

    #[inline]
    fn has_no_other_writer(&self, vnode: Vnode, now: UnixMillis) -> bool {
        self.is_only_writer(now) && self.has_missed(vnode)
    }

    #[inline]
    fn is_only_writer(&self, now: UnixMillis) -> bool {
        self.checked.load(Relaxed) >= CHECKED && self.doubted_until.load(Relaxed) <= now.0
    }

    #[inline]
    fn has_missed(&self, vnode: Vnode) -> bool {
        self.of(vnode).is_some_and(|it| it.load(Relaxed))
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
        let miss_often = || (0..CHECKED).for_each(|_| misses.note_miss(read, None, || true));
        let is_believed = |millis| misses.has_no_other_writer(read, UnixMillis(millis));
        misses.note_miss(read, None, || true);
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

    #[test]
    fn a_read_from_elsewhere_in_a_vnode_with_misses_ends_serving_alone_but_no_belief() {
        let (misses, [read, unread]) = (Misses::new(2), [0, 1].map(Vnode));
        assert!(!misses.serves_alone(UnixMillis(0)));
        (0..CHECKED).for_each(|_| misses.note_miss(read, None, || true));
        misses.note_foreign_read(unread, UnixMillis(0));
        assert!(misses.serves_alone(UnixMillis(0)));
        misses.note_foreign_read(read, UnixMillis(0));
        let serves_alone = |millis| misses.serves_alone(UnixMillis(millis));
        assert_eq!([READER_STAYS_MS - 1, READER_STAYS_MS].map(serves_alone), [false, true]);
        assert!(misses.has_no_other_writer(read, UnixMillis(1)));
    }

    #[test]
    fn misses_are_believed_only_while_other_owners_answer_few_of_them() {
        for (one_in, is_believed) in [(MISSES_PER_FIND / 2, false), (2 * MISSES_PER_FIND, true)] {
            let misses = Misses::new(1);
            for _ in 0..100 {
                misses.note_find();
                (0..one_in).for_each(|_| misses.note_miss(Vnode(0), None, || true));
            }
            assert_eq!(misses.has_no_other_writer(Vnode(0), UnixMillis(0)), is_believed);
        }
    }
}
