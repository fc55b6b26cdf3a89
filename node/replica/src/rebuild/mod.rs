//! Fills the memory of a restarted node from its co-owners, and that of a new owner from those before it. `next_step`
//! decides, this drives, `copy` copies a vnode, and `source` asks for that. `catch_up` serves owners that stay while others change,
//! `returned` those that were away, and `resumed` checks a snapshot. `dial_back` waits for the calls of the other members, and
//! `journal` logs. `full_cache/spared/` deals with a lack of room. A source serves a rebuild in `answers`, `walks` and `most_used`.
//!
//! Before the node accepts a write, it takes over the co-owners' `sealed` and `settled`. It takes over `confirmed` only from
//! co-owners that it copies: an owner that was not asked may settle, under the old generation, what all had confirmed.
//!
//! It must copy N − W + 1 co-owners. These include another owner of each write quorum that it was part of. If all
//! co-owners are empty too, they found the vnode anew. If too few are Ready, the node waits. A vnode stays Rebuilding while one
//! of its spared values has no room. Any other value without room counts as evicted.
//!
//! Each entry travels once: one source sends all, and the others list their versions (`rebuild/copy.rs`). It runs
//! in the background (`node/base/src/cores/slices.rs`), and asks for fewer pages when they fill the network (`copying/window.rs`).
//!
//! Under `wtinylfu` and `lfu`, a restarted node copies the most used tenth of its entries first, and inherits their use counts.

mod answers;
mod catch_up;
mod copy;
mod dial_back;
mod journal;
mod most_used;
pub mod next_step;
mod resumed;
mod returned;
mod source;
mod suspended;
pub(crate) mod walks;
mod warm_up;

pub use next_step::{CoOwner, Decision, decide};
pub use resumed::displaced;

use crate::{
    Done, PageWindow, ReplicaRequest, Replicas, Trust,
    full_cache::spared::{
        awaited::Awaited,
        stalled::{Refused, Stalled},
    },
};
use catch_up::CatchUp;
use copy::Copied;
pub(crate) use copy::{Base, Job};
use dial_back::DialBack;
use futures::{StreamExt as _, stream};
use journal::Journal;
use resumed::Resumed;
use returned::Returned;
use shoal_membership::{Cluster, ClusterView, hooks::sometimes, view::MemberView};
use shoal_node_base::{config::OnLoss, limits, metrics::Metrics, mutant};
use shoal_proto::types::{NodeId, RebuildState, RebuildStates, ReplicaAnswer, ReplicaOp, Tag, Vnode};
pub(crate) use source::Source;
use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::mpsc, time::Instant};
use tokio_util::sync::CancellationToken;

/// How often a rebuild that cannot go on looks again.
const RETRY: Duration = Duration::from_millis(100);
/// A step begins no further vnode after this time, so that the next one can declare those ready that are copied...
const SLICE: Duration = Duration::from_millis(500);
/// ...or after so many times as long as it took to ask the co-owners, of whom some may be silent.
const SLICE_PER_QUESTION: u32 = 10;
/// How long co-owners have to answer one question.
const ANSWER: Duration = Duration::from_secs(2);

/// How far the copy of a vnode has come.
#[derive(Default)]
struct Pulled {
    /// Co-owners whose memory has been taken over in full.
    sources: BTreeSet<NodeId>,
    base: Base,
}

/// What a rebuild needs to know.
#[derive(Debug, Clone, Copy)]
pub struct RebuildConfig {
    /// How long to wait for enough co-owners that hold memory.
    pub patience: Duration,
    /// What to do then.
    pub on_loss: OnLoss,
}

/// The driver of the rebuild of one node.
pub struct Rebuild {
    cluster: Arc<Cluster>,
    pub(crate) replicas: Replicas,
    metrics: Arc<Metrics>,
    config: RebuildConfig,
    /// The vnodes whose copy has begun.
    pulled: BTreeMap<Vnode, Pulled>,
    /// Where the next step begins to copy, so that vnodes that fail keep no others waiting.
    next: Vnode,
    window: Arc<PageWindow>,
    /// The sources that have sent their most used entries.
    warmed: BTreeSet<NodeId>,
    /// When there last were enough co-owners that hold memory of a vnode; its beginning if there never were.
    hopeful: BTreeMap<Vnode, Instant>,
    /// The vnodes that any one co-owner can fill: see [`suspended`].
    covered: BTreeSet<Vnode>,
    catch_up: CatchUp,
    returned: Returned,
    pub(crate) declined: crate::full_cache::spared::refill::Attempts,
    resumed: Resumed,
    awaited: Awaited,
    stalled: Stalled,
    began: Instant,
    dial_back: DialBack,
    journal: Journal,
}

impl Rebuild {
    /// A rebuild; [`Rebuild::run`] drives it.
    #[must_use]
    pub fn new(
        cluster: Arc<Cluster>,
        replicas: Replicas,
        metrics: Arc<Metrics>,
        config: RebuildConfig,
    ) -> Self {
        Self {
            cluster,
            replicas,
            metrics,
            config,
            pulled: BTreeMap::new(),
            next: Vnode(0),
            window: PageWindow::new().into(),
            warmed: BTreeSet::new(),
            hopeful: BTreeMap::new(),
            covered: BTreeSet::new(),
            catch_up: CatchUp::default(),
            returned: Returned::new(),
            declined: crate::full_cache::spared::refill::Attempts::new(),
            resumed: Resumed::default(),
            awaited: Awaited::default(),
            stalled: Stalled::new(),
            began: Instant::now(),
            dial_back: DialBack::default(),
            journal: Journal::default(),
        }
    }

    /// Works until every vnode this node owns is ready, and again whenever it comes to own more; until shutdown.
    pub async fn run(self, shutdown: CancellationToken) {
        let replicas = self.replicas.clone();
        tokio::select! {
            biased;
            () = shutdown.cancelled() => {}
            never = returned::watch(&replicas) => match never {},
            never = resumed::outrank_forgotten(&replicas.local) => match never {},
            () = self.work() => {}
        }
    }

    async fn work(mut self) {
        let mut views = self.cluster.subscribe();
        // What it holds it must be able to judge the expiry of.
        self.replicas.local.time.wait_trusted().await;
        loop {
            views.mark_unchanged();
            self.check_snapshot().await;
            let view = self.cluster.view();
            self.forget_disowned().await;
            let open = self.open_vnodes(&view);
            let can_be_read = view.my_vnodes().iter().all(|vnode| open.binary_search(vnode).is_err());
            let mut behind = self.catch_up.follow(&view);
            behind.retain(|vnode| open.binary_search(vnode).is_err());
            let is_wanted =
                |vnode: &Vnode| open.binary_search(vnode).is_ok() || behind.binary_search(vnode).is_ok();
            self.awaited.follow(&self.replicas.local, &open);
            self.stalled.follow(&self.replicas.local, &view, is_wanted);
            let missed = self.returned.follow(&self.replicas.local, &view);
            let left = open.len() + behind.len() + missed.len();
            if !is_first_incarnation(&view, self.cluster.me().generation) {
                self.journal.write(left, view.held_vnodes().len(), &self.metrics);
            }
            let has_data = view.record().is_some() && can_be_read && missed.is_empty();
            let caller = has_data.then(|| self.awaited_caller(&view)).flatten();
            let awaits_calls = caller.is_some();
            self.replicas.local.vnodes.standing.lock().awaited_caller = caller;
            self.cluster.set_ready(has_data && !awaits_calls);
            if left == 0 {
                tokio::select! {
                    biased;
                    changed = views.changed() => if changed.is_err() { return },
                    () = self.declined.due(&self.replicas.local) => Box::pin(self.fetch_declined(&view)).await,
                    () = tokio::time::sleep(RETRY), if awaits_calls => {}
                    () = tokio::time::sleep(ANSWER), if !self.resumed.is_checked() => {}
                }
                (self.window, self.warmed) = (PageWindow::new().into(), BTreeSet::new());
            } else if !self.step(&view, open, behind, &missed).await {
                tokio::time::sleep(RETRY).await;
            }
        }
    }

    fn awaited_caller(&mut self, view: &ClusterView) -> Option<NodeId> {
        let peers = &self.replicas.peers;
        let callers = LazyCell::new(|| peers.callers());
        // A silent member may run behind a link that is broken both ways.
        let may_call = |member: &NodeId| !callers.contains(member) && !peers.is_refused(member);
        self.dial_back.awaited(view, may_call, self.began.elapsed())
    }

    /// Works on the vnodes that do not wait for room. Returns whether any came further.
    async fn step(
        &mut self,
        view: &ClusterView,
        mut open: Vec<Vnode>,
        mut behind: Vec<Vnode>,
        missed: &[Vnode],
    ) -> bool {
        open.retain(|vnode| !self.stalled.is_paused(*vnode));
        behind.retain(|vnode| !self.stalled.is_paused(*vnode));
        let returned = !missed.is_empty() && self.catch_up_after_return(view, missed).await;
        let rebuilt = !open.is_empty() && self.advance(view, &open).await;
        let caught_up = !behind.is_empty() && self.catch_up(view, &behind).await;
        returned || rebuilt || caught_up
    }

    fn open_vnodes(&self, view: &ClusterView) -> Vec<Vnode> {
        let vnodes = &self.replicas.local.vnodes;
        view.held_vnodes().into_iter().filter(|vnode| vnodes.trust(*vnode) != Trust::Ready).collect()
    }

    /// Frees the memory of what others own now. Were it owned again, what is left of it would be out of date.
    async fn forget_disowned(&mut self) {
        for vnode in self.replicas.local.vnodes.take_disowned() {
            if !mutant::active("keep_what_others_forgot") {
                let Replicas { local, peers } = &self.replicas;
                while !peers.cores.in_background(async { local.store.clear_some(vnode) }).await {}
            }
            self.replicas.local.acceptor().forget_transaction(vnode);
            self.replicas.local.acceptor().discard_tail(vnode);
            self.pulled.remove(&vnode);
            self.hopeful.remove(&vnode);
            self.covered.remove(&vnode);
            self.resumed.forget(vnode);
        }
    }

    /// Asks every co-owner once, acts on what they say. Returns whether any vnode came further.
    async fn advance(&mut self, view: &ClusterView, open: &[Vnode]) -> bool {
        let (suspended, open): &(Vec<Vnode>, Vec<Vnode>) =
            &open.iter().partition(|vnode| self.replicas.local.vnodes.is_suspended(**vnode));
        if self.judge_suspended(view, suspended).await {
            return true;
        }
        let (my_generation, asked) = (self.cluster.me().generation, Instant::now());
        let newcomer = is_first_incarnation(view, my_generation);
        let answers = if newcomer { BTreeMap::new() } else { self.ask_all(view, open).await };
        self.inherit_promises(answers.values());
        let (mut jobs, mut firsts) = (Vec::new(), BTreeMap::new());
        let (mut advanced, mut begins) = (false, false);
        for vnode in open.iter().copied() {
            if newcomer {
                // It never held anything that could have been lost.
                self.adopt_watermarks(vnode, &[]);
                self.replicas.local.vnodes.raise(vnode, Trust::Ready);
                advanced = true;
                continue;
            }
            let pulled = self.pulled.get(&vnode).map(|it| &it.sources);
            let co_owners = next_step::without_outdated(co_owners(view, vnode, &answers, pulled));
            let hopeful = *self.hopeful.entry(vnode).or_insert_with(Instant::now);
            let is_orphaned = self.replicas.local.vnodes.is_orphaned(vnode);
            let is_hopeless = (is_orphaned || self.resumed.is_outdated(vnode))
                && co_owners.iter().all(|it| it.answer.is_some());
            let lost_patience = is_hopeless || hopeful.elapsed() > self.config.patience;
            let mut decision = decide(my_place(view, vnode), my_generation, &co_owners, lost_patience);
            let is_recovered = view.record().is_some_and(|it| self.replicas.local.ring.is_recovery(it));
            if self.covered.contains(&vnode) || is_recovered {
                decision = next_step::with_one_source(decision, &co_owners);
            }
            self.trust_writes(view, vnode, &decision, &co_owners);
            match decision {
                Decision::Wait { .. } => {}
                Decision::Found(generations) => {
                    if has_restarted(view, vnode, &generations) {
                        self.metrics.rebuild_lost_vnodes.inc();
                        self.journal.emptied += 1;
                    }
                    self.adopt_watermarks(vnode, &co_owners);
                    self.replicas.local.vnodes.found(vnode, generations);
                    advanced = true;
                }
                Decision::Pull(mut sources) => {
                    if !lost_patience {
                        // The wait begins anew at the next step, however long the copy takes.
                        self.hopeful.remove(&vnode);
                    }
                    next_step::spread(&mut sources, &mut firsts);
                    let sources = sources.into_iter().map(|it| Source::of(it, &co_owners)).collect();
                    begins |= !self.pulled.contains_key(&vnode);
                    let base = self.pulled.entry(vnode).or_default().base;
                    jobs.push(Job { vnode, base, sources });
                }
                Decision::Finished => {
                    sometimes("rebuild finished");
                    advanced |= self.finish(vnode, &co_owners);
                }
                // The loss of an orphaned vnode was accepted with the cut-off.
                Decision::Lost if self.config.on_loss == OnLoss::Reset || (is_orphaned && is_hopeless) => {
                    self.metrics.rebuild_lost_vnodes.inc();
                    self.journal.incomplete += 1;
                    // Anti-entropy will have it confirm what the missing owners have settled.
                    self.note_unheard_owner();
                    advanced |= self.finish(vnode, &co_owners);
                }
                Decision::Lost => {}
            }
        }
        if !jobs.is_empty() || !(advanced || answers.is_empty()) {
            self.awaited.measure(&self.replicas, open, begins).await;
        }
        let asking = asked.elapsed();
        self.warm_up(view, &jobs).await;
        let began = Instant::now();
        let copied = self.copy_some(view, jobs, asking).await;
        self.note_refused(view, &copied, began);
        for Copied { vnode, base, complete, .. } in copied {
            advanced |= !complete.is_empty();
            let pulled = self.pulled.entry(vnode).or_default();
            pulled.sources.extend(complete);
            pulled.base = base;
        }
        advanced
    }

    /// Runs as many of `jobs`, which ascend by vnode, as fit a step whose questions have taken the time `asking`. They spread over
    /// all cores.
    pub(crate) async fn copy_some(
        &mut self,
        view: &ClusterView,
        mut jobs: Vec<Job>,
        asking: Duration,
    ) -> Vec<Copied> {
        let until = Instant::now() + SLICE.max(asking * SLICE_PER_QUESTION);
        jobs.retain(|job| !job.sources.is_empty());
        let first = jobs.partition_point(|job| job.vnode < self.next);
        jobs.rotate_left(first);
        let order = Vec::from_iter(jobs.iter().map(|job| job.vnode));
        let each = jobs.into_iter().take_while(|_| Instant::now() < until).enumerate().map(|(core, job)| {
            self.replicas.peers.cores.in_background_of(core, "rebuild", self.copy(job, change_of(view)))
        });
        let copied: Vec<_> = stream::iter(each).buffer_unordered(limits::REBUILD_VNODES).collect().await;
        self.next = order.get(copied.len()).copied().unwrap_or(Vnode(0));
        copied.into_iter().flatten().collect()
    }

    /// Has the vnodes wait that had no room in an attempt that `began` then.
    fn note_refused(&mut self, view: &ClusterView, copied: &[Copied], began: Instant) {
        let refused: Refused =
            copied.iter().filter(|it| it.refused > 0).map(|it| (it.vnode, it.refused)).collect();
        // The wait for room must not use up the timeout for sources.
        self.hopeful.retain(|vnode, _| !refused.contains_key(vnode));
        self.stalled.note(&self.replicas.local, view, refused, began);
    }

    /// Takes writes of a vnode from the moment on at which enough co-owners know of this incarnation.
    fn trust_writes(&self, view: &ClusterView, vnode: Vnode, decision: &Decision, co_owners: &[CoOwner]) {
        let states = &self.replicas.local.vnodes;
        if decision.trusts_writes(view.owners(vnode).len()) && states.trust(vnode) == Trust::Starting {
            self.adopt_watermarks(vnode, co_owners);
            states.raise(vnode, Trust::Rebuilding);
        }
    }

    fn note_unheard_owner(&self) {
        self.replicas.local.store.note_gap();
        self.replicas.local.vnodes.misses.note_unheard_owner();
    }

    fn finish(&mut self, vnode: Vnode, co_owners: &[CoOwner]) -> bool {
        self.adopt_watermarks(vnode, co_owners);
        let has_gaps = self.pulled.remove(&vnode).is_none_or(|pulled| pulled.base != Base::Whole);
        if has_gaps && co_owners.iter().any(|co_owner| !co_owner.pulled) {
            // That owner may hold what the sources have evicted.
            self.note_unheard_owner();
        }
        self.replicas.local.vnodes.raise(vnode, Trust::Ready);
        self.hopeful.remove(&vnode);
        self.metrics.rebuild_vnodes.inc();
        true
    }

    /// Some co-owner has made each promise that this node may have helped to a quorum before it started.
    fn inherit_promises<'a>(&self, answers: impl Iterator<Item = &'a (Vec<Vnode>, RebuildStates)>) {
        for (vnode, state) in answers.flat_map(|(vnodes, answer)| vnodes.iter().zip(&answer.states)) {
            if let Some(promised) = state.promised {
                self.replicas.local.acceptor().inherit_promise(*vnode, promised);
            }
        }
    }

    /// Seals the vnode even before its first pass of anti-entropy: the store keeps eviction records only of sealed vnodes.
    fn adopt_watermarks(&self, vnode: Vnode, co_owners: &[CoOwner]) {
        let (sealed, settled) = next_step::agreed(co_owners);
        self.replicas.local.repair_target().adopt_watermarks(vnode, sealed.or(Some(Tag::FIRST)), settled);
        for (_, state) in co_owners.iter().filter_map(|co_owner| co_owner.answer.as_ref()) {
            self.replicas.local.store.adopt_region_marks(vnode, state.regions.as_ref(), state.settled);
        }
    }

    /// One question to each co-owner about all vnodes it shares with this node. Some may be silent, and clients do not wait for
    /// them: writes are taken as soon as enough others have answered.
    pub(crate) async fn ask_all(
        &self,
        view: &ClusterView,
        open: &[Vnode],
    ) -> BTreeMap<NodeId, (Vec<Vnode>, RebuildStates)> {
        let mut shared: BTreeMap<NodeId, Vec<Vnode>> = BTreeMap::new();
        for vnode in open {
            for owner in view.co_owners(*vnode) {
                shared.entry(view.member(owner).node_id.clone()).or_default().push(*vnode);
            }
        }
        let me = self.cluster.me();
        let (outcomes, mut heard) = mpsc::channel(shared.len().max(1));
        let ask = |node: &NodeId, vnodes: &[Vnode]| {
            let op = ReplicaOp::RebuildBegin {
                node: me.node_id.clone(),
                generation: me.generation,
                vnodes: vnodes.to_vec(),
            };
            let (from, outcomes) = (node.clone(), outcomes.clone());
            self.submit(node, op, Done::new(move |outcome| drop(outcomes.try_send((from, outcome)))));
        };
        shared.iter().for_each(|(node, vnodes)| ask(node, vnodes));
        let (mut unheard, mut told) = (shared.len(), BTreeSet::new());
        let mut answers = BTreeMap::new();
        while unheard > 0
            && let Some((from, outcome)) = heard.recv().await
        {
            unheard -= 1;
            let Ok(ReplicaAnswer::RebuildStates(states)) = outcome else { continue };
            let vnodes = shared.get(&from).filter(|vnodes| vnodes.len() == states.states.len());
            let (Some(vnodes), Some(record)) = (vnodes, view.record()) else { continue };
            self.cluster.observe_generation(&from, states.generation);
            let is_outdated =
                |it: &MemberView| it.node_id == from && (it.left_behind || states.generation < it.generation);
            if self.cluster.view().members().iter().any(is_outdated) {
                // It has yet to hear that it was left behind, and may hold values whose tombstones are gone.
                continue;
            }
            if states.number > record.number() {
                // Its answer is about a ring this node does not know yet; gossip brings the record.
                continue;
            }
            if record.handover().is_some_and(|handover| states.number.0 < handover.began) {
                // It may still acknowledge writes of which new owners are told nothing: it is told of them, and asked again.
                if told.insert(from.clone()) {
                    let op = ReplicaOp::RingLearn(Box::new((**record).clone()));
                    self.submit(&from, op, Done::new(|_| ()));
                    ask(&from, vnodes);
                    unheard += 1;
                }
                continue;
            }
            answers.insert(from, (vnodes.clone(), states));
            for vnode in vnodes.iter().copied() {
                let co_owners =
                    co_owners(view, vnode, &answers, self.pulled.get(&vnode).map(|it| &it.sources));
                let decision = decide(my_place(view, vnode), me.generation, &co_owners, false);
                self.trust_writes(view, vnode, &decision, &co_owners);
            }
        }
        answers
    }

    fn submit(&self, node: &NodeId, op: ReplicaOp, done: Done) {
        let request = ReplicaRequest { stamp: None, op, deadline: Instant::now() + ANSWER, done };
        self.replicas.peers.submit(node, request);
    }
}

/// Whether this is the very start of the node that the founders of the cluster agreed on: it has never held, and so never
/// acknowledged, anything. A first member that was absent then has the floor 0, which is nobody's generation.
fn is_first_incarnation(view: &ClusterView, my_generation: u64) -> bool {
    view.record().zip(view.my_index()).is_some_and(|(record, index)| {
        record.epoch() == 1 && record.members()[usize::from(index)].generation_floor == my_generation
    })
}

/// Whether an owner of `vnode` has had an earlier memory than that of these generations.
fn has_restarted(view: &ClusterView, vnode: Vnode, generations: &[u64]) -> bool {
    let floor =
        |owner: &u16| view.record().map_or(0, |it| it.members()[usize::from(*owner)].generation_floor);
    view.owners(vnode).iter().map(floor).zip(generations).any(|(floor, now)| floor != 0 && floor != *now)
}

/// The epoch in which the present change of members began; 0 if there is none.
pub(crate) fn change_of(view: &ClusterView) -> u64 {
    view.record().and_then(|record| record.handover()).map_or(0, |handover| handover.began)
}

/// This node's place among those who are read; `None` while it is still to become an owner.
fn my_place(view: &ClusterView, vnode: Vnode) -> Option<usize> {
    view.owners(vnode).iter().position(|owner| Some(*owner) == view.my_index())
}

/// What is known in this step of the other owners of a vnode, in preference-list order for one of them.
pub(crate) fn co_owners(
    view: &ClusterView,
    vnode: Vnode,
    answers: &BTreeMap<NodeId, (Vec<Vnode>, RebuildStates)>,
    pulled: Option<&BTreeSet<NodeId>>,
) -> Vec<CoOwner> {
    let mut others: Vec<u16> = view.co_owners(vnode).collect();
    if my_place(view, vnode).is_none() {
        // A new owner asks those first that go, with what only they may hold.
        others.sort_by_key(|owner| view.owner_sets(vnode).all(|set| set.contains(owner)));
    }
    let known = others.into_iter().map(|owner| {
        let node = &view.member(owner).node_id;
        let answer = answers.get(node).and_then(|(vnodes, states)| {
            let place = vnodes.binary_search(&vnode).ok()?;
            Some((states.generation, states.states.get(place).cloned()?))
        });
        CoOwner { node: node.clone(), answer, pulled: pulled.is_some_and(|pulled| pulled.contains(node)) }
    });
    known.collect()
}

/// What a co-owner said of one vnode: its generation, and how it stands.
pub type Answer = (u64, RebuildState);
