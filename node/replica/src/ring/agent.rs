//! Founds the cluster together with the other first members, fetches records that gossip says are newer, and takes the seat
//! that is kept for a first member that comes late. What it waits for meanwhile the ledger tells whoever asks.

use super::{
    OutOfReach, RingEditor, RingLedger,
    candidates::Candidates,
    election::{Elected, Electorate, Motion},
    founding::{Founders, Lull, Wait, has_unfit_seat},
    member, reshaped,
};
use crate::{Done, Peers, ReplicaRequest, pacing::rest_after};
use rand::{Rng, SeedableRng as _, rngs::StdRng, seq::IndexedRandom};
use shoal_membership::{
    Cluster, ClusterView, LogGate, NodeInfo,
    gossip::{SEED_GREETING, Seeds, is_own},
    ring::{self, change, table},
};
use shoal_proto::types::{
    Ballot, Database, InvalidNodeId, InvalidRecord, Member, NodeId, Phase, ReplicaAnswer, ReplicaOp,
    RingRecord, Settings, WriterId,
};
use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

/// How often the agent looks around while it waits for something else than a change.
const TICK: Duration = Duration::from_millis(100);
/// How long a fetch may take.
const ATTEMPT: Duration = Duration::from_secs(1);
/// How long a node without a record listens before it founds a cluster. Members greet it meanwhile if it has only lost its disk.
const LISTEN: Duration = SEED_GREETING.saturating_mul(3);
/// How long a sole seed listens that is told to expect members. No other seed holds it back, and a busy member greets late.
const LISTEN_ALONE: Duration = Duration::from_secs(3);
/// How long a candidate pauses at most after an election that came to nothing.
const PAUSE: Duration = Duration::from_millis(300);
/// How long there must have been something to tell before it is told. Most is over before.
const NOTABLE: Duration = Duration::from_secs(3);
/// How soon another notice is logged. While many nodes start, it changes with every view.
const LOGGED_AGAIN: Duration = Duration::from_secs(1);
/// How long gossip has to tell of somebody who has the seat already.
const SEAT_IS_FREE: Duration = Duration::from_secs(2);
/// How long members have to agree on who has it.
const AGREEMENT: Duration = Duration::from_secs(5);

/// How a cluster is founded.
#[derive(Debug, Clone, Copy)]
pub struct RingSettings {
    /// Owners per key.
    pub replicas: usize,
    /// Vnodes.
    pub vnodes: u16,
}

/// The list of first members does not make a cluster.
#[derive(Debug, thiserror::Error)]
enum FoundError {
    #[error("too many first members")]
    TooMany,
    #[error(transparent)]
    Name(#[from] InvalidNodeId),
    #[error(transparent)]
    Table(#[from] table::TableError),
    #[error(transparent)]
    Record(#[from] InvalidRecord),
}

/// The driver of the ring record.
pub struct RingAgent {
    electorate: Electorate,
    editor: RingEditor,
    settings: RingSettings,
    rng: StdRng,
    candidates: Candidates,
    seeds: watch::Receiver<Seeds>,
    first_members: Option<usize>,
    expects_members: bool,
    /// What a new cluster takes from other regions, once they have been asked.
    shared: Option<watch::Receiver<Option<Settings>>>,
    /// The single-slot databases of a new cluster.
    single_slots: Vec<Database>,
    began: Instant,
    lull: Lull,
    /// Since when a seat has been free for this node.
    seat: Option<Instant>,
    /// It has been a member since it started: who leaves does not come back by itself.
    was_member: bool,
    /// The adopted record's hash.
    digest: Option<(Arc<RingRecord>, u64)>,
    /// The last view, and what it shows to be wrong with the members.
    trouble: Option<(Arc<ClusterView>, Option<String>)>,
    /// Since when there has been something to tell.
    noticed: Option<Instant>,
    /// The notice that the log has.
    logged: Option<String>,
    log: LogGate,
}

impl RingAgent {
    /// An agent; [`RingAgent::run`] drives it. It knows first members by their addresses alone.
    #[must_use]
    pub fn new(
        ledger: Arc<RingLedger>,
        cluster: Arc<Cluster>,
        peers: Arc<Peers>,
        settings: RingSettings,
        mut rng: StdRng,
    ) -> Self {
        let edits = StdRng::from_rng(&mut rng);
        let editor = RingEditor::new(ledger.clone(), cluster.clone(), peers.clone(), edits);
        let known = ledger.founders().iter().map(|seed| (seed.clone(), seed.parse().into_iter().collect()));
        let seeds = watch::Sender::new(known.collect()).subscribe();
        Self {
            electorate: Electorate::new(ledger, cluster, peers),
            editor,
            settings,
            rng,
            candidates: Candidates::default(),
            seeds,
            first_members: None,
            expects_members: false,
            shared: None,
            single_slots: Vec::new(),
            began: Instant::now(),
            lull: Lull::default(),
            seat: None,
            was_member: false,
            digest: None,
            trouble: None,
            noticed: None,
            logged: None,
            log: LogGate::new(LOGGED_AGAIN),
        }
    }

    /// The same, with names looked up, and with the number of first members if it was told.
    #[must_use]
    pub fn knowing(self, seeds: watch::Receiver<Seeds>, first_members: Option<usize>) -> Self {
        Self { seeds, first_members, ..self }
    }

    /// The same, for a cluster that shares settings with other regions.
    #[doc(hidden)]
    pub fn sharing(self, shared: Option<watch::Receiver<Option<Settings>>>) -> Self {
        Self { shared, ..self }
    }

    /// The same, for a cluster that is founded with these single-slot databases.
    #[doc(hidden)]
    pub fn with_single_slots(self, single_slots: Vec<Database>) -> Self {
        Self { single_slots, ..self }
    }

    /// Makes a sole seed listen longer for the members of a cluster that it may have been in.
    #[doc(hidden)]
    pub fn expecting_members(self, expects_members: bool) -> Self {
        Self { expects_members, ..self }
    }

    /// Runs until shutdown.
    pub async fn run(mut self, shutdown: CancellationToken) {
        let mut views = self.electorate.cluster.subscribe();
        loop {
            let view = views.borrow_and_update().clone();
            let is_at_rest = self.look_around(&view).await;
            shutdown.run_until_cancelled(rest_after(&view)).await;
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                Ok(()) = views.changed() => {}
                Ok(()) = self.seeds.changed() => {}
                () = tokio::time::sleep(TICK), if !is_at_rest => {}
            }
        }
    }

    /// Tells what this node waits for, or what is wrong, once there has been something to tell for a while.
    fn tell(&mut self, notice: Option<String>) {
        self.noticed = notice.as_ref().map(|_| self.noticed.unwrap_or_else(Instant::now));
        let notice = notice.filter(|_| self.noticed.is_some_and(|since| since.elapsed() >= NOTABLE));
        if notice != self.logged && (notice.is_none() || self.log.pass(Instant::now()).is_some()) {
            notice.iter().for_each(|notice| tracing::warn!("this node {notice}"));
            self.logged.clone_from(&notice);
        }
        self.ledger().note(notice);
    }

    /// Returns whether there is nothing to do until the view or the seeds change.
    async fn look_around(&mut self, view: &Arc<ClusterView>) -> bool {
        self.was_member |= view.my_index().is_some();
        let founders = self.founders(view);
        if let Some(ahead) = nodes_ahead(view).choose(&mut self.rng).cloned() {
            self.fetch(ahead, &founders, view).await;
        } else if let Some(record) = view.record() {
            return self.take_seat(view, record, &founders).await;
        } else {
            let sighted = founders.sight(view);
            let unchanged = self.lull.lasts(&founders, &sighted, self.began.elapsed());
            let listen =
                if self.expects_members && founders.voters().len() == 1 { LISTEN_ALONE } else { LISTEN };
            match founders.wait(view, &sighted, unchanged) {
                None if self.began.elapsed() < listen => {}
                None if self.shared.as_ref().is_some_and(|shared| shared.borrow().is_none()) => {
                    self.tell(Some("asks the other regions before it founds its own".into()));
                }
                None => self.found(view, &founders, &sighted).await,
                Some(Wait::Turn) => {}
                Some(wait) => self.tell(Some(wait.to_string())),
            }
        }
        false
    }

    fn founders(&self, view: &ClusterView) -> Founders {
        let me = self.electorate.cluster.me().addresses.gossip;
        let is_known = |address: &SocketAddr| {
            view.nodes().values().any(|node| node.addresses.gossip.parse() == Ok(*address))
        };
        let is_alias = |address: &SocketAddr| !is_known(address) && is_own(*address);
        let founders = Founders::of(&self.seeds.borrow(), self.first_members, &me, is_alias);
        self.ledger().expect_voters(founders.voters());
        founders
    }

    async fn fetch(&mut self, from: NodeId, founders: &Founders, view: &ClusterView) {
        let answer = self.electorate.peers.fetch_record(&from, Instant::now() + ATTEMPT).await;
        let is_silent = answer.is_none();
        let has_learnt = match answer {
            Some(ReplicaAnswer::RingState(Some(record))) => {
                if view.record().is_none() && founders.seat(&record, view).is_some() {
                    self.electorate.cluster.await_seat(true);
                }
                self.learn(*record)
            }
            _ => false,
        };
        if let Some(node) = view.nodes().get(&from).filter(|node| node.live && is_silent) {
            self.tell(Some(format!(
                "cannot fetch the newer ring record: {from} does not answer at {}, or is of another cluster_id",
                node.addresses.grpc
            )));
        }
        if !has_learnt {
            // The peer is not reachable yet, or of no use; do not spin on the same news.
            tokio::time::sleep(TICK).await;
        }
    }

    /// A first member that comes late may have been expected under another name. It takes that one's place. Returns whether nothing is
    /// left to do or to tell.
    async fn take_seat(
        &mut self,
        view: &Arc<ClusterView>,
        record: &Arc<RingRecord>,
        founders: &Founders,
    ) -> bool {
        let seat = founders.seat(record, view).filter(|_| !self.was_member);
        self.electorate.cluster.await_seat(seat.is_some());
        let newcomer = member(self.electorate.cluster.me());
        let Some(seat) = seat else {
            self.seat = None;
            let is_unfit = has_unfit_seat(record, &newcomer);
            if is_unfit {
                let fit = |record: &RingRecord| {
                    let seated = change::seat(record, &newcomer.node_id, newcomer.clone()).ok();
                    seated.filter(|_| has_unfit_seat(record, &newcomer))
                };
                // If it fails, the notice tells that record and node differ, and the next look tries again.
                let _ = self.editor.edit(fit, Instant::now() + AGREEMENT).await;
            }
            let notice = self.notice(view, record, founders);
            self.tell(notice.clone());
            return !is_unfit && notice == self.logged;
        };
        if self.seat.get_or_insert_with(Instant::now).elapsed() < SEAT_IS_FREE {
            return false;
        }
        self.ledger()
            .note(Some(format!("takes the place of {seat}, the first member that it was expected as")));
        let sit = |record: &RingRecord| {
            founders.seat(record, view).and_then(|seat| change::seat(record, &seat, newcomer.clone()).ok())
        };
        match self.editor.edit(sit, Instant::now() + AGREEMENT).await {
            // A change of members is under way.
            Ok(record) if record.index_of(view.me()).is_none() => {}
            Ok(_) => {
                tracing::info!(%seat, "took the place of a first member that was expected under another name");
            }
            Err(error) => self.tell(Some(format!("cannot take the place of {seat} yet: {error}"))),
        }
        false
    }

    /// What is wrong with the cluster that this node is in.
    fn notice(
        &mut self,
        view: &Arc<ClusterView>,
        record: &Arc<RingRecord>,
        founders: &Founders,
    ) -> Option<String> {
        if self.digest.as_ref().is_none_or(|(known, _)| !Arc::ptr_eq(known, record)) {
            self.digest = Some((record.clone(), ring::digest(record)));
        }
        let digest = self.digest.as_ref().map(|(_, digest)| *digest);
        let is_apart = |node: &&NodeInfo| {
            let other = node.ring.filter(|ring| (ring.epoch, ring.phase) == record.number());
            node.live && node.node_id != *view.me() && other.is_some_and(|ring| Some(ring.digest) != digest)
        };
        if let Some(node) = view.nodes().values().find(is_apart) {
            return Some(format!(
                "{} is of another cluster of this name that was founded apart: stop the nodes of one, remove their \
                 state directories and start them again",
                node.node_id
            ));
        }
        if self.trouble.as_ref().is_none_or(|(known, _)| !Arc::ptr_eq(known, view)) {
            self.trouble = Some((view.clone(), trouble(view, record)));
        }
        if let Some((_, Some(trouble))) = &self.trouble {
            return Some(trouble.clone());
        }
        let is_missing = view.my_index().is_none() && !self.was_member;
        let is_missing = is_missing && founders.include(&self.electorate.cluster.me());
        is_missing.then(|| "is behind the seeds and yet no member: `shoal join` makes it one".to_owned())
    }

    async fn found(&mut self, view: &ClusterView, founders: &Founders, sighted: &BTreeMap<String, NodeInfo>) {
        if !self.may_stand(view, founders, sighted) {
            return;
        }
        let record = match self.first_record(founders, sighted) {
            Ok(record) => record,
            Err(error) => {
                self.tell(Some(format!("cannot found a cluster: {error}")));
                return tokio::time::sleep(ATTEMPT).await;
            }
        };
        match self.elect(view, founders, sighted, record).await {
            Some(record) => self.announce(sighted, record),
            None => {
                // Competing candidates must not keep outbidding each other in step.
                let pause = f64::from(self.rng.next_u32()) / f64::from(u32::MAX);
                tokio::time::sleep(PAUSE.mul_f64(pause)).await;
            }
        }
    }

    /// Whether this node could win an election, and the other candidates have had their time.
    fn may_stand(
        &mut self,
        view: &ClusterView,
        founders: &Founders,
        sighted: &BTreeMap<String, NodeInfo>,
    ) -> bool {
        let (now, is_me) = (self.began.elapsed(), |node: &NodeInfo| node.node_id == *view.me());
        self.candidates.hear(self.electorate.ledger.highest_round(), now);
        let linked =
            sighted.values().filter(|node| is_me(node) || self.electorate.peers.is_up(&node.node_id));
        if 2 * linked.count() <= founders.voters().len() {
            // Its ballot would only cancel the election of another one.
            self.candidates.postpone(now);
            if let Some(why) = self.unreached(view, sighted) {
                self.tell(Some(format!("cannot found a cluster: {why}")));
            }
            return false;
        }
        sighted.values().position(is_me).is_some_and(|rank| self.candidates.is_turn(rank, sighted.len(), now))
    }

    async fn elect(
        &mut self,
        view: &ClusterView,
        founders: &Founders,
        sighted: &BTreeMap<String, NodeInfo>,
        record: RingRecord,
    ) -> Option<RingRecord> {
        let ballot = Ballot { round: self.candidates.stand(), proposer: view.me().clone() };
        self.electorate.allow(self.candidates.election_time(sighted.len()));
        let motion = Motion { ballot, record, voters: founders.voters() };
        let asked: Vec<NodeId> = sighted.values().map(|node| node.node_id.clone()).collect();
        let elected = self.electorate.elect(motion, &asked, None).await;
        self.candidates.postpone(self.began.elapsed());
        match elected {
            Elected::Chosen(record) => Some(*record),
            Elected::Outbid { higher, .. } => {
                self.candidates.hear(higher.round, self.began.elapsed());
                None
            }
            Elected::Undecided { refusal, .. } => {
                if let Some(why) = refusal.or_else(|| self.unreached(view, sighted)) {
                    self.tell(Some(format!("cannot found a cluster: {why}")));
                }
                None
            }
        }
    }

    /// Names the first members that gossip, but take no connection from this node.
    fn unreached(&self, view: &ClusterView, sighted: &BTreeMap<String, NodeInfo>) -> Option<String> {
        let others = sighted.values().filter(|node| node.live && node.node_id != *view.me());
        let unreached = others.filter(|node| !self.electorate.peers.is_up(&node.node_id));
        let unreached =
            Vec::from_iter(unreached.map(|node| format!("{} at {}", node.node_id, node.addresses.grpc)));
        (!unreached.is_empty())
            .then(|| format!("it cannot connect to the gRPC port of {}", unreached.join(", ")))
    }

    fn announce(&mut self, sighted: &BTreeMap<String, NodeInfo>, record: RingRecord) {
        let me = self.electorate.cluster.me().node_id;
        for node in sighted.values().filter(|node| node.node_id != me) {
            let op = ReplicaOp::RingLearn(Box::new(record.clone()));
            let (deadline, done) = (Instant::now() + ATTEMPT, Done::new(|_| ()));
            self.electorate.peers.submit(&node.node_id, ReplicaRequest { stamp: None, op, deadline, done });
        }
        self.learn(record);
    }

    /// Returns whether the record can be adopted, or is known.
    fn learn(&mut self, record: RingRecord) -> bool {
        let learnt = self.electorate.ledger.adopt(record);
        if let Err(error) = &learnt {
            self.tell(Some(format!("cannot adopt a ring record: {error}")));
        }
        learnt.is_ok()
    }

    fn ledger(&self) -> &RingLedger {
        &self.electorate.ledger
    }

    /// Epoch 1: every first member, also those that are not in sight.
    fn first_record(
        &mut self,
        founders: &Founders,
        sighted: &BTreeMap<String, NodeInfo>,
    ) -> Result<RingRecord, FoundError> {
        let voters = founders.voters();
        let members = voters.iter().zip(1..).map(|(name, number)| {
            let node = sighted.get(name);
            Ok(Member {
                node_id: node
                    .map_or_else(|| founders.name_of_absent(name, number), |n| Ok(n.node_id.clone()))?,
                generation_floor: node.map_or(0, |n| n.generation),
                writer_id: u16::try_from(number)
                    .ok()
                    .and_then(WriterId::member)
                    .ok_or(FoundError::TooMany)?,
                zone: node.map_or_else(|| "default".into(), |n| n.zone.clone()),
                capacity: node.map_or(100, |n| n.capacity),
                peer_address: node.map_or_else(String::new, |n| n.addresses.grpc.clone()),
                left_behind: false,
            })
        });
        let members = members.collect::<Result<Vec<_>, FoundError>>()?;
        let table = table::found(&members, self.settings.replicas, self.settings.vnodes)?;
        let cluster_id = self.rng.next_u64().max(1);
        let shared = self.shared.as_ref().and_then(|shared| shared.borrow().clone());
        let mut settings = shared.unwrap_or_else(|| Settings::founding(self.rng.next_u64()));
        for database in &self.single_slots {
            let keyspace = settings.databases().keyspace(*database);
            if settings.single_slots().get(keyspace).is_none() {
                let slot = super::choose_slot(keyspace, &settings, self.shared.is_none().then_some(&table));
                settings = settings.with_single_slot(keyspace, Some(slot), 0);
            }
        }
        Ok(RingRecord::new(cluster_id, 1, Phase::New, members, table, settings)?)
    }
}

/// The nodes whose gossip tells of a newer record than ours; any of them may turn out unreachable. Living members come before
/// all others, to whom no link stands.
fn nodes_ahead(view: &ClusterView) -> Vec<NodeId> {
    let mine = view.record().map(|record| record.number());
    let others = view.nodes().values().filter(|node| node.node_id != *view.me());
    let ahead = others.filter(|node| node.ring.map(|ring| (ring.epoch, ring.phase)) > mine);
    let is_member = |node: &NodeId| view.members().iter().any(|it| it.live && it.node_id == *node);
    let (members, others): (Vec<_>, Vec<_>) = ahead.map(|node| node.node_id.clone()).partition(is_member);
    if members.is_empty() { others } else { members }
}

/// Pure: what an operator has to know of the members, and the command that mends it.
fn trouble(view: &ClusterView, record: &RingRecord) -> Option<String> {
    // A node without a majority may be the one that is cut off.
    if let Some(wait) = OutOfReach::of(record, &view.living()).filter(|it| it.has_majority) {
        return Some(format!("finds that {wait}"));
    }
    let differs = reshaped(view).find_map(|now| {
        let known = &record.members()[usize::from(record.index_of(&now.node_id)?)];
        Some(format!(
            "{} has zone {} and capacity {}, but the ring record has zone {} and capacity {}",
            now.node_id, now.zone, now.capacity, known.zone, known.capacity
        ))
    });
    let is_at_rest = record.handover().is_none() && view.members().iter().all(|member| member.live);
    let crowded = || {
        (is_at_rest && table::crowds_a_zone(record.members(), record.table()))
            .then(|| "some keys have too many owners in one zone".to_owned())
    };
    differs.or_else(crowded).map(|what| format!("finds that {what}: `shoal plan --apply` moves the keys"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_membership::{env::MemoryState, node_info::RingDigest};
    use shoal_node_base::testing::{cluster_of, node_id};

    /// Whether a sole seed without a record founds a cluster at once.
    async fn founds(has_listened: bool, is_greeted: bool) -> bool {
        let mut me = cluster_of(1, 1, 8).me();
        me.addresses.gossip = "127.0.0.1:1".into();
        let cluster = Arc::new(Cluster::new(me.clone()));
        let Electorate { ledger, peers, .. } = Electorate::alone(
            cluster.clone(),
            Arc::new(MemoryState::default()),
            vec![me.addresses.gossip.clone()],
        );
        let settings = RingSettings { replicas: 1, vnodes: 8 };
        let mut agent = RingAgent::new(ledger, cluster.clone(), peers, settings, StdRng::seed_from_u64(1));
        agent.began =
            if has_listened { agent.began - LISTEN } else { agent.began + Duration::from_secs(3_600) };
        if is_greeted {
            let ring = Some(RingDigest { epoch: 4, phase: Phase::New, digest: 1 });
            cluster.observe_nodes([NodeInfo {
                node_id: node_id(1),
                ring,
                addresses: Default::default(),
                ..me
            }]);
        }
        agent.look_around(&cluster.view()).await;
        cluster.view().record().is_some()
    }

    #[tokio::test]
    async fn a_seed_founds_a_cluster_only_after_it_has_listened_in_vain() {
        assert!(!founds(false, false).await && !founds(true, true).await);
        assert!(founds(true, false).await);
    }
}
