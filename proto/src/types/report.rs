use super::{Key, NodeId};
use std::time::Duration;

/// Counters of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct NodeStats {
    /// Live entries held.
    pub entries: u64,
    /// Those of them that expire.
    pub expiring: u64,
    /// Tombstones of deletions and expiries held.
    pub markers: u64,
    /// Bytes held: entries, tombstones, index.
    pub bytes: u64,
    /// The limit on them.
    pub max_bytes: u64,
    /// Reads that found a value.
    pub hits: u64,
    /// Reads that did not.
    pub misses: u64,
    /// Entries evicted.
    pub evictions: u64,
    /// Entries expired.
    pub expirations: u64,
    /// Vnodes this node owns.
    pub vnodes_owned: u32,
    /// Those it votes for.
    pub vnodes_ready: u32,
    /// Hints kept for others.
    pub hints: u64,
    /// Their bytes.
    pub hint_bytes: u64,
    /// Connections open at the RESP frontend.
    pub connections: u64,
    /// Commands served.
    pub commands: u64,
    /// Requests of clients coordinated, by every frontend.
    pub requests: u64,
    /// Milliseconds since start.
    pub uptime_ms: u64,
    /// How many milliseconds the node's wall clock is ahead of the cluster's time; `None` until it knows that.
    pub wall_ahead_ms: Option<i64>,
    /// How many milliseconds ago that was up to which its vnodes are settled, of the one that lags most; 0 if it owns none.
    pub settled_lag_ms: u64,
}

/// What one node says of itself when another asks.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct NodeReport {
    /// Its counters.
    pub stats: NodeStats,
    /// Requests of clients per second over the last seconds.
    pub requests_per_second: f64,
    /// The keys it coordinates most requests for, the hottest first.
    pub hot_keys: Vec<HotKey>,
}

/// A key with many requests.
#[derive(Debug, Clone, PartialEq)]
pub struct HotKey {
    /// The key.
    pub key: Key,
    /// Requests per second, estimated from a sample.
    pub per_second: f64,
}

/// A stream between two nodes that stands, as one of them tells of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerLink {
    /// The node at the other end.
    pub node: NodeId,
    /// The telling node dialled it.
    pub dialled: bool,
    /// For how long it has stood.
    pub age: Duration,
}

/// A key that is read often enough for copies to serve it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HotSpot {
    /// Which.
    pub key: Key,
    /// For how long it has been hot.
    pub age: Duration,
    /// Reads at ONE over the cluster, including those that clients answer themselves.
    pub reads_per_second: u64,
    /// Those of them that a copy answers.
    pub saved_per_second: u64,
}

/// The state of one of a node's background workers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkerStatus {
    /// Its task, such as `anti-entropy`.
    pub name: String,
    /// How long ago it last ran; `None` once it has stopped.
    pub idle: Option<Duration>,
    /// The hints or vnodes that wait for it; `None` if it counts none.
    pub backlog: Option<u64>,
}
