//! This node's votes on ring records, and the record that it has adopted.
//!
//! Both change in memory, and another thread saves them. A vote and the acknowledgement of a record wait for that. Requests do not: a
//! record is chosen before anyone adopts it, and a node that crashes before it has saved one has lost its copies, too.

use crate::VnodeStates;
use parking_lot::Mutex;
use shoal_membership::{
    Cluster, HybridClock, LogGate, StateError, StateFile,
    env::on_disk,
    hooks::{sometimes, stall},
    ring::{ballot::Acceptor, recovery},
};
use shoal_node_base::{limits, mutant};
use shoal_proto::types::{Ballot, ClusterConfig, NodeId, NodeState, RingRecord, RingVote};
use std::{
    collections::BTreeSet,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
};
use tokio::{runtime::Handle, sync::Semaphore, time::Instant};

/// Applies a changed configuration. It runs under the ledger's lock.
type ConfigFollower = Box<dyn Fn(&ClusterConfig) + Send + Sync>;

/// The node's voice and memory in elections of ring records.
pub struct RingLedger {
    // Never held across an await.
    state: Mutex<NodeState>,
    /// How often the state has changed, which is counted under its lock, and how many of these changes are durable.
    changes: AtomicU64,
    saved: AtomicU64,
    // Held across a write, and taken before `state`.
    file: Mutex<Arc<dyn StateFile>>,
    /// Why the last write has failed, and the gate of that line in the log. No other lock is taken under it.
    failure: Mutex<(Option<String>, LogGate)>,
    /// Lets one thread wait for the disk. The next write takes all changes that have come meanwhile.
    turn: Arc<Semaphore>,
    cluster: Arc<Cluster>,
    /// Moves past every flush before anyone sees the record that tells of it.
    clock: Arc<HybridClock>,
    /// The seeds, sorted.
    founders: Vec<String>,
    /// Who votes on epoch 1, sorted: the first members that the seeds stand for. Read and replaced, never across an await.
    first_voters: Mutex<Vec<String>>,
    /// What this node waits for, or what is wrong with its place in the cluster. Read and replaced, never across an await.
    notice: Mutex<Option<String>>,
    /// How many vnodes this node's memory is laid out for.
    vnodes: u16,
    /// How far that memory can be trusted: no longer where a record gives a vnode to others.
    trust: Arc<VnodeStates>,
    follower: OnceLock<ConfigFollower>,
    left_behind_at: AtomicU64,
    /// The epoch with which this start has entered a recovered cluster.
    recovered_at: AtomicU64,
}

/// A record cannot be adopted.
#[derive(Debug, thiserror::Error)]
pub enum LearnError {
    /// It belongs to another cluster.
    #[error("record of cluster {theirs:016x} offered to a member of cluster {ours:016x}")]
    OtherCluster {
        /// The record's cluster id.
        theirs: u64,
        /// This node's.
        ours: u64,
    },
    /// It divides the keys otherwise than this node was told.
    #[error("the cluster has {theirs} vnodes, this node was configured for {ours}: set vnodes = {theirs}")]
    OtherVnodes {
        /// The record's vnodes.
        theirs: u16,
        /// This node's.
        ours: u16,
    },
    /// It could not be made durable.
    #[error(transparent)]
    State(#[from] StateError),
}

impl RingLedger {
    /// Takes up the state a node starts with and publishes its record.
    ///
    /// # Errors
    /// When that record does not fit this node.
    pub fn new(
        state: NodeState,
        file: Arc<dyn StateFile>,
        cluster: Arc<Cluster>,
        clock: Arc<HybridClock>,
        mut founders: Vec<String>,
        vnodes: u16,
        trust: Arc<VnodeStates>,
    ) -> Result<Self, LearnError> {
        founders.sort();
        founders.dedup();
        if let Some(record) = &state.record {
            check_vnodes(record, vnodes)?;
            move_past_flush(&clock, record);
            cluster.publish_record(Arc::new(record.clone()));
        }
        let (state, first_voters) = (Mutex::new(state), Mutex::new(founders.clone()));
        let notice = Mutex::default();
        Ok(Self {
            left_behind_at: AtomicU64::new(clock.ticks()),
            recovered_at: AtomicU64::new(0),
            state,
            changes: AtomicU64::new(0),
            saved: AtomicU64::new(0),
            file: Mutex::new(file),
            failure: Mutex::new((None, LogGate::new(limits::LOGGED_AGAIN))),
            turn: Arc::new(Semaphore::new(1)),
            cluster,
            clock,
            founders,
            first_voters,
            notice,
            vnodes,
            trust,
            follower: OnceLock::new(),
        })
    }

    /// Gives `follower` the cluster's configuration, now and before any record with another one is published.
    #[doc(hidden)]
    pub fn follow_config(&self, follower: ConfigFollower) {
        let state = self.state.lock();
        self.follower.get_or_init(|| follower);
        state.record.iter().for_each(|record| self.tell_config(None, record));
    }

    fn tell_config(&self, before: Option<&RingRecord>, record: &RingRecord) {
        let config = record.settings().config();
        let is_known =
            before.map_or_else(|| config.is_empty(), |before| before.settings().config() == config);
        if let Some(follower) = self.follower.get().filter(|_| !is_known) {
            follower(config);
        }
    }

    /// The seeds, sorted. As long as nothing else is expected they vote on epoch 1.
    #[must_use]
    pub fn founders(&self) -> &[String] {
        &self.founders
    }

    /// Votes on epoch 1 from now on with those who know the same first members, sorted.
    pub fn expect_voters(&self, voters: Vec<String>) {
        *self.first_voters.lock() = voters;
    }

    /// What this node waits for, or what is wrong with its place in the cluster.
    #[must_use]
    pub fn notice(&self) -> Option<String> {
        self.notice.lock().clone()
    }

    /// Replaces the notice.
    pub fn note(&self, notice: Option<String>) {
        *self.notice.lock() = notice;
    }

    /// Who votes on the record after `record`, sorted: the members that own something by it. So newcomers have no say
    /// before they hold their part, and who leaves none afterwards.
    #[must_use]
    pub fn voters(record: &RingRecord) -> Vec<String> {
        let mut voters = Vec::from_iter(Self::voter_ids(record).iter().map(NodeId::to_string));
        voters.sort();
        voters
    }

    /// The same in the order of the members.
    #[doc(hidden)]
    pub fn voter_ids(record: &RingRecord) -> Vec<NodeId> {
        let owners: BTreeSet<u16> = record.table().places().iter().copied().collect();
        owners.into_iter().map(|owner| record.members()[usize::from(owner)].node_id.clone()).collect()
    }

    /// The adopted record.
    #[must_use]
    pub fn record(&self) -> Option<Arc<RingRecord>> {
        self.cluster.view().record().cloned()
    }

    /// The adopted epoch, unless this node has voted for a record without that member. Such a record may be chosen already.
    pub(crate) fn epoch_unless_removing(&self, node: &NodeId) -> Option<u64> {
        let state = self.state.lock();
        let Some(record) = &state.record else { return Some(0) };
        let is_removed = state.accepted.as_ref().is_some_and(|(_, next)| next.index_of(node).is_none());
        (!is_removed || record.index_of(node).is_none()).then(|| record.epoch())
    }

    /// The ticks of the clock when this node last learnt that a member is left behind.
    pub(crate) fn left_behind_at(&self) -> u64 {
        self.left_behind_at.load(SeqCst)
    }

    /// Whether `record` is that of a recovery. An operator has accepted then that vnodes are filled from a single copy.
    pub(crate) fn is_recovery(&self, record: &RingRecord) -> bool {
        self.recovered_at.load(SeqCst) == record.epoch()
    }

    /// The highest ballot round promised so far.
    #[must_use]
    pub fn highest_round(&self) -> u64 {
        self.state.lock().promised.as_ref().map_or(0, |ballot| ballot.round)
    }

    /// Votes in the first phase of an election. It blocks until the vote is durable.
    pub fn prepare(&self, epoch: u64, ballot: Ballot, voters: &[String]) -> RingVote {
        let vote = self.cast_prepare(epoch, ballot, voters);
        self.save().map_or_else(|error| RingVote::Refused(error.to_string()), |()| vote)
    }

    /// Votes in the second phase of an election. It blocks until the vote is durable.
    pub fn accept(&self, ballot: Ballot, record: RingRecord, voters: &[String]) -> RingVote {
        let vote = self.cast_accept(ballot, record, voters);
        self.save().map_or_else(|error| RingVote::Refused(error.to_string()), |()| vote)
    }

    /// Adopts a chosen record if it is newer than the one at hand. Returns whether it was. It blocks until the record is durable.
    ///
    /// # Errors
    /// When the record belongs to another cluster or cannot be made durable.
    pub fn learn(&self, record: RingRecord) -> Result<bool, LearnError> {
        let is_news = self.publish(record)?;
        self.save()?;
        Ok(is_news)
    }

    /// As [`Self::prepare`]. Nobody may hear of the vote before it is [saved](Self::saved).
    pub(crate) fn cast_prepare(&self, epoch: u64, ballot: Ballot, voters: &[String]) -> RingVote {
        self.vote(epoch, voters, |acceptor| acceptor.prepare(ballot))
    }

    /// As [`Self::accept`]. Nobody may hear of the vote before it is [saved](Self::saved).
    pub(crate) fn cast_accept(&self, ballot: Ballot, record: RingRecord, voters: &[String]) -> RingVote {
        self.vote(record.epoch(), voters, |acceptor| acceptor.accept(ballot, record))
    }

    /// As [`Self::learn`], but the record is saved in the background.
    #[doc(hidden)]
    pub fn adopt(self: &Arc<Self>, record: RingRecord) -> Result<bool, LearnError> {
        let Ok(runtime) = Handle::try_current() else { return self.learn(record) };
        let is_news = self.publish(record)?;
        if is_news {
            let ledger = self.clone();
            runtime.spawn(async move { ledger.saved().await });
        }
        Ok(is_news)
    }

    /// Whether everything is durable.
    pub(crate) fn is_saved(&self) -> bool {
        self.saved.load(SeqCst) >= self.changes.load(SeqCst) || mutant::active("vote_before_saved")
    }

    /// Waits until all changes so far are durable. It logs a failure, after which the next call tries again.
    #[doc(hidden)]
    pub async fn saved(self: &Arc<Self>) -> Result<(), StateError> {
        let wanted = self.changes.load(SeqCst);
        let turn = self.turn.clone().acquire_owned().await;
        if self.saved.load(SeqCst) >= wanted {
            return Ok(());
        }
        stall("slow disk", self.cluster.view().me().as_str()).await;
        let ledger = self.clone();
        let saved = on_disk(move || (ledger.save(), turn).0).await;
        let (cause, gate) = &mut *self.failure.lock();
        match (&saved, std::mem::replace(cause, saved.as_ref().err().map(ToString::to_string))) {
            (Err(error), _) => {
                if let Some(held_back) = gate.pass(Instant::now()) {
                    tracing::error!(%error, held_back, "this node cannot vote, nor keep the ring record");
                }
            }
            (Ok(()), Some(_)) => tracing::info!("the state file can be written again"),
            (Ok(()), None) => {}
        }
        saved
    }

    /// Why changes are not durable, if a write has failed.
    #[doc(hidden)]
    pub fn save_error(&self) -> Option<String> {
        self.failure.lock().0.clone().filter(|_| !self.is_saved())
    }

    /// The same, which blocks.
    pub(crate) fn save(&self) -> Result<(), StateError> {
        let (file, state) = (self.file.lock(), self.state.lock());
        let (changes, copy) = (self.changes.load(SeqCst), state.clone());
        drop(state);
        if self.saved.load(SeqCst) < changes {
            file.save(&copy)?;
            self.saved.store(changes, SeqCst);
        }
        Ok(())
    }

    fn change(&self, state: &mut NodeState, next: NodeState) {
        if next != *state {
            *state = next;
            self.changes.fetch_add(1, SeqCst);
        }
    }

    fn publish(&self, record: RingRecord) -> Result<bool, LearnError> {
        check_vnodes(&record, self.vnodes)?;
        let begins_anew = generation_after_absence(&record, &self.state.lock()).is_some();
        let file = begins_anew.then(|| self.file.lock());
        let mut state = self.state.lock();
        if let Some(known) = &state.record {
            if recovery::follows(known.cluster_id(), record.cluster_id()) {
                return Ok(false);
            }
            if recovery::follows(record.cluster_id(), known.cluster_id())
                && known.epoch() < record.epoch()
                && (record.index_of(&state.node_id).is_some() || !mutant::active("outlive_recovery"))
            {
                let cluster_id = format_args!("{:016x}", record.cluster_id());
                let is_member = record.index_of(&state.node_id).is_some();
                tracing::warn!(%cluster_id, is_member, "the cluster was recovered: only its members keep their keys");
                self.recovered_at.store(record.epoch(), SeqCst);
            } else if known.cluster_id() != record.cluster_id() {
                return Err(LearnError::OtherCluster {
                    theirs: record.cluster_id(),
                    ours: known.cluster_id(),
                });
            }
            if known.number() >= record.number() {
                return Ok(false);
            }
        }
        let generation = generation_after_absence(&record, &state).unwrap_or(state.generation);
        let next = NodeState {
            generation,
            record: Some(record.clone()),
            promised: None,
            accepted: None,
            ..state.clone()
        };
        if let Some(file) = file {
            // The next start would take a forgotten generation again. The node has been away for long, so it may block.
            file.save(&next)?;
        }
        self.tell_config(state.record.as_ref(), &record);
        self.trust.follow(state.record.as_ref(), &record, &state.node_id);
        if generation != state.generation {
            sometimes("memory begun anew after too long an absence");
            tracing::warn!(
                "this node was left behind: it asks the others whether its memory is still of use"
            );
            self.trust.suspend_all(record.epoch());
            self.cluster.begin_anew(generation);
        }
        let leaves_behind = !left_behind(&record).eq(state.record.iter().flat_map(left_behind));
        if leaves_behind {
            // Writes under the old record are taken until the new one is published.
            self.left_behind_at.store(u64::MAX, SeqCst);
        }
        self.change(&mut state, next);
        tracing::info!(
            epoch = record.epoch(),
            phase = record.phase().number(),
            members = record.members().len(),
            "ring record adopted"
        );
        move_past_flush(&self.clock, &record);
        self.cluster.publish_record(Arc::new(record));
        if leaves_behind {
            self.left_behind_at.store(self.clock.ticks(), SeqCst);
        }
        Ok(true)
    }

    /// Notes that what the node held lies in the snapshot of this checksum.
    ///
    /// # Errors
    /// When that cannot be made durable: the next start is an empty one then.
    pub fn leave_snapshot(&self, checksum: u64) -> Result<(), StateError> {
        self.update(|state| state.snapshot = Some(checksum));
        self.save().inspect_err(|_| self.update(|state| state.snapshot = None))
    }

    /// Has the next start count on from `incarnation`. It keeps its own salt, so it repeats no generation.
    #[doc(hidden)]
    pub async fn skip_starts(self: &Arc<Self>, incarnation: u64) {
        let salt = |number: u64| number % (1 << NodeState::SALT_BITS);
        let count = incarnation - salt(incarnation);
        self.update(|state| state.incarnation = state.incarnation.max(count + salt(state.incarnation)));
        let _ = self.saved().await;
    }

    /// Begins a generation above the present one and above `forgotten`. It blocks until that is durable: the next start must not take
    /// it again.
    pub(crate) fn renew_generation(&self, forgotten: u64) -> Result<(), StateError> {
        let (file, mut state) = (self.file.lock(), self.state.lock());
        let generation =
            NodeState { generation: state.generation.max(forgotten), ..state.clone() }.next_generation();
        let next = NodeState { generation, ..state.clone() };
        file.save(&next)?;
        *state = next;
        self.cluster.begin_anew(generation);
        Ok(())
    }

    fn update(&self, edit: impl FnOnce(&mut NodeState)) {
        let mut state = self.state.lock();
        edit(&mut state);
        self.changes.fetch_add(1, SeqCst);
    }

    fn vote(&self, epoch: u64, voters: &[String], cast: impl FnOnce(&mut Acceptor) -> RingVote) -> RingVote {
        let mut state = self.state.lock();
        let current = state.record.as_ref().map_or(0, RingRecord::epoch);
        if let Some(record) = state.record.as_ref().filter(|_| current >= epoch) {
            return RingVote::Chosen(Box::new(record.clone()));
        }
        if epoch != current + 1 {
            return RingVote::Refused(format!(
                "this node has epoch {current} and cannot vote on epoch {epoch}"
            ));
        }
        let (known, who) = match &state.record {
            Some(record) => (Self::voters(record), "members"),
            None => (self.first_voters.lock().clone(), "first members"),
        };
        if voters != known {
            return RingVote::Refused(format!(
                "{who} differ: this node knows {known:?}, the proposer {voters:?}"
            ));
        }
        let mut acceptor = Acceptor { promised: state.promised.clone(), accepted: state.accepted.clone() };
        let vote = cast(&mut acceptor);
        let next = NodeState { promised: acceptor.promised, accepted: acceptor.accepted, ..state.clone() };
        self.change(&mut state, next);
        vote
    }
}

/// The members that were left behind, each with the generation from which it counts again.
fn left_behind(record: &RingRecord) -> impl Iterator<Item = (&NodeId, u64)> {
    record.members().iter().filter(|it| it.left_behind).map(|it| (&it.node_id, it.generation_floor))
}

/// The generation that the node begins, if `record` has left it behind. The floor is far ahead if a copy had taken its place.
fn generation_after_absence(record: &RingRecord, state: &NodeState) -> Option<u64> {
    let (_, floor) = left_behind(record).find(|(node, _)| **node == state.node_id)?;
    let last_known = state.generation.max(floor.saturating_sub(1));
    (floor >= state.generation)
        .then(|| NodeState { generation: last_known, ..state.clone() }.next_generation())
}

/// Tags made from here on are larger than the flush, or they would be gone at once.
fn move_past_flush(clock: &HybridClock, record: &RingRecord) {
    if let Some(flush) = record.settings().last_flush() {
        clock.observe(flush);
    }
}

fn check_vnodes(record: &RingRecord, ours: u16) -> Result<(), LearnError> {
    let theirs = record.table().vnodes();
    if theirs == ours { Ok(()) } else { Err(LearnError::OtherVnodes { theirs, ours }) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_membership::env::MemoryState;
    use shoal_node_base::testing::{cluster_of, node_id, view_of};
    use shoal_proto::types::{Settings, Tag};

    fn ledger(file: &Arc<MemoryState>) -> RingLedger {
        let state = file.load().unwrap().unwrap_or(NodeState::new(node_id(0), 1));
        // A cluster without a record of its own.
        let cluster = Arc::new(Cluster::new(cluster_of(1, 1, 1).me()));
        let founders = vec!["b".into(), "a".into()];
        let trust = Arc::new(VnodeStates::new(8));
        RingLedger::new(state, file.clone(), cluster, Arc::default(), founders, 8, trust).unwrap()
    }

    fn record() -> RingRecord {
        (**view_of(3, 3, 8).record().unwrap()).clone()
    }

    fn ballot(round: u64) -> Ballot {
        Ballot { round, proposer: node_id(1) }
    }

    #[test]
    fn promises_and_records_survive_a_restart() {
        let file = Arc::new(MemoryState::default());
        let voters = ["a".to_owned(), "b".to_owned()];
        assert_eq!(ledger(&file).prepare(1, ballot(5), &voters), RingVote::Granted { accepted: None });
        let again = ledger(&file);
        assert_eq!(again.prepare(1, ballot(4), &voters), RingVote::Outbid { promised: ballot(5) });
        assert!(again.learn(record()).unwrap());
        assert!(!again.learn(record()).unwrap());
        let later = ledger(&file);
        assert_eq!(later.record().map(|r| (*r).clone()), Some(record()));
        assert_eq!(later.prepare(1, ballot(9), &voters), RingVote::Chosen(Box::new(record())));
    }

    #[test]
    fn a_node_that_is_left_behind_outranks_a_copy_that_had_taken_its_place() {
        let (ledger, copy) = (ledger(&Arc::default()), 9 << NodeState::SALT_BITS);
        ledger.learn(record().leaving_behind(0, copy)).unwrap();
        assert!(ledger.state.lock().generation > copy + 1);
    }

    #[test]
    fn a_gateway_that_becomes_an_owner_is_not_ready_before_it_has_taken_over() {
        let cluster = Cluster::new(cluster_of(1, 1, 1).me());
        cluster.set_ready(true);
        cluster.publish_record(Arc::new(record()));
        assert!(!cluster.me().ready && !cluster.view().nodes()[&node_id(0)].ready);
        cluster.set_ready(true);
        let next = record().with_settings(Settings::new(77, 0, Vec::new()).unwrap());
        cluster.publish_record(Arc::new(next));
        assert!(cluster.me().ready, "it owns nothing new");
    }

    #[test]
    fn on_the_next_record_vote_the_members_of_the_last() {
        let ledger = ledger(&Arc::new(MemoryState::default()));
        ledger.learn(record()).unwrap();
        let founders = ["a".to_owned(), "b".to_owned()];
        assert!(matches!(ledger.prepare(2, ballot(1), &founders), RingVote::Refused(_)));
        let members = RingLedger::voters(&record());
        assert_eq!(members, ["n0", "n1", "n2"]);
        assert_eq!(ledger.prepare(2, ballot(1), &members), RingVote::Granted { accepted: None });
        let next = record().with_settings(Settings::new(77, 0, Vec::new()).unwrap());
        let voted = ledger.accept(ballot(1), next.clone(), &members);
        assert_eq!(voted, RingVote::Granted { accepted: Some((ballot(1), Box::new(next.clone()))) });
        assert!(matches!(ledger.prepare(3, ballot(1), &members), RingVote::Refused(_)));
        assert!(ledger.learn(next).unwrap());
        // What was promised for epoch 2 binds nobody in the election of epoch 3.
        assert_eq!(ledger.prepare(3, ballot(1), &members), RingVote::Granted { accepted: None });
        assert!(ledger.clock.ticks() >= Tag::from_bits(77).unwrap().ticks());
    }

    #[test]
    fn a_vote_to_remove_a_member_ends_its_leases() {
        let ledger = ledger(&Arc::new(MemoryState::default()));
        ledger.learn(record()).unwrap();
        let (r, two) = (record(), view_of(2, 2, 8).record().unwrap().clone());
        let (members, table) = (two.members().to_vec(), two.table().clone());
        let next = RingRecord::new(r.cluster_id(), 2, r.phase(), members, table, r.settings().clone());
        ledger.accept(ballot(1), next.unwrap(), &RingLedger::voters(&r));
        let epochs = [1, 2, 7].map(|node| ledger.epoch_unless_removing(&node_id(node)));
        assert_eq!(epochs, [Some(1), None, Some(1)], "one that stays, one that goes, and a gateway");
    }

    #[test]
    fn other_first_members_and_other_clusters_are_refused_by_name() {
        let ledger = ledger(&Arc::new(MemoryState::default()));
        let RingVote::Refused(why) = ledger.prepare(1, ballot(1), &["a".into()]) else { panic!() };
        assert!(why.contains(r#"["a", "b"]"#) && why.contains(r#"["a"]"#), "{why}");
        ledger.learn(record()).unwrap();
        let r = record();
        let foreign =
            RingRecord::new(8, 2, r.phase(), r.members().to_vec(), r.table().clone(), r.settings().clone());
        assert!(matches!(ledger.learn(foreign.unwrap()), Err(LearnError::OtherCluster { .. })));
    }
}
