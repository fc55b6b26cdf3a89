//! Runs a request over the owners of its key: plans, asks, counts, resolves, repairs, leaves hints.
//!
//! - `route` decides which owners take part in a request on a key. `plan`, `quorum`, `resolve` and `compare`
//!   decide, too, and know nothing of time or tasks.
//! - `here` serves a request by this node's copy alone, and `gathered` sends such writes on. `batch` serves the plain reads and
//!   writes that need other owners.
//! - `read`, `write` and `expire` serve what a batch cannot: they ask the owners of one key, in an `attempt` after the other.
//!   `search` looks for owners, `tags` makes the tags of writes, and `swap` that of a swap of databases.
//! - `atomic` has one owner lead the operations that read and change keys in one step.
//! - `lease` lets one caller load a missing value.
//! - `query` reads parts of values, and `cross_slot` combines keys of several slots.
//! - `elements` fetches a long collection for a request that needs all of it.
//! - `confirm` counts the owners that hold all earlier writes. `activity` asks them when keys were changed and used.
//! - `hot` finds hot keys, and answers their reads from short-lived copies.
//! - `read_sampling` follows up a sample of requests once they are answered.

mod activity;
mod api;
mod atomic;
mod attempt;
mod batch;
mod compare;
mod confirm;
mod cross_slot;
mod deprecated;
mod elements;
mod expire;
mod gathered;
mod here;
mod hints;
mod hot;
mod lease;
mod mutants;
mod own_reads;
mod plan;
mod query;
mod questions;
mod quorum;
mod read;
mod read_sampling;
mod redelivery;
mod regions;
mod resolve;
mod route;
mod samples;
mod search;
mod swap;
mod tags;
mod together;
mod write;

#[expect(deprecated, reason = "programs of the first release use these names")]
pub use crate::replica::{Look, Shown};
pub use crate::replica::{ValueInfo, ValueReader};
pub use crate::request::{CoordinatorError, RequestOptions};
pub use api::{ExistedReply, Expiry, ExpiryCondition, GetReply, Outcome, SetReply};
pub(crate) use atomic::AtomicRequest;
pub(crate) use batch::{Batch, Ending};
pub use batch::{Set, UnfinishedSet};
pub(crate) use elements::Elements;
pub use hints::Hints;
pub(crate) use hot::HotSpots;
pub use lease::{LeaseCommand, LeaseReply, LeaseState, LeaseTerms};
pub(crate) use own_reads::{Located, OwnReads};
pub use plan::Plan;
pub use query::QueryReply;
pub use quorum::{Goal, GoalTracker, QuorumTracker, Verdict};
pub use resolve::{Resolution, ValueMissing, resolve};
pub use together::BatchedReads;

// Programs of the first release find these here.
#[doc(hidden)]
pub use crate::operations::{
    Explanation, FlushReply, Glob, Held, KeyFilter, MembersReply, NamespaceReply, OwnerCopy, ScanReply,
    ScanRequest, SlotReply,
};

use crate::{
    limits,
    metrics::{Metrics, Operation},
    mutant,
    operations::Operations,
    pubsub::Bus,
    replica::Replicas,
    ring::RingEditor,
    runtime_config::RuntimeConfig,
};
use batch::FollowUp;
use parking_lot::Mutex;
use read::{Floor, ReadOutcome};
use samples::Samples;
use shoal_membership::{Budget, Cluster, ClusterView, hooks::sometimes};
use shoal_peer::Resend;
use shoal_proto::types::{Consistency, Databases, Entry, Key, KeyEvent, UnixMicros, UnixMillis, Version};
use std::{
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};
use tags::{is_outranked_by_value, needs_another_tag};
use tokio::time::Instant;
use write::WriteOutcome;

/// The first name of [`BatchedReads`].
#[deprecated(note = "it is called `BatchedReads`")]
pub type DigestReads = BatchedReads;

/// What requests that do not choose are served by.
#[derive(Debug, Clone)]
pub struct CoordinatorConfig {
    /// The levels of reads and of writes, deletes aside, and how long a request may take.
    pub live: Arc<RuntimeConfig>,
    /// How long a read waits for the owners it asked before it asks another.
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
    samples: Samples,
    pub(crate) hot: Arc<HotSpots>,
    /// Counts queries, to seed what they draw.
    queries: AtomicU64,
    follow_up: Arc<dyn Resend>,
    leader: Arc<atomic::Leader>,
    gate: Arc<cross_slot::Gate>,
    lease_queues: lease::Queues,
    keeper: redelivery::Keeper,
    pub(crate) bus: Arc<Bus>,
    /// What may be asked of other owners beyond what requests need. Held for an addition.
    budget: Mutex<Budget>,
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
        let budget = Mutex::new(Budget::new(limits::EXTRA_BURST));
        let bus =
            Arc::new(Bus::new(cluster.clone(), replicas.peers.clone(), config.live.clone(), metrics.clone()));
        let leader = atomic::Leader::new(
            replicas.clone(),
            hints.clone(),
            metrics.clone(),
            bus.clone(),
            config.read_patience,
        );
        let leader = Arc::new(leader);
        let follow_up = Arc::new(FollowUp {
            replicas: replicas.clone(),
            hints: hints.clone(),
            live: config.live.clone(),
        });
        Self {
            cluster,
            replicas,
            hints,
            metrics,
            config,
            samples,
            hot,
            queries: AtomicU64::new(0),
            follow_up,
            gate: Arc::new(cross_slot::Gate::new(leader.clone())),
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

    /// Which keyspace each database names, by the newest record.
    #[must_use]
    pub fn databases(&self) -> Databases {
        self.cluster.databases()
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

    /// The cluster's time if the node knows it by now.
    #[must_use]
    pub fn known_time(&self) -> Option<UnixMillis> {
        self.known_micros().map(UnixMicros::millis)
    }

    /// The same to the microsecond, for the tags of writes.
    pub(crate) fn known_micros(&self) -> Option<UnixMicros> {
        self.replicas.local.time.is_trusted().then(|| self.replicas.local.now_micros())
    }

    /// Waits until the node knows the cluster's time: before that it makes no tag and judges no expiry. It knows as soon
    /// as any member has told it, so this is no worse than to have another node coordinate.
    pub(crate) async fn know_time(&self, deadline: Instant) -> Result<(), CoordinatorError> {
        let time = &self.replicas.local.time;
        if time.is_trusted() || mutant::active("untrusted_tags") {
            return Ok(());
        }
        if self.cluster.view().record().is_none() {
            return Err(CoordinatorError::NotReady);
        }
        self.metrics.clock_waits.inc();
        let left = deadline.saturating_duration_since(Instant::now());
        tokio::time::timeout(left, time.wait_trusted()).await.map_err(|_| CoordinatorError::NoTime)
    }

    /// The level that is chosen for a request on `key`: by itself, or else by the longest prefix of the key for which the
    /// cluster's settings name one.
    #[must_use]
    pub fn chosen_level(
        &self,
        operation: Operation,
        key: &Key,
        options: &RequestOptions,
    ) -> Option<Consistency> {
        options.consistency.or_else(|| of_namespace(&self.cluster.view(), operation, key.as_bytes()))
    }

    /// The level a request of this kind is served at: the one that is chosen for it, or its default.
    #[must_use]
    pub fn level(&self, operation: Operation, key: &Key, options: &RequestOptions) -> Consistency {
        options.consistency.unwrap_or_else(|| self.level_by(&self.cluster.view(), operation, key.as_bytes()))
    }

    /// The level at which reads of the key are served that name none.
    #[must_use]
    pub fn read_level(&self, key: &[u8]) -> Consistency {
        self.level_by(&self.cluster.glance(), Operation::Get, key)
    }

    /// The level by `view` of a request that names none.
    #[inline]
    fn level_by(&self, view: &ClusterView, operation: Operation, key: &[u8]) -> Consistency {
        of_namespace(view, operation, key).unwrap_or_else(|| match operation {
            Operation::Get => self.config.live.read_consistency(),
            Operation::Set | Operation::Expire => self.config.live.write_consistency(),
            Operation::Delete | Operation::Atomic => Consistency::Quorum,
        })
    }

    /// Reads a key that a batch could not answer.
    pub(crate) async fn get_apart(
        &self,
        key: Key,
        elements: Elements,
        options: &RequestOptions,
    ) -> Result<GetReply, CoordinatorError> {
        let (level, deadline) = (self.level(Operation::Get, &key, options), self.deadline(options));
        let read = if let Some(spot) = self.copied_spot(key.as_bytes(), level) {
            Box::pin(self.get_hot(&spot, &key, level, options)).await?
        } else {
            let read = self.counted(level, self.read(&key, level, deadline, options).await)?;
            if let (1, Some(entry)) = (read.answered, &read.entry) {
                self.samples.read(key.as_bytes(), || entry.version());
            }
            self.get_reply(read, level, options)
        };
        self.with_elements(&key, read, elements, deadline).await
    }

    /// Stores a value by itself that could not be stored together with others.
    ///
    /// # Errors
    /// As [`Coordinator::set`].
    pub async fn finish_set(&self, unfinished: Box<UnfinishedSet>) -> Result<SetReply, CoordinatorError> {
        let UnfinishedSet { set: (key, value, expiry, ref options), mut begun } = *unfinished;
        let level = self.level(Operation::Set, &key, options);
        let deadline = self.deadline(options);
        self.know_time(deadline).await?;
        let replaced = match expiry {
            Expiry::Keep => {
                let read = self.read_to_change(&key, level, deadline, options).await;
                self.counted(level, read)?
                    .entry
                    .map(|entry| Version { expires_at: entry.key_expiry(), ..entry.rank() })
            }
            _ => None,
        };
        loop {
            let sent = begun.is_some();
            let entry = match begun.take() {
                Some(entry) => entry,
                None => {
                    let tag = self.counted(level, self.next_tag(&key, level, deadline, options).await)?;
                    Entry::live(tag, 0, self.expires_at(expiry, replaced), value.clone())
                }
            };
            let result = self.write(&key, &entry, level, deadline, sent).await;
            if !needs_another_tag(&result, level, options) {
                let outcome = self.counted(level, result)?;
                if expiry == Expiry::Keep {
                    // The entry does not show that its expiry is old.
                    self.bus.notify(KeyEvent::SET, key.as_bytes());
                    return Ok(SetReply {
                        outcome: self.conclude_write(&key, &entry, outcome, level, false),
                    });
                }
                return Ok(SetReply { outcome: self.written(&key, &entry, outcome, level, false) });
            }
        }
    }

    /// Deletes a key. Unless a level is chosen it is QUORUM, and ONE, flagged, where a quorum is out of reach: a delete
    /// that only one owner knows of may be outlived by the value.
    ///
    /// # Errors
    /// As [`Coordinator::set`].
    pub async fn delete(&self, key: Key, options: &RequestOptions) -> Result<ExistedReply, CoordinatorError> {
        let chosen = self.chosen_level(Operation::Delete, &key, options);
        let level = chosen.unwrap_or(Consistency::Quorum);
        let deadline = self.deadline(options);
        self.know_time(deadline).await?;
        // Where ONE will do in the end, half of the time is kept for it.
        let left = deadline.saturating_duration_since(Instant::now());
        let first = if chosen.is_none() { deadline - left / 2 } else { deadline };
        let (mut degraded, mut is_repeat, mut was_live) = (false, false, false);
        let (entry, mut result) = loop {
            let tag = self.counted(level, self.next_tag(&key, level, first, options).await)?;
            let entry = Entry::tombstone(tag);
            let result = self.write(&key, &entry, level, first, is_repeat).await;
            if !is_repeat && is_outranked_by_value(&result, level, options) {
                sometimes("deletion repeated above a value");
                (is_repeat, was_live) = (true, result.is_ok_and(|outcome| outcome.was_live));
            } else if !needs_another_tag(&result, level, options) {
                break (entry, result);
            }
        };
        let out_of_reach =
            matches!(result, Err(CoordinatorError::Unavailable { .. } | CoordinatorError::Timeout { .. }));
        if chosen.is_none() && out_of_reach {
            self.metrics.degraded_deletes.inc();
            degraded = true;
            result = self.write(&key, &entry, Consistency::One, deadline, true).await;
        }
        let reached = if degraded { Consistency::One } else { level };
        let mut outcome = self.counted(reached, result)?;
        outcome.was_live |= was_live;
        let existed = outcome.was_live;
        Ok(ExistedReply { existed, outcome: self.written(&key, &entry, outcome, reached, degraded) })
    }

    /// What the store charges for a key and its value, as owners of this version keep them; `None` without a value.
    ///
    /// # Errors
    /// As [`Coordinator::get`].
    pub async fn usage(&self, key: Key, options: &RequestOptions) -> Result<Option<u64>, CoordinatorError> {
        let level = self.level(Operation::Get, &key, options);
        let read = self.read(&key, level, self.deadline(options), options).await;
        let entry = self.counted(level, read)?.entry.filter(|entry| entry.value().is_some());
        // The nodes of a tree add a little to the elements that a reference leaves out.
        let absent = entry
            .as_ref()
            .and_then(Entry::value)
            .filter(|it| it.is_reference())
            .and_then(|it| it.collection());
        let absent = absent.map_or(0, |reference| reference.size() as u64 / 8 * 9);
        Ok(entry.map(|entry| self.replicas.local.charge(&key, &entry) + absent))
    }

    /// Whether owners may be asked for something that no request needs: where many are slow, it would make them slower.
    fn may_add(&self) -> bool {
        let granted = self.budget.lock().spend();
        if !granted {
            self.metrics.extra_refused.inc();
        }
        granted
    }

    fn deadline(&self, options: &RequestOptions) -> Instant {
        Instant::now() + self.patience(options)
    }

    /// How long a request with these options may take.
    fn patience(&self, options: &RequestOptions) -> Duration {
        self.config.live.patience(options.timeout)
    }

    /// Raises the events of a write, and concludes it.
    #[inline]
    fn written(
        &self,
        key: &Key,
        entry: &Entry,
        outcome: WriteOutcome,
        reached: Consistency,
        degraded: bool,
    ) -> Outcome {
        if !self.bus.events().is_empty() {
            self.bus.written(key, entry, outcome.was_live, self.now());
        }
        self.conclude_write(key, entry, outcome, reached, degraded)
    }

    #[inline]
    fn conclude_write(
        &self,
        key: &Key,
        entry: &Entry,
        outcome: WriteOutcome,
        reached: Consistency,
        degraded: bool,
    ) -> Outcome {
        let Version { tag, expires_at, .. } = entry.rank();
        if outcome.superseded_by.is_some() {
            self.metrics.superseded.inc(reached);
        } else {
            self.samples.write(key, entry, reached);
            if let Some(regions) = self.regions()
                && reached != Consistency::EachQuorum
            {
                regions.copy(key, entry);
            }
        }
        Outcome {
            tag: Some(tag),
            revision: Some(tag),
            expires_at,
            ttl: self.ttl(expires_at),
            reached,
            asked: outcome.asked,
            answered: outcome.answered,
            superseded_by: outcome.superseded_by.map(|version| version.tag),
            repaired: false,
            hinted: outcome.hinted,
            degraded,
            unknown: false,
            session_unknown: false,
        }
    }

    fn get_reply(&self, read: ReadOutcome, reached: Consistency, options: &RequestOptions) -> GetReply {
        let version = read.entry.as_ref().map(Entry::rank);
        let expires_at = read.entry.as_ref().and_then(Entry::key_expiry);
        let outcome = Outcome {
            tag: version.map(|version| version.tag),
            revision: version.map(|version| version.revision()),
            expires_at,
            ttl: self.ttl(expires_at),
            reached,
            asked: read.asked,
            answered: read.answered,
            superseded_by: None,
            repaired: read.repaired,
            hinted: false,
            degraded: false,
            // An entry that is evicted leaves nothing to tell it by.
            unknown: read.forgotten || (reached.is_linearizable() && version.is_none()),
            session_unknown: options.session.is_in_doubt(version.map(|version| version.tag)),
        };
        GetReply { value: read.entry.and_then(Entry::into_value), outcome }
    }

    fn ttl(&self, expires_at: Option<UnixMillis>) -> Option<Duration> {
        expires_at.map(|at| at.saturating_since(self.now()))
    }

    fn counted<T>(
        &self,
        level: Consistency,
        result: Result<T, CoordinatorError>,
    ) -> Result<T, CoordinatorError> {
        match &result {
            Err(CoordinatorError::Unavailable { .. }) => self.metrics.unavailable.inc(level),
            Err(CoordinatorError::Timeout { .. }) => self.metrics.timeouts.inc(level),
            _ => {}
        }
        result
    }
}

/// What the longest prefix of `key` says for which the cluster's settings name a level.
fn of_namespace(view: &ClusterView, operation: Operation, key: &[u8]) -> Option<Consistency> {
    view.record()?.settings().level_of(key, |levels| match operation {
        Operation::Get => levels.read,
        Operation::Set | Operation::Expire => levels.write,
        Operation::Delete => levels.delete,
        Operation::Atomic => None,
    })
}

/// How long a request that has so much time `left` waits for owners that its level does not need.
fn order_patience(left: Duration) -> Duration {
    (left / 4).min(limits::ORDER_PATIENCE)
}

/// The least that a read for this caller's session may return: nothing that is gone by `view`.
fn floor(view: &ClusterView, key: &[u8], options: &RequestOptions) -> Floor {
    let seen = options.session.at_least.filter(|tag| !view.flushes(key, *tag));
    Floor(seen.filter(|_| !mutant::active("ignore_session")))
}
