//! Drives the [`Write`] of a request: sends it to all its targets, and counts their answers.

use super::{Asked, Driver, Found, Job, Stage, Written, trace::Traced};
use crate::{
    CoordinatorError, Plan, RequestOptions, levels, order_timeout,
    quorum::{
        Places,
        delivery::{Address, in_batch},
        each_place, places_of,
        read::Read,
        write::{Failure, Quorums, Step, Write},
    },
};
use shoal_membership::hooks::{buggify, sometimes};
use shoal_node_base::mutant;
use shoal_node_replica::{ReplicaError, ReplicaResult};
use shoal_peer::{
    Resent,
    batch::{Action, Answer, Change, Op, fence},
};
use shoal_proto::types::{Cause, Consistency, Key, Refusal, ReplicaAnswer, UnixMicros, WriteAnswer};
use std::time::Duration;

/// After how long a write is sent again to new owners that take none yet.
const NEW_OWNERS_PAUSE: Duration = Duration::from_millis(20);

/// A write, through all its attempts. They keep its tag.
pub(crate) struct Writing {
    pub(super) key: Key,
    pub(super) change: Change,
    /// The last attempt.
    pub(super) attempt: Write,
    /// Owners may have met it.
    pub(super) is_sent: bool,
    /// When it got its tag, if it is a new value or tombstone.
    pub(super) tagged_at: UnixMicros,
    lingers: bool,
    /// The read that it is the repair of, and its result.
    repairs: Option<Box<(Read, Found)>>,
}

impl Writing {
    #[inline]
    pub(super) fn new(key: Key, change: Change, is_sent: bool) -> Box<Self> {
        let attempt = Write::new(Quorums::new(0, 0), is_sent);
        Box::new(Self {
            key,
            change,
            attempt,
            is_sent,
            tagged_at: UnixMicros(0),
            lingers: false,
            repairs: None,
        })
    }

    pub(crate) fn of_repair(key: Key, change: Change, quorums: Quorums, read: (Read, Found)) -> Box<Self> {
        let mut repair = Self::new(key, change, true);
        (repair.attempt, repair.repairs) = (Write::new(quorums, true), Some(Box::new(read)));
        repair
    }

    pub(super) fn is_repair(&self) -> bool {
        self.repairs.is_some()
    }
}

impl Driver<'_, '_> {
    /// Begins an attempt at a client's write.
    #[inline]
    pub(super) fn write(&mut self, mut writing: Box<Writing>) {
        let (coordinator, links, vnode, level) =
            (self.batch.coordinator, self.links(), self.request.vnode, self.write_level());
        let (view, version) = (links.view(), writing.change.rank());
        let owners = view.owners(vnode);
        let required = level.required(owners.len());
        let available =
            owners.iter().filter(|it| Some(**it) == view.my_index() || links.to(**it).is_some()).count();
        let available = if required > 1 && view.is_isolated() { available.min(1) } else { available };
        if required > owners.len() {
            return self.fail(level, Plan::too_few(level, owners.len()));
        }
        if view.flushes(self.key(), version.tag) {
            // Owners would take it for done and keep nothing.
            let flush = view.record().and_then(|record| record.settings().flush_of(self.key()));
            flush.into_iter().for_each(|tag| coordinator.replicas.local.clock.observe(tag));
            let error = CoordinatorError::Flushed { maybe: writing.is_sent };
            return self.after_write(writing, Err(error));
        }
        if available < required {
            sometimes("quorum unavailable");
            let error = self.unavailable(level, available, writing.is_sent);
            return self.fail_write(writing, error);
        }
        if mutant::active("leak_a_task") {
            tokio::spawn(std::future::pending::<()>());
        }
        let moving = view.is_changing(vnode).then(|| Plan::of_vnode(view, vnode, level).ok()).flatten();
        let quorums = match moving {
            Some(plan) => Quorums::of(&plan.write_goal(), &view.holders(vnode)),
            None => Quorums::new(required, owners.len()),
        };
        writing.attempt = Write::new(quorums.for_user(), std::mem::replace(&mut writing.is_sent, true));
        let is_led = levels::is_led(view, self.key(), &self.request.options);
        // Only the leader can tell whether a round has missed a change of expiry.
        let asks_leader = || version.touched_at.is_some() || levels::is_led_for_anyone(view, self.key());
        if is_led || (required > 1 && asks_leader()) {
            writing.attempt.leader = self.leader();
        }
        writing.attempt.seeks_value = version.dead
            && (!is_led || writing.attempt.leader == 0)
            && coordinator.writes_to_minority(view, self.key(), &RequestOptions::default());
        writing.lingers = false;
        writing.change.mark_level(level != Consistency::One);
        self.spread(writing);
    }

    /// Sends an attempt to its targets, this node first.
    #[inline]
    pub(crate) fn spread(&mut self, mut writing: Box<Writing>) {
        let view = self.view();
        let (holders, quorums) = (view.holders(self.request.vnode), writing.attempt.quorums());
        let (own, mut targets) = (places_of(&holders, |it| Some(it) == view.my_index()), quorums.targets());
        if !view.is_changing(self.request.vnode) && buggify("minimal quorum", view.me().as_str()) {
            let living = places_of(&holders, |it| view.member(it).live);
            let best =
                [own, living & !own, !living & !own].into_iter().flat_map(|it| each_place(it & targets));
            targets = best.take(quorums.required().into()).fold(0, |kept, place| kept | 1 << place);
            writing.attempt.keep(targets);
        }
        self.enter(Stage::Busy);
        let mut is_stale = self.send(&mut writing, &holders, targets & own);
        is_stale |= self.send(&mut writing, &holders, targets & !own);
        // The write precedes every later read of the key on each link, so no such read brings an older copy.
        self.batch.coordinator.hot.invalidate(&writing.key);
        self.request.stage = Stage::Writing(writing);
        self.wake_after(Duration::MAX);
        self.proceed_write(is_stale);
    }

    /// Sends it to the holders at these `places`. Returns whether the attempt has turned out stale.
    #[inline]
    fn send(&mut self, writing: &mut Writing, holders: &[u16], places: Places) -> bool {
        let (coordinator, vnode, now) = (self.batch.coordinator, self.request.vnode, self.batch.now.millis());
        let (is_above_one, left) = (self.write_level() != Consistency::One, self.left());
        let awaited = match writing.attempt.next() {
            _ if self.is_traced() => Places::MAX,
            Step::Stored => 0,
            Step::Linger(unheard) => unheard,
            _ => Places::MAX,
        };
        let (is_repair, mut is_stale) = (writing.is_repair(), false);
        for place in each_place(places) {
            let (owner, asked, is_awaited) =
                (holders[place], self.asked(place, false), awaited & 1 << place != 0);
            self.trace(place, Traced::Sent { is_repair });
            let links = self.request.links.as_ref().unwrap_or(&self.batch.links);
            let (view, Writing { key, change, .. }) = (links.view(), &*writing);
            let action = change.action(is_above_one).filter(|_| !is_repair);
            if Some(owner) == view.my_index() && action.is_some() {
                match coordinator.replicas.local.change(view, (vnode, key), change, is_above_one, now) {
                    Err(Refusal::LacksBase) => {}
                    stored => {
                        let outcome = Ok(stored.map_or_else(ReplicaAnswer::Refused, ReplicaAnswer::Write));
                        coordinator.replicas.observe(&outcome);
                        is_stale |= self.hear_write(writing, place, outcome);
                        continue;
                    }
                }
            }
            // The keyspace event of a value that has expired depends on what it replaces, and a batch over gRPC does not tell.
            let action =
                action.filter(|it| !matches!(it, Action::Write { expires_at: Some(at), .. } if *at <= now));
            if let Some((link, action)) =
                action.and_then(|it| in_batch(links, owner, (vnode, key.as_bytes()), it)).zip(action)
            {
                let op = Op { vnode, fence: fence(view, vnode), key: key.as_bytes(), action };
                let sent = match is_awaited {
                    true => link.ask(&op, left, &coordinator.resend, (&mut self.batch.awaited, asked)),
                    false => link.gather(&op, left, &coordinator.resend),
                };
                if sent.is_ok() {
                    continue;
                }
            }
            let (to, cause) =
                (Address { view, vnode, owner, key }, if is_repair { Cause::Repair } else { Cause::User });
            let mut told = coordinator.deliveries.send(to, change.clone(), cause, self.deadline());
            match told.try_recv() {
                Ok(outcome) => is_stale |= self.hear_write(writing, place, outcome),
                Err(_) if is_awaited => self.await_delivery(asked, told),
                Err(_) => {}
            }
        }
        is_stale
    }

    fn await_delivery(&mut self, asked: Asked, told: Resent) {
        // A delivery that was dropped has closed its channel.
        let told = async move { told.await.unwrap_or(Err(ReplicaError::Overloaded)) };
        self.on_any_output(told, move |driver, outcome| driver.on_write_outcome(asked, outcome));
    }

    /// Acts on the answer that has come in a batch, perhaps to an earlier attempt. If it says too little, the link has `resent` the write.
    #[inline]
    pub(super) fn on_write_answer(
        &mut self,
        asked: Asked,
        answer: Result<Answer<'_>, ReplicaError>,
        resent: impl FnOnce() -> Option<Resent>,
    ) {
        let is_awaited = self.awaits(asked);
        match answer {
            Ok(Answer::Written(answer @ WriteAnswer { superseded_by: Some(_), .. })) => {
                self.on_write_outcome(asked, Ok(ReplicaAnswer::Write(answer)));
            }
            Ok(Answer::Written(answer)) => {
                self.trace(asked.place, Traced::Stored(&answer));
                self.request.note_written(&answer);
                if let (Stage::Writing(writing), true) = (&mut self.request.stage, is_awaited) {
                    writing.attempt.count(asked.place.into(), answer);
                    self.proceed_write(false);
                }
            }
            Ok(_) if !self.request.is_running() => {}
            Ok(_) => {
                let is_resent = resent().map(|told| self.await_delivery(asked, told)).is_some();
                match () {
                    () if !is_awaited || (is_resent && self.keeps_fence()) => {}
                    // Only answers under one fence count together.
                    () if self.is_outdated() => self.proceed_write(true),
                    () => self.on_write_outcome(asked, Err(ReplicaError::Unreachable)),
                }
            }
            Err(error) => self.on_write_outcome(asked, Err(error)),
        }
    }

    fn on_write_outcome(&mut self, asked: Asked, outcome: ReplicaResult) {
        self.trace(asked.place, Traced::Heard(&outcome));
        if let Some(mut writing) = self.awaits(asked).then(|| self.take_writing()).flatten() {
            let is_stale = self.hear_write(&mut writing, asked.place.into(), outcome);
            self.request.stage = Stage::Writing(writing);
            self.proceed_write(is_stale);
        } else if let Ok(ReplicaAnswer::Write(answer)) = outcome {
            self.request.note_written(&answer);
        }
    }

    /// Counts an outcome. Returns whether the attempt has turned out stale.
    #[inline]
    fn hear_write(&mut self, writing: &mut Writing, place: usize, outcome: ReplicaResult) -> bool {
        self.trace(place, Traced::Heard(&outcome));
        let mut may_start = false;
        match &outcome {
            Ok(ReplicaAnswer::Write(answer)) => {
                self.request.note_written(answer);
                answer.superseded_by.iter().for_each(|winner| self.meet_winner(writing, place, winner));
            }
            Ok(ReplicaAnswer::Refused(Refusal::StaleStamp { .. })) if self.is_outdated() => return true,
            Ok(ReplicaAnswer::Refused(Refusal::Sealed { .. })) => {
                self.batch.coordinator.metrics.sealed_writes.inc(self.write_level());
            }
            Ok(ReplicaAnswer::Refused(Refusal::Starting)) => {
                may_start = self.view().is_changing(self.request.vnode) && self.left() > NEW_OWNERS_PAUSE;
            }
            _ => {}
        }
        writing.attempt.hear(place, outcome, may_start);
        false
    }

    /// Takes the write out of its stage, if that is one of writing.
    #[inline]
    fn take_writing(&mut self) -> Option<Box<Writing>> {
        match std::mem::replace(&mut self.request.stage, Stage::Busy) {
            Stage::Writing(writing) => Some(writing),
            other => {
                self.request.stage = other;
                None
            }
        }
    }

    /// Takes the next step of its write, or begins another attempt if this one `is_stale`.
    #[inline]
    fn proceed_write(&mut self, is_stale: bool) {
        let Stage::Writing(writing) = &self.request.stage else { return };
        let step = writing.attempt.next();
        match step {
            // A verdict that was reached before stands.
            Step::Wait | Step::Failed(_) if is_stale => self.restart_write(),
            Step::Wait if writing.attempt.starting != 0 && self.request.wake == self.request.timeout => {
                self.wake_after(NEW_OWNERS_PAUSE);
            }
            Step::Wait => {}
            // The leader has to hold it before its next edit, also under the new fence.
            Step::Linger(unheard)
                if is_stale
                    && unheard == writing.attempt.leader
                    && !mutant::active("skip_leader_when_stale") =>
            {
                self.restart_write()
            }
            Step::Linger(unheard) => self.linger(if is_stale { 0 } else { unheard }),
            Step::Stored => self.conclude_write(None),
            Step::Failed(failure) => self.conclude_write(Some(failure)),
        }
    }

    fn restart_write(&mut self) {
        match self.take_writing().filter(|writing| writing.repairs.is_none()) {
            None => self.restart_read(),
            writing => self.restart(self.write_level(), "write restarted under newer generations", writing),
        }
    }

    /// Waits a little for those of the `unheard` owners that live, and are not known to be slow.
    fn linger(&mut self, unheard: Places) {
        let (coordinator, view) = (self.batch.coordinator, self.view());
        let holders = view.holders(self.request.vnode);
        let unheard = each_place(unheard).map(|place| holders[place]);
        let mut living = unheard
            .filter(|owner| coordinator.replicas.lives(view, *owner) && !view.is_slow(*owner))
            .peekable();
        let may_answer = living.peek().is_some();
        let late = coordinator.late_owners(self.links(), self.request.vnode);
        let stalled = late.stalled_for(living, self.batch.began + self.batch.elapsed);
        let mut patience = order_timeout(self.left());
        let Stage::Writing(writing) = &mut self.request.stage else { return };
        let is_stored = writing.attempt.answered() > 0;
        if is_stored {
            patience = patience.min(coordinator.config.read_patience);
        }
        if !may_answer || stalled >= patience {
            writing.attempt.conclude();
            self.proceed_write(false);
        } else if !std::mem::replace(&mut writing.lingers, true) {
            self.wake_after(patience - stalled);
        }
    }

    /// Lingers no longer, asks new owners again, or times out.
    pub(super) fn on_write_timer(&mut self) {
        let Some(mut writing) = self.take_writing() else { return };
        let mut is_stale = false;
        if writing.lingers {
            writing.attempt.conclude();
        } else if !self.left().is_zero() {
            let (holders, starting) = (self.view().holders(self.request.vnode), writing.attempt.starting);
            writing.attempt.starting = 0;
            is_stale = self.send(&mut writing, &holders, starting);
        } else if let Some(read) = writing.repairs.take() {
            return self.after_repair(*read, None);
        } else if mutant::active("acknowledge_at_timeout") {
            return self.after_owners_stored(writing);
        } else {
            let counts = (writing.attempt.quorums().required(), writing.attempt.answered());
            return self.fail_write(writing, self.timed_out(self.write_level(), counts, true));
        }
        self.request.stage = Stage::Writing(writing);
        self.wake_after(Duration::MAX);
        self.proceed_write(is_stale);
    }

    #[inline]
    fn conclude_write(&mut self, failure: Option<Failure>) {
        let Some(mut writing) = self.take_writing() else { return };
        if let Some(read) = writing.repairs.take() {
            return self.after_repair(*read, Some(failure.map_or(Ok(()), Err)));
        }
        let error = match failure {
            None if let Some(repeat) = self.repeat_of(&writing) => return self.write(repeat),
            None => return self.after_owners_stored(writing),
            Some(Failure::ValueGone) if matches!(writing.change, Change::Touch(_)) => {
                return self.end(Stage::Found(Found::default()));
            }
            Some(Failure::ValueGone) => self.unavailable(self.write_level(), 0, true),
            Some(Failure::Unavailable(available)) => {
                self.unavailable(self.write_level(), available.into(), true)
            }
            Some(Failure::TooLate { maybe }) => CoordinatorError::TooLate { maybe },
            Some(Failure::Full { maybe }) => CoordinatorError::Full { maybe },
            Some(Failure::Invalid(why)) => CoordinatorError::Invalid(why),
        };
        self.fail_write(writing, error);
    }

    fn fail_write(&mut self, writing: Box<Writing>, error: CoordinatorError) {
        let Some(pause) = self.backoff(&error) else { return self.after_write(writing, Err(error)) };
        self.enter(Stage::Paused(Some(writing)));
        self.wake_after(pause);
    }

    /// Goes on once enough of this region's owners have the write. Other regions may need it too, and copies of a hot key have to end.
    #[inline]
    fn after_owners_stored(&mut self, writing: Box<Writing>) {
        sometimes("write taken together with others");
        let (coordinator, level) = (self.batch.coordinator, self.write_level());
        if writing.attempt.outcome.hinted {
            self.batch.crash_point = Some("hinted, not acknowledged");
        }
        if let (Consistency::EachQuorum, Change::Entry(entry)) = (level, &writing.change) {
            let (key, entry, deadline) = (writing.key.clone(), entry.clone(), self.deadline());
            self.enter(Stage::Busy);
            let spread = async move { coordinator.write_regions(&key, &entry, deadline).await };
            self.on_output(spread, |driver, result| driver.after_write(writing, result));
        } else if let Some(keep) = coordinator.copies_outlive(self.view(), &writing.key, level) {
            self.enter(Stage::Busy);
            let ended = tokio::time::sleep(keep.min(self.left() / 2));
            self.on_output(ended, |driver, ()| driver.after_write(writing, Ok(())));
        } else {
            self.after_write(writing, Ok(()));
        }
    }

    /// Ends a write that has succeeded. Under backpressure the answer to a guarded one waits.
    #[inline]
    pub(super) fn end_write(&mut self, written: Written) {
        match self.batch.coordinator.has_backpressure() {
            true => self.end_write_later(written),
            false => self.end(Stage::Written(written)),
        }
    }

    #[cold]
    fn end_write_later(&mut self, written: Written) {
        let is_guarded = self.write_level() != Consistency::One || !matches!(self.request.job, Job::Set(..));
        let wait = is_guarded.then(|| self.batch.coordinator.charge_write(self.key(), &self.request.options));
        match wait.map(|wait| wait.min(self.left() / 2)).filter(|wait| !wait.is_zero()) {
            Some(wait) => {
                self.enter(Stage::Busy);
                self.on_output(tokio::time::sleep(wait), move |driver, ()| {
                    driver.end(Stage::Written(written))
                });
            }
            None => self.end(Stage::Written(written)),
        }
    }
}
