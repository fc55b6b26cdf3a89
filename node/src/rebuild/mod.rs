//! Fills the memory of a restarted node from its co-owners, and that of a new owner from those before it. `decide`
//! decides, this drives. `catch_up` serves owners that stay among fewer, `awaited` keeps room, `stalled` waits
//! for it, and `journal` logs.

mod awaited;
mod catch_up;
mod decide;
mod journal;
mod stalled;
mod suspended;
mod warm_up;

pub use decide::{CoOwner, Decision, decide};

use crate::{
    config::OnLoss,
    limits,
    metrics::Metrics,
    mutant,
    replica::{Done, Pace, ReplicaRequest, Replicas, Trust},
};
use awaited::Awaited;
use catch_up::CatchUp;
use futures::{StreamExt as _, future::join_all, stream};
use journal::Journal;
use shoal_membership::{Cluster, ClusterView, hooks::sometimes, view::MemberView};
use shoal_proto::types::{
    EditBallot, Fence, Listed, Listing, NodeId, Prepare, PullCursor, RebuildPage, RebuildState,
    RebuildStates, ReplicaAnswer, ReplicaOp, Tag, UnixMillis, Vnode,
};
use stalled::{Refused, Stalled};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{OnceCell, mpsc},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

/// How often a rebuild that cannot go on looks again.
const ROUND: Duration = Duration::from_millis(100);
/// How often one page is asked for again.
const PAGE_RETRIES: u32 = 2;
/// How long co-owners have to answer one question.
const ANSWER: Duration = Duration::from_secs(2);

/// A vnode to be pulled, and up to where its source has confirmed it.
type Confirmed = (Vnode, Option<Tag>);
/// The vnodes to pull, by their source and its generation.
type Pulls = BTreeMap<(NodeId, u64), Vec<Confirmed>>;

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
    replicas: Replicas,
    metrics: Arc<Metrics>,
    config: RebuildConfig,
    /// Co-owners whose memory of a vnode has been taken over in full.
    pulled: BTreeMap<Vnode, BTreeSet<NodeId>>,
    /// When there last were enough co-owners that hold memory of a vnode; its beginning if there never were.
    hopeful: BTreeMap<Vnode, Instant>,
    /// The vnodes that any one co-owner can fill: see [`suspended`].
    covered: BTreeSet<Vnode>,
    catch_up: CatchUp,
    awaited: Awaited,
    stalled: Stalled,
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
            hopeful: BTreeMap::new(),
            covered: BTreeSet::new(),
            catch_up: CatchUp::default(),
            awaited: Awaited::default(),
            stalled: Stalled::new(),
            journal: Journal::default(),
        }
    }

    /// Works until every vnode this node owns is ready, and again whenever it comes to own more; until shutdown.
    pub async fn run(mut self, shutdown: CancellationToken) {
        let mut views = self.cluster.subscribe();
        // What it holds it must be able to judge the expiry of.
        tokio::select! {
            biased;
            () = shutdown.cancelled() => return,
            () = self.replicas.local.time.wait_trusted() => {}
        }
        loop {
            let view = views.borrow_and_update().clone();
            self.forget_disowned().await;
            let open = self.open_vnodes(&view);
            let can_be_read = view.my_vnodes().iter().all(|vnode| open.binary_search(vnode).is_err());
            let mut behind = self.catch_up.follow(&view);
            behind.retain(|vnode| open.binary_search(vnode).is_err());
            let is_wanted =
                |vnode: &Vnode| open.binary_search(vnode).is_ok() || behind.binary_search(vnode).is_ok();
            self.awaited.follow(&self.replicas.local, &open);
            self.stalled.follow(&self.replicas.local, &view, is_wanted);
            if !is_first_incarnation(&view, self.cluster.me().generation) {
                self.journal.write(open.len() + behind.len(), view.held_vnodes().len(), &self.metrics);
            }
            self.cluster.set_ready(view.record().is_some() && can_be_read);
            if open.is_empty() && behind.is_empty() {
                tokio::select! {
                    biased;
                    () = shutdown.cancelled() => return,
                    changed = views.changed() => if changed.is_err() { return },
                }
                continue;
            }
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                advanced = self.step(&view, open, behind) => if !advanced {
                    tokio::time::sleep(ROUND).await;
                },
            }
        }
    }

    /// Works on the vnodes that do not wait for room. Returns whether any came further.
    async fn step(&mut self, view: &ClusterView, mut open: Vec<Vnode>, mut behind: Vec<Vnode>) -> bool {
        open.retain(|vnode| !self.stalled.is_paused(*vnode));
        behind.retain(|vnode| !self.stalled.is_paused(*vnode));
        let rebuilt = !open.is_empty() && self.round(view, &open).await;
        let caught_up = !behind.is_empty() && self.catch_up(view, &behind).await;
        rebuilt || caught_up
    }

    fn open_vnodes(&self, view: &ClusterView) -> Vec<Vnode> {
        let vnodes = &self.replicas.local.vnodes;
        view.held_vnodes().into_iter().filter(|vnode| vnodes.trust(*vnode) != Trust::Ready).collect()
    }

    /// Frees the memory of what others own now. Were it owned again, what is left of it would be out of date.
    async fn forget_disowned(&mut self) {
        for vnode in self.replicas.local.vnodes.take_disowned() {
            if !mutant::active("keep_what_others_forgot") {
                self.replicas.local.store.clear_vnode(vnode);
            }
            self.replicas.local.forget_transaction(vnode);
            self.pulled.remove(&vnode);
            self.hopeful.remove(&vnode);
            self.covered.remove(&vnode);
            tokio::task::yield_now().await;
        }
    }

    /// Asks every co-owner once, acts on what they say. Returns whether any vnode came further.
    async fn round(&mut self, view: &ClusterView, open: &[Vnode]) -> bool {
        let (suspended, open): &(Vec<Vnode>, Vec<Vnode>) =
            &open.iter().partition(|vnode| self.replicas.local.vnodes.is_suspended(**vnode));
        if self.judge_suspended(view, suspended).await {
            return true;
        }
        let my_generation = self.cluster.me().generation;
        let newcomer = is_first_incarnation(view, my_generation);
        let answers = if newcomer { BTreeMap::new() } else { self.ask_all(view, open).await };
        self.inherit_promises(answers.values());
        let mut pulls = Pulls::new();
        let mut advanced = false;
        for vnode in open.iter().copied() {
            if newcomer {
                // It never held anything that could have been lost.
                self.adopt_watermarks(vnode, &[]);
                self.replicas.local.vnodes.raise(vnode, Trust::Ready);
                advanced = true;
                continue;
            }
            let co_owners = co_owners(view, vnode, &answers, self.pulled.get(&vnode));
            let hopeful = *self.hopeful.entry(vnode).or_insert_with(Instant::now);
            let lost_patience = hopeful.elapsed() > self.config.patience;
            let mut decision = decide(my_place(view, vnode), my_generation, &co_owners, lost_patience);
            if self.covered.contains(&vnode) {
                decision = decide::with_one_source(decision, &co_owners);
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
                Decision::Pull(sources) => {
                    if !lost_patience {
                        self.hopeful.insert(vnode, Instant::now());
                    }
                    for source in sources {
                        let confirmed = decide::confirmed(&co_owners, &source.0);
                        pulls.entry(source).or_default().push((vnode, confirmed));
                    }
                }
                Decision::Finished => {
                    sometimes("rebuild finished");
                    advanced |= self.finish(vnode, &co_owners);
                }
                Decision::Lost if self.config.on_loss == OnLoss::Reset => {
                    self.metrics.rebuild_lost_vnodes.inc();
                    self.journal.incomplete += 1;
                    advanced |= self.finish(vnode, &co_owners);
                }
                Decision::Lost => {}
            }
        }
        if !pulls.is_empty() || !(advanced || answers.is_empty()) {
            self.awaited.measure(&self.replicas, open, !pulls.is_empty()).await;
        }
        for (vnode, source) in self.pull_all(view, &pulls, true).await {
            self.pulled.entry(vnode).or_default().insert(source);
            advanced = true;
        }
        advanced
    }

    /// Takes over what the sources hold. Returns the vnodes that came to their end, each with its source.
    async fn pull_all(&mut self, view: &ClusterView, pulls: &Pulls, warms_up: bool) -> Vec<(Vnode, NodeId)> {
        let (began, warm) = (Instant::now(), OnceCell::new_with((!warms_up).then_some(())));
        let each: Vec<_> = pulls.keys().map(|source| self.pull(view, source, pulls, &warm)).collect();
        let pulled: Vec<_> = stream::iter(each).buffer_unordered(limits::REBUILD_SOURCES).collect().await;
        let mut refused = Refused::new();
        for (vnode, bytes) in pulled.iter().flat_map(|(_, refused)| refused) {
            // The sources hold mostly the same keys.
            let most = refused.entry(*vnode).or_default();
            *most = (*most).max(*bytes);
            // The wait for room must not use up the patience with sources.
            self.hopeful.remove(vnode);
        }
        self.stalled.note(&self.replicas.local, view, refused, began);
        pulled.into_iter().flat_map(|(complete, _)| complete).collect()
    }

    /// Takes writes of a vnode from the moment on at which enough co-owners know of this incarnation.
    fn trust_writes(&self, view: &ClusterView, vnode: Vnode, decision: &Decision, co_owners: &[CoOwner]) {
        let states = &self.replicas.local.vnodes;
        if decision.trusts_writes(view.owners(vnode).len()) && states.trust(vnode) == Trust::Starting {
            self.adopt_watermarks(vnode, co_owners);
            states.raise(vnode, Trust::Rebuilding);
        }
    }

    fn finish(&mut self, vnode: Vnode, co_owners: &[CoOwner]) -> bool {
        self.adopt_watermarks(vnode, co_owners);
        self.replicas.local.vnodes.raise(vnode, Trust::Ready);
        self.pulled.remove(&vnode);
        self.hopeful.remove(&vnode);
        self.metrics.rebuild_vnodes.inc();
        true
    }

    /// Some co-owner has made each promise that this node may have helped to a quorum before it started.
    fn inherit_promises<'a>(&self, answers: impl Iterator<Item = &'a (Vec<Vnode>, RebuildStates)>) {
        for (vnode, state) in answers.flat_map(|(vnodes, answer)| vnodes.iter().zip(&answer.states)) {
            if let Some(promised) = state.promised {
                self.replicas.local.inherit_promise(*vnode, promised);
            }
        }
    }

    /// Seals the vnode even before its first round of anti-entropy: the store keeps eviction records only of sealed vnodes.
    fn adopt_watermarks(&self, vnode: Vnode, co_owners: &[CoOwner]) {
        let (sealed, settled) = decide::agreed(co_owners);
        self.replicas.local.adopt_watermarks(vnode, sealed.or(Some(Tag::FIRST)), settled);
        for (_, state) in co_owners.iter().filter_map(|co_owner| co_owner.answer.as_ref()) {
            self.replicas.local.store.adopt_region_marks(vnode, state.regions.as_ref(), state.settled);
        }
    }

    /// One question to each co-owner about all vnodes it shares with this node. Some may be silent, and clients do not wait for
    /// them: writes are taken as soon as enough others have answered.
    async fn ask_all(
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
            self.submit(node, None, op, Done::new(move |outcome| drop(outcomes.try_send((from, outcome)))));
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
                    self.submit(&from, None, op, Done::new(|_| ()));
                    ask(&from, vnodes);
                    unheard += 1;
                }
                continue;
            }
            answers.insert(from, (vnodes.clone(), states));
            for vnode in vnodes.iter().copied() {
                let co_owners = co_owners(view, vnode, &answers, self.pulled.get(&vnode));
                let decision = decide(my_place(view, vnode), me.generation, &co_owners, false);
                self.trust_writes(view, vnode, &decision, &co_owners);
            }
        }
        answers
    }

    /// Takes over what one source of `pulls` holds. Returns the vnodes that came to their end, each with the source, and
    /// what had no room. As soon as there is more than one page, the node warms up from all sources, once.
    async fn pull(
        &self,
        view: &ClusterView,
        from: &(NodeId, u64),
        pulls: &Pulls,
        warm: &OnceCell<()>,
    ) -> (Vec<(Vnode, NodeId)>, Refused) {
        let ((source, generation), told) = (from, &pulls[from]);
        let (mut complete, mut refused) = (Vec::new(), Refused::new());
        let vnodes: Vec<Vnode> = told.iter().map(|(vnode, _)| *vnode).collect();
        let mut after = None;
        let mut failures = 0;
        let mut ended = 0;
        let mut pace = Pace::new();
        while ended < vnodes.len() {
            let Some(page) = self.pull_page(source, *generation, &vnodes, after, false).await else {
                failures += 1;
                if failures > PAGE_RETRIES {
                    break;
                }
                pace = Pace::new();
                continue;
            };
            if change_of(view) != 0 && change_of(view) != change_of(&self.cluster.view()) {
                // Anti-entropy goes on after a change, and may have dropped a tombstone that outranks an entry of this page.
                break;
            }
            after = page.next;
            self.metrics.rebuild_entries.inc_by(page.entries.len() as u64);
            self.awaited.count(&self.replicas.local, source, &page);
            self.take_over(page, &mut refused).await;
            // What lies before the cursor has been sent in full: it need not be sent again if the rest fails.
            let reached = after.map_or(vnodes.len(), |cursor| vnodes.partition_point(|v| *v < cursor.vnode));
            // After the entries: what was evicted since is among them.
            for told in told[ended..reached.max(ended)].chunks(limits::ROUND_IN_FLIGHT) {
                let pull_rest = async |(vnode, _): &Confirmed| {
                    (!refused.contains_key(vnode)).then_some(())?;
                    self.pull_eviction_records(source, *vnode).await?;
                    self.pull_transaction(source, *vnode).await
                };
                let pulled = join_all(told.iter().map(pull_rest)).await;
                for ((vnode, confirmed), _) in told.iter().zip(pulled).filter(|(_, pulled)| pulled.is_some())
                {
                    // Up to there it held everything, and so does this node now. It must know: owners that are not asked
                    // may have settled all that the asked ones had confirmed under the generation before.
                    self.replicas.local.adopt_confirmed(*vnode, *confirmed);
                    complete.push((*vnode, source.clone()));
                }
            }
            ended = reached.max(ended);
            pace.rest().await;
            if after.is_some() && !warm.initialized() {
                warm.get_or_init(|| self.warm_up(pulls)).await;
                pace = Pace::new();
            }
        }
        (complete, refused)
    }

    /// Takes over what `source` remembers to have evicted of a vnode. `None` if that did not come to its end.
    async fn pull_eviction_records(&self, source: &NodeId, vnode: Vnode) -> Option<()> {
        let stamp = self.cluster.view().stamp(vnode);
        let mut after = None;
        loop {
            let through = Tag::from_bits(u64::MAX)?;
            let limit = limits::ROUND_PAGE as u32;
            let listing = Listing { vnode, above: None, through, after, limit };
            let answer = self.ask(source, stamp.clone(), ReplicaOp::ListEvictionRecords(listing)).await?;
            let ReplicaAnswer::Listed { page, more } = answer else { return None };
            after = page.last().map(|listed| listed.hash);
            for Listed { hash, version, .. } in page {
                self.replicas.local.take_eviction_record(vnode, hash, version);
            }
            if !more || after.is_none() {
                return Some(());
            }
        }
    }

    /// Takes over what `source` knows of the last transaction of a vnode. This node may have helped to decide or to overtake it.
    async fn pull_transaction(&self, source: &NodeId, vnode: Vnode) -> Option<()> {
        let local = &self.replicas.local;
        if !local.has_promised(vnode) {
            return Some(());
        }
        let (ballot, issued) = (EditBallot { tag: Tag::FIRST, floor: None }, UnixMillis(0));
        let inquiry = Prepare { vnode, ballot, keys: Vec::new(), operations: Vec::new(), issued };
        let answer =
            self.ask(source, self.cluster.view().stamp(vnode), ReplicaOp::Prepare(inquiry.into())).await?;
        let ReplicaAnswer::Promise(told) = answer else { return None };
        local.inherit_transaction(vnode, Some(&told.into()));
        Some(())
    }

    async fn take_over(&self, page: RebuildPage, refused: &mut Refused) {
        let local = &self.replicas.local;
        local.store.await_flash().await;
        let (view, uses) = (self.cluster.view(), page.uses.into_iter().chain(std::iter::repeat(0)));
        for ((key, entry), uses) in page.entries.iter().zip(uses) {
            let Some(vnode) = view.vnode_of(key.as_bytes()) else { continue };
            if local.vnodes.trust(vnode) == Trust::Ready && !local.has_missed(vnode, key, entry) {
                continue;
            }
            local.take_over_uses(key, uses);
            if let Err(bytes) = local.try_take_over(key, entry) {
                *refused.entry(vnode).or_default() += bytes;
            }
        }
    }

    async fn pull_page(
        &self,
        source: &NodeId,
        source_generation: u64,
        vnodes: &[Vnode],
        after: Option<PullCursor>,
        popular: bool,
    ) -> Option<RebuildPage> {
        let me = self.cluster.me();
        let op = ReplicaOp::RebuildPull {
            node: me.node_id,
            generation: me.generation,
            vnodes: vnodes.to_vec(),
            after,
            max_bytes: limits::REBUILD_PAGE_BYTES,
            source_generation,
            popular,
        };
        match self.ask(source, None, op).await? {
            ReplicaAnswer::RebuildPage(page) => Some(page),
            _ => None,
        }
    }

    async fn ask(&self, source: &NodeId, stamp: Option<Fence>, op: ReplicaOp) -> Option<ReplicaAnswer> {
        let (outcomes, mut heard) = mpsc::channel(1);
        let done = Done::new(move |outcome| drop(outcomes.try_send(outcome)));
        self.submit(source, stamp, op, done);
        heard.recv().await?.ok()
    }

    fn submit(&self, node: &NodeId, stamp: Option<Fence>, op: ReplicaOp, done: Done) {
        let request = ReplicaRequest { stamp, op, deadline: Instant::now() + ANSWER, done };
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
fn change_of(view: &ClusterView) -> u64 {
    view.record().and_then(|record| record.handover()).map_or(0, |handover| handover.began)
}

/// This node's place among those who are read; `None` while it is still to become an owner.
fn my_place(view: &ClusterView, vnode: Vnode) -> Option<usize> {
    view.owners(vnode).iter().position(|owner| Some(*owner) == view.my_index())
}

/// What is known this round of the other owners of a vnode, in preference-list order for one of them.
fn co_owners(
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
