//! Takes an edit at ONE to the leader of its key, which answers it from its own copy.
//!
//! In a batch it has no number and leaves no receipt, so it is never repeated: without an answer it fails with `maybe`. It gets a
//! number and takes the way of other atomic operations if the leader declines it, has stalled, is not ready or is about to stop.
//! So does a long script, because that way it travels only once. So does every edit under backpressure, because its answer has to wait.

use super::{Batch, Driver, Found, Job, Name, Payload, Span, Stage};
use crate::{CoordinatorError, Located, RequestOptions, quorum::delivery::in_batch};
use shoal_commands::program::{Call, is_read_only};
use shoal_node_base::{limits, mutant};
use shoal_node_replica::ReplicaError;
use shoal_peer::batch::{Action, Answer, Op, Packed as _, Source, fence};
use shoal_proto::types::{Consistency, Keyspace, Output, Program, UnixMillis};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

/// The last leader that has said that it stops, and until when that counts.
#[derive(Default)]
pub(crate) struct StoppingLeader(AtomicU64);

impl StoppingLeader {
    pub(crate) fn note(&self, leader: u16, now: UnixMillis) {
        self.0
            .store(now.saturating_add(2 * limits::HINT_FAREWELL).0 << u16::BITS | u64::from(leader), Relaxed);
    }

    #[inline]
    pub(crate) fn is(&self, leader: u16, now: UnixMillis) -> bool {
        let noted = self.0.load(Relaxed);
        noted as u16 == leader && now.0 < noted >> u16::BITS
    }
}

/// An edit on its way to the leader.
pub(crate) struct Forwarded {
    /// Its program, packed among the bytes of the batch. Most answers do without it.
    program: Span,
    has_one_key: bool,
    /// Its number among the forwarded edits of its vnode.
    number: u64,
}

impl Batch<'_> {
    /// Begins an edit at ONE. The caller may have `located` its first key.
    #[inline]
    pub fn add_edit(&mut self, call: &Call, located: Option<Located>, options: &RequestOptions) {
        let key = call.keys[0].key.as_bytes();
        let vnode = located.map(|it| it.vnode).or_else(|| self.shared.links.view().vnode_of(key));
        let name = Name::Within(self.shared.append([key]));
        let mut driver = self.push(name, vnode, Job::Edit, options);
        if vnode.is_some() && driver.batch.knows_time {
            driver.edit(call)
        } else {
            driver.perform(call.shared())
        }
    }
}

impl Driver<'_, '_> {
    /// Asks the leader to run `call`.
    #[inline]
    pub(super) fn edit(&mut self, call: &Call) {
        let (view, now) = (self.view(), self.batch.now.millis());
        match view.leader(self.request.vnode).filter(|leader| Some(*leader) != view.my_index()) {
            Some(_) if shoal_peer::has_long_script(call) || self.batch.coordinator.has_backpressure() => {
                self.perform(call.shared())
            }
            Some(leader) => {
                self.enter(Stage::Busy);
                let Some(program) = self.ask_leader(leader, call) else { return self.perform(call.shared()) };
                let number =
                    self.batch.coordinator.replicas.local.vnodes.lag.forward(self.request.vnode, now);
                self.request.stage =
                    Stage::Editing(Forwarded { program, has_one_key: call.keys.len() == 1, number });
                self.wake_after(Duration::MAX);
            }
            None => match self.batch.coordinator.try_call(call, None, true, now) {
                Some(Ok(output)) => self.after_edit(output),
                Some(Err(error)) => self.fail(Consistency::One, error),
                None => self.perform(call.shared()),
            },
        }
    }

    /// Appends `program` to the next message to `leader`, and returns where its copy lies. `None` if nothing is sent.
    #[inline]
    fn ask_leader(&mut self, leader: u16, program: &Program) -> Option<Span> {
        let (coordinator, now, vnode) = (self.batch.coordinator, self.batch.now.millis(), self.request.vnode);
        let (asked, left, start) = (self.asked(0, true), self.left(), self.batch.bytes.len());
        program.pack(&mut self.batch.bytes);
        let links = self.request.links.as_ref().unwrap_or(&self.batch.links);
        let (key, action) =
            (self.request.key.of(&self.batch.bytes), Action::Edit(&self.batch.bytes[start..]));
        coordinator.edited.note(links.view(), (vnode, key), now, left);
        let is_sent = in_batch(links, leader, (vnode, key), action).is_some_and(|link| {
            let op = Op { vnode, fence: fence(links.view(), vnode), key, action };
            link.overdue(self.batch.began) < limits::READ_PATIENCE
                && links.view().is_ready(leader)
                && !coordinator.stopping_leader.is(leader, now)
                && link.ask(&op, left, &coordinator.resend, (&mut self.batch.awaited, asked)).is_ok()
        });
        if is_sent {
            coordinator.note_forwarded(links.view(), leader, now);
        } else {
            self.batch.bytes.truncate(start);
        }
        is_sent.then_some(Span { start: start as u32, end: self.batch.bytes.len() as u32 })
    }

    /// Acts on the leader's answer, or on the lack of one.
    #[inline]
    pub(super) fn on_edit_answer(&mut self, answer: Result<Answer<'_>, ReplicaError>) {
        let Stage::Editing(Forwarded { program, has_one_key, number }) = self.enter(Stage::Busy) else {
            return;
        };
        let (coordinator, now, vnode) = (self.batch.coordinator, self.batch.now.millis(), self.request.vnode);
        let program = || -> Arc<Program> {
            Source::copy(program.of(&self.batch.bytes)).expect("this node has packed it")
        };
        match has_one_key {
            true => coordinator.hot.invalidate_name(self.key()),
            false => program().keys.iter().for_each(|named| coordinator.hot.invalidate(&named.key)),
        }
        let last = if let Ok(Answer::Edited(last, _)) = answer { last } else { None };
        coordinator.replicas.local.vnodes.lag.expect(vnode, number, last, now);
        let error = match answer {
            Ok(Answer::Edited(_, output)) => match Source::copy(output) {
                Some(output) => return self.after_edit(output),
                None => CoordinatorError::Full { maybe: true },
            },
            Ok(_) | Err(ReplicaError::Unreachable | ReplicaError::Overloaded) => {
                return self.perform(program());
            }
            Err(_) if mutant::active("repeat_lost_edit") => return self.perform(program()),
            Err(ReplicaError::Timeout) => self.timed_out(Consistency::One, (1, 0), !is_read_only(&program())),
            Err(ReplicaError::Disconnected) if is_read_only(&program()) => return self.perform(program()),
            Err(ReplicaError::Disconnected) => {
                coordinator.metrics.atomic_unknown.inc();
                let why = "the link to the leader broke during an edit at ONE; it may have taken effect";
                CoordinatorError::Unfinished { why: why.into(), maybe: true }
            }
        };
        self.fail(Consistency::One, error);
    }

    /// Forwards a `program` that has not run under a number.
    #[cold]
    fn perform(&mut self, program: Arc<Program>) {
        let (coordinator, options) = (self.batch.coordinator, self.request.options);
        let options = RequestOptions { timeout: options.timeout.map(|_| self.left()), ..options };
        let performed = async move { coordinator.perform_in(Keyspace::FIRST, program, None, &options).await };
        self.hand_over(performed, |driver, output| driver.after_edit(output));
    }

    #[inline]
    fn after_edit(&mut self, output: Output) {
        if matches!(self.request.job, Job::Edit) {
            self.keep(Payload::Output(output));
            return self.end(Stage::Queried);
        }
        let (coordinator, found) =
            (self.batch.coordinator, Found { asked: 1, answered: 1, ..Found::default() });
        let (written, value) = coordinator
            .touched(output, coordinator.read_outcome(&found, Consistency::One, &self.request.options));
        self.keep(value.map_or(Payload::None, Payload::Value));
        self.end(Stage::Written(written));
    }
}
