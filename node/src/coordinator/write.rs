//! Drives a write over the owners of its key until the verdict or the deadline.

use super::{
    Coordinator, CoordinatorError, RequestOptions,
    attempt::{Attempt, Ended},
    hints::Hints,
    order_patience,
    quorum::{Goal, GoalTracker, Verdict},
    read::too_late as missed,
    search::Search,
};
use crate::{
    mutant,
    replica::{Done, Outcomes, ReplicaRequest, ReplicaResult, Replicas},
};
use shoal_membership::{
    ClusterView,
    hooks::{buggify, crash_point, sometimes},
};
use shoal_proto::types::{
    Cause, Consistency, Entry, Fence, Key, Owners, Refusal, ReplicaAnswer, ReplicaOp, Version, Vnode,
    WriteAnswer,
};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, timeout};

/// After how long a write is sent again to new owners that take none yet.
const NEW_OWNERS_PAUSE: Duration = Duration::from_millis(20);

/// What became of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct WriteOutcome {
    pub asked: u8,
    pub answered: u8,
    /// A live value stood there before, on an owner that was counted.
    pub was_live: bool,
    /// The largest version that stood in the way.
    pub superseded_by: Option<Version>,
    /// An owner could not be reached before the verdict.
    pub hinted: bool,
}

impl WriteOutcome {
    #[inline]
    pub(super) fn count(&mut self, answer: WriteAnswer) {
        self.answered += 1;
        self.was_live |= answer.was_live;
        self.superseded_by = self.superseded_by.max(answer.superseded_by);
    }
}

impl Coordinator {
    /// Writes `entry` to every owner and waits for as many as `level` asks. The tag never changes, however often the
    /// write begins anew. `sent` says that owners may have met it before.
    pub(super) async fn write(
        &self,
        key: &Key,
        entry: &Entry,
        level: Consistency,
        deadline: Instant,
        mut sent: bool,
    ) -> Result<WriteOutcome, CoordinatorError> {
        self.budget.lock().earn();
        let _writing = self.hot.writing(std::iter::once(key));
        let mut search = Search::new(self, key, level, deadline);
        loop {
            let attempt = search.attempt()?;
            if attempt.view.flushes(key.as_bytes(), entry.rank().tag) {
                // Owners would take it for done and keep nothing.
                return Err(CoordinatorError::Flushed { maybe: sent });
            }
            let ended = match attempt.check_reach(sent) {
                Ok(()) => {
                    let repeated = std::mem::replace(&mut sent, true);
                    if mutant::active("leak_a_task") {
                        tokio::spawn(std::future::pending::<()>());
                    }
                    let mut goal = attempt.plan.write_goal();
                    if mutant::active("write_to_one") {
                        goal.quorums.iter_mut().for_each(|(_, required)| *required = 1);
                    }
                    attempt.spread(entry, Cause::User, &goal, repeated).await
                }
                Err(error) => Ended::Settled(Err(error)),
            };
            match ended {
                Ended::Settled(Ok(outcome)) if level == Consistency::EachQuorum => {
                    return Box::pin(self.write_regions(key, entry, deadline)).await.map(|()| outcome);
                }
                Ended::Settled(Ok(outcome)) => {
                    if let Some(keep) = self.copies_outlive(&attempt.view, key, level) {
                        tokio::time::sleep(keep.min(deadline.saturating_duration_since(Instant::now()) / 2))
                            .await;
                    }
                    return Ok(outcome);
                }
                ended => Box::pin(search.go_on(ended, "write restarted under newer generations")).await?,
            }
        }
    }
}

impl Attempt<'_> {
    /// Writes `entry` to the targets of `goal` and waits for as many as it needs. Whoever fails, now or after the verdict, is left a
    /// hint. `repeated` says that owners may have met it before.
    pub(super) async fn spread(
        &self,
        entry: &Entry,
        cause: Cause,
        goal: &Goal,
        repeated: bool,
    ) -> Ended<WriteOutcome> {
        let (plan, deadline, me) = (&self.plan, self.deadline, self.view.me().as_str());
        let (mut targets, required) = (&goal.targets[..], goal.required());
        if goal.quorums.len() == 1 && buggify("minimal quorum", me) {
            targets = &targets[..required];
        }
        let mut outcomes = Outcomes::default();
        for owner in targets.iter().copied() {
            self.write_to(owner, entry, cause, outcomes.of(owner));
        }
        let mut tracker = GoalTracker::new(goal);
        goal.targets[targets.len()..].iter().for_each(|left_out| tracker.fail(*left_out));
        let mut outcome = WriteOutcome { asked: targets.len() as u8, ..WriteOutcome::default() };
        let mut refused = None;
        let mut too_late = 0;
        // New owners take writes only once they have begun to take over, which is a matter of moments: they are asked again, lest
        // the write fails or waits for one that is silent.
        let mut starting = Vec::new();
        let mut unheard = Owners::from_slice(targets);
        loop {
            match tracker.verdict() {
                Verdict::Reached => {
                    if outcome.hinted {
                        crash_point("hinted, not acknowledged", me).await;
                    }
                    if cause == Cause::User
                        && entry.value().is_none()
                        && !outcome.was_live
                        && let Some(answer) = Box::pin(self.live_elsewhere(unheard, outcomes)).await
                    {
                        outcome.was_live = true;
                        outcome.superseded_by = outcome.superseded_by.max(answer.superseded_by);
                    }
                    return Ended::Settled(Ok(outcome));
                }
                Verdict::Unreachable => {
                    // Nobody took it, and nobody would.
                    let taken = outcome.answered > 0 || outcome.hinted;
                    let error = match refused {
                        _ if too_late > 0 => {
                            // Only what every owner has refused, and none has met before, can never take effect.
                            let maybe = repeated || too_late < goal.targets.len().max(plan.replicas());
                            CoordinatorError::TooLate { maybe }
                        }
                        Some(Refusal::Invalid(why)) if !taken => CoordinatorError::Invalid(why),
                        Some(Refusal::Full) => CoordinatorError::Full {
                            maybe: taken || repeated || !Box::pin(self.are_all_full(unheard, outcomes)).await,
                        },
                        _ => plan.unavailable(tracker.possible(), true),
                    };
                    return Ended::Settled(Err(error));
                }
                Verdict::Pending => {}
            }
            let heard = match outcomes.try_next() {
                Some(known) => Ok(known),
                None => {
                    let left = deadline.saturating_duration_since(Instant::now());
                    let patience = if starting.is_empty() { left } else { left.min(NEW_OWNERS_PAUSE) };
                    timeout(patience, outcomes.next()).await
                }
            };
            if heard.is_err() && !starting.is_empty() {
                for owner in starting.drain(..) {
                    self.write_to(owner, entry, cause, outcomes.of(owner));
                }
                continue;
            }
            let Ok((owner, result)) = heard else {
                if mutant::active("acknowledge_at_timeout") {
                    return Ended::Settled(Ok(outcome));
                }
                return Ended::Settled(Err(self.timed_out(required, tracker.answered(), true)));
            };
            unheard.retain(|other| *other != owner);
            match result {
                Ok(ReplicaAnswer::Write(answer)) => {
                    outcome.count(answer);
                    tracker.answer(owner);
                }
                // Begun anew only if there is something new to begin from: otherwise it would be refused again.
                Ok(ReplicaAnswer::Refused(Refusal::StaleStamp { .. })) if self.is_outdated() => {
                    return Ended::Stale;
                }
                Ok(ReplicaAnswer::Refused(refusal @ (Refusal::Invalid(_) | Refusal::Full))) => {
                    refused = Some(refusal);
                    tracker.fail(owner);
                }
                Ok(ReplicaAnswer::Refused(Refusal::Sealed { .. })) => {
                    too_late += 1;
                    self.coordinator.metrics.sealed_writes.inc(plan.level);
                    tracker.fail(owner);
                }
                Ok(ReplicaAnswer::Refused(Refusal::Starting))
                    if plan.owner_sets().count() > 1 && Instant::now() + NEW_OWNERS_PAUSE < deadline =>
                {
                    outcome.hinted = true;
                    starting.push(owner);
                }
                late if missed(&late) => outcome.hinted = true,
                Ok(_) | Err(_) if mutant::active("count_hints") => tracker.answer(owner),
                Ok(_) | Err(_) => {
                    outcome.hinted = true;
                    tracker.fail(owner);
                }
            }
        }
    }

    /// Whether the owners that have not answered yet refuse a write, too. One that has room takes it, and passes it on later.
    async fn are_all_full(&self, mut unheard: Owners, mut outcomes: Outcomes) -> bool {
        let began = Instant::now();
        let patience = order_patience(self.deadline.saturating_duration_since(began));
        while unheard.iter().any(|owner| self.coordinator.replicas.lives(&self.view, *owner))
            && let Ok((owner, Ok(ReplicaAnswer::Refused(Refusal::Full)))) =
                timeout(patience.saturating_sub(began.elapsed()), outcomes.next()).await
        {
            unheard.retain(|other| *other != owner);
        }
        unheard.is_empty()
    }

    /// The answer of an owner that a deletion's level does not need, if it had a value. That owner may have acknowledged a write alone.
    async fn live_elsewhere(&self, mut unheard: Owners, mut outcomes: Outcomes) -> Option<WriteAnswer> {
        let (began, coordinator) = (Instant::now(), self.coordinator);
        if !coordinator.writes_to_minority(self.key, &RequestOptions::default()) {
            return None;
        }
        let patience = order_patience(self.deadline.saturating_duration_since(began));
        let patience = patience.min(coordinator.config.read_patience);
        while unheard.iter().any(|owner| coordinator.replicas.lives(&self.view, *owner))
            && let Ok((owner, result)) =
                timeout(patience.saturating_sub(began.elapsed()), outcomes.next()).await
        {
            if let Ok(ReplicaAnswer::Write(answer @ WriteAnswer { was_live: true, .. })) = result {
                return Some(answer);
            }
            unheard.retain(|other| *other != owner);
        }
        None
    }

    /// Writes to one owner. A failure leaves a hint, whether or not anyone still listens to `tell`.
    pub(super) fn write_to(
        &self,
        owner: u16,
        entry: &Entry,
        cause: Cause,
        tell: impl FnOnce(ReplicaResult) + Send + 'static,
    ) {
        let delivery = Delivery {
            replicas: self.coordinator.replicas.clone(),
            hints: self.coordinator.hints.clone(),
            view: self.view.clone(),
            vnode: self.plan.vnode,
            owner,
            key: self.key.clone(),
            entry: entry.clone(),
            cause,
            deadline: self.deadline,
            tell,
        };
        delivery.send(self.plan.stamp.clone(), true);
    }
}

/// A write on its way to one owner.
pub(super) struct Delivery<F> {
    pub(super) replicas: Replicas,
    pub(super) hints: Arc<Hints>,
    pub(super) view: Arc<ClusterView>,
    pub(super) vnode: Vnode,
    pub(super) owner: u16,
    pub(super) key: Key,
    pub(super) entry: Entry,
    pub(super) cause: Cause,
    pub(super) deadline: Instant,
    pub(super) tell: F,
}

impl<F: FnOnce(ReplicaResult) + Send + 'static> Delivery<F> {
    /// Sends it; `anew` once more if the owner has to be told of the record first.
    pub(super) fn send(self, stamp: Fence, anew: bool) {
        let (replicas, view, owner) = (self.replicas.clone(), self.view.clone(), self.owner);
        let (key, entry, cause, deadline) = (self.key.clone(), self.entry.clone(), self.cause, self.deadline);
        let done = Done::new(move |outcome| match &outcome {
            // The link has sent it the record since.
            Ok(ReplicaAnswer::Refused(Refusal::Behind { .. })) if anew => match self.view.stamp(self.vnode) {
                Some(stamp) => self.send(stamp, false),
                None => self.end(outcome),
            },
            _ => self.end(outcome),
        });
        let op = ReplicaOp::Write { key, entry, cause };
        replicas.submit(&view, owner, ReplicaRequest { stamp: Some(stamp), op, deadline, done });
    }

    /// Ends it with this outcome.
    pub(super) fn end(self, outcome: ReplicaResult) {
        let Self { replicas, hints, view, vnode, owner, key, entry, tell, .. } = self;
        match &outcome {
            Ok(ReplicaAnswer::Write(answer)) => {
                if let Some(version) = answer.superseded_by {
                    sometimes("superseded");
                    replicas.local.clock.observe(version.stamp());
                }
            }
            // The owners have agreed without it: it would be refused again.
            Ok(ReplicaAnswer::Refused(Refusal::Sealed { through })) => replicas.local.clock.observe(*through),
            // A hint for an owner that is full would only take memory elsewhere.
            Ok(ReplicaAnswer::Refused(Refusal::Invalid(_) | Refusal::Full)) => {}
            _ => {
                if let Ok(ReplicaAnswer::Refused(refusal)) = &outcome {
                    replicas.local.learn(&view, vnode, refusal.clone());
                }
                if view.my_index() != Some(owner) {
                    hints.store(&view.member(owner).node_id, &key, &entry);
                }
            }
        }
        tell(outcome);
    }
}
