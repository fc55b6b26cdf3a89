//! When this node has last sent edits at ONE to each leader. `WAIT` can vouch for them only while that leader keeps its memory.

use crate::Coordinator;
use shoal_membership::ClusterView;
use shoal_proto::types::{UnixMillis, WriterId};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

/// By the writer ids of members, which outlast changes of the ring.
pub(crate) struct ForwardedEdits(Box<[ToLeader]>);

#[derive(Default)]
struct ToLeader {
    generation: AtomicU64,
    /// The time of the last edit for that generation, and of the last for an earlier one.
    last: AtomicU64,
    orphaned: AtomicU64,
}

impl Coordinator {
    /// Notes an edit that `leader` may make in place.
    #[inline]
    pub(crate) fn note_forwarded(&self, view: &ClusterView, leader: u16, now: UnixMillis) {
        // A load leaves the cache line shared between cores.
        if let Some(to) = self.forwarded.to(view, leader).filter(|to| to.last.load(SeqCst) < now.0)
            && !self.stopping_leader.is(leader, now)
        {
            to.last.fetch_max(now.0, SeqCst);
        }
    }
}

impl ForwardedEdits {
    pub(crate) fn new() -> Self {
        Self((0..1 << (WriterId::BITS - 1)).map(|_| ToLeader::default()).collect())
    }

    /// Notes that `leader` stops in order, and hands its edits over.
    pub(crate) fn note_stop(&self, view: &ClusterView, leader: u16) {
        self.to(view, leader).iter().for_each(|to| to.last.store(0, SeqCst));
    }

    /// Whether the present generation of `leader` was sent an edit `since` then.
    pub(crate) fn has_any(&self, view: &ClusterView, leader: u16, since: UnixMillis) -> bool {
        self.to(view, leader).is_some_and(|to| to.last.load(SeqCst) >= since.0)
    }

    /// Whether an earlier generation was.
    pub(crate) fn has_orphans(&self, view: &ClusterView, leader: u16, since: UnixMillis) -> bool {
        self.to(view, leader).is_some_and(|to| to.orphaned.load(SeqCst) >= since.0)
    }

    #[inline]
    fn to(&self, view: &ClusterView, leader: u16) -> Option<&ToLeader> {
        let to = self.0.get(usize::from(view.record()?.members()[usize::from(leader)].writer_id.get()))?;
        let generation = view.member(leader).generation;
        if to.generation.load(SeqCst) != generation && to.generation.swap(generation, SeqCst) != generation {
            to.orphaned.fetch_max(to.last.swap(0, SeqCst), SeqCst);
        }
        Some(to)
    }
}
