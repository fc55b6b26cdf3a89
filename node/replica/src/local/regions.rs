//! This owner's part in what arrives from other regions.

use crate::{LocalReplica, full_cache::homes::home};
use shoal_membership::ClusterView;
use shoal_proto::types::{Arrival, Change, Fence, Refusal, Trust, Vnode};

impl LocalReplica {
    /// Takes as many of `changes` as it can. Returns the first refusal.
    pub(super) fn import(
        &self,
        stamp: Option<&Fence>,
        changes: &[Change],
        arrival: Arrival,
    ) -> Result<(), Refusal> {
        let stamp = stamp.filter(|_| self.store.has_regions()).ok_or_else(no_regions)?;
        if !self.time.is_trusted() {
            return Err(Refusal::Starting);
        }
        let outcomes = changes.iter().map(|change| self.import_one(stamp, change, arrival));
        outcomes.reduce(Result::and).unwrap_or(Ok(()))
    }

    fn import_one(&self, stamp: &Fence, change: &Change, arrival: Arrival) -> Result<(), Refusal> {
        let view = self.cluster.view();
        let vnode = vnode_of_change(&view, change).ok_or(Refusal::NotOwner)?;
        let view = self.agree(view, vnode, stamp)?;
        let is_starting = || self.vnodes.trust(vnode) == Trust::Starting;
        if is_starting() {
            return Err(Refusal::Starting);
        }
        self.share_seed(&view);
        change.version().into_iter().for_each(|version| self.clock.observe(version.stamp()));
        if let Change::Entry(key, entry) = change {
            if self.is_gone(&view, key.as_bytes(), entry.rank().tag) {
                return Ok(());
            }
            self.forget_gone(&view, vnode, key);
        }
        self.store.import(vnode, change, arrival, self.now())?;
        match change {
            Change::Entry(key, entry) => self.tell_leases(vnode, || self.store.hash(key), &entry.rank()),
            Change::Invalidate(_, hash, version) => self.tell_leases(vnode, || *hash, version),
            Change::Used(key) => {
                let hash = self.store.hash(key);
                if home(&view, vnode) == view.my_index()
                    && self.store.lacks_evicted_values()
                    && !self.store.holds(vnode, hash)
                {
                    self.vnodes.popularity.want((vnode, hash));
                }
            }
            Change::Forget(..) => {}
        }
        // As after a write: a flush, a handover or a rebuild may have passed the key meanwhile.
        if let Change::Entry(key, entry) = change {
            self.reconsider(&view, vnode, key, entry.rank().tag);
            if is_starting() {
                self.store.forget(vnode, key, entry.rank().tag);
            }
        }
        self.agree(self.cluster.view(), vnode, stamp).map(drop)
    }
}

/// `None` if the ring has no such vnode.
pub(crate) fn vnode_of_change(view: &ClusterView, change: &Change) -> Option<Vnode> {
    match change {
        Change::Entry(key, _) | Change::Used(key) => view.vnode_of(key.as_bytes()),
        Change::Invalidate(vnode, ..) | Change::Forget(vnode, ..) => {
            (vnode.0 < view.record()?.table().vnodes()).then_some(*vnode)
        }
    }
}

pub(crate) fn no_regions() -> Refusal {
    Refusal::Invalid("this node knows no other region".into())
}
