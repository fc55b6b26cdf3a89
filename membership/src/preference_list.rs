//! The preference list of a vnode: the N members that own its keys, in the order of the ring record's owner table.

use crate::ClusterView;
use shoal_proto::types::{Owners, Vnode};

impl ClusterView {
    /// The preference list of a vnode, whose answers to reads count; empty before there is a ring.
    #[must_use]
    #[inline]
    pub fn owners(&self, vnode: Vnode) -> &[u16] {
        self.record().map_or(&[], |record| record.table().row(vnode))
    }

    /// Whether this node is among the [owners](Self::owners) of a vnode.
    #[must_use]
    #[inline]
    pub fn is_owner(&self, vnode: Vnode) -> bool {
        self.owners(vnode).iter().any(|owner| Some(*owner) == self.my_index())
    }

    /// The owner that leads the atomic operations of `vnode`: the first that lives and does not [lead last](Self::leads_last).
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn leader(&self, vnode: Vnode) -> Option<u16> {
        let mut living = self.owners(vnode).iter().copied().filter(|owner| self.member(*owner).live);
        living.clone().find(|owner| !self.leads_last(*owner)).or_else(|| living.next())
    }

    /// The owners of a vnode besides this node, in preference order.
    pub fn co_owners(&self, vnode: Vnode) -> impl Iterator<Item = u16> {
        self.owners(vnode).iter().copied().filter(|owner| Some(*owner) != self.my_index())
    }

    /// See [`RingRecord::owner_sets`](shoal_proto::types::RingRecord::owner_sets). There are none before there is a ring.
    #[inline]
    pub fn owner_sets(&self, vnode: Vnode) -> impl Iterator<Item = &[u16]> {
        self.record().into_iter().flat_map(move |record| record.owner_sets(vnode))
    }

    /// The second of the [owner sets](Self::owner_sets).
    #[must_use]
    #[deprecated(note = "use `owner_sets`")]
    pub fn counterparts(&self, vnode: Vnode) -> Option<&[u16]> {
        self.owner_sets(vnode).nth(1)
    }

    /// Whether a vnode is on its way to other owners.
    #[must_use]
    #[inline]
    pub fn is_changing(&self, vnode: Vnode) -> bool {
        self.record().is_some_and(|record| record.owner_sets(vnode).count() > 1)
    }

    /// All who hold a vnode: its owners, then those that are owners only before or after a change.
    #[must_use]
    pub fn holders(&self, vnode: Vnode) -> Owners {
        self.record().map(|record| record.holders(vnode)).unwrap_or_default()
    }

    /// The vnodes this node owns, in order.
    #[must_use]
    pub fn my_vnodes(&self) -> Vec<Vnode> {
        self.vnodes_where(|vnode, me| self.owners(vnode).contains(&me))
    }

    /// The vnodes this node holds, in order: those it owns, is to own, or owned until a change that still goes on.
    #[must_use]
    pub fn held_vnodes(&self) -> Vec<Vnode> {
        self.vnodes_where(|vnode, me| self.holders(vnode).contains(&me))
    }

    fn vnodes_where(&self, is_mine: impl Fn(Vnode, u16) -> bool) -> Vec<Vnode> {
        let (Some(record), Some(me)) = (self.record(), self.my_index()) else { return Vec::new() };
        (0..record.table().vnodes()).map(Vnode).filter(|vnode| is_mine(*vnode, me)).collect()
    }
}
