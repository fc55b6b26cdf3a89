//! What a node tells of itself and its cluster, read-only: for `INFO`, `CLUSTER`, `status`, clients that route by
//! themselves, and the health endpoints.

mod wire;

pub use shoal_proto::types::{
    DATABASES, HotKey, HotSpot, Keyspace, KeyspaceSize, NodeReport, NodeStats, PeerLink, RegionStatus,
    TierStats, WorkerStatus,
};

use crate::diagnosis::{Diagnosis, traffic::Moment, wire::NodeTraffic};
use futures::{future::BoxFuture, stream::BoxStream};
use shoal_proto::types::{Database, Namespace, NodeId, OwnerTable};
use std::collections::BTreeMap;

/// A run of hash slots with the same owners.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SlotRange {
    /// First slot.
    pub start: u16,
    /// Last slot.
    pub end: u16,
    /// Owners in preference order.
    pub owners: Vec<NodeAddress>,
}

/// A node and its RESP frontend.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeAddress {
    /// Its name.
    pub node_id: NodeId,
    /// 40 hex digits that stand for the name where Redis clients expect such.
    pub redis_id: String,
    /// Host of the RESP frontend.
    pub host: String,
    /// Port of the RESP frontend.
    pub port: u16,
}

/// One node as seen by another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeStatus {
    /// What it publishes.
    pub info: shoal_membership::NodeInfo,
    /// It is in the ring record.
    pub member: bool,
    /// Worth asking.
    pub live: bool,
    /// Vnodes it owns in any position.
    pub owned_vnodes: u32,
}

/// Who owns which keys and where they are: what a client needs to route by itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topology {
    /// The agreed identity, 0 without a ring.
    pub cluster_id: u64,
    /// Epoch of the ring record, 0 without one.
    pub epoch: u64,
    /// Phase of the ring record.
    pub phase: u32,
    /// The hash that stands for the record in gossip, 0 without one.
    pub digest: u64,
    /// Owners per vnode.
    pub replicas: u32,
    /// Members in the order that `owners` counts them, then the gateways.
    pub nodes: Vec<TopologyNode>,
    /// The preference lists of all vnodes laid end to end.
    pub owners: Vec<u16>,
}

/// A node as a client needs it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopologyNode {
    /// Its name.
    pub node_id: NodeId,
    /// Its failure domain.
    pub zone: String,
    /// Where its gRPC frontend is; empty while unknown.
    pub grpc_address: String,
    /// Worth asking.
    pub live: bool,
    /// All its vnodes are rebuilt.
    pub ready: bool,
    /// It is in the ring record.
    pub member: bool,
    /// Relative share of the data.
    pub capacity: u32,
}

/// The cluster as the node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterStatus {
    /// The configured name.
    pub cluster: String,
    /// The agreed identity, 0 without a ring.
    pub cluster_id: u64,
    /// Epoch of the ring record, 0 without one.
    pub epoch: u64,
    /// Phase of the ring record.
    pub phase: u32,
    /// Vnodes in the ring.
    pub vnodes: u32,
    /// Owners per vnode.
    pub replicas: u32,
    /// The answering node.
    pub me: NodeId,
    /// All nodes known.
    pub nodes: Vec<NodeStatus>,
    /// What holds for keys that begin alike, by prefix.
    pub namespaces: Vec<Namespace>,
}

/// Why something would be lost if a node stopped now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StopRisk {
    /// Its part may be on its way.
    #[error("the members are changing")]
    Changing,
    /// So few others hold some vnodes that they could not fill its memory again with all that was acknowledged at QUORUM.
    #[error("of {0} vnodes too few other owners are ready")]
    Alone(u32),
}

/// A database whose keys all share a hash slot.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SingleSlotDatabase {
    /// The number that Redis clients select.
    pub database: Database,
    /// The slot of its keys.
    pub slot: u16,
    /// The living ones first. The first leads.
    pub owners: Vec<NodeId>,
    /// `None` if the leader does not answer.
    pub keys: Option<u64>,
}

impl SingleSlotDatabase {
    #[doc(hidden)]
    #[must_use]
    pub fn new(database: Database, slot: u16, owners: Vec<NodeId>, keys: Option<u64>) -> Self {
        Self { database, slot, owners, keys }
    }
}

/// How far a change of members has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangeProgress {
    /// The copies of vnodes that new owners have to take over.
    pub vnodes: u32,
    /// Those that they have.
    pub vnodes_done: u32,
    /// At the pace so far; `None` before the first is done.
    pub left: Option<std::time::Duration>,
}

impl ChangeProgress {
    #[doc(hidden)]
    #[must_use]
    pub fn new(vnodes: u32, vnodes_done: u32, left: Option<std::time::Duration>) -> Self {
        Self { vnodes, vnodes_done, left }
    }
}

/// The share of the vnodes, and so of the keys, of which no majority of the owners `votes`.
#[doc(hidden)]
pub fn share_without_quorum(table: &OwnerTable, votes: impl Fn(u16) -> bool) -> f64 {
    let lacks_quorum =
        |owners: &&[u16]| 2 * owners.iter().filter(|owner| votes(**owner)).count() <= owners.len();
    table.places().chunks(table.replicas()).filter(lacks_quorum).count() as f64 / f64::from(table.vnodes())
}

/// Read-only facts for the frontends.
pub trait ClusterInfo: Send + Sync + 'static {
    /// This node.
    fn me(&self) -> NodeAddress;
    /// 40 hex digits that stand for a node's name where Redis clients expect such.
    fn redis_id(&self, node: &NodeId) -> String;
    /// The hash slot of a key.
    fn key_slot(&self, key: &[u8]) -> u16;
    /// Slot ranges with their owners; empty before there is a ring.
    fn slot_ranges(&self) -> Vec<SlotRange>;
    /// The ports that only clients in cluster mode use, of the nodes that have one.
    #[doc(hidden)]
    fn cluster_ports(&self) -> BTreeMap<NodeId, u16> {
        BTreeMap::new()
    }
    /// This node's counters.
    fn stats(&self) -> NodeStats;
    /// How many values of each keyspace this node holds, by its index. By default all are in the first.
    fn keyspace_sizes(&self) -> [KeyspaceSize; DATABASES] {
        let (NodeStats { entries, expiring, .. }, mut sizes) =
            (self.stats(), [KeyspaceSize::default(); DATABASES]);
        sizes[Keyspace::FIRST.index()] = KeyspaceSize { entries, expiring };
        sizes
    }
    /// About which part of this node's values of a keyspace lies in these slots. `None` if they are spread evenly over all that it owns.
    #[doc(hidden)]
    fn share_of_slots(&self, _keyspace: Keyspace, _slots: &[u16]) -> Option<f64> {
        None
    }
    /// The keys that this node was asked for most in the last second, the hottest first.
    fn hot_keys(&self) -> Vec<HotKey>;
    /// Those keys of `reports` that this node treats as hot.
    fn hot_spots(&self, _reports: &BTreeMap<NodeId, NodeReport>) -> Vec<HotSpot> {
        Vec::new()
    }
    /// The cluster as this node sees it.
    fn status(&self) -> ClusterStatus;
    /// What every node that answers in time says of itself, this one included. However many ask, the other nodes are
    /// asked once for all within a second.
    fn survey(&self) -> BoxFuture<'_, BTreeMap<NodeId, NodeReport>>;
    /// A survey that also opens streams to the gateways, for operators.
    #[doc(hidden)]
    fn survey_with_gateways(&self) -> BoxFuture<'_, BTreeMap<NodeId, NodeReport>> {
        self.survey()
    }
    /// The verdict on the cluster, with its causes; `None` from an implementation that makes none.
    #[doc(hidden)]
    fn diagnosis(&self) -> BoxFuture<'_, Option<Diagnosis>> {
        Box::pin(async { None })
    }
    /// The recent requests of each node. The nodes then sample their callers for a while.
    #[doc(hidden)]
    fn traffic(&self) -> BoxFuture<'_, Vec<NodeTraffic>> {
        Box::pin(async { Vec::new() })
    }
    /// The cluster's requests over the last minutes, oldest first.
    #[doc(hidden)]
    fn history(&self) -> BoxFuture<'_, Vec<Moment>> {
        Box::pin(async { Vec::new() })
    }
    /// The streams to and from other nodes that stand.
    fn links(&self) -> Vec<PeerLink>;
    /// Who owns which keys: as it is now, and again whenever it changes.
    fn topologies(&self) -> BoxStream<'static, Topology>;
    /// The node has its record and every vnode it owns is rebuilt.
    fn is_ready(&self) -> bool;
    /// What this node waits for, or what is wrong with its place in the cluster, with the node as the subject; `None` if there
    /// is nothing to tell.
    fn notice(&self) -> Option<String> {
        None
    }
    /// The share of the keys, from 0 to 1, of which no majority of the owners is ready and can be reached. While owners change, that
    /// takes a majority before and after.
    fn keys_without_quorum(&self) -> f64 {
        0.0
    }
    /// The members that live, but answer so late that requests avoid them.
    fn slow_members(&self) -> Vec<NodeId> {
        Vec::new()
    }
    /// Why a balancer should send no clients that need a quorum; `None` if the node is ready, reaches a majority and does not stop.
    fn quorum_problem(&self) -> Option<String> {
        (!self.is_ready()).then(|| "this node is not ready".into())
    }
    /// The state of this node's background workers.
    fn workers(&self) -> Vec<WorkerStatus> {
        Vec::new()
    }
    /// The other regions as this node sees them.
    fn regions(&self) -> Vec<RegionStatus> {
        Vec::new()
    }
    /// The single-slot databases, in the order of their numbers.
    fn single_slot_databases(&self) -> BoxFuture<'_, Vec<SingleSlotDatabase>> {
        Box::pin(async { Vec::new() })
    }
    /// The numbers of compression and flash of every node that answers in time. It is shared like [`ClusterInfo::survey`].
    fn tiers(&self) -> BoxFuture<'_, BTreeMap<NodeId, TierStats>> {
        Box::pin(async { BTreeMap::new() })
    }
    /// How many reads that this node has coordinated have updated an owner before they answered.
    fn read_repairs(&self) -> u64 {
        0
    }
    /// `None` unless the members are changing.
    fn change_progress(&self) -> BoxFuture<'_, Option<ChangeProgress>> {
        Box::pin(async { None })
    }
    /// Why this node should not be stopped now; `None` if nothing would be lost.
    fn stop_risk(&self) -> Option<StopRisk>;
    /// The same if all members of this node's zone stopped at once.
    fn zone_stop_risk(&self) -> Option<StopRisk> {
        self.stop_risk()
    }
    /// Resident memory of the process in bytes, where the operating system tells.
    fn resident_bytes(&self) -> Option<u64>;
    /// Processor time of the process in user and in system mode, where the operating system tells.
    fn cpu_seconds(&self) -> Option<(f64, f64)> {
        None
    }
    /// The part of the used memory that keys and values take.
    fn value_bytes(&self) -> Option<u64> {
        None
    }
    /// All counters in Prometheus text.
    fn metrics_text(&self) -> String;
}
