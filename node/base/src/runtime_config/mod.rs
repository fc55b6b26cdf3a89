//! Settings that may change while the node runs. They begin as configured; `CONFIG SET` changes them, frontends and the
//! coordinator read them whenever they need them, and nothing is written back to where they came from.
//!
//! `table` knows their names and bounds, `notation` how they are written. `cluster` applies those of the ring record.

mod cluster;
mod compression;
mod memory;
mod notation;
mod table;

pub use memory::MemorySettings;
pub use table::SetError;

use crate::{config::NodeConfig, limits};
use parking_lot::Mutex;
use shoal_commands::rdb::Format;
use shoal_proto::types::{Consistency, EventClasses};
use shoal_store::{Codec, EvictionPolicy, MemoryPolicy, Store};
use std::{
    collections::BTreeMap,
    panic::AssertUnwindSafe,
    sync::{
        OnceLock, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::sync::watch;

/// The live settings of one node, and what the others were at its start.
#[derive(Debug)]
pub struct RuntimeConfig {
    values: table::Values,
    /// The most clients that the system can handle.
    most_clients: AtomicU64,
    /// Owners per key, as configured.
    replicas: usize,
    memory_policy: MemoryPolicy,
    debug_sleep: bool,
    cluster_redirects: bool,
    /// Every setting as the node was told it at its start.
    told: Vec<(&'static str, String)>,
    /// This node's own values of the settings that the cluster sets. Every change holds the lock.
    overridden: Mutex<BTreeMap<&'static str, u64>>,
    /// By prefix.
    namespace_codecs: Mutex<BTreeMap<String, Codec>>,
    /// The settings with the levels of users and databases, to show them.
    levels: Mutex<Vec<(String, String)>>,
    changes: watch::Sender<()>,
    /// It is only read from here.
    store: AssertUnwindSafe<OnceLock<Weak<Store>>>,
}

/// The log follows the filter it was started with.
const AS_STARTED: u64 = u64::MAX;

/// The first name of [`RuntimeConfig`].
#[deprecated(note = "it is called `RuntimeConfig`")]
pub type Live = RuntimeConfig;

impl RuntimeConfig {
    /// The settings as configured.
    #[must_use]
    pub fn new(config: &NodeConfig) -> Self {
        Self {
            values: table::Values::new(config),
            most_clients: AtomicU64::new(u64::MAX),
            replicas: config.replicas,
            memory_policy: MemoryPolicy::AllKeys(config.eviction_policy),
            debug_sleep: config.clients.debug_sleep,
            cluster_redirects: !config.told.contains(&("cluster_redirects", "false".to_owned())),
            told: config.told.clone(),
            overridden: Mutex::default(),
            namespace_codecs: Mutex::default(),
            levels: Mutex::default(),
            changes: watch::Sender::new(()),
            store: AssertUnwindSafe::default(),
        }
    }

    /// With `policy`, if there is one, in the place of the configured one.
    #[doc(hidden)]
    pub fn with_memory_policy(self, policy: Option<MemoryPolicy>) -> Self {
        Self { memory_policy: policy.unwrap_or(self.memory_policy), ..self }
    }

    /// How long a request may take unless it says otherwise.
    #[must_use]
    pub fn request_timeout(&self) -> Duration {
        Duration::from_millis(self.values.request_timeout.load(Relaxed))
    }

    /// How long a request may take that asks for `timeout`.
    #[doc(hidden)]
    pub fn patience(&self, timeout: Option<Duration>) -> Duration {
        timeout.unwrap_or_else(|| self.request_timeout()).min(limits::REQUEST_TIMEOUT)
    }

    /// The level of reads that name none.
    #[must_use]
    pub fn read_consistency(&self) -> Consistency {
        Consistency::LEVELS[self.values.read_consistency.load(Relaxed) as usize]
    }

    /// The level of writes that name none.
    #[must_use]
    pub fn write_consistency(&self) -> Consistency {
        Consistency::LEVELS[self.values.write_consistency.load(Relaxed) as usize]
    }

    /// Reads at ONE per second, over the cluster, from which a key is hot; 0 is never.
    #[must_use]
    pub fn hot_key_rate(&self) -> u64 {
        self.values.hot_key_rate.load(Relaxed)
    }

    /// How long a copy of a hot key lives.
    #[must_use]
    pub fn hot_copy(&self) -> Duration {
        Duration::from_millis(self.values.hot_copy.load(Relaxed))
    }

    /// Bytes of entries, index and tombstones.
    #[must_use]
    pub fn max_memory(&self) -> u64 {
        self.values.max_memory.load(Relaxed)
    }

    /// What is given up when memory is full. It does not change while the node runs: what is known of keys, and the lists
    /// they stand in, mean something under one policy alone.
    #[must_use]
    pub fn eviction_policy(&self) -> EvictionPolicy {
        self.memory_policy.into()
    }

    /// The same, and which keys are spared.
    #[doc(hidden)]
    pub fn memory_policy(&self) -> MemoryPolicy {
        self.memory_policy
    }

    /// Whether every client of the RESP port is a cluster client.
    #[doc(hidden)]
    pub fn cluster_strict(&self) -> bool {
        self.values.cluster_strict.load(Relaxed) != 0
    }

    /// Whether `PUBLISH` and `PUBSUB` count the subscribers of all nodes on the main port, in every database.
    #[doc(hidden)]
    pub fn cluster_pubsub(&self) -> bool {
        self.values.cluster_pubsub.load(Relaxed) != 0
    }

    /// Whether another owner undoes the blocking pops of a coordinator that dies.
    #[doc(hidden)]
    pub fn redeliver_pops(&self) -> bool {
        self.values.redeliver_pops.load(Relaxed) != 0
    }

    /// Whether a RESP connection keeps order only among the commands of one hash slot.
    #[doc(hidden)]
    #[inline]
    pub fn orders_by_slot(&self) -> bool {
        self.values.pipeline_order.load(Relaxed) != 0
    }

    /// How `DUMP` writes hashes with expiring fields.
    #[doc(hidden)]
    pub fn dump_format(&self) -> Format {
        Format::ALL[self.values.dump_format.load(Relaxed) as usize]
    }

    /// RESP connections served at once.
    #[must_use]
    pub fn max_clients(&self) -> usize {
        self.values.max_clients.load(Relaxed) as usize
    }

    /// Has no change allow more clients than `most`, which is what the system can handle.
    pub fn bound_clients(&self, most: u64) {
        self.most_clients.store(most, Relaxed);
    }

    /// How long a RESP connection may stay without a command; `None` is for ever.
    #[must_use]
    pub fn idle_timeout(&self) -> Option<Duration> {
        seconds(&self.values.idle_timeout)
    }

    /// How long a connection is silent before the operating system asks whether its client is still there.
    #[must_use]
    pub fn tcp_keepalive(&self) -> Option<Duration> {
        seconds(&self.values.tcp_keepalive)
    }

    /// Bytes of replies a RESP client may leave unread.
    #[must_use]
    pub fn output_limit(&self) -> usize {
        bytes(&self.values.output_limit)
    }

    /// Bytes of requests and replies held for all RESP clients together.
    #[must_use]
    pub fn client_memory(&self) -> usize {
        bytes(&self.values.client_memory)
    }

    /// How many leases this node may have out.
    #[must_use]
    pub fn source_loads(&self) -> usize {
        match self.values.source_loads.load(Relaxed) {
            0 => usize::MAX,
            most => most as usize,
        }
    }

    /// Whether RESP clients may have the frontend sleep. No client can change that.
    #[must_use]
    pub fn debug_sleep(&self) -> bool {
        self.debug_sleep
    }

    /// Whether cluster clients are redirected now and then, so that they ask again who owns which slots.
    #[must_use]
    pub fn cluster_redirects(&self) -> bool {
        self.cluster_redirects
    }

    /// The level the log was set to; `None` while it follows the filter it was started with.
    #[must_use]
    pub fn log(&self) -> Option<&'static str> {
        notation::LOG_LEVELS.get(self.values.log.load(Relaxed) as usize).copied()
    }

    /// The keyspace events that this node turns on for the whole cluster.
    #[must_use]
    pub fn keyspace_events(&self) -> EventClasses {
        EventClasses::from_bits(self.values.notify_keyspace_events.load(Relaxed) as u32)
    }

    /// Tells whenever a setting was changed.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }
}

fn seconds(setting: &AtomicU64) -> Option<Duration> {
    match setting.load(Relaxed) {
        0 => None,
        seconds => Some(Duration::from_secs(seconds)),
    }
}

fn bytes(setting: &AtomicU64) -> usize {
    match setting.load(Relaxed) {
        0 => usize::MAX,
        bytes => usize::try_from(bytes).unwrap_or(usize::MAX),
    }
}
