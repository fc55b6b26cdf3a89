//! Holds a command back until it cannot overtake what came before it.

use super::written_slots::WrittenSlots;
use crate::{
    Command,
    earlier_writes::Written,
    resp::{
        RespFrontend, blocking, command::Prepared, pipeline::Pipeline, plan::Plan, session::Session,
        stats::order_waits::Backlog, transaction::Phase,
    },
};
use futures::FutureExt as _;
use shoal_commands::table::{
    Handler, Route, Subscription,
    flags::{MAY_WRITE, PUBSUB},
};
use shoal_node_coordinator::pubsub::Interest;
use shoal_proto::types::Key;
use tokio::time::Instant;

/// What the next command of a connection may have to wait for, and has waited for.
#[derive(Default)]
pub(super) struct Order {
    pub(super) written: Written,
    /// Where order is kept only within each slot, unless there are too many. Without them any slot may have been written.
    written_slots: Option<WrittenSlots>,
    /// It has to wait for the owners of earlier writes, and is deferred for that.
    pub(super) follows_writes: bool,
    backlog: Backlog,
    /// It has let blocked clients try first.
    has_yielded: bool,
    /// It has told the other nodes of its subscription.
    has_announced: bool,
}

impl Order {
    /// Applies `pipeline_order`, if that has changed and nothing is under way.
    #[inline]
    pub(super) fn follow_setting(&mut self, frontend: &RespFrontend, pipeline: &mut Pipeline<'_>) {
        let by_slot = frontend.live.orders_by_slot();
        if by_slot != pipeline.orders_by_slot() && pipeline.is_empty() && frontend.dispatcher.is_some() {
            pipeline.order_by_slot(by_slot);
            self.written_slots = None;
        }
    }

    /// Notes what a turn has left `waiting`, which `is_new` unless the last turn has left it too.
    #[inline]
    pub(super) fn note_waiting(
        &mut self,
        (frontend, session): (&RespFrontend, &Session),
        pipeline: &Pipeline<'_>,
        (waiting, is_new): (Option<&Prepared>, bool),
    ) {
        match waiting {
            None => self.backlog = Backlog::default(),
            Some(Prepared::Plan(plan))
                if is_new
                    && !session.is_single_slot
                    && pipeline.waits_for_other_keys(plan)
                    && self.backlog.grow(Instant::now()) =>
            {
                frontend.counters.order_waits.note(session);
            }
            Some(_) => {}
        }
    }

    /// Notes what a command that begins writes.
    #[inline]
    pub(super) fn note(&mut self, frontend: &RespFrontend, pipeline: &Pipeline<'_>, command: &Command) {
        if pipeline.orders_by_slot() {
            self.note_slot(frontend, command);
        }
        self.written.note(command);
    }

    fn note_slot(&mut self, frontend: &RespFrontend, command: &Command) {
        let is_plain_write = !command.is_read() && !matches!(command, Command::Perform(..));
        let Some(key) = command.key().filter(|_| is_plain_write).map(Key::as_bytes) else { return };
        if self.written == Written::Nothing {
            self.written_slots = Some(WrittenSlots::default());
        }
        self.written_slots.take_if(|slots| !slots.note(frontend.slot_of(key), key));
    }

    /// Notes a command that is deferred. Later ones of its slot follow it, and so need not wait for the same writes again.
    pub(super) fn note_deferred(
        &mut self,
        frontend: &RespFrontend,
        pipeline: &Pipeline<'_>,
        command: &Command,
    ) {
        if self.follows_writes
            && let Some((slots, key)) = self.written_slots.as_mut().zip(command.key())
        {
            slots.forget(frontend.slot_of(key.as_bytes()));
        }
        self.note(frontend, pipeline, command);
    }

    /// Whether `prepared` must wait for something outside its connection. The `pipeline` then waits for that, once it is empty.
    pub(super) fn must_wait<'a>(
        &mut self,
        frontend: &'a RespFrontend,
        session: &Session,
        pipeline: &mut Pipeline<'a>,
        prepared: &Prepared,
    ) -> bool {
        matches!(prepared, Prepared::Plan(plan) if pipeline.queues_for(plan))
            || self.waits_for_owners(frontend, session, pipeline, prepared)
            || self.waits_for_blocked_clients(frontend, session, pipeline, prepared)
            || self.waits_for_publishers(frontend, session, pipeline, prepared)
    }

    fn waits_for_owners<'a>(
        &mut self,
        frontend: &'a RespFrontend,
        session: &Session,
        pipeline: &mut Pipeline<'a>,
        prepared: &Prepared,
    ) -> bool {
        self.follows_writes = false;
        let is_held_back = self.written > Written::Nothing
            && match prepared {
                Prepared::Plan(plan) if self.holds_back(frontend, pipeline, plan) => {
                    self.follows_writes = self.written_slots.is_some() && may_defer(session, pipeline, plan);
                    !self.follows_writes
                }
                Prepared::Plan(_) => false,
                Prepared::Blocking(_) => true,
                Prepared::Local(_, request) | Prepared::Async(_, request) => {
                    !matches!(session.transaction, Phase::Queueing(_))
                        && request.has(PUBSUB)
                        && request.has(MAY_WRITE)
                }
                Prepared::ChangeUsers(_)
                | Prepared::Lacking(_)
                | Prepared::Fetched(_)
                | Prepared::Refused(_) => false,
            };
        if !is_held_back || !pipeline.is_empty() {
            return is_held_back;
        }
        self.written = Written::Nothing;
        frontend.backend.await_writes().map(|answered| pipeline.wait_until(answered)).is_some()
    }

    /// Whether `plan` may tell of earlier plain writes.
    fn holds_back(&self, frontend: &RespFrontend, pipeline: &Pipeline<'_>, plan: &Plan) -> bool {
        let concerns = |command: &Command| match &self.written_slots {
            // A script may use keys of the slot that it has not declared.
            Some(slots) if command.key().is_some() => command
                .keys()
                .any(|key| slots.has_other(frontend.slot_of(key), Some(key).filter(|_| !plan.terms.is_slow))),
            _ => pipeline.orders_by_slot() || !pipeline.continues_run(plan),
        };
        plan.commands().iter().any(|command| self.written.holds_back(command) && concerns(command))
            && !(plan.terms.may_overtake && self.written < Written::LargeValues)
    }

    /// A subscription is confirmed once the other nodes send its messages.
    fn waits_for_publishers<'a>(
        &mut self,
        frontend: &'a RespFrontend,
        session: &Session,
        pipeline: &mut Pipeline<'a>,
        prepared: &Prepared,
    ) -> bool {
        let (Prepared::Local(_, request), Some(bus)) = (prepared, &frontend.bus) else { return false };
        let Some(Route::Node(Handler::Subscribe(kind))) = request.command().map(|row| row.route) else {
            return false;
        };
        if matches!(session.transaction, Phase::Queueing(_)) || std::mem::take(&mut self.has_announced) {
            return false;
        }
        if pipeline.is_empty() {
            let channels = request.arguments().skip(1);
            let interest =
                if kind == Subscription::Pattern { Interest::all() } else { Interest::of(channels) };
            let Some(announced) = bus.announce(&interest) else { return false };
            pipeline.wait_until(announced.boxed());
            self.has_announced = true;
        }
        true
    }

    /// A pop that does not block lets the blocked clients of its keys try first.
    fn waits_for_blocked_clients<'a>(
        &mut self,
        frontend: &'a RespFrontend,
        session: &Session,
        pipeline: &mut Pipeline<'a>,
        prepared: &Prepared,
    ) -> bool {
        let Prepared::Plan(plan) = prepared else { return false };
        if std::mem::take(&mut self.has_yielded) {
            return false;
        }
        let tried = plan.program().and_then(|it| blocking::yield_to(frontend, session.database, it));
        let Some(tried) = tried else { return false };
        if pipeline.is_empty() {
            pipeline.wait_until(tried.boxed());
            self.has_yielded = true;
        }
        true
    }
}

/// Whether `plan` may wait for its slot while later commands start. The keys of a client with a cache are tracked as a read starts.
#[inline]
pub(super) fn may_defer(session: &Session, pipeline: &Pipeline<'_>, plan: &Plan) -> bool {
    pipeline.may_defer(plan) && session.tracking.is_none()
}
