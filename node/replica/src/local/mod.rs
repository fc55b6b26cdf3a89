//! Plain reads and writes of this node's own copy, over the store.
//!
//! `dispatch` gives each request to the part of the replica that answers it, and `postponed` keeps those that wait for a disk.
//! This file serves one request at a time, and `batch` and `plain_writes` many. `query` runs commands that read, and `regions`
//! stores the writes of other regions.
//!
//! `flush` and `listing` serve what is about all keys, and `activity` tells when keys were changed and used. `vnodes` knows how far the
//! memory can be trusted, and `stamp` whether a request may be served here. `lag` knows where this copy may lack an edit that this node
//! has coordinated, and `lost_writes` when it has last failed to keep a write.

mod activity;
pub(crate) mod batch;
mod dispatch;
pub(crate) mod flush;
mod lag;
pub(crate) mod listing;
mod lost_writes;
pub(crate) mod plain_writes;
pub(crate) mod postponed;
pub(crate) mod query;
pub(crate) mod regions;
pub mod stamp;
pub(crate) mod vnodes;

use crate::{
    Leases, Promises,
    copying::{RepairSource, RepairTarget},
    paxos::{Acceptor, Lanes},
    ring::ledger::RingLedger,
};
use parking_lot::Mutex;
use shoal_membership::{Cluster, ClusterTime, ClusterView, HybridClock, hooks::sometimes};
use shoal_node_base::{limits, mutant};
use shoal_peer::{
    Completeness,
    message::{Period, Symptoms, Troubles, Vitals},
};
use shoal_proto::types::{
    Cause, Entry, Fence, Inspection, Key, NodeId, NodeReport, ReadAnswer, Refusal, ReplicaAnswer, Tag, Trust,
    UnixMicros, UnixMillis, Value, Version, Vnode, WriteAnswer,
};
use shoal_store::{Found, Held, Holders, Loads, PutOutcome, Seen, Store};
use stamp::{StampVerdict, check};
use std::sync::{Arc, OnceLock, Weak};
use tokio::sync::watch;
use vnodes::VnodeStates;

/// Whether the eviction policy learns of a read.
#[derive(Clone, Copy)]
pub(crate) enum Counts {
    AsUse,
    Not,
}

/// Who knows more of this node than its memory.
pub trait Reporter: Send + Sync {
    /// What the node says of itself.
    fn report(&self) -> NodeReport;

    /// What is wrong with it.
    #[doc(hidden)]
    fn symptoms(&self) -> Symptoms {
        Symptoms::default()
    }

    /// What else a diagnosis needs of it.
    #[doc(hidden)]
    fn vitals(&self) -> Vitals {
        Vitals::default()
    }

    /// What it finds wrong with itself.
    #[doc(hidden)]
    fn troubles(&self) -> Troubles {
        Troubles::default()
    }

    /// Its recent requests, as an encoded `Traffic`.
    #[doc(hidden)]
    fn encoded_traffic(&self) -> Vec<u8> {
        Vec::new()
    }

    /// Its requests of the last minutes.
    #[doc(hidden)]
    fn periods(&self) -> Vec<Period> {
        Vec::new()
    }
}

/// The writes a node keeps for others. They lie with its coordinator, of which a replica knows no more than this.
pub trait PendingHints: Send + Sync {
    /// Nodes a write of `key` is kept for.
    fn pending(&self, key: &Key) -> Vec<NodeId>;

    /// Keeps a write for a node that another one has kept it for. False where there is no room.
    fn keep(&self, node: &NodeId, key: &Key, entry: &Entry) -> bool;
}

/// Serves replica operations from this node's memory. Synchronous: an operation takes one short shard lock.
pub struct LocalReplica {
    /// What this node knows of its cluster.
    pub cluster: Arc<Cluster>,
    /// The memory.
    pub store: Arc<Store>,
    /// How far it can be trusted.
    pub vnodes: Arc<VnodeStates>,
    /// Merges every tag that passes.
    pub clock: Arc<HybridClock>,
    /// The cluster's time: what tags are made from and expiry is judged by.
    pub time: Arc<ClusterTime>,
    /// Votes on and learns ring records.
    pub ring: Arc<RingLedger>,
    /// What this node keeps for others.
    pub hints: Arc<dyn PendingHints>,
    /// The tag of the last flush after which what it was about has been dropped from memory.
    pub swept: watch::Sender<u64>,
    /// Unused: each lane of vnodes has its own lock.
    pub agreeing: Mutex<()>,
    /// Unused: each lane of vnodes has its own promises.
    pub promises: Mutex<Promises>,
    /// The leases that it has granted.
    pub leases: Leases,
    /// Asked by peers how the node is. It knows this replica, so it is not kept alive from here.
    pub reporter: OnceLock<Weak<dyn Reporter>>,
}

impl LocalReplica {
    /// The cluster's time, which no tag moves.
    #[must_use]
    pub fn now(&self) -> UnixMillis {
        self.now_micros().millis()
    }

    /// The same to the microsecond.
    #[doc(hidden)]
    pub fn now_micros(&self) -> UnixMicros {
        if mutant::active("time_by_wall_clock") {
            self.time.wall().into()
        } else {
            UnixMicros(self.time.now_us().0)
        }
    }

    #[doc(hidden)]
    #[inline]
    pub fn lanes(&self) -> &Lanes {
        &self.vnodes.lanes
    }

    /// This node's part in rounds of Paxos.
    #[doc(hidden)]
    #[inline]
    pub fn acceptor(&self) -> Acceptor<'_> {
        Acceptor::new(self)
    }

    /// What answers the owners that compare with this node, or copy from it.
    pub(crate) fn repair_source(&self) -> RepairSource<'_> {
        RepairSource::new(self)
    }

    /// What stores the copies that this node gets from other owners.
    pub(crate) fn repair_target(&self) -> RepairTarget<'_> {
        RepairTarget::new(self)
    }

    /// Reads without a stamp, for a coordinator on this node, which owns the vnode and needs no other replica. `None` unless its
    /// silence is trusted, and for a value on flash.
    #[must_use]
    pub fn read_alone(
        &self,
        view: &ClusterView,
        vnode: Vnode,
        key: &Key,
        now: UnixMillis,
    ) -> Option<Option<Entry>> {
        self.is_current(vnode, now).then(|| self.get(view, vnode, key, now).ok())?.map(|found| match found {
            Found::Held(entry) => Some(entry),
            Found::Ghost(_) | Found::Nothing => None,
        })
    }

    /// Has `look` see the live value of a key of a vnode that this node owns, where it lies: it counts as read if that says so. False
    /// if it does not, or if there is no value that is to be shown so.
    pub fn show(
        &self,
        view: &ClusterView,
        vnode: Vnode,
        key: &[u8],
        now: UnixMillis,
        look: impl FnOnce(&Seen<'_>) -> bool,
    ) -> bool {
        let look = |seen: &Seen<'_>| seen.value_len() <= limits::SHOWN_VALUE_BYTES && look(seen);
        self.show_hashed(view, (vnode, self.store.hash_of(key)), key, now, look)
    }

    /// The same for a key whose hash is known, and a value of any length.
    #[doc(hidden)]
    #[inline]
    pub fn show_hashed(
        &self,
        view: &ClusterView,
        (vnode, hash): (Vnode, u64),
        key: &[u8],
        now: UnixMillis,
        look: impl FnOnce(&Seen<'_>) -> bool,
    ) -> bool {
        self.is_current(vnode, now)
            && self.store.show_hashed((vnode, hash), key, now, |seen| {
                !self.is_gone(view, key, seen.tag()) && look(seen)
            })
    }

    /// Whether this node's copy of `vnode` may answer its own clients at ONE.
    #[doc(hidden)]
    #[inline]
    pub fn is_current(&self, vnode: Vnode, now: UnixMillis) -> bool {
        self.vnodes.trust(vnode) == Trust::Ready
            && !self.vnodes.is_behind()
            && !self.vnodes.lag.concerns(vnode, now)
    }

    /// Whether this node takes writes of a vnode that it owns.
    #[must_use]
    pub fn takes_writes(&self, vnode: Vnode) -> bool {
        self.time.is_trusted() && self.vnodes.trust(vnode) > Trust::Starting
    }

    /// Has the memory fetched in which keys are found: see [`Store::prefetch`].
    pub fn prefetch<'a>(&self, view: &ClusterView, keys: impl Iterator<Item = &'a [u8]>) {
        self.prefetch_placed(view, keys.filter_map(|key| Some((view.vnode_of(key)?, key))));
    }

    /// The same for keys whose vnodes are known.
    #[doc(hidden)]
    pub fn prefetch_placed<'a>(&self, view: &ClusterView, keys: impl Iterator<Item = (Vnode, &'a [u8])>) {
        self.store.prefetch(keys.filter(|(vnode, _)| view.is_owner(*vnode)));
    }

    /// What the store charges for an entry.
    #[must_use]
    pub fn charge(&self, key: &Key, entry: &Entry) -> u64 {
        shoal_store::weight(key, entry)
    }

    /// Learns what a replica that refused knew better: a newer record, newer generations of a vnode's owners.
    pub fn learn(&self, view: &ClusterView, vnode: Vnode, refusal: Refusal) {
        let Refusal::StaleStamp { record, generations } = refusal else { return };
        match record {
            Some(record) => match self.ring.adopt(*record) {
                Ok(true) => sometimes("newer record adopted from a refusal"),
                Ok(false) => {}
                Err(error) => tracing::warn!(%error, "record from a refusal not adopted"),
            },
            None => {
                sometimes("newer generation adopted from a refusal");
                self.note_successor(view, vnode, &generations);
                for (owner, generation) in view.holders(vnode).iter().zip(generations) {
                    self.cluster.observe_generation(&view.member(*owner).node_id, generation);
                }
            }
        }
    }

    /// Notes if the `generations` that a peer knows of a vnode's holders show a later process under this node's id.
    fn note_successor(&self, view: &ClusterView, vnode: Vnode, generations: &[u64]) {
        let holders = view.holders(vnode);
        let own = holders.iter().zip(generations).find(|(holder, _)| Some(**holder) == view.my_index());
        if let Some((me, &told)) = own
            && holders.len() == generations.len()
            && told > view.member(*me).generation.max(self.cluster.me().generation)
        {
            self.cluster.forgotten_generation().send_modify(|known| *known = told.max(*known));
        }
    }

    /// Checks ownership and the stamp; adopts what the stamp knows better.
    pub(crate) fn admit(
        &self,
        key: &Key,
        stamp: Option<&Fence>,
    ) -> Result<(Arc<ClusterView>, Vnode), Refusal> {
        let view = self.cluster.view();
        // Without a record, every vnode is refused alike.
        let vnode = view.vnode_of(key.as_bytes()).unwrap_or(Vnode(0));
        Ok((self.admit_vnode(view, vnode, stamp)?, vnode))
    }

    /// The same for a request that names its vnode.
    #[inline]
    pub(crate) fn admit_vnode(
        &self,
        view: Arc<ClusterView>,
        vnode: Vnode,
        stamp: Option<&Fence>,
    ) -> Result<Arc<ClusterView>, Refusal> {
        if !self.time.is_trusted() {
            // By its wall clock it might expire what lives.
            return Err(Refusal::Starting);
        }
        let record = view.record().ok_or(Refusal::Behind { epoch: 0, phase: 0 })?;
        if vnode.0 >= record.table().vnodes() {
            return Err(Refusal::Invalid("the ring has no such vnode".into()));
        }
        self.share_seed(&view);
        let stamp = stamp.ok_or_else(|| Refusal::Invalid("request without a stamp".into()))?;
        self.agree(view, vnode, stamp)
    }

    /// The view, `view` or a newer one, by which this node believes of the owners of a vnode what `stamp` says. What that knows
    /// better is adopted.
    pub(crate) fn agree(
        &self,
        mut view: Arc<ClusterView>,
        vnode: Vnode,
        stamp: &Fence,
    ) -> Result<Arc<ClusterView>, Refusal> {
        loop {
            match check(&view, vnode, stamp) {
                StampVerdict::Serve if owns(&view, vnode) => return Ok(view),
                StampVerdict::Serve => return Err(Refusal::NotOwner),
                StampVerdict::AdoptThenServe(newer) => {
                    for (node, generation) in newer {
                        self.cluster.observe_generation(&node, generation);
                    }
                    view = self.cluster.view();
                }
                StampVerdict::Refuse(refusal) => {
                    if matches!(refusal, Refusal::Invalid(_)) {
                        self.note_successor(&view, vnode, &stamp.generations);
                    }
                    return Err(refusal);
                }
            }
        }
    }

    /// Nodes name keys to each other by hashes of a seed that is in the record.
    pub(crate) fn share_seed(&self, view: &ClusterView) {
        if let Some(record) = view.record() {
            self.store.share_seed(record.settings().hash_seed);
        }
    }

    /// The hash by which all nodes name `key`, and by which the store tells that it has changed.
    #[must_use]
    pub fn hash(&self, view: &ClusterView, key: &Key) -> u64 {
        self.share_seed(view);
        self.store.hash(key)
    }

    /// Answers a read of a key. The value comes along if it is newer than `known`.
    pub(crate) fn admitted_read(
        &self,
        key: &Key,
        stamp: Option<&Fence>,
        known: Option<Version>,
        counts: Counts,
        loads: &mut Loads,
    ) -> Result<ReadAnswer, Refusal> {
        let (view, vnode) = self.admit(key, stamp)?;
        Ok(self.with_watermarks(vnode, || self.read(&view, vnode, key, known, counts, loads)))
    }

    /// Answers a read of a key's version, which counts as no use of the key.
    pub(crate) fn admitted_version(&self, key: &Key, stamp: Option<&Fence>) -> Result<ReadAnswer, Refusal> {
        let (view, vnode) = self.admit(key, stamp)?;
        Ok(self.with_watermarks(vnode, || self.read_version(&view, vnode, key)))
    }

    fn read(
        &self,
        view: &ClusterView,
        vnode: Vnode,
        key: &Key,
        known: Option<Version>,
        counts: Counts,
        loads: &mut Loads,
    ) -> ReadAnswer {
        let votes = self.votes(vnode);
        let now = mutant::judged_at(self.now());
        let is_news = |version| known.is_none_or(|known| version > known);
        let found = match counts {
            Counts::AsUse => self.get(view, vnode, key, now),
            Counts::Not => self.unless_gone(view, key, self.store.try_look(vnode, key, now)),
        };
        let (version, value) = match found {
            Ok(Found::Held(entry)) => {
                let version = entry.version();
                (version, entry.into_value().filter(|_| is_news(version)))
            }
            Err(stub) if is_news(stub.version()) => {
                let value = match counts {
                    Counts::AsUse => self.store.read_loaded(&stub, loads, now),
                    Counts::Not => loads.entry(Held::Stub(stub)).and_then(Entry::into_value),
                };
                (stub.version(), value)
            }
            Err(stub) => (stub.version(), None),
            // Its tag does not tell it from older versions. As an undecided tombstone it sends reads at QUORUM to the leader.
            Ok(Found::Ghost(ghost)) if ghost.local_ballot().is_some() || is_expired_touch(&ghost, now) => {
                // The tag beside an edit tells a read at ONE that it is only evicted.
                let (version, ghost) = (Some(ghost.expired()), ghost.local_ballot().map(|_| ghost.tag));
                return ReadAnswer { votes, version, ghost, ..ReadAnswer::default() };
            }
            Ok(Found::Ghost(ghost)) => {
                return ReadAnswer { votes, ghost: Some(ghost.revision()), ..ReadAnswer::default() };
            }
            Ok(Found::Nothing) => return ReadAnswer { votes, ..ReadAnswer::default() },
        };
        let value = if mutant::active("cut_values") { value.map(cut_short) } else { value };
        let accepted = self.acceptor().has_accepted(vnode, &version);
        ReadAnswer { votes, version: Some(version), value, accepted, ..ReadAnswer::default() }
    }

    /// An answer to a read, told with the watermarks between which it was found: nothing was confirmed before it was
    /// looked for that it does not have, and nothing settled after it was found is missing for another reason.
    fn with_watermarks(&self, vnode: Vnode, read: impl FnOnce() -> ReadAnswer) -> ReadAnswer {
        let confirmed = self.store.watermarks(vnode).confirmed;
        let answer = read();
        // The released type has no field for completeness. Without a version, `accepted` says it.
        let accepted = match answer.version {
            Some(_) => answer.accepted,
            None => self.completeness(vnode) == Completeness::Complete,
        };
        ReadAnswer { confirmed, settled: self.store.watermarks(vnode).settled, accepted, ..answer }
    }

    fn read_version(&self, view: &ClusterView, vnode: Vnode, key: &Key) -> ReadAnswer {
        let (held, ghost) = self.peek(view, vnode, key);
        let version = held.map(|held| held.version());
        ReadAnswer { votes: self.votes(vnode), version, ghost, ..ReadAnswer::default() }
    }

    pub(crate) fn votes(&self, vnode: Vnode) -> bool {
        self.vnodes.trust(vnode) == Trust::Ready || mutant::active("vote_when_empty")
    }

    /// What is held under a key or the tag of its eviction record, unless it is gone; no use of it.
    fn peek(&self, view: &ClusterView, vnode: Vnode, key: &Key) -> (Option<Held>, Option<Tag>) {
        match self.unless_gone(view, key, self.store.try_look(vnode, key, self.now())) {
            Ok(Found::Held(entry)) => (Some(Held::Entry(entry)), None),
            Err(stub) => (Some(Held::Stub(stub)), None),
            Ok(Found::Ghost(version)) => (None, Some(version.tag)),
            Ok(Found::Nothing) => (None, None),
        }
    }

    pub(crate) fn admitted_write(
        &self,
        key: &Key,
        stamp: Option<&Fence>,
        entry: Entry,
        cause: Cause,
    ) -> Result<WriteAnswer, Refusal> {
        let (view, vnode) = self.admit(key, stamp)?;
        self.acceptor().note_newer_copy(vnode, key, &entry.rank());
        // A read repair does not say which owner had the value, so this one evicts it at once if it is in doubt on any.
        if cause == Cause::Repair
            && entry.rank().ballot().is_none()
            && self.doubts_value(|_| true, (vnode, key), &entry.rank())
        {
            return self.evict_on_arrival(&view, (vnode, key), &entry.rank(), cause, self.now());
        }
        self.write(&view, vnode, key, entry, cause, self.now())
    }

    /// Takes a write of `version`, and keeps only its eviction record.
    pub(crate) fn evict_on_arrival(
        &self,
        view: &Arc<ClusterView>,
        (vnode, key): (Vnode, &Key),
        version: &Version,
        cause: Cause,
        now: UnixMillis,
    ) -> Result<WriteAnswer, Refusal> {
        self.store.copy_eviction_record(vnode, self.hash(view, key), *version, cause, now);
        self.after_put(view, vnode, key, version).map(|()| WriteAnswer::default())
    }

    /// Takes a hint that holds no undecided edit. A quorum has the receipts of a decided one, so this owner's horizon stays.
    pub(crate) fn take_decided_hint(&self, key: &Key, stamp: Option<&Fence>, entry: &Entry) -> ReplicaAnswer {
        let written = self.admit(key, stamp).and_then(|(view, vnode)| {
            // Only its leader may have the receipt of an edit at ONE.
            if view.has_edits_at_one() && !self.acceptor().has_refused(vnode, &entry.rank()) {
                self.acceptor().note_newer_copy(vnode, key, &entry.rank());
            }
            self.write_copy(&view, vnode, key, entry, Cause::Hint, self.now())
        });
        written.map_or_else(ReplicaAnswer::Refused, ReplicaAnswer::Write)
    }

    /// Takes a write that was planned by `view`, unless more is known of the owners before it is stored.
    ///
    /// # Errors
    /// What the coordinator is told.
    pub fn write(
        &self,
        view: &Arc<ClusterView>,
        vnode: Vnode,
        key: &Key,
        entry: Entry,
        cause: Cause,
        now: UnixMillis,
    ) -> Result<WriteAnswer, Refusal> {
        self.write_copy(view, vnode, key, &entry, cause, now)
    }

    /// The same for a caller that keeps `entry`.
    pub(crate) fn write_copy(
        &self,
        view: &Arc<ClusterView>,
        vnode: Vnode,
        key: &Key,
        entry: &Entry,
        cause: Cause,
        now: UnixMillis,
    ) -> Result<WriteAnswer, Refusal> {
        let is_at_one = cause == Cause::User && entry.quorum_mark() == Some(false);
        let holders = if is_at_one { Holders::Several } else { Holders::of(cause) };
        self.write_as(view, vnode, key, entry, (cause, holders), now)
    }

    /// The same for a client's write whose level is known.
    #[inline]
    pub(crate) fn write_for_user(
        &self,
        view: &Arc<ClusterView>,
        vnode: Vnode,
        key: &Key,
        entry: &Entry,
        is_above_one: bool,
        now: UnixMillis,
    ) -> Result<WriteAnswer, Refusal> {
        self.write_as(view, vnode, key, entry, (Cause::User, holders_at(is_above_one)), now)
    }

    fn write_as(
        &self,
        view: &Arc<ClusterView>,
        vnode: Vnode,
        key: &Key,
        entry: &Entry,
        kind: (Cause, Holders),
        now: UnixMillis,
    ) -> Result<WriteAnswer, Refusal> {
        self.share_seed(view);

        let (mut answer, version) = (self.put(view, vnode, key, entry, kind, now)?, entry.rank());
        if kind.0 == Cause::User
            && let Some(edit) = self.acceptor().check_expiry((vnode, key), &version)
        {
            answer.superseded_by = answer.superseded_by.max((kind.1 == Holders::Quorum).then_some(edit));
        }
        self.after_put(view, vnode, key, &version).map(|()| answer)
    }

    /// Stores a client's change of expiry without its value, where the store [can](Store::renew).
    #[inline]
    pub(crate) fn renew(
        &self,
        view: &Arc<ClusterView>,
        (vnode, key): (Vnode, &Key),
        version: &Version,
        is_above_one: bool,
        now: UnixMillis,
    ) -> Option<Result<WriteAnswer, Refusal>> {
        self.clock.observe(version.stamp());
        let holders = if has_sole_owner(view, vnode) { Holders::One } else { holders_at(is_above_one) };
        let is_renewed = self.vnodes.trust(vnode) > Trust::Starting
            && !self.is_gone(view, key.as_bytes(), version.tag)
            && self.store.renew(vnode, key, version, holders, now);
        is_renewed.then(|| {
            let superseded_by = self.acceptor().check_expiry((vnode, key), version).filter(|_| is_above_one);
            self.after_put(view, vnode, key, version).map(|()| WriteAnswer { superseded_by, was_live: true })
        })
    }

    /// Tells the leases of a write, and refuses it if its owners have changed meanwhile.
    #[inline]
    fn after_put(
        &self,
        view: &Arc<ClusterView>,
        vnode: Vnode,
        key: &Key,
        version: &Version,
    ) -> Result<(), Refusal> {
        self.tell_leases(vnode, || self.store.hash(key), version);
        if !self.cluster.is_newest(view) {
            let tag = version.tag;
            self.reconsider(view, vnode, key, tag);
            if self.vnodes.trust(vnode) == Trust::Starting && !self.vnodes.is_suspended(vnode) {
                // The vnode was disowned meanwhile, and may have been forgotten before this was stored.
                self.store.forget(vnode, key, tag);
            }
            // A generation adopted since means a rebuild that may have passed this key by before it was stored: then
            // the acknowledgement must not count.
            if let Some(stamp) = view.stamp(vnode) {
                self.agree(self.cluster.view(), vnode, &stamp)?;
            }
        }
        Ok(())
    }

    fn put(
        &self,
        view: &ClusterView,
        vnode: Vnode,
        key: &Key,
        entry: &Entry,
        (cause, holders): (Cause, Holders),
        now: UnixMillis,
    ) -> Result<WriteAnswer, Refusal> {
        let tag = entry.rank().tag;
        self.clock.observe(entry.rank().stamp());
        if self.vnodes.trust(vnode) == Trust::Starting {
            // What its co-owners have sealed is not known here yet.
            sometimes("write refused before it is trusted");
            return Err(Refusal::Starting);
        }
        if self.is_gone(view, key.as_bytes(), tag) {
            let superseded_by = Self::superseded_by_flush(view, key);
            return Ok(WriteAnswer { superseded_by, was_live: false });
        }
        self.forget_gone(view, vnode, key);
        if entry.rank().dead && mutant::active("delete_without_marker") {
            self.store.forget(vnode, key, tag);
            return Ok(WriteAnswer { superseded_by: None, was_live: true });
        }
        let holders = if has_sole_owner(view, vnode) { Holders::One } else { holders };
        let answer = match self.store.put_copy(vnode, key, entry, cause, holders, now) {
            PutOutcome::Stored { was_live } => WriteAnswer { superseded_by: None, was_live },
            PutOutcome::Unchanged { was_live } => WriteAnswer { superseded_by: None, was_live },
            PutOutcome::Superseded { by, was_live } => WriteAnswer { superseded_by: Some(by), was_live },
            PutOutcome::Sealed { through } => {
                if cause == Cause::Hint
                    && let Some(renewed) = self.renewed_hint(view, (vnode, key), entry, through, now)
                {
                    return self.put(view, vnode, key, &renewed, (cause, holders), now);
                }
                sometimes("write came after its time was sealed");
                return Err(Refusal::Sealed { through });
            }
            PutOutcome::Full { .. } => {
                self.vnodes.losses.note_refused(now);
                self.note_declined(vnode, entry, cause);
                return Err(Refusal::Full);
            }
            PutOutcome::TooLarge { bytes, limit } => {
                self.note_declined(vnode, entry, cause);
                return Err(Refusal::Invalid(format!(
                    "entry of {bytes} bytes does not fit this node's shards of {limit} bytes"
                )));
            }
        };
        Ok(answer)
    }

    /// Notes that `entry` has had no room. Anti-entropy brings any other write again, but may settle one of its own without this owner.
    #[cold]
    fn note_declined(&self, vnode: Vnode, entry: &Entry, cause: Cause) {
        if cause == Cause::Round && self.store.spares(entry) {
            self.vnodes.declined.note(vnode);
        }
    }

    /// A hint whose time is `sealed`, under a new change tag so that anti-entropy still spreads it. The owners may have gone on without
    /// the only one that had the write. `None` unless this owner holds an older value, which proves that the key was not deleted since.
    #[cold]
    fn renewed_hint(
        &self,
        view: &ClusterView,
        (vnode, key): (Vnode, &Key),
        hint: &Entry,
        sealed: Tag,
        now: UnixMillis,
    ) -> Option<Entry> {
        let (held, version) = (self.peek(view, vnode, key).0?.rank(), hint.rank());
        (!held.dead && held.stamp() < version.stamp() && version.ballot().is_none()).then_some(())?;
        self.clock.observe(sealed);
        Some(hint.clone().touched_at(self.clock.tick(now, version.tag.writer())?))
    }

    /// Under no stamp: what is asked for is what this node believes, whatever others do. `None` before there is a ring.
    pub(crate) fn inspect(&self, key: &Key) -> Option<Inspection> {
        let view = self.cluster.view();
        let vnode = view.vnode_of(key.as_bytes())?;
        let (held, ghost) = self.peek(&view, vnode, key);
        Some(Inspection {
            generation: self.cluster.me().generation,
            owner: owns(&view, vnode),
            trust: self.vnodes.trust(vnode),
            version: held.as_ref().map(Held::version),
            value_bytes: held.as_ref().map_or(0, Held::value_size) as u64,
            value_type: held.as_ref().and_then(Held::value_type).unwrap_or_default(),
            ghost,
            hinted: self.hints.pending(key),
            uses: self.store.uses(key),
            settled: self.store.watermarks(vnode).settled,
        })
    }

    /// Only memory that is trusted may be taken over, and only by who knows whose it is.
    pub(crate) fn may_be_pulled(&self, vnodes: &[Vnode], generation: u64) -> Result<(), Refusal> {
        if generation != self.cluster.me().generation {
            return Err(Refusal::Invalid("another incarnation of this node was meant".into()));
        }
        let trusted = vnodes.iter().all(|vnode| self.vnodes.trust(*vnode) == Trust::Ready);
        if trusted { Ok(()) } else { Err(Refusal::Starting) }
    }
}

/// Whether the node whose view this is holds `vnode`: as an owner, or as one on the way to it or from it.
pub(crate) fn owns(view: &ClusterView, vnode: Vnode) -> bool {
    view.is_owner(vnode) || view.my_index().is_some_and(|me| view.holders(vnode).contains(&me))
}

/// Whether an evicted version is a change of expiry that has ended its value. It counts as a tombstone then: its tag is that of the
/// value, so it would not hide a copy with the old expiry.
pub(crate) fn is_expired_touch(evicted: &Version, now: UnixMillis) -> bool {
    evicted.touch > 0 && evicted.ballot().is_none() && evicted.is_past(now)
}

/// Whether `vnode` has one owner, and no other node is about to own it.
#[inline]
pub(crate) fn has_sole_owner(view: &ClusterView, vnode: Vnode) -> bool {
    view.owners(vnode).len() == 1 && !view.is_changing(vnode)
}

/// Who holds a client's write once it is acknowledged.
fn holders_at(is_above_one: bool) -> Holders {
    if is_above_one { Holders::Quorum } else { Holders::Several }
}

/// The deliberate bug of a value that loses its end on the way.
fn cut_short(value: Value) -> Value {
    let bytes = value.as_bytes();
    if bytes.len() > 300 { value.part(0..bytes.len() - 1) } else { value }
}
