//! Stores what a rebuild copies from another owner.

use super::LocalReplica;
use crate::{mutant, store::Sight};
use shoal_membership::ClusterView;
use shoal_proto::types::{Cause, Entry, Key, Trust, UnixMillis, Vnode};
use std::sync::Arc;

impl LocalReplica {
    /// Takes over what another owner holds, unless it is gone. It logs an entry that has no room.
    pub fn take_over(&self, key: &Key, entry: Entry) {
        let view = self.cluster.view();
        let Some(vnode) = view.vnode_of(key.as_bytes()) else { return };
        self.share_seed(&view);
        self.clock.observe(entry.rank().stamp());
        if let Err(bytes) = self.try_take_over(&view, vnode, key, &entry, self.now()) {
            tracing::error!(bytes, "this node has no room for another owner's entry");
        }
    }

    /// Takes over a page of entries with their use counts. Returns the bytes that had no room.
    pub(crate) fn take_over_page(&self, entries: &[(Key, Entry)], uses: &[u8]) -> u64 {
        let (view, now, mut refused) = (self.cluster.view(), self.now(), 0);
        self.share_seed(&view);
        let newest = entries.iter().map(|(_, entry)| entry.rank().stamp()).max();
        newest.into_iter().for_each(|stamp| self.clock.observe(stamp));
        for ((key, entry), uses) in entries.iter().zip(uses.iter().copied().chain(std::iter::repeat(0))) {
            let Some(vnode) = view.vnode_of(key.as_bytes()) else { continue };
            if self.vnodes.trust(vnode) != Trust::Ready || self.has_missed(vnode, key, entry, now) {
                self.take_over_uses(key, uses);
                refused += self.try_take_over(&view, vnode, key, entry, now).err().unwrap_or(0);
            }
        }
        refused
    }

    /// Returns the bytes of an entry that has no room.
    fn try_take_over(
        &self,
        view: &Arc<ClusterView>,
        vnode: Vnode,
        key: &Key,
        entry: &Entry,
        now: UnixMillis,
    ) -> Result<(), u64> {
        let rank = entry.rank();
        if self.is_gone(view, key.as_bytes(), rank.tag) {
            return Ok(());
        }
        self.note_copy(vnode, &rank);
        if mutant::active("rebuild_ignores_full") {
            let _ = self.store.put(vnode, key, entry.clone(), Cause::Rebuild, now);
        } else {
            self.store.take_over(vnode, key, entry, now)?;
        }
        self.tell_leases(vnode, || self.store.hash(key), &rank);
        if !Arc::ptr_eq(view, &self.cluster.glance()) {
            self.reconsider(view, vnode, key, rank.tag);
        }
        Ok(())
    }

    /// Whether an owner that catches up needs `entry`. It does not take back what it has evicted, and a copy of an edit that it
    /// has accepted would put its receipts in doubt.
    fn has_missed(&self, vnode: Vnode, key: &Key, entry: &Entry, now: UnixMillis) -> bool {
        let (rank, is_spared) = (entry.rank(), self.store.spares(entry));
        let is_confirmed = self.store.watermarks(vnode).confirmed >= Some(rank.stamp());
        if is_confirmed && !is_spared && !rank.dead {
            return false;
        }
        let mut has_missed = true;
        self.store.see(vnode, key.as_bytes(), now, |sight| {
            has_missed = match sight {
                // Two clients may have made the same tag: then the store compares the values.
                Sight::Held(seen) => seen.rank() < rank || rank.ballot().is_none(),
                Sight::Stub(stub) => stub.rank() < rank,
                Sight::Evicted(evicted) => evicted < rank || is_spared,
                Sight::Nothing => !is_confirmed || is_spared,
            };
            false
        });
        has_missed
    }
}
