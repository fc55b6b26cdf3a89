//! Anti-entropy: in each *pass*, the owners of each vnode come to agree on everything up to some time, and settle it.
//!
//! ```text
//! seal: refuse older writes, tell what there is -> compare -> send whatever is missing -> confirm -> settle
//! ```
//!
//! [`decide`] says whose turn it is and what answers come to, [`mend`] what is missing where; this drives, and `bring` sends
//! what is missing. `answers` is the part of the other owners. `seal_holds` makes a pass wait for a flush.
//! `backpressure` and `write_limits` slow down the writers whose tombstones come faster than passes settle them.
//!
//! Any owner may drive a pass, and two at once do no harm: an owner takes part under one vector of
//! generations, and raises its watermarks only. Settling needs every owner. While one is away the others only compare
//! and mend, until the members agree to go on without what it holds.
//!
//! The watermarks have consequences:
//!
//! - **Reads.** Two answers do not count together if one owner holds a version that the other has settled and the first has not
//!   confirmed: the other may have forgotten what became of the key. Both are asked again.
//! - **Late writes.** A coordinator replaces its own refused tag by a larger one, but never a client's. The answer is
//!   `TAG_TOO_OLD` if every owner refused the write and none can have met it before; otherwise the write may have taken effect.
//! - **Changes of expiry.** An owner that has confirmed the value's time and knows nothing of the key takes the value for evicted
//!   or deleted: it keeps only an eviction record. If it had missed the value, the key has one copy less. An owner that holds
//!   something older never had the value, and stores it.
//! - **Expired values.** A tombstone may replace the value it ends at any time, or an owner with a slow clock could return the
//!   value after a read at QUORUM found it expired.
//!
//! A pass needs owners with the same fence, rebuilt, without flushed versions, and with the cluster's time. Others take over
//! from the first living owner when the vnode falls behind. The bound is the end of the last `settle_step` that is older than the
//! request timeout plus 1.5 s, when no request below it is under way. While tombstones fill up, it is the end of the last quarter
//! of a step, unless an owner runs protocol 5 or there are other regions. If that is not soon enough, `backpressure` slows writers down.
//!
//! - **Compare.** An owner whose `settled` is behind is told, and the vnode waits for the next pass. In a full cache, owners that have
//!   forgotten different eviction records still agree if they have seen the same versions (`node/store/src/digest.rs`).
//! - **Mend.** Owners list hashes and versions (`List`). The driver fetches what an owner lacks (`Fetch`) and writes it there
//!   unchanged. If all that knew a version have evicted it, or the owner has no room or has evicted its extra copy, it sends the eviction record (`Ghosts`). A
//!   spared key without room ends the pass instead, unless a quorum holds it and no owner is away. The owner then fetches it later.
//! - **Settle.** An owner that has adopted a newer generation since it confirmed does not settle.
//!
//! Released names call a pass a round: the message [`Round`], the limits `ROUND_*` that it uses, and the metrics `shoal_rounds_*`.

mod answers;
mod backpressure;
mod bring;
pub mod decide;
pub mod mend;
pub(crate) mod seal_holds;
pub(crate) mod write_limits;

use crate::{PageWindow, Replicas, Trust};
use bring::Bringing;
use decide::Comparison;
use futures::{StreamExt as _, future::join_all, stream};
use rand::{RngExt, rngs::StdRng};
use shoal_membership::{Cluster, ClusterView, LogGate, cluster_time, hooks::sometimes};
use shoal_node_base::{limits, metrics::Metrics, mutant, runtime_config::RuntimeConfig};
use shoal_peer::message::SumSeenVersions;
use shoal_proto::types::{Fence, ReplicaAnswer, ReplicaOp, Round, RoundAction, RoundState, Tag, Vnode};
use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How long after a request's deadline its writes may still arrive, clocks aside.
const MARGIN: Duration = Duration::from_secs(1);
/// How far what nodes take for the cluster's time may be apart.
const SKEW: Duration = cluster_time::DISAGREEMENT;
/// How often it is looked whether anything can be settled, as a part of the length of a bucket.
const LOOKS: u32 = 4;
/// The same while tombstones fill up.
const HURRIED_LOOKS: u32 = 20;
/// A hurried owner drives in place of the first one once it is so many looks behind.
const HURRIED_PATIENCE: u32 = 6;

/// The driver of the passes of one node.
pub struct AntiEntropy {
    cluster: Arc<Cluster>,
    replicas: Replicas,
    live: Arc<RuntimeConfig>,
    metrics: Arc<Metrics>,
    /// The length of a bucket of tags.
    bucket: Duration,
    rng: StdRng,
    /// That of the present turn.
    window: PageWindow,
    started: Instant,
    /// Up to where the living owners of a vnode have mended each other while it could not be settled.
    mended: BTreeMap<Vnode, Tag>,
    /// This node's generation at its last turn.
    generation: u64,
    complaints: LogGate,
    /// A pass that full owners have ended is tried again at every turn.
    shortages: parking_lot::Mutex<LogGate>,
}

/// The first name of [`AntiEntropy`].
#[deprecated(note = "it is called `AntiEntropy`")]
pub type Settle = AntiEntropy;

/// The owners of some vnodes, and what is believed of them.
struct Group {
    owners: Vec<u16>,
    stamp: Fence,
    vnodes: Vec<Vnode>,
    /// No owner that counts is missing.
    settles: bool,
    /// All owners can settle a part of a step.
    splits_steps: bool,
    /// Up to where their pass goes.
    bound: Tag,
}

impl AntiEntropy {
    /// A driver; [`AntiEntropy::run`] drives it.
    #[must_use]
    pub fn new(
        cluster: Arc<Cluster>,
        replicas: Replicas,
        live: Arc<RuntimeConfig>,
        metrics: Arc<Metrics>,
        bucket: Duration,
        rng: StdRng,
    ) -> Self {
        let (generation, complaints) = (cluster.me().generation, LogGate::new(limits::LOGGED_AGAIN));
        let shortages = LogGate::new(limits::LOGGED_AGAIN).into();
        let (started, mended) = (Instant::now(), BTreeMap::new());
        Self {
            cluster,
            replicas,
            live,
            metrics,
            bucket,
            rng,
            window: PageWindow::new(),
            started,
            mended,
            generation,
            complaints,
            shortages,
        }
    }

    /// Drives passes until shutdown.
    pub async fn run(mut self, shutdown: CancellationToken) {
        let (replicas, live, step) = (self.replicas.clone(), self.live.clone(), self.bucket);
        tokio::select! {
            biased;
            () = shutdown.cancelled() => {}
            never = backpressure::apply(&replicas, &live, step) => match never {},
            never = self.take_turns() => match never {},
        }
    }

    async fn take_turns(&mut self) -> Infallible {
        loop {
            let looks = if self.is_hurried() { HURRIED_LOOKS } else { LOOKS };
            // Not all nodes at the same moment.
            let pause = (self.bucket / looks).mul_f64(self.rng.random_range(0.75..1.25));
            tokio::time::sleep(pause).await;
            self.turn().await;
        }
    }

    fn is_hurried(&self) -> bool {
        self.replicas.local.store.guarded_pressure() >= limits::HURRY_AT_PRESSURE
    }

    /// A pass for every vnode whose turn it is.
    async fn turn(&mut self) {
        if !self.replicas.local.time.is_trusted() || mutant::active("no_rounds") {
            return;
        }
        let view = self.cluster.view();
        let now = self.replicas.local.now();
        let horizon = decide::horizon(now, self.live.request_timeout(), SKEW + MARGIN);
        let store = &self.replicas.local.store;
        let Some(bounds) = store.last_closed(horizon).zip(store.last_closed_part(horizon)) else { return };
        if store.is_crowded() && self.complaints.pass(Instant::now()).is_some() {
            let stats = store.stats();
            let bytes = stats.marker_bytes + stats.ghost_bytes;
            tracing::warn!(
                bytes,
                "tombstones take the memory of values: an owner is away, or writes come faster than the owners can agree on them"
            );
        }
        // The others may have left this node behind because only it can open links.
        let me = self.cluster.me();
        let has_returned =
            me.ready && std::mem::replace(&mut self.generation, me.generation) != me.generation;
        self.window = PageWindow::new();
        for group in self.due(&view, bounds, has_returned) {
            let bound = group.bound;
            for vnodes in group.vnodes.chunks(limits::ROUND_VNODES) {
                let agreed = self.mend(&view, &group, vnodes, bound).await.unwrap_or_default();
                if group.settles {
                    self.settle(&view, &group, &agreed, bound).await;
                } else {
                    self.mended.extend(agreed.into_iter().map(|vnode| (vnode, bound)));
                }
            }
        }
    }

    /// The vnodes whose turn it is, by those of their owners that can be asked. A pass goes to the end of a `step`, or of a `part` of one.
    fn due(&self, view: &Arc<ClusterView>, (step, part): (Tag, Tag), drives_all: bool) -> Vec<Group> {
        let (local, is_hurried) = (&self.replicas.local, self.is_hurried());
        let mut groups: BTreeMap<_, Vec<Vnode>> = BTreeMap::new();
        let splits_steps = Vec::from_iter((0..view.members().len() as u16).map(|member| {
            !local.store.has_regions() && knows_backpressure(&self.replicas, view, member) == Some(true)
        }));
        for vnode in view.my_vnodes() {
            // New owners would have to agree on what they are still being told.
            if view.is_changing(vnode) || local.vnodes.trust(vnode) != Trust::Ready {
                continue;
            }
            // What others have gone on without has no say until it has been begun anew.
            let counted = view.owners(vnode).iter().copied().filter(|owner| !view.member(*owner).left_behind);
            let (owners, away): (Vec<u16>, Vec<u16>) =
                counted.partition(|owner| self.replicas.can_ask(view, *owner));
            let splits_steps = owners.iter().all(|owner| splits_steps[usize::from(*owner)]);
            let settled = local.store.watermarks(vnode).settled;
            let may_settle =
                |through| away.is_empty() && local.repair_source().covers_left_behind(view, vnode, through);
            // The first pass without an owner costs that one its cold keys, so it is not hurried. The owner may only be restarting.
            let bound = if is_hurried && splits_steps && may_settle(settled) { part } else { step };
            let settles = may_settle(Some(bound));
            let place =
                owners.iter().position(|owner| Some(*owner) == view.my_index() || drives_all).unwrap_or(0);
            let reached = settled.max(self.mended.get(&vnode).copied().filter(|_| !settles));
            let behind = decide::behind(reached, bound, self.started.elapsed());
            let patience =
                if splits_steps { self.bucket / HURRIED_LOOKS * HURRIED_PATIENCE } else { self.bucket };
            let is_due =
                decide::is_due(place, behind, self.bucket) || (settles && is_hurried && behind > patience);
            if is_due && (settles || owners.len() > 1) {
                groups
                    .entry((view.owners(vnode), owners, settles, splits_steps, bound))
                    .or_default()
                    .push(vnode);
            }
        }
        let each = groups.into_iter().filter_map(|((_, owners, settles, splits_steps, bound), vnodes)| {
            let stamp = view.stamp(*vnodes.first()?)?;
            Some(Group { owners, stamp, vnodes, settles, splits_steps, bound })
        });
        each.collect()
    }

    /// Sends the owners of `group` what they lack up to `bound`. Returns the vnodes on which they agree then.
    async fn mend(
        &self,
        view: &ClusterView,
        group: &Group,
        vnodes: &[Vnode],
        bound: Tag,
    ) -> Option<Vec<Vnode>> {
        // A seal would refuse the hints that an owner brings when it returns.
        let action = if group.settles { RoundAction::Seal } else { RoundAction::Compare };
        let sealed = self.ask_all(view, group, action, bound, vnodes).await?;
        let (mut agreed, mut differing) = (Vec::new(), Vec::new());
        let mut lagging: BTreeMap<Tag, Vec<Vnode>> = BTreeMap::new();
        for (place, vnode) in vnodes.iter().enumerate() {
            let states: Vec<RoundState> = sealed.iter().map(|of_owner| of_owner[place]).collect();
            match decide::compare(&states) {
                Comparison::Same => agreed.push(*vnode),
                // An owner that was downgraded has rounded that watermark down, and can never reach it.
                Comparison::Lagging(settled)
                    if !group.splits_steps && self.replicas.local.store.splits_step(settled) =>
                {
                    differing.push((*vnode, Some(settled)));
                }
                Comparison::Lagging(settled) => lagging.entry(settled).or_default().push(*vnode),
                Comparison::Different => {
                    sometimes("round found owners to differ");
                    let above = states.first().and_then(|state| state.settled);
                    differing.push((*vnode, above));
                }
                Comparison::Incomplete => {}
            }
        }
        let alike =
            self.have_seen_the_same(view, group, differing.iter().map(|it| it.0).collect(), bound).await;
        agreed.extend(differing.extract_if(.., |(vnode, _)| alike.contains(vnode)).map(|it| it.0));
        self.metrics.rounds_differing.inc_by(differing.len() as u64);
        let mends = differing.into_iter().map(|(vnode, above)| async move {
            let bringing = Bringing { settle: self, view, group, vnode };
            let mended = match bringing.is_urgent() {
                true => bringing.mend(above, bound).await,
                false => self.replicas.peers.cores.in_background(bringing.mend(above, bound)).await,
            };
            mended.map(|()| vnode)
        });
        let mended: Vec<Option<Vnode>> = stream::iter(mends).buffered(limits::ROUND_MENDS).collect().await;
        agreed.extend(mended.into_iter().flatten());
        for (settled, vnodes) in lagging {
            // Compared next time. An owner that has gone on after a loss has not even confirmed so far.
            self.ask_all(view, group, RoundAction::Confirm, settled, &vnodes).await;
            self.ask_all(view, group, RoundAction::Settle, settled, &vnodes).await;
        }
        Some(agreed)
    }

    /// Those of the sealed `vnodes` in which all owners have seen the same versions up to `through`.
    async fn have_seen_the_same(
        &self,
        view: &ClusterView,
        group: &Group,
        vnodes: Vec<Vnode>,
        through: Tag,
    ) -> Vec<Vnode> {
        let has_all_owners = vnodes.first().is_some_and(|it| view.owners(*it).len() == group.owners.len());
        if !(has_all_owners && group.settles && self.replicas.local.cluster_evicts()) {
            return Vec::new();
        }
        let call = SumSeenVersions { vnodes: vnodes.clone(), through };
        let ask =
            |owner: &u16| self.replicas.ask(&view.member(*owner).node_id, call.clone(), limits::ROUND_ANSWER);
        let replies = join_all(Vec::from_iter(group.owners.iter().map(ask))).await;
        let sums = |place: usize| replies.iter().map(move |reply| *reply.as_ref().ok()?.get(place)?);
        let each = vnodes.into_iter().enumerate().filter(|(place, _)| decide::are_same(sums(*place)));
        each.map(|(_, vnode)| vnode).inspect(|_| sometimes("owners had seen the same versions")).collect()
    }

    async fn settle(&self, view: &ClusterView, group: &Group, agreed: &[Vnode], bound: Tag) {
        let confirmed = self.ask_all(view, group, RoundAction::Confirm, bound, agreed).await;
        let Some(confirmed) = confirmed.filter(|_| !agreed.is_empty()) else { return };
        let everyone = |place: &usize| confirmed.iter().all(|of_owner| of_owner[*place].took_part);
        let complete: Vec<Vnode> = (0..agreed.len()).filter(everyone).map(|place| agreed[place]).collect();
        self.ask_all(view, group, RoundAction::Settle, bound, &complete).await;
        self.metrics.rounds_settled.inc_by(complete.len() as u64);
        if !complete.is_empty() {
            sometimes("round settled");
        }
    }

    /// Asks all owners to take a step. `None` unless all answer, each for every vnode.
    async fn ask_all(
        &self,
        view: &ClusterView,
        group: &Group,
        action: RoundAction,
        through: Tag,
        vnodes: &[Vnode],
    ) -> Option<Vec<Vec<RoundState>>> {
        if vnodes.is_empty() {
            return Some(vec![Vec::new(); group.owners.len()]);
        }
        let op = ReplicaOp::Round(Round { action, through, vnodes: vnodes.to_vec() });
        let answers = self.ask(view, group, group.owners.iter().map(|owner| (*owner, op.clone()))).await;
        let states = answers.into_iter().map(|answer| match answer {
            Some(ReplicaAnswer::Round(states)) if states.len() == vnodes.len() => Some(states),
            _ => None,
        });
        states.collect()
    }

    /// Asks owners, all at once. Answers come in the order of the questions; `None` for those that did not come.
    async fn ask(
        &self,
        view: &ClusterView,
        group: &Group,
        questions: impl IntoIterator<Item = (u16, ReplicaOp)>,
    ) -> Vec<Option<ReplicaAnswer>> {
        let questions = questions.into_iter().collect();
        let deadline = Instant::now() + limits::ROUND_ANSWER;
        let until = deadline + shoal_peer::limits::LONGEST_COPY;
        let answers =
            self.replicas.ask_each_until(view, Some(&group.stamp), questions, (deadline, until)).await;
        answers.into_iter().map(|answer| answer?.ok()).collect()
    }
}

/// Whether `member` settles parts of a step and slows writers down. `None` if there is no link to it.
fn knows_backpressure(replicas: &Replicas, view: &Arc<ClusterView>, member: u16) -> Option<bool> {
    if view.my_index() == Some(member) {
        return Some(true);
    }
    replicas.peers.links_of(view).to(member).map(|links| links.of(Vnode(0)).knows_backpressure())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{NOW, TestReplica};
    use rand::SeedableRng as _;
    use shoal_membership::HybridClock;
    use shoal_proto::types::{Cause, Entry, Key, UnixMillis, WriterId};
    use shoal_store::Watermarks;

    #[tokio::test]
    async fn the_first_pass_without_an_owner_is_not_hurried() {
        let nodes = TestReplica::cluster(3, 3).await;
        let (replicas, local) = (nodes[0].replicas().clone(), &nodes[0].replicas().local);
        let tag = |millis| HybridClock::default().tick(UnixMillis(millis), WriterId::client(0)).unwrap();
        let (step, part) = (tag(NOW.0 - 2_500), tag(NOW.0 + 2_500));
        let (cluster, rng) = (local.cluster.clone(), StdRng::seed_from_u64(1));
        let bucket = Duration::from_secs(10);
        let passes = AntiEntropy::new(cluster, replicas, nodes[0].live(), Arc::default(), bucket, rng);
        local.store.set_max_bytes(4 << 20);
        for number in (0..20_000).take_while(|_| !passes.is_hurried()) {
            let (view, key) = (local.cluster.view(), Key::new(format!("{number}")).unwrap());
            let (vnode, tombstone) = (view.vnode_of(key.as_bytes()).unwrap(), Entry::tombstone(step));
            // Only an owner that has taken part in a pass keeps tombstones for the next.
            local.store.adopt(vnode, Watermarks { sealed: Some(Tag::FIRST), ..Watermarks::default() });
            local.write(&view, vnode, &key, tombstone, Cause::User, NOW).unwrap();
        }
        let due = || {
            let groups = passes.due(&local.cluster.view(), (step, part), true);
            let mut due = Vec::from_iter(groups.iter().map(|it| (it.bound, it.settles)));
            due.dedup();
            due
        };
        assert_eq!(due(), [(part, true)]);

        local.clock.tick(NOW, WriterId::client(0));
        local.ring.adopt(local.cluster.view().record().unwrap().leaving_behind(2, 1)).unwrap();
        assert_eq!(due(), [(step, false)]);
    }
}
