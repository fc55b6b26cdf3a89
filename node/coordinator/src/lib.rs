//! Serves requests on keys, on whichever node has received them.
//!
//! This crate is a part of `shoal-node`. Only the items that `shoal-node` re-exports are a stable API.
//!
//! - `quorum` runs plain reads and writes over the owners of their keys. `plain` is its API, `expire`
//!   decides changes of expiry, and `last_write_wins` makes the tags of writes.
//! - `read_repair` mends the owners that a read finds behind, and `hinted_handoff` keeps the writes for those that are away.
//! - `full_cache` decides when a miss is final although owners evict.
//! - `atomic` has one owner lead the operations that read and change keys in one step. `leader_changes` tells when another one does.
//! - `query` reads parts of values, and `cross_slot` combines keys of several slots.
//! - `elements` fetches a long collection for a request that needs all of it.
//! - `lease` lets one caller load a missing value.
//! - `confirm` counts the owners that hold all earlier writes. `activity` asks them when keys were changed and used.
//! - `levels` chooses the level of a request that names none, and `hiccups` says when one tries again beyond its timeout.
//! - `admission` tells frontends how many requests they may start, and how much memory they may hold.
//! - `backpressure` slows writers down to the rate at which their tombstones settle.
//! - `late_owners` tells reads and rounds which owners to pass over.
//! - `suspects` names the owners behind an error or a delay.
//! - `hot` finds hot keys, and answers their reads from short-lived copies.
//! - `operations` serves requests about the cluster or about many keys, and `pubsub` carries messages between nodes.
//! - `failover` knows where clients should go when a node fails.
//! - `released` keeps what only the programs of earlier releases call.
//!
//! An atomic operation, a deletion, a `PUBLISH` and a small `SET` after one above 64 KiB wait until all living owners have the
//! earlier `SET`s of their connection. A deletion that finds no value asks all living owners. So does a change of expiry or `SET
//! KEEPTTL`, unless writes of the key take a quorum. A silent owner ends these waits after a quarter of `request_timeout`, at
//! most 1 s. A deletion, and a change of expiry that has found a value, wait 50 ms.

#![expect(missing_docs, reason = "most public items serve only the other parts of the node")]

mod activity;
mod admission;
mod api;
mod atomic;
mod backpressure;
mod budget;
mod confirm;
mod cross_slot;
mod elements;
mod expire;
pub mod failover;
mod forwarded;
mod full_cache;
mod hiccups;
mod hinted_handoff;
mod hot;
mod last_write_wins;
mod late_owners;
mod leader_changes;
mod lease;
mod levels;
pub mod operations;
mod plain;
pub mod pubsub;
mod query;
mod questions;
mod quorum;
mod read_repair;
mod redelivery;
mod regions;
mod released;
mod request;
mod suspects;
mod swap;
pub mod testing;
mod tracking;
mod wire;

pub use activity::Activity;
pub use admission::{
    Need, Permit,
    buffers::{Account, Buffers, Room},
    weight,
};
pub use api::{ExistedReply, Expiry, ExpiryCondition, GetReply, Outcome, SetReply};
pub use atomic::AtomicRequest;
pub use confirm::{Confirmation, Copies};
pub use elements::{Elements, is_dump};
pub use expire::Expire;
pub use hot::HotSpots;
pub use leader_changes::LeaderChange;
pub use lease::{LeaseCommand, LeaseReply, LeaseState, LeaseTerms};
pub use query::QueryReply;
pub use quorum::{Batch, Ending, Goal, Hints, Job, Kind, Located, OwnReads, Plan, TraceEvent};
pub use redelivery::Redelivery;
pub use released::{
    BatchedReads, GoalTracker, QuorumTracker, Resolution, Set, UnfinishedSet, ValueMissing, Verdict, resolve,
};
pub use request::{CoordinatorError, RequestOptions};
pub use shoal_node_replica::{Listener, ValueInfo, ValueReader};
#[expect(deprecated, reason = "programs of the first release use these names")]
pub use shoal_node_replica::{Look, Shown};
pub use wire::wrong_type;

// Programs of the first release find these here.
#[doc(hidden)]
pub use operations::{
    Explanation, FlushReply, Glob, Held, KeyFilter, MembersReply, NamespaceReply, OwnerCopy, ScanReply,
    ScanRequest, SlotReply,
};

use operations::Operations;
use pubsub::Bus;
use quorum::{Deliveries, EditedSlots, Floor, Samples};
use shoal_membership::{Cluster, ClusterView};
use shoal_node_base::{
    limits,
    metrics::{Metrics, ThreadCounter},
    mutant,
    runtime_config::RuntimeConfig,
};
use shoal_node_replica::{Replicas, ring::RingEditor};
use shoal_peer::Resend;
use shoal_proto::types::{Consistency, Databases, Key, UnixMicros, UnixMillis};
use std::{
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};
use tokio::time::Instant;

/// The first name of [`BatchedReads`].
#[deprecated(note = "it is called `BatchedReads`")]
pub type DigestReads = BatchedReads;

/// What requests that do not choose are served by.
#[derive(Debug, Clone)]
pub struct CoordinatorConfig {
    /// The levels of reads and of writes, deletes aside, and how long a request may take.
    pub live: Arc<RuntimeConfig>,
    /// The longest that a read waits for an owner before it asks another. Above 50 ms, it also waits for owners that are late.
    pub read_patience: Duration,
    /// Owners that keys are to have, once there are as many members.
    pub replicas: usize,
    /// Of the reads that one owner answered, one in so many has its other owners looked at afterwards; 0 none.
    pub sampled_reads: u32,
}

/// Serves requests on whichever node received them.
pub struct Coordinator {
    cluster: Arc<Cluster>,
    replicas: Replicas,
    hints: Arc<Hints>,
    metrics: Arc<Metrics>,
    config: CoordinatorConfig,
    #[doc(hidden)]
    pub admission: admission::Admission,
    #[doc(hidden)]
    pub buffers: Buffers,
    samples: Samples,
    edited: EditedSlots,
    stopping_leader: quorum::StoppingLeader,
    forwarded: forwarded::ForwardedEdits,
    #[doc(hidden)]
    pub hot: Arc<HotSpots>,
    /// Counts queries, to seed what they draw.
    queries: ThreadCounter,
    /// Counts the writes that were repeated above another, to give each its own tag.
    repeated: AtomicU64,
    deliveries: Arc<Deliveries>,
    /// The same, as links take it.
    resend: Arc<dyn Resend>,
    leader: Arc<atomic::Leader>,
    gate: Arc<cross_slot::Gate>,
    lease_queues: lease::Queues,
    keeper: redelivery::Keeper,
    #[doc(hidden)]
    pub bus: Arc<Bus>,
    /// What may be asked of other owners beyond what requests need.
    budget: budget::SharedBudget,
    /// A separate budget for repeats of atomic operations, which must not leave reads without hedges.
    repeats: budget::SharedBudget,
    operations: Operations,
}

impl Coordinator {
    /// A coordinator over all copies.
    #[must_use]
    pub fn new(
        cluster: Arc<Cluster>,
        replicas: Replicas,
        ring: Arc<RingEditor>,
        hints: Arc<Hints>,
        metrics: Arc<Metrics>,
        config: CoordinatorConfig,
    ) -> Self {
        let operations = Operations::new(&cluster, &replicas, ring, &config.live, config.replicas);
        let samples = Samples::new(config.sampled_reads);
        let hot = Arc::new(HotSpots::new(cluster.clone(), config.live.clone()));
        let budget = budget::SharedBudget::new(limits::EXTRA_BURST);
        let bus =
            Arc::new(Bus::new(cluster.clone(), replicas.peers.clone(), config.live.clone(), metrics.clone()));
        let leader = atomic::Leader::new(
            replicas.clone(),
            hints.clone(),
            metrics.clone(),
            bus.clone(),
            config.read_patience,
        );
        let deliveries = Arc::new(Deliveries::new(
            replicas.clone(),
            hints.clone(),
            config.live.clone(),
            Arc::downgrade(&leader),
        ));
        leader.replication.connect(deliveries.clone(), config.live.clone());
        Self {
            buffers: Buffers::new(config.live.clone()),
            repeats: budget::SharedBudget::new(limits::EXTRA_BURST),
            admission: admission::Admission::new(
                replicas.peers.cores.count(),
                config.live.clone(),
                metrics.clone(),
            ),
            cluster,
            replicas,
            hints,
            metrics,
            config,
            samples,
            edited: EditedSlots::new(),
            stopping_leader: quorum::StoppingLeader::default(),
            forwarded: forwarded::ForwardedEdits::new(),
            hot,
            queries: ThreadCounter::default(),
            repeated: AtomicU64::new(0),
            resend: deliveries.clone(),
            deliveries,
            gate: cross_slot::Gate::new(leader.clone()),
            leader,
            lease_queues: lease::Queues::default(),
            keeper: redelivery::Keeper::default(),
            bus,
            budget,
            operations,
        }
    }

    /// The parts that serve requests about the cluster or about many keys.
    #[must_use]
    pub fn operations(&self) -> &Operations {
        &self.operations
    }

    #[doc(hidden)]
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Which keyspace each database names, by the newest record.
    #[must_use]
    pub fn databases(&self) -> Databases {
        self.cluster.databases()
    }

    #[doc(hidden)]
    pub fn cores(&self) -> &shoal_node_base::cores::Cores {
        &self.replicas.peers.cores
    }

    /// The cluster's time: what TTLs count from and expiry is judged by.
    #[must_use]
    pub fn now(&self) -> UnixMillis {
        self.replicas.local.now()
    }

    /// The hash by which this node's store tells that `key` has changed; `None` if the node does not own the key, and hears of
    /// nothing.
    #[must_use]
    pub fn hears_of(&self, key: &Key) -> Option<u64> {
        let view = self.cluster.view();
        let (vnode, me) = (view.vnode_of(key.as_bytes())?, view.my_index()?);
        view.owners(vnode).contains(&me).then(|| self.replicas.local.hash(&view, key))
    }

    /// Registers `listener` for the changes of this node's store.
    #[doc(hidden)]
    pub fn listen(&self, listener: Arc<dyn Listener>) {
        self.replicas.local.store.listen(listener);
    }

    /// Whether some member is known to have evicted values. No promise may rely on it.
    #[doc(hidden)]
    pub fn cluster_evicts(&self) -> bool {
        self.replicas.local.cluster_evicts()
    }

    /// The cluster's time if the node knows it by now.
    #[must_use]
    pub fn known_time(&self) -> Option<UnixMillis> {
        self.known_micros().map(UnixMicros::millis)
    }

    /// The same to the microsecond, for the tags of writes.
    #[doc(hidden)]
    pub fn known_micros(&self) -> Option<UnixMicros> {
        self.replicas.local.time.is_trusted().then(|| self.replicas.local.now_micros())
    }

    /// Waits until the node knows the cluster's time: before that it makes no tag and judges no expiry. It knows as soon
    /// as any member has told it, so this is no worse than to have another node coordinate.
    pub(crate) async fn know_time(&self, deadline: Instant) -> Result<(), CoordinatorError> {
        if self.replicas.local.time.is_trusted() || mutant::active("untrusted_tags") {
            return Ok(());
        }
        if self.cluster.view().record().is_none() {
            return Err(CoordinatorError::NotReady);
        }
        self.wait_for_time(deadline).await
    }

    /// Waits for the cluster's time, and so for a ring record too: a node asks for the time only once it has one.
    #[doc(hidden)]
    pub async fn wait_for_time(&self, deadline: Instant) -> Result<(), CoordinatorError> {
        self.metrics.clock_waits.inc();
        let (time, left) = (&self.replicas.local.time, deadline.saturating_duration_since(Instant::now()));
        tokio::time::timeout(left, time.wait_trusted()).await.map_err(|_| CoordinatorError::NoTime)
    }

    /// The zone of this node.
    #[doc(hidden)]
    pub fn zone(&self) -> String {
        self.cluster.me().zone
    }

    /// Whether owners may be asked for something that no request needs: where many are slow, it would make them slower.
    fn may_add(&self) -> bool {
        let granted = self.budget.spend();
        if !granted {
            self.metrics.extra_refused.inc();
        }
        granted
    }

    fn deadline(&self, options: &RequestOptions) -> Instant {
        Instant::now() + self.timeout(options)
    }

    /// How long a request with these options may take.
    #[doc(hidden)]
    pub fn timeout(&self, options: &RequestOptions) -> Duration {
        self.config.live.patience(options.timeout)
    }

    fn counted<T>(
        &self,
        level: Consistency,
        result: Result<T, CoordinatorError>,
    ) -> Result<T, CoordinatorError> {
        result.inspect_err(|error| self.count_failure(level, error))
    }

    fn count_failure(&self, level: Consistency, error: &CoordinatorError) {
        match error {
            CoordinatorError::Unavailable { .. } => self.metrics.unavailable.inc(level),
            CoordinatorError::Timeout { .. } => self.metrics.timeouts.inc(level),
            _ => {}
        }
    }
}

/// How long a request that has so much time `left` waits for owners that its level does not need.
fn order_timeout(left: Duration) -> Duration {
    (left / 4).min(limits::ORDER_PATIENCE)
}

/// The least that a read for this caller's session may return: nothing that is gone by `view`.
fn floor(view: &ClusterView, key: &[u8], options: &RequestOptions) -> Floor {
    let seen = options.session.at_least.filter(|tag| !view.flushes(key, *tag));
    Floor(seen.filter(|_| !mutant::active("ignore_session")))
}
