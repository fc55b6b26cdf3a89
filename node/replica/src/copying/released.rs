//! The public methods by which a program gives a replica what another owner holds. The node itself uses
//! [`RepairTarget`](super::RepairTarget).

use crate::LocalReplica;
use shoal_proto::types::{Entry, Key, Tag, Version, Vnode};

impl LocalReplica {
    /// Takes over what another owner holds, unless it is gone. It logs an entry that has no room.
    pub fn take_over(&self, key: &Key, entry: Entry) {
        if let Err(bytes) = self.repair_target().take_over(key, &entry) {
            tracing::error!(bytes, "this node has no room for another owner's entry");
        }
    }

    /// Takes over one eviction record of another owner.
    pub fn take_eviction_record(&self, vnode: Vnode, hash: u64, version: Version) {
        self.repair_target().take_eviction_record(vnode, hash, version);
    }

    /// The first name of [`Self::take_eviction_record`].
    #[deprecated(note = "it is called `take_eviction_record`")]
    pub fn take_ghost(&self, vnode: Vnode, hash: u64, version: Version) {
        self.take_eviction_record(vnode, hash, version)
    }

    /// Takes over up to where co-owners have sealed and settled a vnode: before the first write of it is taken, and once
    /// more before this owner votes.
    pub fn adopt_watermarks(&self, vnode: Vnode, sealed: Option<Tag>, settled: Option<Tag>) {
        self.repair_target().adopt_watermarks(vnode, sealed, settled);
    }

    /// Takes over up to where a co-owner has confirmed a vnode, once all it holds of it has been taken over.
    pub fn adopt_confirmed(&self, vnode: Vnode, confirmed: Option<Tag>) {
        self.repair_target().adopt_confirmed(vnode, confirmed);
    }
}
