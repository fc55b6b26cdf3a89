//! Stores what a rebuild copies from another owner.

use super::LocalReplica;
use crate::{mutant, store::Sight};
use shoal_proto::types::{Cause, Entry, Key, Vnode};

impl LocalReplica {
    /// Takes over what another owner holds, unless it is gone. It logs an entry that has no room.
    pub fn take_over(&self, key: &Key, entry: Entry) {
        if let Err(bytes) = self.try_take_over(key, &entry) {
            tracing::error!(bytes, "this node has no room for another owner's entry");
        }
    }

    /// The same, but it returns the bytes of that entry.
    pub(crate) fn try_take_over(&self, key: &Key, entry: &Entry) -> Result<(), u64> {
        let tag = entry.rank().tag;
        self.clock.observe(entry.rank().stamp());
        let view = self.cluster.view();
        let Some(vnode) = view.vnode_of(key.as_bytes()).filter(|_| !self.is_gone(&view, key.as_bytes(), tag))
        else {
            return Ok(());
        };
        self.share_seed(&view);
        self.note_copy(vnode, &entry.rank());
        if mutant::active("rebuild_ignores_full") {
            let _ = self.store.put(vnode, key, entry.clone(), Cause::Rebuild, self.now());
        } else {
            self.store.take_over(vnode, key, entry, self.now())?;
        }
        self.reconsider(&view, vnode, key, tag);
        Ok(())
    }

    /// Whether an owner that catches up needs `entry`. It does not take back what it has evicted, and a copy of an edit that it
    /// has accepted would put its receipts in doubt.
    pub(crate) fn has_missed(&self, vnode: Vnode, key: &Key, entry: &Entry) -> bool {
        let (rank, is_spared) = (entry.rank(), self.store.spares(entry));
        if !is_spared && self.store.watermarks(vnode).confirmed >= Some(rank.stamp()) {
            return false;
        }
        self.share_seed(&self.cluster.glance());
        let mut has_missed = true;
        self.store.see(vnode, key.as_bytes(), self.now(), |sight| {
            has_missed = match sight {
                // Two clients may have made the same tag: then the store compares the values.
                Sight::Held(seen) => seen.rank() < rank || rank.ballot().is_none(),
                Sight::Stub(stub) => stub.rank() < rank,
                Sight::Evicted(evicted) => evicted < rank || is_spared,
                Sight::Nothing => true,
            };
            false
        });
        has_missed
    }
}
