//! Keeps an edit in place apart from the other edits of its vnode, and from the rounds that this node leads.

use parking_lot::Mutex;
use shoal_node_base::limits::VNODE_LOCKS;
use shoal_proto::types::Vnode;
use std::sync::Arc;

/// By vnode, how many operations wait for a round or are in one. An edit in place holds the lock from its read to its events.
pub(super) struct VnodeLocks(Box<[Mutex<u32>]>);

/// An operation that waits for a round or is in one. While it lives, nothing edits its vnode in place.
pub(crate) struct Queued(Arc<VnodeLocks>, Vnode);

impl VnodeLocks {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self((0..VNODE_LOCKS).map(|_| Mutex::new(0)).collect()))
    }

    /// Waits for an edit in place that is under way.
    pub(super) fn queue(self: &Arc<Self>, vnode: Vnode) -> Queued {
        *self.of(vnode).lock() += 1;
        Queued(self.clone(), vnode)
    }

    /// The lock for an edit in place; `None` while operations are queued, which it would overtake.
    pub(super) fn lock_idle(&self, vnode: Vnode) -> Option<impl Sized + '_> {
        Some(self.of(vnode).lock()).filter(|queued| **queued == 0)
    }

    fn of(&self, vnode: Vnode) -> &Mutex<u32> {
        &self.0[usize::from(vnode.0) % VNODE_LOCKS]
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        *self.0.of(self.1).lock() -= 1;
    }
}
