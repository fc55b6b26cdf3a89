//! How far this node's memory of each vnode can be trusted since it started empty.

use super::lag::Lag;
use crate::{
    full_cache::{
        doubts::kept::Doubts,
        misses::Misses,
        second_copies::popular::Popularity,
        spared::{declined::Declined, room_reports::Standing},
    },
    paxos::Lanes,
};
use parking_lot::Mutex;
use shoal_proto::types::{Generations, NodeId, Phase, RebuildState, RingRecord, Trust, Vnode};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicBool, AtomicU8, AtomicU32, Ordering},
};

/// The trust in every vnode.
#[derive(Debug)]
pub struct VnodeStates {
    trust: Vec<AtomicU8>,
    ready: AtomicU32,
    /// How often the node has returned since it last caught up.
    returns: AtomicU32,
    // Touched when a vnode is declared empty and when a co-owner asks; never across an await.
    founding: Mutex<BTreeMap<Vnode, Generations>>,
    /// What the memory still has to forget before it is trusted anew. Held while trust changes; never across an await.
    disowned: Mutex<BTreeSet<Vnode>>,
    /// What was ready when this node was left behind, with the epoch that told it so. It changes only under `disowned`.
    suspended: Mutex<BTreeMap<Vnode, u64>>,
    /// What a snapshot has brought, with the trust that it had, until all co-owners have been asked whether it is out of date. No lock is
    /// taken under it.
    unchecked: Mutex<BTreeMap<Vnode, Trust>>,
    /// What this node has gained from members that were cut off with a quorum of it, until it is ready. No lock is taken under it.
    orphaned: Mutex<BTreeSet<Vnode>>,
    /// No other lock is taken under it.
    #[doc(hidden)]
    pub standing: Mutex<Standing>,
    #[doc(hidden)]
    pub popularity: Popularity,
    #[doc(hidden)]
    pub doubts: Doubts,
    #[doc(hidden)]
    pub declined: Declined,
    pub(super) lanes: Lanes,
    #[doc(hidden)]
    pub lag: Lag,
    #[doc(hidden)]
    pub misses: Misses,
    #[doc(hidden)]
    pub losses: super::lost_writes::Losses,
    #[doc(hidden)]
    pub write_limits: crate::anti_entropy::write_limits::WriteLimits,
    pub(crate) seal_holds: crate::anti_entropy::seal_holds::SealHolds,
    is_stopping: AtomicBool,
}

impl VnodeStates {
    /// All of `vnodes` untrusted.
    #[must_use]
    pub fn new(vnodes: u16) -> Self {
        Self::in_lanes(vnodes, 1)
    }

    /// The same for a node with so many lanes.
    #[doc(hidden)]
    pub fn in_lanes(vnodes: u16, lanes: usize) -> Self {
        Self {
            lanes: Lanes::new(lanes),
            losses: Default::default(),
            seal_holds: Default::default(),
            write_limits: Default::default(),
            lag: Lag::new(vnodes),
            misses: Misses::new(vnodes),
            is_stopping: AtomicBool::new(false),
            trust: (0..vnodes).map(|_| AtomicU8::new(Trust::Starting as u8)).collect(),
            ready: AtomicU32::new(0),
            returns: AtomicU32::new(0),
            founding: Mutex::default(),
            disowned: Mutex::default(),
            suspended: Mutex::default(),
            unchecked: Mutex::default(),
            orphaned: Mutex::default(),
            standing: Mutex::default(),
            doubts: Doubts::default(),
            declined: Declined::default(),
            popularity: Popularity::new(),
        }
    }

    /// Makes this node give up its leader leases, because it is about to stop.
    #[doc(hidden)]
    pub fn begin_stop(&self) {
        self.is_stopping.store(true, Ordering::Release);
    }

    #[inline]
    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Acquire)
    }

    /// The trust in `vnode`.
    #[must_use]
    pub fn trust(&self, vnode: Vnode) -> Trust {
        match self.trust.get(usize::from(vnode.0)).map(|t| t.load(Ordering::Acquire)) {
            Some(2) => Trust::Ready,
            Some(1) => Trust::Rebuilding,
            _ => Trust::Starting,
        }
    }

    /// Raises the trust in `vnode`; a lower one is ignored, and any in what is suspended, or disowned and not yet forgotten.
    pub fn raise(&self, vnode: Vnode, to: Trust) {
        let Some(trust) = self.trust.get(usize::from(vnode.0)) else { return };
        let disowned = self.disowned.lock();
        if disowned.contains(&vnode) || self.is_suspended(vnode) {
            return;
        }
        let before = trust.fetch_max(to as u8, Ordering::AcqRel);
        if to == Trust::Ready && before < Trust::Ready as u8 {
            self.ready.fetch_add(1, Ordering::AcqRel);
            self.orphaned.lock().remove(&vnode);
        }
    }

    /// Whether too few of its earlier owners are left for an ordinary rebuild, so that waiting for more is in vain.
    pub(crate) fn is_orphaned(&self, vnode: Vnode) -> bool {
        self.orphaned.lock().contains(&vnode)
    }

    /// Declares `vnode` ready because all its owners were empty under these generations.
    pub fn found(&self, vnode: Vnode, generations: Generations) {
        self.founding.lock().insert(vnode, generations);
        self.raise(vnode, Trust::Ready);
        if self.trust(vnode) != Trust::Ready {
            self.founding.lock().remove(&vnode);
        }
    }

    /// Trusts nothing any more of what `me` does not hold by the record `after`, or is to take over anew. Called before
    /// anyone sees that record.
    pub fn follow(&self, before: Option<&RingRecord>, after: &RingRecord, me: &NodeId) {
        let place = after.index_of(me);
        let began = |record: &RingRecord| record.handover().map(|handover| handover.began);
        let goes_on = began(after).is_some() && before.and_then(began) == began(after);
        let held = |vnode| {
            before.is_some_and(|before| {
                before.index_of(me).is_some_and(|me| before.holders(vnode).contains(&me))
            })
        };
        for vnode in (0..after.table().vnodes()).map(Vnode) {
            let keeps = place.is_some_and(|me| {
                // What a new owner had when an earlier change began or ended is not what it must have now.
                let may_trust = goes_on || after.phase() == Phase::WriteBothReadNew;
                after.table().row(vnode).contains(&me) || (may_trust && after.holders(vnode).contains(&me))
            });
            if !keeps && (held(vnode) || self.trust(vnode) > Trust::Starting) {
                self.disown(vnode);
            }
            if keeps
                && self.trust(vnode) != Trust::Ready
                && before.is_some_and(|it| has_lost_quorum(it, after, vnode))
            {
                self.orphaned.lock().insert(vnode);
            }
        }
    }

    /// Trusts nothing any more: others have gone on without what this node holds.
    pub fn disown_all(&self) {
        (0..self.trust.len() as u16).map(Vnode).for_each(|vnode| self.disown(vnode));
    }

    /// Keeps the memory of ready vnodes, but trusts it no longer: from `epoch` on, others may have settled without this node.
    pub(crate) fn suspend_all(&self, epoch: u64) {
        for (vnode, trust) in (0..).map(Vnode).zip(&self.trust) {
            let mut disowned = self.disowned.lock();
            let was_ready = trust.swap(Trust::Starting as u8, Ordering::AcqRel) == Trust::Ready as u8;
            self.ready.fetch_sub(was_ready.into(), Ordering::AcqRel);
            let was_rebuilding = self.unchecked.lock().remove(&vnode) == Some(Trust::Rebuilding);
            if was_ready || (self.is_suspended(vnode) && !was_rebuilding) {
                self.suspended.lock().insert(vnode, epoch);
            } else {
                self.suspended.lock().remove(&vnode);
                disowned.insert(vnode);
            }
        }
    }

    /// Suspends a vnode that a snapshot has brought, until co-owners have told whether it is out of date.
    pub(crate) fn suspend_unchecked(&self, vnode: Vnode) {
        let (_disowned, trust) = (self.disowned.lock(), self.trust(vnode));
        if trust > Trust::Starting {
            self.unchecked.lock().insert(vnode, trust);
            self.suspended.lock().insert(vnode, 0);
            self.set(vnode, Trust::Starting);
        }
    }

    pub(crate) fn is_unchecked(&self, vnode: Vnode) -> bool {
        self.unchecked.lock().contains_key(&vnode)
    }

    /// The trust in the memory of `vnode`, even if that still waits for its first check.
    pub(crate) fn held_trust(&self, vnode: Vnode) -> Trust {
        let _disowned = self.disowned.lock();
        let held = self.unchecked.lock().get(&vnode).copied();
        held.filter(|_| self.is_suspended(vnode)).unwrap_or_else(|| self.trust(vnode))
    }

    /// Whether this node may be alone with values of `vnode`. What it rebuilds, other owners have.
    pub(crate) fn has_own_values(&self, vnode: Vnode) -> bool {
        self.held_trust(vnode) == Trust::Ready || self.is_suspended(vnode)
    }

    /// Trusts an unchecked vnode as its snapshot did, if it is still suspended. The check is over if it `is_complete`.
    pub(crate) fn pass_check(&self, vnode: Vnode, is_complete: bool) {
        let _disowned = self.disowned.lock();
        let Some(trust) = self.unchecked.lock().get(&vnode).copied() else { return };
        if self.suspended.lock().remove(&vnode).is_some() {
            self.set(vnode, trust);
        }
        if is_complete {
            self.unchecked.lock().remove(&vnode);
        }
    }

    /// Marks an unchecked vnode for a rebuild, on top of what the memory holds.
    pub(crate) fn fail_check(&self, vnode: Vnode) {
        let _disowned = self.disowned.lock();
        if self.is_unchecked(vnode) {
            self.suspended.lock().remove(&vnode);
            self.founding.lock().remove(&vnode);
            self.set(vnode, Trust::Starting);
        }
    }

    /// Call it under `disowned`.
    fn set(&self, vnode: Vnode, to: Trust) {
        let before = self.trust[usize::from(vnode.0)].swap(to as u8, Ordering::AcqRel);
        self.ready.fetch_add((to == Trust::Ready).into(), Ordering::AcqRel);
        self.ready.fetch_sub((before == Trust::Ready as u8).into(), Ordering::AcqRel);
    }

    pub(crate) fn is_suspended(&self, vnode: Vnode) -> bool {
        self.suspended.lock().contains_key(&vnode)
    }

    /// Trusts a suspended vnode again, unless it was judged by an `epoch` before its suspension.
    pub(crate) fn reinstate(&self, vnode: Vnode, epoch: u64) {
        let _disowned = self.disowned.lock();
        let mut suspended = self.suspended.lock();
        if suspended.get(&vnode).is_some_and(|since| *since <= epoch) {
            self.trust[usize::from(vnode.0)].store(Trust::Ready as u8, Ordering::Release);
            self.ready.fetch_add(1, Ordering::AcqRel);
            suspended.remove(&vnode);
        }
    }

    /// Has the memory forget `vnode` before it is trusted again.
    pub(crate) fn disown(&self, vnode: Vnode) {
        let Some(trust) = self.trust.get(usize::from(vnode.0)) else { return };
        let mut disowned = self.disowned.lock();
        disowned.insert(vnode);
        self.suspended.lock().remove(&vnode);
        self.unchecked.lock().remove(&vnode);
        self.founding.lock().remove(&vnode);
        self.orphaned.lock().remove(&vnode);
        if trust.swap(Trust::Starting as u8, Ordering::AcqRel) == Trust::Ready as u8 {
            self.ready.fetch_sub(1, Ordering::AcqRel);
        }
    }

    /// Whether the node has been away, and has yet to copy what it has missed. It votes, but reads prefer other owners.
    #[doc(hidden)]
    #[inline]
    pub fn is_behind(&self) -> bool {
        self.returns() > 0 && !shoal_node_base::mutant::active("serve_while_behind")
    }

    #[inline]
    pub(crate) fn returns(&self) -> u32 {
        self.returns.load(Ordering::Acquire)
    }

    pub(crate) fn fall_behind(&self) {
        self.returns.fetch_add(1, Ordering::AcqRel);
    }

    /// The node has caught up after so many `returns`. A further one leaves it behind.
    pub(crate) fn catch_up(&self, returns: u32) {
        _ = self.returns.compare_exchange(returns, 0, Ordering::AcqRel, Ordering::Acquire);
    }

    /// What the memory has to forget now.
    #[must_use]
    pub fn take_disowned(&self) -> BTreeSet<Vnode> {
        std::mem::take(&mut self.disowned.lock())
    }

    /// How many vnodes are ready.
    #[must_use]
    pub fn ready_count(&self) -> u32 {
        self.ready.load(Ordering::Acquire)
    }

    /// What a co-owner that rebuilds must know of `vnode`, watermarks aside.
    #[must_use]
    pub fn state(&self, vnode: Vnode) -> RebuildState {
        RebuildState {
            ready: self.held_trust(vnode) == Trust::Ready,
            founding: self.founding.lock().get(&vnode).cloned(),
            ..RebuildState::default()
        }
    }
}

/// Whether a quorum of the owners of `vnode` is gone with the very next record, without having handed it over.
fn has_lost_quorum(before: &RingRecord, after: &RingRecord, vnode: Vnode) -> bool {
    let is_gone = |owner: &&u16| after.index_of(&before.members()[usize::from(**owner)].node_id).is_none();
    after.epoch() == before.epoch() + 1
        && before.table().row(vnode).iter().filter(is_gone).count() >= before.quorum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_membership::ring::change;
    use shoal_node_base::testing::{handing_over, node_id};

    #[test]
    fn trust_only_grows_and_ready_vnodes_are_counted_once() {
        let states = VnodeStates::new(4);
        states.raise(Vnode(1), Trust::Rebuilding);
        states.raise(Vnode(1), Trust::Ready);
        states.raise(Vnode(1), Trust::Ready);
        states.raise(Vnode(1), Trust::Rebuilding);
        states.found(Vnode(2), Generations::from_slice(&[1, 2, 3]));
        states.raise(Vnode(9), Trust::Ready);
        assert_eq!(
            [0, 1, 2, 9].map(|v| states.trust(Vnode(v))),
            [Trust::Starting, Trust::Ready, Trust::Ready, Trust::Starting]
        );
        assert_eq!(states.ready_count(), 2);
        assert_eq!(states.state(Vnode(2)).founding.as_deref(), Some(&[1, 2, 3][..]));
    }

    #[test]
    fn what_a_new_owner_held_before_the_change_is_forgotten_before_it_is_trusted_again() {
        let view = handing_over();
        let (record, newcomer, vnode) = (view.record().unwrap(), node_id(3), Vnode(0));
        let states = VnodeStates::new(1);
        states.raise(vnode, Trust::Ready);
        // It had the vnode long ago, and has missed that it lost it.
        states.follow(None, record, &newcomer);
        assert_eq!((states.trust(vnode), states.ready_count()), (Trust::Starting, 0));
        states.raise(vnode, Trust::Ready);
        assert_eq!(states.trust(vnode), Trust::Starting, "trusted with what it has not forgotten");
        assert_eq!(states.take_disowned(), [vnode].into());
        states.raise(vnode, Trust::Ready);

        // What it has taken over in this change counts as long as that goes on, and once it is over.
        let later = record.with_settings(record.settings().clone());
        states.follow(Some(record), &later, &newcomer);
        let reading_new = change::advance(&later).unwrap();
        states.follow(Some(&later), &reading_new, &newcomer);
        let done = change::advance(&reading_new).unwrap();
        states.follow(Some(&reading_new), &done, &newcomer);
        assert_eq!(states.trust(vnode), Trust::Ready);

        // Given up, it is worth nothing; and who leaves is trusted to the end, but no longer.
        states.follow(Some(&later), &change::abandon(&later).unwrap(), &newcomer);
        assert_eq!(states.trust(vnode), Trust::Starting);
        let leaver = VnodeStates::new(1);
        leaver.raise(vnode, Trust::Ready);
        leaver.follow(Some(&later), &reading_new, &node_id(2));
        assert_eq!(leaver.trust(vnode), Trust::Ready);
        leaver.follow(Some(&reading_new), &done, &node_id(2));
        assert_eq!(leaver.trust(vnode), Trust::Starting);
    }
}
