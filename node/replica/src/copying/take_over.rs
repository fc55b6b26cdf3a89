//! Stores the entries, eviction records and watermarks that this node takes over from another owner.

use super::RepairTarget;
use shoal_membership::ClusterView;
use shoal_node_base::mutant;
use shoal_proto::types::{Cause, Entry, Key, Tag, Trust, UnixMillis, Version, Vnode};
use shoal_store::{Recency, Sight, Watermarks};
use std::sync::Arc;

impl RepairTarget<'_> {
    /// Takes over one entry, unless it is gone. Returns its bytes if it has no room.
    pub(super) fn take_over(&self, key: &Key, entry: &Entry) -> Result<(), u64> {
        let view = self.cluster.view();
        let Some(vnode) = view.vnode_of(key.as_bytes()) else { return Ok(()) };
        self.local.share_seed(&view);
        self.local.clock.observe(entry.rank().stamp());
        self.try_take_over(&view, vnode, key, entry, None, self.local.now())
    }

    /// Takes over a page of entries with what is known of their use. Returns the bytes that had no room.
    pub(crate) fn take_over_page(&self, entries: &[(Key, Entry)], recencies: &[Recency]) -> u64 {
        let (view, now, mut refused) = (self.cluster.view(), self.local.now(), 0);
        self.local.share_seed(&view);
        let newest = entries.iter().map(|(_, entry)| entry.rank().stamp()).max();
        newest.into_iter().for_each(|stamp| self.local.clock.observe(stamp));
        for (place, (key, entry)) in entries.iter().enumerate() {
            let Some(vnode) = view.vnode_of(key.as_bytes()) else { continue };
            if self.vnodes.trust(vnode) != Trust::Ready || self.has_missed(vnode, key, entry, now) {
                let recency = recencies.get(place).copied();
                refused += self.try_take_over(&view, vnode, key, entry, recency, now).err().unwrap_or(0);
            }
        }
        refused
    }

    /// Takes over one eviction record of another owner.
    pub(crate) fn take_eviction_record(&self, vnode: Vnode, hash: u64, version: Version) {
        self.copy_eviction_record(vnode, hash, version, Cause::Rebuild);
    }

    pub(crate) fn copy_eviction_record(&self, vnode: Vnode, hash: u64, version: Version, cause: Cause) {
        self.local.clock.observe(version.stamp());
        self.local.acceptor().note_copy(vnode, &version);
        self.store.copy_eviction_record(vnode, hash, version, cause, self.local.now());
        self.local.tell_leases(vnode, || hash, &version);
    }

    /// Takes over up to where co-owners have sealed and settled a vnode: before the first write of it is taken, and once
    /// more before this owner votes.
    pub(crate) fn adopt_watermarks(&self, vnode: Vnode, sealed: Option<Tag>, settled: Option<Tag>) {
        settled.into_iter().for_each(|through| self.local.acceptor().settle_transactions(vnode, through));
        self.store.adopt(vnode, Watermarks { sealed, confirmed: settled, settled });
    }

    /// Takes over up to where a co-owner has confirmed a vnode, once all it holds of it has been taken over.
    pub(crate) fn adopt_confirmed(&self, vnode: Vnode, confirmed: Option<Tag>) {
        self.store.adopt(vnode, Watermarks { confirmed, ..Watermarks::default() });
    }

    /// Returns the bytes of an entry that has no room.
    fn try_take_over(
        &self,
        view: &Arc<ClusterView>,
        vnode: Vnode,
        key: &Key,
        entry: &Entry,
        recency: Option<Recency>,
        now: UnixMillis,
    ) -> Result<(), u64> {
        let rank = entry.rank();
        if self.local.is_gone(view, key.as_bytes(), rank.tag) {
            return Ok(());
        }
        self.local.acceptor().note_newer_copy(vnode, key, &rank);
        if mutant::active("rebuild_ignores_full") {
            let _ = self.store.put(vnode, key, entry.clone(), Cause::Rebuild, now);
        } else {
            self.store.take_over(vnode, key, entry, recency, now)?;
        }
        self.local.tell_leases(vnode, || self.store.hash(key), &rank);
        if !Arc::ptr_eq(view, &self.cluster.glance()) {
            self.local.reconsider(view, vnode, key, rank.tag);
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
