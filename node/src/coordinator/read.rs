//! Drives a read that went apart over the owners of its key, until the verdict or the deadline. It repairs owners that differ.

use super::{
    Coordinator, CoordinatorError, RequestOptions,
    attempt::{Attempt, Ended},
    floor, mutants, order_patience,
    quorum::{Goal, QuorumTracker, Verdict},
    resolve::{Resolution, contradict, resolve},
    search::Search,
};
use crate::{
    metrics::Operation,
    mutant,
    replica::{Done, Outcomes, ReplicaError, ReplicaRequest, ReplicaResult},
};
use shoal_membership::hooks::{crash_point, sometimes};
use shoal_proto::types::{
    Cause, Consistency, Entry, Key, Owners, ReadAnswer, Refusal, ReplicaAnswer, ReplicaOp, Tag, Version,
};
use tokio::time::{Instant, timeout};

/// What a read found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ReadOutcome {
    /// The newest version, as of now; `None` when nobody holds anything.
    pub entry: Option<Entry>,
    pub asked: u8,
    pub answered: u8,
    pub repaired: bool,
    /// Nothing is there, though the caller's session has seen a version: it is settled that it is gone, or it was evicted, or
    /// died with its holders.
    pub forgotten: bool,
}

/// The least tag that a read may return, if there is one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Floor(pub Option<Tag>);

impl Floor {
    pub(super) fn is_met_by(self, held: Option<Version>) -> bool {
        held.map(|version| version.tag) >= self.0
    }
}

impl Coordinator {
    /// Reads `key` at `level`, beginning anew whenever a replica knows a newer ring or generation, so that answers that
    /// are counted together share one stamp.
    pub(super) fn read(
        &self,
        key: &Key,
        level: Consistency,
        deadline: Instant,
        options: &RequestOptions,
    ) -> impl Future<Output = Result<ReadOutcome, CoordinatorError>> {
        self.read_unless(None, key, level, deadline, options)
    }

    /// The same, but owners send their value only if it is newer than `known`.
    pub(super) fn read_unless(
        &self,
        known: Option<&Entry>,
        key: &Key,
        level: Consistency,
        deadline: Instant,
        options: &RequestOptions,
    ) -> impl Future<Output = Result<ReadOutcome, CoordinatorError>> {
        self.read_as(Wanted::Value, known, key, level, deadline, options)
    }

    /// Reads the version that a change builds on. Where writes take less than a quorum, any one owner may be alone with an
    /// acknowledged write, so all living owners are asked.
    pub(super) fn read_to_change(
        &self,
        key: &Key,
        level: Consistency,
        deadline: Instant,
        options: &RequestOptions,
    ) -> impl Future<Output = Result<ReadOutcome, CoordinatorError>> {
        let wanted = if self.writes_to_minority(key, options) { Wanted::NewestValue } else { Wanted::Value };
        self.read_as(wanted, None, key, level, deadline, options)
    }

    /// Whether fewer owners than a quorum acknowledge a write of `key` with these options.
    pub(super) fn writes_to_minority(&self, key: &Key, options: &RequestOptions) -> bool {
        let replicas = self.cluster.glance().record().map_or(0, |record| record.table().replicas());
        !self.level(Operation::Set, key, options).is_quorum(replicas)
    }

    async fn read_as(
        &self,
        wanted: Wanted,
        known: Option<&Entry>,
        key: &Key,
        level: Consistency,
        deadline: Instant,
        options: &RequestOptions,
    ) -> Result<ReadOutcome, CoordinatorError> {
        let mut search = Search::new(self, key, level, deadline);
        self.know_time(deadline).await?;
        self.budget.lock().earn();
        loop {
            let result = match search.attempt().and_then(|attempt| ReadAttempt::new(attempt, wanted)) {
                Ok(mut read) => {
                    read.floor = floor(&read.attempt.view, key.as_bytes(), options);
                    read.known = known.cloned();
                    read.run().await
                }
                Err(error) => Ended::Settled(Err(error)),
            };
            match result {
                Ended::Settled(Ok(outcome)) if level == Consistency::EachQuorum => {
                    return Box::pin(self.read_regions(key, outcome, deadline)).await;
                }
                Ended::Settled(Ok(outcome)) => return Ok(outcome),
                // Apart, since it is rare and would make every read larger.
                ended => Box::pin(search.go_on(ended, "read restarted under newer generations")).await?,
            }
        }
    }

    /// Asks so many owners of `key` as `level` needs which version they hold, so that this node's clock is past them all:
    /// the first phase of a write in two. What is heard is heard under one stamp, which still stands when this returns.
    pub(super) async fn hear_newest(
        &self,
        key: &Key,
        level: Consistency,
        deadline: Instant,
    ) -> Result<(), CoordinatorError> {
        let mut search = Search::new(self, key, level, deadline);
        loop {
            let result = match search.attempt().and_then(|attempt| ReadAttempt::new(attempt, Wanted::Version))
            {
                Ok(mut read) => match read.gather().await {
                    Ended::Settled(Ok(())) if read.is_stale() => Ended::Stale,
                    result => result,
                },
                Err(error) => Ended::Settled(Err(error)),
            };
            match result {
                Ended::Settled(Ok(())) => return Ok(()),
                ended => {
                    Box::pin(search.go_on(ended, "first phase restarted under newer generations")).await?;
                }
            }
        }
    }
}

struct ReadAttempt<'a> {
    attempt: Attempt<'a>,
    outcomes: Outcomes,
    tracker: QuorumTracker,
    answers: Vec<(u16, ReadAnswer)>,
    /// This node's own copy, which the others need not send again.
    known: Option<Entry>,
    /// Owners that had to be told of the record first, and were asked again.
    brought_up: Owners,
    /// Owners with a newer version that too few others take. They need no repair.
    ahead: Owners,
    asked: usize,
    /// It waits for so many answers, even with a quorum.
    least_answers: usize,
    wanted: Wanted,
    floor: Floor,
}

/// What the owners are asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Value,
    /// The same, also of the owners that the level does not need.
    NewestValue,
    /// No more than which version they hold.
    Version,
}

impl<'a> ReadAttempt<'a> {
    fn new(attempt: Attempt<'a>, wanted: Wanted) -> Result<Self, CoordinatorError> {
        attempt.check_reach(false)?;
        let replicas = attempt.plan.replicas();
        let required = if mutant::active("read_from_one") { 1 } else { attempt.plan.required };
        Ok(Self {
            attempt,
            outcomes: Outcomes::default(),
            tracker: QuorumTracker::new(required, replicas),
            answers: Vec::with_capacity(replicas),
            known: None,
            brought_up: Owners::new(),
            ahead: Owners::new(),
            asked: 0,
            least_answers: 0,
            wanted,
            floor: Floor(None),
        })
    }

    async fn run(&mut self) -> Ended<ReadOutcome> {
        let mut gathered = self.gather().await;
        if self.wanted == Wanted::NewestValue && matches!(gathered, Ended::Settled(Ok(()))) {
            gathered = Box::pin(self.gather_rest()).await;
        }
        match gathered {
            Ended::Settled(Ok(())) => match self.settle().await {
                Ended::Settled(Err(
                    error @ (CoordinatorError::Unavailable { .. } | CoordinatorError::Full { .. }),
                )) => Box::pin(self.widen(error)).await,
                ended => ended,
            },
            Ended::Settled(Err(error)) => Ended::Settled(Err(error)),
            Ended::Stale => Ended::Stale,
        }
    }

    /// A lagging owner is full or gone, and cannot be repaired. The owners that have not answered may complete the quorum.
    async fn widen(&mut self, error: CoordinatorError) -> Ended<ReadOutcome> {
        self.least_answers = self.answers.len() + 1;
        loop {
            match self.gather().await {
                Ended::Settled(Ok(())) if !self.wants_more() => match self.settle().await {
                    Ended::Settled(Err(
                        CoordinatorError::Unavailable { .. } | CoordinatorError::Full { .. },
                    )) => {}
                    ended => return ended,
                },
                Ended::Settled(_) => break,
                Ended::Stale => return Ended::Stale,
            }
            self.least_answers = self.answers.len() + 1;
        }
        self.without_newest(error).await
    }

    /// Answers from the owners that lack the newest version. If they meet every quorum, none has acknowledged or read it.
    async fn without_newest(&mut self, error: CoordinatorError) -> Ended<ReadOutcome> {
        let newest = self.answers.iter().filter_map(|(_, answer)| answer.version).max();
        let mut older = Owners::new();
        for (owner, answer) in self.answers.drain(..) {
            if answer.version == newest { &mut self.ahead } else { &mut older }.push(owner);
        }
        let (plan, owners) = (&self.attempt.plan, self.attempt.plan.owners.len());
        let is_majority = matches!(plan.level, Consistency::Quorum | Consistency::Linearizable);
        let required = if is_majority { owners.div_ceil(2) } else { plan.required };
        if older.len() < required {
            return Ended::Settled(Err(error));
        }
        // They have left out values older than this node's, so they are asked again.
        (self.known, self.least_answers, self.asked) = (None, 0, owners);
        (self.outcomes, self.tracker) = (Outcomes::default(), QuorumTracker::new(required, owners));
        (older.len()..owners).for_each(|_| _ = self.tracker.fail());
        older.into_iter().for_each(|owner| self.ask(owner));
        match self.gather().await {
            Ended::Settled(Ok(())) => self.settle().await,
            Ended::Settled(Err(_)) => Ended::Settled(Err(error)),
            Ended::Stale => Ended::Stale,
        }
    }

    /// Whether a quorum of answers is not enough.
    fn wants_more(&self) -> bool {
        self.answers.len() < self.least_answers || self.is_unmet()
    }

    /// Asks owners until enough have answered.
    async fn gather(&mut self) -> Ended<()> {
        for _ in 0..self.attempt.plan.required {
            self.ask_next();
        }
        let deadline = self.attempt.deadline;
        loop {
            match self.tracker.verdict() {
                Verdict::Reached if !self.wants_another() => break,
                Verdict::Unreachable => {
                    return Ended::Settled(Err(self
                        .attempt
                        .plan
                        .unavailable(self.tracker.possible(), false)));
                }
                Verdict::Reached | Verdict::Pending => {}
            }
            // This node's own is known at once, and needs no timer.
            let heard = match self.outcomes.try_next() {
                Some(known) => Ok(known),
                None => {
                    let left = deadline.saturating_duration_since(Instant::now());
                    let patience = self.attempt.coordinator.config.read_patience.min(left);
                    timeout(patience, self.outcomes.next()).await
                }
            };
            match heard {
                Ok((owner, outcome)) => {
                    if self.take_in(owner, outcome) {
                        return Ended::Stale;
                    }
                }
                // Enough answered, and the one more that a miss at ONE waits for is slow.
                Err(_) if self.tracker.verdict() == Verdict::Reached && !self.wants_more() => break,
                // Whoever was asked is slow: ask another, and count whoever answers first.
                Err(_) if Instant::now() < deadline => self.hedge(),
                Err(_) if self.tracker.verdict() == Verdict::Reached => break,
                Err(_) => return Ended::Settled(Err(self.timed_out())),
            }
        }
        Ended::Settled(Ok(()))
    }

    /// Hears the other living owners too, unless they are slow. It waits longer for them while it has found no value.
    async fn gather_rest(&mut self) -> Ended<()> {
        let (began, now) = (Instant::now(), self.attempt.coordinator.now());
        let longest = order_patience(self.attempt.deadline.saturating_duration_since(began));
        loop {
            let newest = self.answers.iter().map(|(_, answer)| answer).max_by_key(|answer| answer.version);
            let newest = newest.and_then(|it| Entry::from_parts(it.version?, it.value.clone()));
            // The others need not send it again.
            self.known = self.known.take().max(newest);
            let live = self.known.as_ref().map(Entry::rank).filter(|version| version.is_live(now));
            if live.is_some_and(|version| version.ballot().is_some()) {
                // An atomic operation changes it, and asks a quorum itself.
                break;
            }
            let lives = |attempt: &Attempt<'_>, owner: &u16| {
                attempt.coordinator.replicas.lives(&attempt.view, *owner)
            };
            while self.attempt.plan.owners[self.asked..].iter().any(|it| lives(&self.attempt, it)) {
                self.ask_next();
            }
            if self.asked == self.tracker.heard() {
                break;
            }
            let patience =
                live.map_or(longest, |_| longest.min(self.attempt.coordinator.config.read_patience));
            let heard = timeout(patience.saturating_sub(began.elapsed()), self.outcomes.next()).await;
            let Ok((owner, outcome)) = heard else { break };
            if self.take_in(owner, outcome) {
                return Ended::Stale;
            }
        }
        Ended::Settled(Ok(()))
    }

    /// Whether this node believes something else of the owners by now.
    fn is_stale(&self) -> bool {
        self.attempt.coordinator.cluster.view().stamp(self.attempt.plan.vnode).as_ref()
            != Some(&self.attempt.plan.stamp)
    }

    /// Whether the answers so far are less than the caller's session has seen. Nothing at all is enough where owners have agreed
    /// on all that there was by then, and so is what was evicted.
    fn is_unmet(&self) -> bool {
        let largest =
            |tag: fn(&ReadAnswer) -> Option<Tag>| self.answers.iter().filter_map(|(_, a)| tag(a)).max();
        let held = largest(|answer| answer.version.map(|version| version.tag));
        let known = held.or_else(|| largest(|answer| answer.settled));
        known.max(largest(|answer| answer.ghost)) < self.floor.0
    }

    /// A miss at ONE is reported only after one more owner was asked, and less than a session has seen only after all.
    fn wants_another(&mut self) -> bool {
        let first_miss = self.attempt.plan.required == 1
            && self.answers.len() == 1
            && self.answers.iter().all(|(_, answer)| answer.version.is_none());
        if !first_miss && !self.wants_more() {
            return false;
        }
        if self.asked == self.tracker.heard() {
            self.ask_next();
        }
        self.asked > self.tracker.heard()
    }

    /// Asks one more owner than needed, if there is one left and the budget allows it.
    fn hedge(&mut self) {
        if self.asked < self.attempt.plan.owners.len() && self.attempt.coordinator.may_add() {
            self.ask_next();
        }
    }

    /// Asks the next owner that can be asked at all; owners that cannot count as failed.
    fn ask_next(&mut self) {
        while let Some(owner) = self.attempt.plan.owners.get(self.asked).copied() {
            self.asked += 1;
            if self.attempt.coordinator.replicas.can_ask(&self.attempt.view, owner) {
                return self.ask(owner);
            }
            self.tracker.fail();
        }
    }

    fn ask(&mut self, owner: u16) {
        let replicas = &self.attempt.coordinator.replicas;
        let (key, known) = (self.attempt.key.clone(), self.known.as_ref().map(Entry::version));
        let op = match self.wanted {
            Wanted::Value | Wanted::NewestValue => ReplicaOp::Read { key, known },
            Wanted::Version => ReplicaOp::ReadVersion { key },
        };
        if self.attempt.view.my_index() == Some(owner) {
            let answer = match replicas.local.try_handle(Some(&self.attempt.plan.stamp), op) {
                Ok(answer) => answer,
                Err(postponed) => {
                    return replicas.local.finish(postponed, Done::new(self.outcomes.of(owner)));
                }
            };
            if let ReplicaAnswer::Read(read) = &answer
                && read.votes
            {
                // What this node holds spares the others their value, if it is counted.
                self.known = read.version.and_then(|version| Entry::from_parts(version, read.value.clone()));
            }
            return self.outcomes.of(owner)(Ok(answer));
        }
        let done = Done::new(self.outcomes.of(owner));
        let (stamp, deadline) = (Some(self.attempt.plan.stamp.clone()), self.attempt.deadline);
        replicas.submit(&self.attempt.view, owner, ReplicaRequest { stamp, op, deadline, done });
    }

    /// Counts an outcome. Returns whether the attempt's stamp turned out stale.
    fn take_in(&mut self, owner: u16, outcome: ReplicaResult) -> bool {
        match outcome {
            Ok(ReplicaAnswer::Read(answer)) => {
                self.observe(&answer);
                // A rebuilding owner's silence proves nothing, but at ONE a value it has is a value.
                let counts = answer.votes || (self.attempt.plan.required == 1 && answer.version.is_some());
                if counts {
                    if self.answers.iter().any(|(_, other)| contradict(other, &answer)) {
                        // Of two answers that do not go together one is from before the owners agreed: both are asked for
                        // again.
                        self.attempt.coordinator.metrics.unconfirmed_reads.inc(self.attempt.plan.level);
                        return true;
                    }
                    self.answers.push((owner, answer));
                    self.tracker.answer();
                } else {
                    sometimes("vote of an empty owner not counted");
                    self.tracker.fail();
                    self.ask_next();
                }
            }
            Ok(ReplicaAnswer::Refused(Refusal::StaleStamp { .. })) if mutant::active("refusal_is_a_miss") => {
                self.answers.push((owner, ReadAnswer { votes: true, ..ReadAnswer::default() }));
                self.tracker.answer();
            }
            Ok(ReplicaAnswer::Refused(refusal @ Refusal::StaleStamp { .. })) => {
                self.attempt.coordinator.replicas.local.learn(
                    &self.attempt.view,
                    self.attempt.plan.vnode,
                    refusal,
                );
                // Begun anew only if there is something new to begin from: otherwise it would be refused again.
                if self.attempt.is_outdated() {
                    return true;
                }
                self.tracker.fail();
                self.ask_next();
            }
            // The link has sent it the record since.
            Ok(ReplicaAnswer::Refused(Refusal::Behind { .. })) if !self.brought_up.contains(&owner) => {
                self.brought_up.push(owner);
                self.ask(owner);
            }
            outcome if too_late(&outcome) => {}
            Ok(_) | Err(_) => {
                self.tracker.fail();
                self.ask_next();
            }
        }
        false
    }

    fn observe(&self, answer: &ReadAnswer) {
        // What was settled may have been forgotten since.
        let heard = answer.version.map(|version| version.stamp()).max(answer.ghost).max(answer.settled);
        heard.into_iter().for_each(|tag| self.attempt.coordinator.replicas.local.clock.observe(tag));
    }

    async fn settle(&mut self) -> Ended<ReadOutcome> {
        if self.is_unmet() {
            return Ended::Settled(self.unmet());
        }
        let now = mutants::judged_at(self.attempt.coordinator.now());
        mutants::forget_expired(&mut self.answers, now);
        let Resolution { winner, mut holders, lagging } =
            match resolve(&self.answers, self.known.as_ref(), now) {
                Ok(resolution) => resolution,
                Err(error) => return Ended::Settled(Err(CoordinatorError::Invalid(error.to_string()))),
            };
        let mut outcome = ReadOutcome {
            entry: winner.clone(),
            asked: self.asked as u8,
            answered: self.answers.len() as u8,
            repaired: false,
            forgotten: winner.is_none() && self.floor.0.is_some(),
        };
        let Some(winner) = winner else { return Ended::Settled(Ok(outcome)) };
        if !lagging.is_empty() {
            sometimes("digest mismatch");
        }
        if self.hides_older_data(winner.version()) {
            sometimes("expiry hid older data");
        }
        let plan = &self.attempt.plan;
        if winner.rank().local_ballot().is_some() && self.attempt.coordinator.has_atomic_operations() {
            return Ended::Settled(Box::pin(self.decided(winner.version(), outcome)).await);
        }
        holders.extend_from_slice(&self.ahead);
        let goal = plan.spread_goal(&holders, &lagging).filter(|_| plan.level.is_quorum(plan.replicas()));
        let Some(goal) = goal.filter(|_| !mutants::skip_repair(&winner)) else {
            return Ended::Settled(Ok(outcome));
        };
        // Apart, since it is rare and would make every read larger.
        match Box::pin(self.repair(&mutants::repaired(winner), &goal, holders.len())).await {
            Ended::Settled(Ok(())) => {
                outcome.repaired = true;
                Ended::Settled(Ok(outcome))
            }
            Ended::Settled(Err(error)) => Ended::Settled(Err(error)),
            Ended::Stale => Ended::Stale,
        }
    }

    /// The outcome of a read that has found `edit`. Above ONE, its leader has to decide it unless a quorum has accepted it.
    async fn decided(&self, edit: Version, found: ReadOutcome) -> Result<ReadOutcome, CoordinatorError> {
        let Attempt { coordinator, plan, key, deadline, .. } = &self.attempt;
        let has_accepted = |owner| {
            self.answers
                .iter()
                .any(|(other, answer)| *other == owner && answer.accepted && answer.version == Some(edit))
        };
        let is_decided = plan.write_goal().is_met(has_accepted) || mutant::active("read_undecided_edit");
        if is_decided || !plan.level.is_quorum(plan.replicas()) {
            return Ok(found);
        }
        sometimes("read met an undecided edit");
        Ok(ReadOutcome { entry: coordinator.read_decided(key, *deadline).await?, repaired: true, ..found })
    }

    /// Spreads a version that stands on too few owners, `holders`, to be sure of: a later read could miss it.
    async fn repair(&self, winner: &Entry, goal: &Goal, holders: usize) -> Ended<()> {
        let Attempt { coordinator, plan, view, .. } = &self.attempt;
        // Made in any case, since the answer depends on it; less is left for what does not.
        let _ = coordinator.may_add();
        let error = match self.attempt.spread(winner, Cause::Repair, goal, true).await {
            Ended::Stale => return Ended::Stale,
            Ended::Settled(Ok(_)) => {
                sometimes("blocking repair");
                crash_point("repaired, not answered", view.me().as_str()).await;
                coordinator.metrics.read_repairs.inc(plan.level);
                return Ended::Settled(Ok(()));
            }
            Ended::Settled(Err(error)) => error,
        };
        sometimes("repair failed");
        Ended::Settled(Err(match error {
            CoordinatorError::Unavailable { available, .. } => {
                plan.unavailable((holders + available).min(plan.replicas()), false)
            }
            CoordinatorError::Full { .. } => plan.unavailable(holders, false),
            _ => self.timed_out(),
        }))
    }

    /// Whether `winner` is expired and an owner would have answered with what it had overwritten.
    fn hides_older_data(&self, winner: Version) -> bool {
        let is_older = |version: Version| !version.dead && version.tag < winner.tag;
        winner.dead
            && winner.expires_at.is_some()
            && self.answers.iter().any(|(_, answer)| answer.version.is_some_and(is_older))
    }

    /// What there is to say where nobody that could be asked holds what the session has seen. An older version is not shown to
    /// it, nor called gone: others may have been told that it is there, and the newer one may yet come, with a hint.
    fn unmet(&self) -> Result<ReadOutcome, CoordinatorError> {
        let voters = self.answers.iter().filter(|(_, answer)| answer.votes).count();
        let replicas = self.attempt.plan.replicas();
        if voters < replicas || self.answers.iter().any(|(_, answer)| answer.version.is_some()) {
            return Err(CoordinatorError::SessionUnmet { answered: voters, replicas });
        }
        let (asked, answered) = (self.asked as u8, self.answers.len() as u8);
        Ok(ReadOutcome { entry: None, asked, answered, repaired: false, forgotten: true })
    }

    fn timed_out(&self) -> CoordinatorError {
        self.attempt.timed_out(self.attempt.plan.required, self.tracker.answered(), false)
    }
}

/// Whether an owner let the request's own deadline pass. Not counted as a failure: the request ends now either way, and
/// what it says must be that it waited.
pub(super) fn too_late(outcome: &ReplicaResult) -> bool {
    matches!(outcome, Err(ReplicaError::Timeout) | Ok(ReplicaAnswer::Refused(Refusal::Late)))
}
