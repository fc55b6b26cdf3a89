//! What a node asks the members to do about its place among them.

use shoal_proto::types::NodeId;
use std::time::Duration;

/// A node gossips its wish until it is fulfilled, so that the wishes of many nodes become one change.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Wish {
    /// To be a member with the share of its zone and capacity, perhaps in the place of this one.
    Join(Option<NodeId>),
    /// To hand over its vnodes.
    Leave,
    /// To keep its place for so much longer than usual, while it writes and reads its snapshot.
    Restart(Duration),
}
