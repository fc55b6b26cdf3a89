//! Tells whether this node's copy may lack an edit at ONE that it has coordinated. Its reads then ask the leader, so that its clients
//! see their own edits.
//!
//! A leader sends the edits of a vnode in the order of their ballots, and its answer names the last. So one comparison tells whether
//! that has arrived. It never arrives at a node without a copy, which thus asks the leader for the whole [`SPREAD_MS`].

use prefetch_index::prefetch_index;
use shoal_node_base::mutant;
use shoal_proto::types::{Tag, UnixMillis, Vnode};
use std::sync::atomic::{
    AtomicU64,
    Ordering::{Acquire, Release},
};

/// For so long an edit may be on its way to the other owners.
const SPREAD_MS: u64 = 2_000;

/// The lag of all vnodes.
#[derive(Debug)]
pub struct Lag {
    vnodes: Box<[VnodeLag]>,
    /// When any of them last began to lag. Most reads look no further.
    noted: AtomicU64,
}

#[derive(Debug, Default)]
#[repr(align(64))]
struct VnodeLag {
    /// The ballot of the last edit in place that has arrived, or that this node has made.
    arrived: AtomicU64,
    /// The last one that a leader has told of.
    expected: AtomicU64,
    /// When the copy last lacked an edit that these ballots do not show.
    suspected: AtomicU64,
    /// How many edits this node has forwarded, and the number of the last that was answered.
    forwarded: AtomicU64,
    answered: AtomicU64,
}

impl Lag {
    pub(super) fn new(vnodes: u16) -> Self {
        Self { vnodes: (0..vnodes).map(|_| VnodeLag::default()).collect(), noted: AtomicU64::new(0) }
    }

    /// Whether a read in `vnode` has to ask the leader.
    #[inline]
    pub fn concerns(&self, vnode: Vnode, now: UnixMillis) -> bool {
        let is_recent = |millis: u64| now.0 < millis + SPREAD_MS;
        let lags = |it: &VnodeLag| {
            // Another client may have seen a later command of the same pipeline. Its read follows the edit on the link.
            if it.answered.load(Acquire) < it.forwarded.load(Acquire) {
                return true;
            }
            let missing = Tag::from_bits(it.expected.load(Acquire))
                .filter(|tag| tag.to_bits() > it.arrived.load(Acquire));
            missing.is_some_and(|tag| is_recent(tag.millis().0)) || is_recent(it.suspected.load(Acquire))
        };
        is_recent(self.noted.load(Acquire))
            && self.of(vnode).is_some_and(lags)
            && !mutant::active("read_lagging_copy")
    }

    #[inline]
    pub fn prefetch(&self, vnode: Vnode) {
        prefetch_index(&self.vnodes, usize::from(vnode.0));
    }

    /// When any vnode last began to lag.
    pub fn noted(&self) -> UnixMillis {
        UnixMillis(self.noted.load(Acquire))
    }

    /// The ballot of the last edit in place in `vnode`.
    pub(crate) fn last(&self, vnode: Vnode) -> Option<Tag> {
        Tag::from_bits(self.of(vnode)?.arrived.load(Acquire))
    }

    /// Notes that the edit of `ballot` has arrived, or was made here.
    pub fn advance(&self, vnode: Vnode, ballot: Tag) {
        self.of(vnode).iter().for_each(|it| raise(&it.arrived, ballot.to_bits()));
    }

    /// Notes that an edit leaves for the leader, and returns its number.
    pub fn forward(&self, vnode: Vnode, now: UnixMillis) -> u64 {
        raise(&self.noted, now.0);
        self.of(vnode).map_or(0, |it| it.forwarded.fetch_add(1, Release) + 1)
    }

    /// Notes that the edit with this `number` has its answer, which rests on the edit of `ballot`.
    pub fn expect(&self, vnode: Vnode, number: u64, ballot: Option<Tag>, now: UnixMillis) {
        let Some(it) = self.of(vnode) else { return };
        raise(&it.expected, ballot.map_or(0, Tag::to_bits));
        raise(&it.answered, number);
        raise(&self.noted, now.0);
    }

    /// Notes an edit whose ballot is unknown, or that this node could not store.
    pub fn suspect(&self, vnode: Vnode, now: UnixMillis) {
        self.of(vnode).iter().for_each(|it| raise(&it.suspected, now.0));
        raise(&self.noted, now.0);
    }

    #[inline]
    fn of(&self, vnode: Vnode) -> Option<&VnodeLag> {
        self.vnodes.get(usize::from(vnode.0))
    }
}

/// A load leaves the cache line shared between cores.
fn raise(mark: &AtomicU64, to: u64) {
    if mark.load(Acquire) < to {
        mark.fetch_max(to, Release);
    }
}
