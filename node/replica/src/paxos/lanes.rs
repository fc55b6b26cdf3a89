//! Divides the vnodes into *lanes*, each on a core of its own. Rounds in different lanes share no lock.

use super::{
    LeaderLease, MissedExpiry, Promises,
    first_edits::FirstEdits,
    outputs::{LargeOutputs, is_large_output},
    receipt_log::CHUNK_BYTES,
};
use crossbeam_utils::CachePadded;
use parking_lot::{Mutex, MutexGuard};
use shoal_node_base::limits;
use shoal_proto::types::{Accept, Receipt, Tag, UnixMillis, Vnode, WriterId};
use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    panic::AssertUnwindSafe,
    sync::{Arc, OnceLock},
};

/// This owner's locks and promises.
pub struct Lanes {
    each: Box<[CachePadded<Lane>]>,
    /// The lane of each full chunk of receipts, the oldest first. So one busy lane can use the room of all.
    full_chunks: Mutex<VecDeque<usize>>,
    large_outputs: Mutex<LargeOutputs>,
    /// The last lease that each leader has asked for, with its name. It is taken before the locks of a lane.
    pub(super) leader_leases: Mutex<BTreeMap<WriterId, (Tag, LeaderLease)>>,
    /// Tells this node's leader.
    pub on_missed_expiry: OnceLock<OnMissedExpiry>,
}

/// The released `VnodeStates` contains it, and is unwind safe.
type OnMissedExpiry = AssertUnwindSafe<Box<dyn Fn(MissedExpiry<'_>) + Send + Sync>>;

impl fmt::Debug for Lanes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lanes").field("each", &self.each).finish_non_exhaustive()
    }
}

#[derive(Debug, Default)]
struct Lane {
    agreeing: Mutex<()>,
    promises: Mutex<Promises>,
    first_edits: Mutex<FirstEdits>,
}

/// The lane of `vnode` among so many. Fibonacci hashing spreads a node's vnodes evenly, whether they are a range or every n-th.
#[inline]
pub(crate) fn lane_of(vnode: Vnode, lanes: usize) -> usize {
    (usize::from(vnode.0.wrapping_mul(40_503)) * lanes) >> u16::BITS
}

impl Lanes {
    pub(crate) fn new(count: usize) -> Self {
        let each = (0..count).map(|_| CachePadded::default()).collect();
        Self {
            each,
            full_chunks: Mutex::default(),
            large_outputs: Mutex::default(),
            leader_leases: Mutex::default(),
            on_missed_expiry: OnceLock::new(),
        }
    }

    pub fn count(&self) -> usize {
        self.each.len()
    }

    #[inline]
    pub fn of(&self, vnode: Vnode) -> usize {
        lane_of(vnode, self.count())
    }

    /// Held while a watermark of `vnode` is raised, while a co-owner that rebuilds is told of them, and through a phase of a round of
    /// edits; never across an await.
    #[inline]
    pub(crate) fn agreeing(&self, vnode: Vnode) -> MutexGuard<'_, ()> {
        self.each[self.of(vnode)].agreeing.lock()
    }

    /// What this owner has promised to the leaders of `vnode`. Only the lock of large outputs is taken under it.
    #[inline]
    pub(super) fn promises(&self, vnode: Vnode) -> MutexGuard<'_, Promises> {
        self.each[self.of(vnode)].promises.lock()
    }

    /// No other lock is taken under it.
    #[inline]
    pub(super) fn first_edits(&self, vnode: Vnode) -> MutexGuard<'_, FirstEdits> {
        self.each[self.of(vnode)].first_edits.lock()
    }

    /// The promises of one lane after the other.
    pub(super) fn all_promises(&self) -> impl Iterator<Item = MutexGuard<'_, Promises>> {
        self.each.iter().map(|lane| lane.promises.lock())
    }

    /// Keeps the receipts of an accepted round, and does `then` under the same lock. The node's oldest receipts make room.
    #[inline]
    pub(super) fn keep_receipts(&self, accept: &Accept, then: impl FnOnce(&mut Promises)) {
        let mut promises = self.promises(accept.vnode);
        let filled = promises.keep_receipts(accept, |receipt| {
            let is_large = receipt.output.as_ref().is_some_and(is_large_output);
            is_large.then(|| self.large_outputs.lock().keep(accept.ballot.tag, receipt))
        });
        then(&mut promises);
        drop(promises);
        (0..filled).for_each(|_| self.count_full_chunk(self.of(accept.vnode)));
    }

    #[cold]
    fn count_full_chunk(&self, lane: usize) {
        let chunks = limits::RECEIPT_BYTES / CHUNK_BYTES;
        let mut full = self.full_chunks.lock();
        full.push_back(lane);
        // Each lane also has a chunk that it fills.
        let is_over = full.len() + self.count().min(chunks / 2) > chunks;
        let oldest = full.pop_front_if(|_| is_over);
        drop(full);
        oldest.into_iter().for_each(|lane| self.each[lane].promises.lock().drop_oldest_chunk());
    }

    /// `receipt` with its output, if that is large and still kept.
    pub(super) fn with_output(&self, ballot: Tag, receipt: Receipt) -> Arc<Receipt> {
        let kept = receipt.output.is_none().then(|| self.large_outputs.lock().get(ballot, receipt.operation));
        kept.flatten().unwrap_or_else(|| Arc::new(receipt))
    }

    /// Drops the large outputs that no coordinator waits for any more.
    pub fn expire_outputs(&self, now: UnixMillis) {
        self.large_outputs.lock().expire(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::{EditBallot, OperationNumber, Output, WriterId};

    #[test]
    fn every_lane_gets_its_part_of_a_range_and_of_every_nth_vnode() {
        for (count, step) in [2, 3, 8].into_iter().flat_map(|count| [1, 2, 3, 4, 8].map(|step| (count, step)))
        {
            let (lanes, mut sizes) = (Lanes::new(count), vec![0; count]);
            (0..128).for_each(|place| sizes[lanes.of(Vnode(place * step))] += 1);
            assert!(sizes.iter().all(|size| size * count <= 128 * 5 / 4), "every {step}: {sizes:?}");
        }
    }

    #[test]
    fn a_busy_lane_takes_the_room_of_all_and_leaves_a_quiet_one_its_last_receipts() {
        const ROUNDS: u64 = 70_000;
        let (lanes, [busy, quiet]) = (Lanes::new(8), [Vnode(0), Vnode(1)]);
        assert_ne!(lanes.of(busy), lanes.of(quiet));
        let output = Some(Output::Bulk(vec![0; limits::SMALL_OUTPUT_BYTES - Output::Nil.bytes()].into()));
        let keep = |vnode, round: u64| {
            let receipt = Receipt {
                operation: round.into(),
                fingerprint: 0,
                keys: [7][..].into(),
                output: output.clone(),
            };
            let tag =
                Tag::from_ticks(Tag::first_tick(UnixMillis(round)), WriterId::member(1).unwrap()).unwrap();
            let (ballot, receipts) = (EditBallot { tag, floor: None }, vec![Arc::new(receipt)]);
            let accept = Accept { vnode, ballot, entries: vec![], patches: vec![], receipts, horizon: None };
            lanes.keep_receipts(&accept, |_| ());
        };
        keep(quiet, 1);
        (1..=ROUNDS).for_each(|round| keep(busy, round));
        let rules_out = |vnode, id: u64, issued| {
            let number = OperationNumber { id: id.into(), issued: UnixMillis(issued), is_repeat: true };
            lanes.promises(vnode).rules_out(vnode, number)
        };
        // Above the horizon, it can tell an operation that has run from one that has not.
        let room = (limits::RECEIPT_BYTES / limits::SMALL_OUTPUT_BYTES) as u64;
        let (dropped, kept) = (ROUNDS - room, ROUNDS - room * 2 / 3);
        assert_eq!([rules_out(busy, 0, dropped), rules_out(busy, 0, kept)], [false, true]);
        assert!((dropped..ROUNDS).step_by(997).all(|round| !rules_out(busy, round, round)));
        assert_eq!([rules_out(quiet, 1, 1), rules_out(quiet, 2, 1)], [false, true]);
    }
}
