//! The replies that have several fields.

use bytes::Bytes;
use shoal_proto::types::{NodeId, UnixMillis};
use std::time::Duration;

/// The bytes of a node's memory that no eviction frees, and its limits.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Capacity {
    /// The store's limit.
    pub limit: u64,
    /// What the store takes when it is empty.
    pub fixed: u64,
    /// The spared values of each vnode.
    pub vnodes: Vec<u64>,
    /// How much more they would take without compression.
    pub saved: u64,
    /// The node's own `max_memory`, which counts where the cluster has none.
    pub max_memory: u64,
    /// Whether its own settings turn compression on.
    pub compresses: bool,
    /// The bytes that it has lately had no room for.
    pub lacked: u64,
}

/// How a node's rebuild stands. A change of members is named by the epoch in which it began, and none by 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// The last change for which it has caught up.
    pub caught_up: u64,
    /// The bytes of spared keys that it has no room for.
    pub missing: u64,
    /// The change during which it found that.
    pub missing_in: u64,
}

/// What may become of an absent member by one node's settings. Each stage follows the one before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Absent {
    /// A newcomer may take its place.
    Replaceable,
    /// The other members may take over its vnodes.
    Removable,
    /// They may, even if it holds acknowledged writes that no living member has.
    Expendable,
}

/// Whether a node takes clients, and where.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Standing {
    /// It is ready, reaches the others and does not stop.
    pub takes_clients: bool,
    /// The address of its standalone port; empty without one.
    pub standalone: String,
    /// The same of its Sentinel port.
    pub sentinel: String,
}

/// An owner's version of a key, and its last use there. Newer versions are larger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LastUse {
    /// The bits of the version's tag.
    pub tag: u64,
    /// The bits of its stamp.
    pub stamp: u64,
    /// It is a tombstone.
    pub is_dead: bool,
    /// The last read, or the write of this version.
    pub at: UnixMillis,
}

/// What a key held when an undo log was opened. A long value comes in several parts in a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OldValue {
    /// The key as clients name it.
    pub key: Bytes,
    /// A string, or an encoded collection; `None` if the key was missing.
    pub part: Option<Bytes>,
    /// The parts make up a collection.
    pub is_collection: bool,
    /// When it expires.
    pub expires_at: Option<UnixMillis>,
}

/// What only a node itself knows of its trouble. The counts cover the last half minute.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Symptoms {
    /// Why it cannot write its state file.
    pub unsaved: Option<String>,
    /// What it waits for, with the node as the subject.
    pub notice: Option<String>,
    /// The requests of clients that it has coordinated.
    pub requests: u64,
    /// Those that have failed through no fault of the client.
    pub failed_requests: u64,
    /// The writes that its memory had no room for.
    pub refused_writes: u64,
    /// The datagrams of gossip that it has refused for their secret.
    pub other_secret: u64,
    /// Those that it has refused for their cluster.
    pub other_cluster: u64,
}

/// What a node knows beside its [`Symptoms`], whose fields are released. The counts cover the last half minute, too.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Vitals {
    /// The connections that clients have opened.
    pub connections: u64,
    /// Those that it has refused, because too many were open.
    pub refused_connections: u64,
    /// Those that it has closed for the memory that they held.
    pub evicted_connections: u64,
    /// The TLS handshakes in which one side has refused the other.
    pub failed_handshakes: u64,
    /// The wrong passwords and tokens.
    pub failed_logins: u64,
    /// The requests that lacked a password or a permission.
    pub forbidden_requests: u64,
    /// The requests that a quota has refused.
    pub over_quota: u64,
    /// The vnodes in which it has lately lost keys, and how long ago the last of them.
    pub loss: Option<(u64, Duration)>,
    /// How often it has seen other nodes restart in the last minutes.
    pub restarts: Vec<(NodeId, u64)>,
    /// The members that it reaches only over gRPC.
    pub proxied: Vec<NodeId>,
    /// The names and values of its settings that all members should share.
    pub settings: Vec<(String, String)>,
    /// What it has lately refused although one Redis would not.
    pub refused_commands: Vec<RefusedCommands>,
}

/// What a node finds wrong with itself. The node judges, so a new kind of trouble needs no new field.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Troubles {
    /// In no order.
    pub found: Vec<Trouble>,
    /// The age of the last backup that it has heard of, and the interval of backups. Another node may know a later one.
    pub backup: Option<(Duration, Duration)>,
    /// The hosts of StackExchange.Redis at its standalone port. Whether they are safe depends on the other nodes.
    pub dotnet_hosts: Vec<String>,
    /// Whether it has a Sentinel port.
    pub has_sentinel: bool,
}

/// One of [`Troubles`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trouble {
    /// A word for programs.
    pub kind: String,
    /// With the node as the subject.
    pub problem: String,
    /// What mends it.
    pub remedy: String,
}

/// The commands that a node has refused for one reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusedCommands {
    /// How many, since its start.
    pub count: u64,
    /// In words for an operator.
    pub reason: String,
    /// What avoids them.
    pub remedy: String,
    /// The last command, and its client.
    pub last: String,
    /// The time since then.
    pub ago: Duration,
}

/// The requests that a node has coordinated within a few seconds.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Period {
    /// In the cluster's time.
    pub start_ms: u64,
    /// How many have failed.
    pub errors: u64,
    /// How many lie in each bucket of the metric of their durations.
    pub durations: Vec<u64>,
}
