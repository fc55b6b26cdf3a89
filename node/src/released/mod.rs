//! Public items that nothing here needs. They remain because programs written against a release may use them.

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
