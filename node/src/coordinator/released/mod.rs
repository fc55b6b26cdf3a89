//! What only the programs of earlier releases call. Nothing else in the node uses it.

mod digests;
mod local;
mod operations;
mod resolve;
mod together;
mod trackers;

pub use resolve::{Resolution, ValueMissing, resolve};
pub use together::{BatchedReads, Set, UnfinishedSet};
pub use trackers::{GoalTracker, QuorumTracker, Verdict};

use crate::{coordinator::Coordinator, replica::Peers};
use shoal_proto::types::NodeId;

impl Coordinator {
    /// Always true: every release that can share the cluster has atomic operations.
    #[must_use]
    pub fn has_atomic_operations(&self) -> bool {
        true
    }
}

impl Peers {
    /// Always `None`: the handshake refuses a peer without atomic operations.
    #[must_use]
    pub fn without_edits(&self) -> Option<NodeId> {
        None
    }
}
