//! What a node can be told. [`NodeConfig`] is valid by the time a node sees it: files, environment and flags are read
//! and checked elsewhere.

mod free_ports;

use crate::{auth::Credentials, limits, tls::Tls};
use shoal_membership::{Addresses, Secrets, config::GossipConfig};
use shoal_proto::types::{Consistency, NodeId};
use shoal_store::EvictionPolicy;
use std::{net::SocketAddr, sync::Arc, time::Duration};

/// What becomes of a vnode when too few owners still hold memory of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnLoss {
    /// Go on with what survives, counted and logged.
    Reset,
    /// Leave the vnode unanswered until the owners return.
    Stop,
}

/// Sockets a node binds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListenAddresses {
    /// RESP clients.
    pub resp: SocketAddr,
    /// HTTP clients, metrics, health.
    pub http: SocketAddr,
    /// gRPC: peers and clients.
    pub grpc: SocketAddr,
    /// UDP gossip.
    pub gossip: SocketAddr,
    /// Memcached clients; `None` for no such frontend.
    pub memcached: Option<SocketAddr>,
}

/// What clients of the RESP and the memcached frontend are granted at first; see [`RuntimeConfig`](crate::runtime_config::RuntimeConfig).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientGrants {
    /// Connections served at once.
    pub max_clients: usize,
    /// How long a connection may stay without a command; zero is for ever.
    pub idle_timeout: Duration,
    /// How long a connection is silent before the operating system asks after its client; zero is for ever.
    pub tcp_keepalive: Duration,
    /// Bytes of replies one client may leave unread; 0 is no limit.
    pub output_limit: u64,
    /// Bytes of requests and replies held for all clients together; 0 is no limit.
    pub client_memory: u64,
    /// They may have the frontend sleep, to test how they bear it.
    pub debug_sleep: bool,
}

impl Default for ClientGrants {
    fn default() -> Self {
        Self {
            max_clients: limits::RESP_CLIENTS,
            idle_timeout: Duration::ZERO,
            tcp_keepalive: Duration::from_secs(limits::TCP_KEEPALIVE),
            output_limit: limits::RESP_UNREAD_BYTES as u64,
            client_memory: limits::RESP_CLIENT_BYTES as u64,
            debug_sleep: false,
        }
    }
}

/// A port, and the address under which clients reach it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Endpoint {
    /// Where it is bound.
    pub listen: SocketAddr,
    /// What clients are told to dial (`host:port`).
    pub advertise: String,
}

impl Endpoint {
    /// Bound at `listen`, and dialled as `advertise`.
    #[must_use]
    pub fn new(listen: SocketAddr, advertise: String) -> Self {
        Self { listen, advertise }
    }
}

/// How a node helps Redis clients to leave it when it fails or stops.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailoverConfig {
    /// The Sentinel port. It names the standalone ports of the nodes.
    pub sentinel: Option<Endpoint>,
    /// The names of masters that Sentinel lists, besides `db0` to `db15`.
    pub sentinel_names: Vec<String>,
    /// A second RESP port, where the node calls itself one Redis server.
    pub standalone: Option<Endpoint>,
    /// A port on the host of RESP that only clients in cluster mode use. It may be the RESP port itself.
    pub cluster_port: Option<u16>,
    /// A node that is cut off is not ready, and closes all RESP connections instead of only those that Sentinel has sent.
    pub close_when_cut_off: bool,
    /// Clients may ask for `MOVING` and `SMIGRATED`.
    pub maint_notifications: bool,
}

impl Default for FailoverConfig {
    fn default() -> Self {
        Self {
            sentinel: None,
            sentinel_names: vec!["mymaster".into()],
            standalone: None,
            cluster_port: None,
            close_when_cut_off: false,
            maint_notifications: true,
        }
    }
}

/// How many bytes a unit of sizes stands for, in capitals or not. `GB` is what it is for Redis, and the same as `GiB`.
#[must_use]
pub fn unit_bytes(unit: &str) -> Option<u64> {
    match unit.to_ascii_lowercase().as_str() {
        "" | "b" => Some(1),
        "kb" | "kib" => Some(1 << 10),
        "mb" | "mib" => Some(1 << 20),
        "gb" | "gib" => Some(1 << 30),
        "tb" | "tib" => Some(1 << 40),
        _ => None,
    }
}

/// Everything one node is configured with. [`NodeConfig::local`] fills it in.
///
/// Programs name all its fields, so it gains none: further settings are in `StartOptions`.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    /// The cluster's name; nodes of different names do not talk.
    pub cluster: String,
    /// What nodes of the cluster prove to each other; without any, everything stays on loopback. May be replaced while
    /// the node runs.
    pub secrets: Secrets,
    /// How the TCP frontends and the streams to peers are secured; `None` leaves them in the clear. May be replaced, too.
    pub tls: Option<Arc<Tls>>,
    /// What clients are asked for; without any, everybody who reaches a frontend may do everything.
    pub credentials: Credentials,
    /// The node's name.
    pub node_id: NodeId,
    /// Gossip addresses (`host:port`) of the first members.
    pub seeds: Vec<String>,
    /// The node's failure domain.
    pub zone: String,
    /// Relative share of the data; 100 is the default.
    pub capacity: u32,
    /// Where the frontends are bound.
    pub listen: ListenAddresses,
    /// Where others reach them.
    pub advertise: Addresses,
    /// Timing of gossip.
    pub gossip: GossipConfig,
    /// Owners per key when this node founds a cluster.
    pub replicas: usize,
    /// Vnodes when this node founds a cluster: a power of two.
    pub vnodes: u16,
    /// Level of reads that name none.
    pub read_consistency: Consistency,
    /// Level of writes that name none.
    pub write_consistency: Consistency,
    /// How long a request may take unless it says otherwise.
    pub request_timeout: Duration,
    /// The longest that a read waits for an owner before it asks another. Above 50 ms, it also waits for owners that are late.
    pub read_patience: Duration,
    /// Of the reads that one owner answered, one in so many is compared with the other owners afterwards; 0 none.
    pub sampled_reads: u32,
    /// Owners agree on what they hold in steps of so much time; the same for all nodes.
    pub settle_step: Duration,
    /// How long a write is kept for an owner that cannot be reached.
    pub hint_window: Duration,
    /// How long a member may be away before the others go on without what it holds.
    pub forget_after: Duration,
    /// Bytes of entries, index and tombstones.
    pub max_memory: u64,
    /// What is given up when they are full. `StartOptions` has further policies.
    pub eviction_policy: EvictionPolicy,
    /// How long a rebuild waits for enough owners that hold memory.
    pub rebuild_patience: Duration,
    /// What happens then.
    pub on_loss: OnLoss,
    /// How long a member may be dead before others take its place, if they can; zero is for ever.
    pub dead_node_grace: Duration,
    /// How long a node that is told to stop may take to hand over and leave; with zero it stays a member.
    pub leave_on_stop: Duration,
    /// What clients of the RESP frontend are granted.
    pub clients: ClientGrants,
    /// Every setting as it was written, by name, for those who ask the node.
    pub told: Vec<(&'static str, String)>,
}

impl NodeConfig {
    /// A node of a cluster on this machine. `seeds` are the gossip addresses of the first members; without any, the node
    /// founds a cluster of itself.
    ///
    /// The node is named after its gossip address, and holds 64 MiB in 64 vnodes. Each key has three owners, or one per seed
    /// if those are fewer. A dead member keeps its place. Levels and timeouts are the defaults of `shoal serve`.
    ///
    /// It asks peers and clients for no secret. Set [`secrets`](Self::secrets) and [`credentials`](Self::credentials) before
    /// it listens beyond loopback.
    #[must_use]
    pub fn local(listen: ListenAddresses, seeds: &[SocketAddr]) -> Self {
        let seeds = if seeds.is_empty() { &[listen.gossip] } else { seeds };
        // Without the scope of an IPv6 address, which a node id cannot hold.
        let name = SocketAddr::new(listen.gossip.ip(), listen.gossip.port()).to_string();
        Self {
            cluster: "shoal".into(),
            secrets: Secrets::default(),
            tls: None,
            credentials: Credentials::default(),
            node_id: NodeId::new(&name).expect("every address without a scope is a valid node id"),
            seeds: seeds.iter().map(ToString::to_string).collect(),
            zone: "default".into(),
            capacity: 100,
            listen,
            advertise: Addresses {
                gossip: listen.gossip.to_string(),
                grpc: listen.grpc.to_string(),
                resp: listen.resp.to_string(),
                http: listen.http.to_string(),
            },
            gossip: GossipConfig::local(),
            replicas: seeds.len().min(3),
            vnodes: 64,
            read_consistency: Consistency::One,
            write_consistency: Consistency::One,
            request_timeout: Duration::from_secs(1),
            read_patience: crate::limits::READ_PATIENCE,
            sampled_reads: 251,
            settle_step: Duration::from_secs(10),
            hint_window: limits::HINT_WINDOW,
            forget_after: limits::FORGET_AFTER,
            max_memory: 64 << 20,
            eviction_policy: EvictionPolicy::default(),
            rebuild_patience: Duration::from_secs(60),
            on_loss: OnLoss::Reset,
            dead_node_grace: Duration::ZERO,
            leave_on_stop: Duration::ZERO,
            clients: ClientGrants::default(),
            told: Vec::new(),
        }
    }
}
