//! This node's part in making owners equal. `crate::anti_entropy` and `crate::rebuild` drive that work, and `window` bounds
//! the pages that it has under way.
//!
//! [`RepairSource`] answers another owner:
//!
//! - `anti_entropy`: the steps of a pass, with its lists and fetches
//! - `rebuild`: states and pages for an owner that rebuilds; `walks` serves them as calls, and `warm_up` picks the most used keys
//! - `digests`: whether both hold the same version of a key
//!
//! [`RepairTarget`] stores what this node gets from one, in `take_over`.

mod anti_entropy;
mod digests;
mod rebuild;
mod released;
mod take_over;
pub(crate) mod walks;
mod warm_up;
mod window;

pub(crate) use digests::seed as digest_seed;
pub(crate) use window::PageWindow;

use super::{LocalReplica, VnodeStates, paxos::Lanes};
use crate::store::Store;
use shoal_membership::Cluster;
use shoal_proto::types::{Entry, Key, Vnode};

/// Answers the owners that compare with this node, or copy from it. [`LocalReplica::repair_source`] makes one.
pub(crate) struct RepairSource<'a> {
    cluster: &'a Cluster,
    store: &'a Store,
    vnodes: &'a VnodeStates,
    /// Their locks keep rounds of Paxos out while a watermark is raised or told.
    lanes: &'a Lanes,
    /// Checks fences, and knows the time and what is flushed.
    local: &'a LocalReplica,
}

impl<'a> RepairSource<'a> {
    pub(super) fn new(local: &'a LocalReplica) -> Self {
        Self {
            cluster: &local.cluster,
            store: &local.store,
            vnodes: &local.vnodes,
            lanes: local.lanes(),
            local,
        }
    }

    /// What another node gets for a key under which the store has `held` this entry.
    fn copy_of(&self, vnode: Vnode, key: Key, held: Entry) -> Option<(Key, Entry)> {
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
    pub(super) fn new(local: &'a LocalReplica) -> Self {
        Self { cluster: &local.cluster, store: &local.store, vnodes: &local.vnodes, local }
    }
}
