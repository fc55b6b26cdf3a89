//! Decides what runs next: the fast path, a plan, or a command that the connection answers itself.

use super::{
    Connection,
    fast_path::FastPath,
    input::Input,
    overtaking::may_defer,
    revocation::{UnderWay, waits_for_load},
};
use crate::{
    Command,
    resp::{
        blocking::waiters::Unblocked,
        command::{self, AsyncHandler, Caller, CommandError, Context, Prepared},
        pipeline::{Arrival, slot_order::Deferral},
        plan::{Plan, answer::Answer},
        released,
        session::Replies,
        stats::{command_stats::Meter, refusals::Reason},
        transaction::Phase,
        wire::{request::Request, writer::Writer},
    },
};
use bytes::Bytes;
use futures::{FutureExt as _, TryFutureExt as _};
use shoal_commands::dump::WITH_EXPIRY;
use shoal_node_base::{
    cores::permits::Validity,
    limits,
    metrics::{Ending, Refused},
};
use shoal_proto::types::{Output, UnixMicros, UnixMillis};
use tokio::time::Instant;

/// A backup's read counts as so many bytes of a turn, and so does its answer. That keeps each step to some 200 microseconds.
pub(super) const DUMP_WORK: usize = limits::RESP_TURN_BYTES / 32;

/// What a turn came to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Turn {
    /// Bytes, an answer or the client's reading must be waited for.
    Wait,
    /// Enough for now, but there is more to run.
    More,
    /// The client was wrong about its password and is made to wait for the answer.
    Rest,
    /// Nothing is left and nothing more will come.
    Over,
}

impl Connection<'_> {
    /// Runs what has been read until something must be waited for. Also returns how many requests it has taken off the input.
    pub(super) fn turn(&mut self) -> (Turn, usize) {
        self.validity = self.permit.validity();
        if self.validity != Validity::Valid {
            self.drop_abandoned();
        }
        self.follow_credentials();
        if self.frontend.stats.is_on() {
            self.meter.get_or_insert_with(|| Box::new(Meter::new(self.frontend))).begin(self.pipeline.len());
        }
        if self.has_nothing_to_run() {
            self.tell_news();
            self.settle(None);
            return (Turn::Wait, 0);
        }
        let known_time = self.dispatcher.and_then(|it| it.coordinator.known_micros());
        let now = known_time.map_or_else(|| self.frontend.backend.now(), UnixMicros::millis);
        let mut fast_path = self.dispatcher.filter(|_| known_time.is_some()).map(|it| FastPath::new(it, now));
        self.pipeline.arrival = Arrival { known_time, is_pipelined: self.input.prefetched.is_pipeline() };
        self.follow_swaps();
        self.order.follow_setting(self.frontend, &mut self.pipeline);
        let wrong_passwords = self.wrong_passwords;
        let mut received = usize::from(self.begin_redirects(now));
        self.paused = false;
        if !self.input.bytes.is_empty() {
            self.input.note_capacity();
            self.outbox.output.prepare();
        }
        if let Some(answer) = self.outbox.take_kept() {
            self.write(answer);
        }
        let mut may_have_news = self.session.news.is_some();
        let turn = loop {
            // A busy client has a request under way at the end of every turn.
            if may_have_news && self.is_between_replies() {
                may_have_news = false;
                self.tell_news();
            }
            if self.wrong_passwords > wrong_passwords {
                break Turn::Rest;
            }
            let (begun, short) = match &mut fast_path {
                Some(fast_path)
                    if self.waiting.is_none() && !self.is_gone && self.validity == Validity::Valid =>
                {
                    self.serve_fast(limits::RESP_BATCH - received, fast_path)
                }
                _ => (0, None),
            };
            received += begun;
            if self.may_encode_directly() {
                self.pipeline.write_answered(&mut self.outbox.output);
            }
            if received == limits::RESP_BATCH {
                break Turn::More;
            }
            // What follows `SWAPDB` must find its keyspace in a later turn.
            if self.is_full() || self.pipeline.is_about_all() {
                // A blocked client that has left takes no element, and its further commands do not run.
                self.session.closing |= self.stopping.is_some_and(|ending| {
                    let why = if matches!(ending, Ending::Shutdown | Ending::Killed) {
                        Unblocked::Closed
                    } else {
                        Unblocked::Left
                    };
                    self.frontend.waiters.unblock(self.session.id, why)
                });
                break Turn::Wait;
            }
            if self.has_nothing_to_run() {
                break Turn::Wait;
            }
            let prepared = match self.waiting.take() {
                Some(Prepared::Fetched(request)) => self.prepare_fetched(request, now),
                Some(prepared) => prepared,
                None => match self.next_request(short, now) {
                    Some(prepared) => {
                        received += 1;
                        prepared
                    }
                    None if self.stopping.is_some() && self.pipeline.is_empty() => break Turn::Over,
                    None => break Turn::Wait,
                },
            };
            self.paused = self.is_held(&prepared);
            match prepared {
                Prepared::Plan(plan) if self.is_needless(&plan) => {}
                prepared
                    if self.paused
                        || (self.validity == Validity::Held && !self.has_begun_transaction())
                        || self.order.must_wait(
                            self.frontend,
                            &self.session,
                            &mut self.pipeline,
                            &prepared,
                        ) =>
                {
                    self.waiting = Some(prepared);
                    break Turn::Wait;
                }
                Prepared::Plan(plan) if self.needs_owners(&plan) => {
                    self.waiting = self.ask_owners(plan, now).map(Prepared::Plan);
                    if self.waiting.is_some() {
                        break Turn::Wait;
                    }
                }
                Prepared::Plan(plan) if !self.order.follows_writes && self.admits(&plan) => {
                    let is_dump = plan.terms.name == WITH_EXPIRY;
                    let slow_bytes =
                        plan.terms.is_slow.then(|| plan.program().map_or(0, |program| program.bytes()));
                    if let Some(answer) = self.start(plan, now) {
                        self.write(answer);
                        if slow_bytes.is_some_and(|bytes| self.has_computed_enough(bytes)) {
                            break Turn::More;
                        }
                    }
                    if is_dump && self.has_dumped_enough() {
                        break Turn::More;
                    }
                }
                Prepared::Plan(plan) if may_defer(&self.session, &self.pipeline, &plan) => self.defer(plan),
                Prepared::Plan(plan) if self.may_read_in_order(&plan) => self.pipeline.read_in_order(plan),
                prepared if self.pipeline.is_empty() => match self.delay_of_map(&prepared) {
                    Some(delay) => {
                        self.pipeline.wait_until(delay);
                        self.waiting = Some(prepared);
                    }
                    None => self.answer(prepared),
                },
                prepared => {
                    self.waiting = Some(prepared);
                    break Turn::Wait;
                }
            }
        };
        if let Some(dispatcher) = self.dispatcher {
            self.pipeline.end_batches(dispatcher);
        }
        self.pipeline.conclude();
        let waiting = (self.waiting.as_ref(), received > 0);
        self.order.note_waiting((self.frontend, &self.session), &self.pipeline, waiting);
        if let Some(meter) = &mut self.meter {
            meter.end(self.pipeline.len(), self.waiting.is_some());
        }
        self.tell_news();
        self.work += received * limits::COMMAND_TURN_BYTES;
        self.frontend.counters.commands.add(received as u64);
        self.settle((received > 0).then_some((self.session.command, now)));
        (turn, received)
    }

    /// Drops what the client may have given up. A held connection keeps all but the blocking command of a client that has left.
    #[cold]
    fn drop_abandoned(&mut self) {
        let blocks_for_nobody =
            self.stopping == Some(Ending::Left) && matches!(self.waiting, Some(Prepared::Blocking(_)));
        if self.validity == Validity::Revoked || blocks_for_nobody {
            self.stopping.get_or_insert(Ending::Killed);
            self.drop_unstarted();
        }
    }

    pub(super) fn drop_unstarted(&mut self) {
        self.input = Input::new();
        self.pipeline.drop_deferred();
        if !self.has_begun_transaction() {
            self.waiting = None;
        }
    }

    /// Whether `plan` only reads, for nobody.
    fn is_needless(&self, plan: &Plan) -> bool {
        self.is_gone
            && self.session.transaction == Phase::None
            && plan.commands().iter().all(Command::is_read)
    }

    /// Lets other tasks run. With nothing under way, it also waits behind the other busy connections.
    pub(super) async fn give_way(&mut self) {
        let work = std::mem::take(&mut self.work);
        // What its last write has freed must not count while it waits.
        self.settle(None);
        // A backup rests between its slices, and would keep its place meanwhile.
        match self.dispatcher.filter(|_| self.pipeline.is_empty() && !self.is_backup) {
            Some(dispatcher) => dispatcher.cores().next_turn(work).await,
            None => tokio::task::yield_now().await,
        }
    }

    /// Whether `plan` may start beside the commands under way.
    pub(super) fn admits(&self, plan: &Plan) -> bool {
        match self.session.transaction {
            _ if self.runs_one_by_one() => self.pipeline.is_empty(),
            _ if plan.terms.is_ordered => self.pipeline.admits_in_order(plan),
            Phase::Running => self.pipeline.admits_in_transaction(plan),
            _ => self.pipeline.admits(plan),
        }
    }

    /// Whether `plan` is a read of a transaction that may begin later. The keys of a client with a cache are tracked as a read starts.
    fn may_read_in_order(&self, plan: &Plan) -> bool {
        self.session.transaction == Phase::Running
            && self.session.tracking.is_none()
            && self.pipeline.may_read_in_order(plan)
    }

    /// Starts a plan that was admitted. Returns its answer if that is known at once.
    #[inline]
    fn start(&mut self, mut plan: Plan, now: UnixMillis) -> Option<Answer> {
        if !self.pipeline.joins_edit(&plan) {
            plan.commands()
                .iter()
                .for_each(|command| self.order.note(self.frontend, &self.pipeline, command));
        }
        self.pipeline.note_last(plan.commands().first());
        if waits_for_load(&plan) {
            self.under_way = UnderWay::Wait;
        }
        if self.session.tracking.is_some() {
            self.track(&mut plan);
        }
        match self.dispatcher {
            Some(dispatcher) => self.pipeline.start(dispatcher, plan, now),
            None => released::start(&*self.frontend.backend, &mut self.pipeline, plan, now),
        }
    }

    /// Lets a plan wait for its slot, while those behind it go on.
    fn defer(&mut self, plan: Plan) {
        let dispatcher = self.dispatcher.expect("a foreign backend keeps the order of the connection");
        plan.commands().iter().for_each(|it| self.order.note_deferred(self.frontend, &self.pipeline, it));
        self.pipeline.note_last(None);
        let permit = (!self.has_begun_transaction()).then(|| self.permit.clone());
        self.pipeline.defer(dispatcher, plan, Deferral { follows_writes: self.order.follows_writes, permit });
    }

    /// Answers what needs no coordinator.
    fn answer(&mut self, prepared: Prepared) {
        let (mut mute, place) = (self.session.is_mute(), self.outbox.output.place());
        let writer = Writer::new(&mut self.outbox.output, self.session.protocol);
        let (session, transaction) = (&mut self.session, &mut self.transaction);
        let mut context = Context { frontend: self.frontend, session, transaction, writer };
        let result = match prepared {
            Prepared::Local(handler, request) => {
                let result = handler(&mut context, &request);
                self.present.agree(context.session);
                context.session.update_caller(&mut self.pipeline.tally().caller);
                // A confirmation is a message, and `CLIENT REPLY` silences only replies.
                mute = mute && !(result.is_ok() && command::is_subscription(&request));
                result
            }
            Prepared::Refused(error) => Err(error),
            Prepared::Blocking(mut blocking) => {
                (blocking.permit, self.under_way) = (self.permit.clone(), UnderWay::Wait);
                // As in Redis, the wait for an element does not count.
                if let Some(meter) = &mut self.meter {
                    meter.end(0, false);
                }
                return self.pipeline.block(*blocking);
            }
            Prepared::ChangeUsers(change) => {
                self.under_way = UnderWay::ChangeOfUsers;
                return self.pipeline.run_alone(self.frontend.change_users(*change), mute);
            }
            Prepared::Async(handler, request) => return self.begin_async(handler, request),
            Prepared::Lacking(request) => return self.fetch_script(request),
            Prepared::Plan(_) | Prepared::Fetched(_) => Ok(()),
        };
        let mut ending = Ending::Left;
        if let Err(error) = result {
            let text = error.text();
            context.writer.error(&text);
            if let Some(reason) = Reason::of(&error, &text) {
                let name = if let CommandError::Refused { name, .. } = error {
                    name
                } else {
                    context.session.command
                };
                self.frontend.counters.refusals.note(reason, name, context.session);
            }
            self.wrong_passwords += u32::from(error == CommandError::WrongPassword);
            let too_often = self.wrong_passwords >= limits::WRONG_PASSWORDS;
            if error.ends_connection() || too_often {
                let unproven = too_often || error == CommandError::Late;
                ending = if unproven { Ending::Unproven } else { Ending::Protocol };
                context.session.closing = true;
            }
        }
        // `CLIENT REPLY ON` ends the silence, and is itself answered.
        if mute && self.session.replies != Replies::On {
            self.outbox.output.forget(place);
        }
        if self.session.closing {
            self.stopping.get_or_insert(ending);
        }
    }

    fn begin_async(&mut self, handler: AsyncHandler, request: Request) {
        let is_in_transaction = self.session.transaction != Phase::None;
        let (keyspace, identity) = (self.session.keyspace, self.session.identity.clone());
        let caller = Caller { keyspace, identity, is_in_transaction, waited: self.session.waited() };
        let answer = handler(self.frontend, request, caller);
        let answer = answer.unwrap_or_else(|error| Answer::Output(Output::Error(error.text())));
        self.pipeline.run_alone(answer, self.session.is_mute());
    }

    fn fetch_script(&mut self, request: Request) {
        let digests = Vec::from_iter(command::script_digest(&request).map(Bytes::copy_from_slice));
        self.pipeline.wait_until(self.frontend.fetch_scripts(digests).boxed());
        self.waiting = Some(Prepared::Fetched(request));
    }

    /// Tells a client that it has not authenticated in time.
    pub(super) fn refuse_late(&mut self) {
        self.frontend.gate.count(Refused::Late);
        self.answer(Prepared::Refused(CommandError::Late));
    }

    /// Runs the writes that were received although nobody takes the answers, as Redis would have. It stops at a blocking command, and
    /// after `request_timeout`: later writes could undo what the client has since written elsewhere.
    pub(super) async fn finish(&mut self) {
        self.stopping.get_or_insert(Ending::Left);
        self.is_gone = true;
        let deadline = Instant::now() + self.frontend.live.request_timeout();
        loop {
            self.outbox.clear();
            let is_late = Instant::now() >= deadline;
            if is_late {
                self.drop_unstarted();
            }
            if matches!(self.turn().0, Turn::Over | Turn::Rest) || self.session.closing {
                return;
            }
            if !self.pipeline.is_empty() {
                // Deferred commands start within the pipeline, so it must hear of the deadline at once.
                tokio::select! {
                    biased;
                    () = tokio::time::sleep_until(deadline), if !is_late => {}
                    answer = self.pipeline.next() => self.put(answer),
                }
            } else if self.validity == Validity::Held {
                self.permit.admits().await;
            } else if self.paused {
                self.frontend.pause.over().await;
            } else {
                self.give_way().await;
            }
        }
    }

    /// Lets the attempt of a blocking command end, so that it returns what it has taken.
    pub(super) async fn finish_pop(&mut self) {
        self.session.closing |= self.frontend.waiters.unblock(self.session.id, Unblocked::Left);
        if self.session.closing && self.pipeline.is_about_all() {
            self.pipeline.next().await;
        }
    }

    /// Counts a slow program of so many bytes that has run in place. Returns whether others must have their turn.
    fn has_computed_enough(&mut self, bytes: usize) -> bool {
        self.work += bytes.max(limits::RESP_TURN_BYTES / limits::RESP_TURN_SCRIPTS);
        self.work >= limits::RESP_TURN_BYTES && !self.input.bytes.is_empty()
    }

    /// Counts a read of a backup. Returns whether others must have their turn.
    fn has_dumped_enough(&mut self) -> bool {
        self.is_backup = true;
        self.work += DUMP_WORK;
        self.work >= limits::RESP_TURN_BYTES && !self.input.bytes.is_empty()
    }

    /// Whether a turn would only wait.
    pub(super) fn has_nothing_to_run(&self) -> bool {
        self.input.bytes.is_empty()
            && self.waiting.is_none()
            && !self.outbox.has_kept()
            && self.stopping.is_none()
            && self.session.transaction == Phase::None
    }

    /// Whether a request must wait for the end of a pause. `CLIENT` need not, which ends it, and neither does who has still to
    /// authenticate. A node that stops answers what it has received.
    fn is_held(&self, prepared: &Prepared) -> bool {
        let is_write = || match prepared {
            Prepared::Plan(plan) => !plan.commands().iter().all(Command::is_read),
            Prepared::Blocking(_) => true,
            _ => false,
        };
        self.frontend.pause.may_hold()
            && self.session.command != "CLIENT"
            && self.session.identity.is_some()
            && self.stopping != Some(Ending::Shutdown)
            && self.frontend.pause.holds(is_write())
    }
}
