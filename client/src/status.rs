use crate::ClientError;
use crate::keyspace::namespace;
use shoal_proto::types::{
    HotKey, HotSpot, Key, Namespace, NodeId, NodeReport, NodeStats, Phase, RegionStatus, WorkerStatus,
};
use shoal_proto::wire::admin::v1 as admin;
use std::time::Duration;

/// The cluster as one node sees it.
#[derive(Debug, Clone, PartialEq)]
pub struct Status {
    /// The node that answered.
    pub node_id: NodeId,
    /// The cluster's configured name.
    pub cluster: String,
    /// The cluster's agreed identity, 0 before there is a ring.
    pub cluster_id: u64,
    /// Epoch of the ring record, 0 without one.
    pub epoch: u64,
    /// How far the change to that epoch has come.
    pub phase: Phase,
    /// Vnodes in the ring.
    pub vnodes: u32,
    /// Owners per vnode.
    pub replicas: u32,
    /// Every node the answering one knows of, itself included.
    pub nodes: Vec<NodeStatus>,
    /// The answering node's own share.
    pub local: LocalStatus,
    /// What holds for keys that begin alike, by prefix.
    pub namespaces: Vec<Namespace>,
}

/// What a node is doing besides requests.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Activity {
    /// What it waits for, or what is wrong with its place in the cluster. The node is the subject of this text.
    pub notice: Option<String>,
    /// Its background workers. A node of the first release reports none.
    pub workers: Vec<WorkerStatus>,
    /// Its links to other regions.
    pub regions: Vec<RegionStatus>,
    /// The keys that it treats as hot.
    pub hot_spots: Vec<HotSpot>,
    /// The ids of the members that answer so late that requests avoid them.
    pub slow_members: Vec<String>,
    /// The bits of a float, which would not be `Eq`.
    keys_without_quorum: Option<u64>,
}

impl Activity {
    /// The share of the keys, from 0 to 1, that have no quorum for this node. Releases before 0.1.3 do not tell.
    #[must_use]
    pub fn keys_without_quorum(&self) -> Option<f64> {
        self.keys_without_quorum.map(f64::from_bits)
    }

    pub(crate) fn take(response: &mut admin::StatusResponse) -> Self {
        let worker = |admin::Worker { name, idle_ms, backlog }| WorkerStatus {
            name,
            idle: idle_ms.map(Duration::from_millis),
            backlog,
        };
        let hot_spot = |admin::HotSpot { key, age_ms, reads_per_second, saved_per_second }| {
            Some(HotSpot {
                key: Key::new(key).ok()?,
                age: Duration::from_millis(age_ms),
                reads_per_second,
                saved_per_second,
            })
        };
        Self {
            keys_without_quorum: response.keys_without_quorum_ratio.map(f64::to_bits),
            slow_members: std::mem::take(&mut response.slow_members),
            notice: Some(std::mem::take(&mut response.notice)).filter(|notice| !notice.is_empty()),
            workers: response.workers.drain(..).map(worker).collect(),
            regions: response.regions.drain(..).map(Into::into).collect(),
            hot_spots: response.hot_spots.drain(..).filter_map(hot_spot).collect(),
        }
    }
}

/// One node as the answering one sees it.
#[derive(Debug, Clone, PartialEq)]
pub struct NodeStatus {
    /// Its name.
    pub node_id: NodeId,
    /// Which start of the node this is.
    pub generation: u64,
    /// Its failure domain.
    pub zone: String,
    /// It is in the ring record.
    pub member: bool,
    /// It answers.
    pub live: bool,
    /// It says of itself that all its vnodes are rebuilt.
    pub ready: bool,
    /// Vnodes it owns in any position.
    pub owned_vnodes: u32,
    /// Where RESP clients reach it (`host:port`).
    pub resp_address: String,
    /// Where HTTP clients reach it.
    pub http_address: String,
    /// Where gRPC clients and peers reach it.
    pub grpc_address: String,
    /// Where gossip reaches it, over UDP.
    pub gossip_address: String,
    /// What it says of itself; `None` when it did not tell the answering node in time.
    pub report: Option<NodeReport>,
}

/// Counters of the answering node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LocalStatus {
    /// Live entries held.
    pub entries: u64,
    /// Bytes held.
    pub bytes: u64,
    /// The limit on them.
    pub max_bytes: u64,
    /// Reads that found a value.
    pub hits: u64,
    /// Reads that did not.
    pub misses: u64,
    /// Vnodes it owns.
    pub vnodes_owned: u32,
    /// Those that are rebuilt.
    pub vnodes_ready: u32,
    /// Hints kept for others.
    pub hints: u64,
    /// Their bytes.
    pub hint_bytes: u64,
}

impl TryFrom<admin::StatusResponse> for Status {
    type Error = ClientError;

    fn try_from(status: admin::StatusResponse) -> Result<Self, ClientError> {
        Ok(Self {
            node_id: node_id(&status.node_id)?,
            cluster: status.cluster,
            cluster_id: status.cluster_id,
            epoch: status.epoch,
            phase: Phase::from_number(status.phase)
                .ok_or_else(|| ClientError::Protocol(format!("unknown phase {}", status.phase)))?,
            vnodes: status.vnodes,
            replicas: status.replicas,
            nodes: status.nodes.into_iter().map(NodeStatus::try_from).collect::<Result<_, _>>()?,
            local: status.local.unwrap_or_default().into(),
            namespaces: status.namespaces.into_iter().map(namespace).collect::<Result<_, _>>()?,
        })
    }
}

impl TryFrom<admin::Node> for NodeStatus {
    type Error = ClientError;

    fn try_from(node: admin::Node) -> Result<Self, ClientError> {
        Ok(Self {
            node_id: node_id(&node.node_id)?,
            generation: node.generation,
            zone: node.zone,
            member: node.member,
            live: node.live,
            ready: node.ready,
            owned_vnodes: node.owned_vnodes,
            resp_address: node.resp_address,
            http_address: node.http_address,
            grpc_address: node.grpc_address,
            gossip_address: node.gossip_address,
            report: node.report.map(report).transpose()?,
        })
    }
}

impl From<admin::Local> for LocalStatus {
    fn from(local: admin::Local) -> Self {
        Self {
            entries: local.entries,
            bytes: local.bytes,
            max_bytes: local.max_bytes,
            hits: local.hits,
            misses: local.misses,
            vnodes_owned: local.vnodes_owned,
            vnodes_ready: local.vnodes_ready,
            hints: local.hints,
            hint_bytes: local.hint_bytes,
        }
    }
}

fn report(report: admin::Report) -> Result<NodeReport, ClientError> {
    let hot_key = |hot: admin::HotKey| {
        let key = Key::new(hot.key).map_err(|error| ClientError::Protocol(error.to_string()))?;
        Ok(HotKey { key, per_second: hot.per_second })
    };
    Ok(NodeReport {
        stats: NodeStats {
            entries: report.entries,
            expiring: report.expiring,
            markers: report.markers,
            bytes: report.bytes,
            max_bytes: report.max_bytes,
            hits: report.hits,
            misses: report.misses,
            evictions: report.evictions,
            expirations: report.expirations,
            vnodes_owned: report.vnodes_owned,
            vnodes_ready: report.vnodes_ready,
            hints: report.hints,
            hint_bytes: report.hint_bytes,
            connections: report.connections,
            commands: report.commands,
            requests: report.requests,
            uptime_ms: report.uptime_ms,
            wall_ahead_ms: report.wall_ahead_ms,
            settled_lag_ms: report.settled_lag_ms,
        },
        requests_per_second: report.requests_per_second,
        hot_keys: report.hot_keys.into_iter().map(hot_key).collect::<Result<_, ClientError>>()?,
    })
}

pub(crate) fn node_id(text: &str) -> Result<NodeId, ClientError> {
    NodeId::new(text).map_err(|error| ClientError::Protocol(error.to_string()))
}
