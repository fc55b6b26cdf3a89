//! What only the programs of earlier releases call. Nothing else in the node uses it.

mod local;
mod operations;
pub mod resolve;
mod together;
mod trackers;

pub use resolve::{Resolution, ValueMissing, resolve};
pub use together::{BatchedReads, Set, UnfinishedSet};
pub use trackers::{GoalTracker, QuorumTracker, Verdict};

use crate::Coordinator;

impl Coordinator {
    /// Always true: every release that can share the cluster has atomic operations.
    #[must_use]
    pub fn has_atomic_operations(&self) -> bool {
        true
    }
}
