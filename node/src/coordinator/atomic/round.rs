//! Drives one round of edits over the owners of a vnode: prepare, run the operations, accept.

use super::{
    evidence::{Evidence, UNKNOWN},
    leader::Leader,
    proposal::{Circumstances, Operation, Proposal, propose},
    room::Room,
};
use crate::{
    coordinator::{plan::Plan, quorum::Goal, regions::writer},
    limits, mutant,
    replica::{Done, Outcomes, ReplicaRequest, ReplicaResult, Replicas, accept_bytes},
};
use shoal_membership::{
    ClusterView,
    hooks::{crash_point, sometimes},
};
use shoal_proto::types::{
    Accept, Consistency, Decision, EditBallot, Key, Owners, Patch, Prepare, Refusal, ReplicaAnswer,
    ReplicaOp, Setback,
};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, timeout};

/// A phase that has its quorum waits for further owners for one part in so many of the round's time.
const COURTESY: u32 = 8;

/// One round at its leader.
pub(super) struct Round<'a> {
    leader: &'a Arc<Leader>,
    view: Arc<ClusterView>,
    plan: Plan,
    goal: Goal,
    me: u16,
    /// The owners that forwarded operations. Both phases wait for them, so that their clients read their own writes at ONE.
    /// They wait for lagging owners, too.
    origins: Owners,
    deadline: Instant,
    /// An owner may hold edits of this round.
    pub(super) has_edited: bool,
}

/// The owners that one phase waits for.
struct Phase {
    outcomes: Outcomes,
    awaited: Owners,
    /// Until when it waits for more than a quorum.
    courtesy: Instant,
    /// What it fails with if too few owners agree.
    setback: Setback,
}

impl<'a> Round<'a> {
    /// A round on the vnode of `key`; `None` unless this node owns that.
    pub(super) fn new(
        leader: &'a Arc<Leader>,
        view: Arc<ClusterView>,
        key: &Key,
        mut origins: Owners,
        deadline: Instant,
    ) -> Option<Self> {
        let plan = Plan::new(&view, key, Consistency::Quorum).ok()?;
        let me = view.my_index().filter(|me| plan.owners.contains(me))?;
        origins.extend(leader.lagging.lock().remove(&plan.vnode).unwrap_or_default());
        Some(Self { leader, goal: plan.write_goal(), view, plan, me, origins, deadline, has_edited: false })
    }

    /// Decides the first of `operations`, and those that fit the round with it. `keys` are all of theirs, ascending.
    pub(super) async fn run(
        &mut self,
        keys: Vec<Key>,
        operations: Vec<Operation>,
    ) -> Result<Vec<Decision>, Setback> {
        let evidence = self.prepare(keys, &operations).await?;
        // Both are read after the promises: these may have opened a link, or have missed a tombstone that was just dropped.
        let Replicas { local, peers } = &self.leader.replicas;
        let has_older_owner =
            self.others().any(|owner| peers.lacks_large_receipts(&self.view.member(owner).node_id));
        let dropped = local.newest_dropped(&self.view, self.plan.vnode, &evidence.keys);
        let (vnode, ballot) = (self.plan.vnode, evidence.ballot);
        let is_slow = operations.iter().any(|operation| operation.program.is_slow());
        let (view, now) = (self.view.clone(), local.now());
        let flush_of = move |key: &Key| view.record()?.settings().flush_of(key.as_bytes());
        let raises_events = !self.leader.bus.events().is_empty();
        let databases = local.cluster.databases();
        let room = Room::new(local, self.leader.quotas.get());
        let work = move |time_limit| {
            let circumstances =
                Circumstances { now, time_limit, raises_events, databases, room, has_older_owner, dropped };
            propose(&evidence, &operations, circumstances, flush_of)
        };
        let proposal = self.leader.compute(is_slow, self.left(), work).await;
        let Proposal { bases, edits, patches, receipts, horizon, decisions, effects } =
            proposal.ok_or(Setback::Unavailable)?;
        if !bases.is_empty() {
            sometimes("base of an edit spread");
            let bases = Arc::new(Accept {
                vnode,
                ballot,
                entries: bases,
                patches: Vec::new(),
                receipts: Vec::new(),
                horizon: None,
            });
            self.accept_here(&bases).map_err(|refusal| self.learn(refusal))?;
            self.accept_elsewhere(&bases, Vec::new()).await?;
        }
        if !edits.is_empty() || !receipts.is_empty() {
            let edits =
                Arc::new(Accept { vnode, ballot, entries: edits, patches: Vec::new(), receipts, horizon });
            let accepted = self.accept_here(&edits);
            self.has_edited = match &accepted {
                Err(Refusal::Outbid(_)) => false,
                Err(Refusal::Full) => edits.entries.len() > 1,
                _ => true,
            };
            accepted.map_err(|refusal| self.learn(refusal))?;
            self.accept_elsewhere(&edits, patches).await?;
            if let Some(regions) = self.leader.regions.get() {
                edits.entries.iter().for_each(|(key, entry)| regions.copy(key, entry));
            }
            crash_point("decided, not answered", self.view.me().as_str()).await;
        }
        self.leader.bus.publish_effects(&effects);
        Ok(decisions)
    }

    /// A ballot above all that this node knows of, and not older than any of the operations.
    fn ballot(&self, operations: &[Operation]) -> Option<EditBallot> {
        let local = &self.leader.replicas.local;
        // A tick by the wall clock would take this node's tags along, and then those of all others.
        if !local.time.is_trusted() && !mutant::active("untrusted_ballots") {
            return None;
        }
        let promised = local.ballot_to_beat(self.plan.vnode);
        promised.iter().for_each(|promised| local.clock.observe(promised.tag));
        let now = operations.iter().map(|operation| operation.number.issued).fold(local.now(), Ord::max);
        let tag = local.clock.tick(now, writer(&self.view, self.me, self.leader.regions.get())?)?;
        Some(EditBallot { tag, floor: promised.and_then(|promised| promised.floor) })
    }

    /// Gets this owner's promise. Returns it with the question for the others, which need not send what this owner holds.
    fn prepare_here(&self, keys: Vec<Key>, operations: &[Operation]) -> Result<(Evidence, Prepare), Setback> {
        let ballot = self.ballot(operations).ok_or(Setback::Unavailable)?;
        let numbers = operations.iter().map(|operation| operation.number);
        let mut prepare = Prepare {
            vnode: self.plan.vnode,
            ballot,
            keys: keys.iter().map(|key| (key.clone(), None)).collect(),
            operations: numbers.clone().map(|number| number.id).collect(),
            issued: numbers.map(|number| number.issued).min().unwrap_or_default(),
        };
        prepare.operations.sort_unstable();
        let own = self.leader.replicas.local.prepare(Some(&self.plan.stamp), &prepare);
        let own = own.map_err(|refusal| self.learn(refusal))?;
        for ((_, known), copy) in prepare.keys.iter_mut().zip(&own.copies) {
            *known = copy.as_ref().filter(|copy| !copy.is_evicted).map(|copy| copy.version);
        }
        let regions = self.leader.regions.get();
        let with_writer = |owner: &u16| Some((*owner, writer(&self.view, *owner, regions)?));
        let writers = self.goal.targets.iter().filter_map(with_writer).collect();
        let (goal, promises) = (self.goal.clone(), vec![(self.me, own)]);
        Ok((Evidence { ballot, keys, goal, promises, writers, has_regions: regions.is_some() }, prepare))
    }

    /// Asks as few owners as a quorum needs, and more when one is slow or the fate of an operation is in doubt.
    async fn prepare(&self, keys: Vec<Key>, operations: &[Operation]) -> Result<Evidence, Setback> {
        let (mut evidence, prepare) = self.prepare_here(keys, operations)?;
        let (prepare, mut phase) = (Arc::new(prepare), self.phase());
        let mut unasked: Owners = self.others().collect();
        unasked.sort_by_key(|owner| !self.origins.contains(owner));
        // A repeat may come from a silent leader, which is the first owner that this one would ask.
        let mut is_slow = operations.iter().any(|operation| operation.number.is_repeat);
        loop {
            let has_quorum = evidence.suffices(&[]) || mutant::active("edit_own_copy");
            let is_in_doubt =
                has_quorum && operations.iter().any(|operation| is_in_doubt(&evidence, operation));
            while let Some(owner) = unasked.first().copied()
                && (is_slow
                    || is_in_doubt
                    || self.origins.contains(&owner)
                    || !evidence.suffices(&phase.awaited))
            {
                unasked.remove(0);
                phase.awaited.push(owner);
                self.send(owner, ReplicaOp::Prepare(prepare.clone()), Done::new(phase.outcomes.of(owner)));
            }
            if has_quorum && !phase.waits_for(|owner| is_in_doubt || self.origins.contains(owner)) {
                return Ok(evidence);
            }
            if !has_quorum && (!evidence.suffices(&phase.awaited) || phase.is_lost() || self.left().is_zero())
            {
                return Err(phase.setback);
            }
            match self.next(&mut phase, self.leader.patience).await {
                Some((owner, Some(ReplicaAnswer::Promise(promise))))
                    if promise.copies.len() == evidence.keys.len() =>
                {
                    evidence.promises.push((owner, promise));
                }
                Some(_) => {}
                None => is_slow = true,
            }
        }
    }

    fn accept_here(&self, accept: &Accept) -> Result<(), Refusal> {
        let accepted = self.leader.replicas.local.accept(Some(&self.plan.stamp), accept);
        // This node's own round is invalid only if an entry is larger than its memory.
        accepted
            .map_err(|refusal| if matches!(refusal, Refusal::Invalid(_)) { Refusal::Full } else { refusal })
    }

    /// Sends `accept` to all other owners, and waits for a quorum. `patches` stand for some of its edits until an owner refuses them.
    async fn accept_elsewhere(&self, accept: &Arc<Accept>, patches: Vec<Patch>) -> Result<(), Setback> {
        let offer = |phase: &mut Phase, owner, message: &Arc<Accept>| {
            phase.awaited.push(owner);
            let done = self.hinting(owner, accept.clone(), phase.outcomes.of(owner));
            self.send(owner, ReplicaOp::Accept(message.clone()), done);
        };
        let (mut phase, patched) = (self.phase(), patched(accept, patches));
        self.others().for_each(|owner| offer(&mut phase, owner, &patched));
        // On the bulk stream it would be overtaken by whatever tells other clients of it.
        let is_large = accept_bytes(&patched) > limits::BULK_BYTES;
        let is_wanted = |owner: &u16| {
            self.origins.contains(owner) || (is_large && self.leader.replicas.lives(&self.view, *owner))
        };
        let mut accepted = Owners::from_slice(&[self.me]);
        loop {
            let has_quorum =
                self.goal.is_met(|owner| accepted.contains(&owner)) || mutant::active("decide_alone");
            if has_quorum && !phase.waits_for(is_wanted) {
                return Ok(());
            }
            let is_possible =
                self.goal.is_met(|owner| accepted.contains(&owner) || phase.awaited.contains(&owner));
            if !has_quorum && (!is_possible || self.left().is_zero()) {
                return Err(phase.setback);
            }
            match self.next(&mut phase, self.leader.patience).await {
                Some((owner, Some(ReplicaAnswer::Accepted))) => accepted.push(owner),
                Some((owner, Some(ReplicaAnswer::Refused(Refusal::LacksBase)))) => {
                    offer(&mut phase, owner, accept)
                }
                None if !has_quorum && phase.is_lost() => return Err(phase.setback),
                _ => {}
            }
        }
    }

    /// Leaves hints if `owner` is out of reach or lags, so that its reads at ONE catch up before anti-entropy does.
    fn hinting(
        &self,
        owner: u16,
        accept: Arc<Accept>,
        tell: impl FnOnce(ReplicaResult) + Send + 'static,
    ) -> Done {
        let (leader, view) = (self.leader.clone(), self.view.clone());
        Done::new(move |outcome| {
            let lags = matches!(outcome, Ok(ReplicaAnswer::Refused(Refusal::LacksBase)));
            if lags {
                leader.lagging.lock().entry(accept.vnode).or_default().insert(owner);
            }
            // A large edit travels on the stream for bulk, where the leader's next round overtakes it.
            let is_overtaken = matches!(&outcome, Ok(ReplicaAnswer::Refused(Refusal::Outbid(promised)))
                if promised.tag.writer() == accept.ballot.tag.writer());
            if lags
                || is_overtaken
                || matches!(
                    outcome,
                    Err(_) | Ok(ReplicaAnswer::Refused(Refusal::Late | Refusal::Behind { .. }))
                )
            {
                for (key, entry) in &accept.entries {
                    leader.hints.store(&view.member(owner).node_id, key, entry);
                }
            }
            tell(outcome);
        })
    }

    /// The next owner that is heard within `patience`, with its answer unless it failed.
    async fn next(&self, phase: &mut Phase, patience: Duration) -> Option<(u16, Option<ReplicaAnswer>)> {
        let (owner, outcome) = timeout(patience.min(self.left()), phase.outcomes.next()).await.ok()?;
        phase.awaited.retain(|other| *other != owner);
        if let Ok(ReplicaAnswer::Refused(refusal)) = &outcome {
            match self.learn(refusal.clone()) {
                Setback::Unavailable => {}
                setback => phase.setback = setback,
            }
        }
        Some((owner, outcome.ok()))
    }

    /// Learns what a refusal tells, so that the next round is not refused for the same reason.
    fn learn(&self, refusal: Refusal) -> Setback {
        let local = &self.leader.replicas.local;
        match refusal {
            Refusal::Outbid(promised) => {
                sometimes("ballot of edits outbid");
                self.leader.metrics.atomic_outbid.inc();
                local.learn_promise(self.plan.vnode, promised);
            }
            Refusal::StaleStamp { .. } => local.learn(&self.view, self.plan.vnode, refusal),
            Refusal::Behind { .. } | Refusal::Sealed { .. } => {}
            Refusal::Full => return Setback::Full,
            _ => return Setback::Unavailable,
        }
        Setback::Interrupted
    }

    fn send(&self, owner: u16, op: ReplicaOp, done: Done) {
        let request =
            ReplicaRequest { stamp: Some(self.plan.stamp.clone()), op, deadline: self.deadline, done };
        self.leader.replicas.submit(&self.view, owner, request);
    }

    fn others(&self) -> impl Iterator<Item = u16> {
        self.goal.targets.iter().copied().filter(|owner| *owner != self.me)
    }

    fn phase(&self) -> Phase {
        let courtesy = Instant::now() + self.left() / COURTESY;
        Phase {
            outcomes: Outcomes::default(),
            awaited: Owners::new(),
            courtesy,
            setback: Setback::Unavailable,
        }
    }

    fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

impl Phase {
    /// Whether it waits for one of these owners although it has a quorum.
    fn waits_for(&self, is_wanted: impl Fn(&u16) -> bool) -> bool {
        self.awaited.iter().any(is_wanted) && Instant::now() < self.courtesy
    }

    /// Whether another round is a better bet than the owners that are still silent.
    fn is_lost(&self) -> bool {
        self.setback == Setback::Interrupted
    }
}

/// Whether more promises might tell what became of an earlier attempt.
fn is_in_doubt(evidence: &Evidence, Operation { program, number }: &Operation) -> bool {
    number.is_repeat && evidence.fate(program, *number) == Some(UNKNOWN)
}

/// `whole` with `patches` in the place of their edits.
fn patched(whole: &Arc<Accept>, patches: Vec<Patch>) -> Arc<Accept> {
    if patches.is_empty() {
        return whole.clone();
    }
    sometimes("edit sent as a patch");
    let others = whole.entries.iter().filter(|(key, _)| patches.iter().all(|patch| patch.key != *key));
    Arc::new(Accept {
        entries: others.cloned().collect(),
        patches,
        receipts: whole.receipts.clone(),
        ..**whole
    })
}
