//! What anti-entropy and rebuilds share: one owner copies from another.
//!
//! [`RepairSource`] answers another owner, in `anti_entropy/answers.rs` and `rebuild/answers.rs`.
//! [`RepairTarget`] stores what this node gets from one, in `take_over`. `window` bounds the pages under way.
//! Only programs of earlier releases call `digests` and `released`.

mod digests;
mod released;
mod take_over;
mod window;

pub(crate) use digests::seed as digest_seed;
pub(crate) use window::PageWindow;

use crate::{LocalReplica, VnodeStates, paxos::Lanes};
use shoal_membership::Cluster;
use shoal_proto::types::{Entry, Key, Vnode};
use shoal_store::Store;

/// Answers the owners that compare with this node, or copy from it. [`LocalReplica::repair_source`] makes one.
pub(crate) struct RepairSource<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) store: &'a Store,
    pub(crate) vnodes: &'a VnodeStates,
    /// Their locks keep rounds of Paxos out while a watermark is raised or told.
    pub(crate) lanes: &'a Lanes,
    /// Checks fences, and knows the time and what is flushed.
    pub(crate) local: &'a LocalReplica,
}

impl<'a> RepairSource<'a> {
    pub(crate) fn new(local: &'a LocalReplica) -> Self {
        Self {
            cluster: &local.cluster,
            store: &local.store,
            vnodes: &local.vnodes,
            lanes: local.lanes(),
            local,
        }
    }

    /// What another node gets for a key under which the store has `held` this entry.
    pub(crate) fn copy_of(&self, vnode: Vnode, key: Key, held: Entry) -> Option<(Key, Entry)> {
        self.local.acceptor().confirmed(vnode, &key, held).map(|entry| (key, entry))
    }
}

/// Stores what this node takes over from other owners. [`LocalReplica::repair_target`] makes one.
pub(crate) struct RepairTarget<'a> {
    cluster: &'a Cluster,
    store: &'a Store,
    vnodes: &'a VnodeStates,
    /// Knows what is flushed. Its clock, leases and acceptor learn of each version that is stored.
    local: &'a LocalReplica,
}

impl<'a> RepairTarget<'a> {
    pub(crate) fn new(local: &'a LocalReplica) -> Self {
        Self { cluster: &local.cluster, store: &local.store, vnodes: &local.vnodes, local }
    }
}
