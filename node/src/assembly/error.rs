//! Why a node does not run.

use crate::listen::BindError;
use shoal_membership::{StateError, gossip::GossipError};
use shoal_node_replica::ring::LearnError;
use shoal_proto::types::NodeId;
use std::net::SocketAddr;

/// A node cannot start, or cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// Its state file is unreadable.
    #[error(transparent)]
    State(#[from] StateError),
    /// The state file is another node's.
    #[error(
        "the state file belongs to node {found}, this node is {expected}: give each node its own state directory"
    )]
    OtherNode {
        /// Whose it is.
        found: NodeId,
        /// Who this is.
        expected: NodeId,
    },
    /// The record in the state file does not fit.
    #[error(transparent)]
    Ring(#[from] LearnError),
    /// A frontend cannot be bound.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The advertised gossip address is no address.
    #[error("advertised gossip address '{0}' is not of the form ip:port")]
    GossipAddress(String),
    /// Gossip cannot start.
    #[error(transparent)]
    Gossip(#[from] GossipError),
    /// Another process runs under this node's id.
    #[error("duplicate node id {node}: {}", rival(*incarnation, address))]
    DuplicateNodeId {
        /// The id.
        node: NodeId,
        /// The other's start.
        incarnation: u64,
        /// Where it gossips. The port is 0 if that is unknown.
        address: SocketAddr,
    },
    /// Gossip ended by itself.
    #[error("gossip ended: {0}")]
    GossipEnded(String),
    /// The snapshot does not fit a lower limit, or another policy. It stays valid for the next start.
    #[error(
        "max_memory lacks {missing} bytes for the keys of the snapshot that the eviction policy spares: raise it, or remove node.snapshot from snapshot_dir to start empty"
    )]
    SnapshotTooLarge {
        /// The bytes to add.
        missing: u64,
    },
    /// The system does not let it read the snapshot, which stays valid for the next start.
    #[error(
        "cannot read the snapshot: {0}; mend that, or remove node.snapshot from snapshot_dir to start empty"
    )]
    SnapshotUnreadable(String),
    /// A node that has stopped could not leave all that it held to its next start.
    #[error("{values} values of {bytes} bytes are not kept for the next start: {cause}")]
    NotKept {
        /// How many values are lost, or at risk.
        values: u64,
        /// Their size.
        bytes: u64,
        /// What went wrong.
        cause: String,
    },
}

fn rival(start: u64, address: &SocketAddr) -> String {
    match address.port() {
        0 => "the members know a later start; stop any copy of this node, and start it again".into(),
        _ => format!("another process runs as start {start} at {address}"),
    }
}
