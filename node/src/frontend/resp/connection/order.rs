//! Holds a command back until it cannot overtake what came before it.

use crate::{
    frontend::{
        order::Written,
        resp::{
            RespFrontend, blocking, command::Prepared, pipeline::Pipeline, session::Session,
            transaction::Phase,
        },
    },
    pubsub::Interest,
};
use futures::FutureExt as _;
use shoal_commands::table::{
    Handler, Route, Subscription,
    flags::{MAY_WRITE, PUBSUB},
};

/// What the next command of a connection may have to wait for, and has waited for.
#[derive(Default)]
pub(super) struct Order {
    pub(super) written: Written,
    /// It has let blocked clients try first.
    has_yielded: bool,
    /// It has told the other nodes of its subscription.
    has_announced: bool,
}

impl Order {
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
        let is_held_back = self.written > Written::Nothing
            && match prepared {
                Prepared::Plan(plan) => {
                    plan.commands().iter().any(|command| self.written.holds_back(command))
                        && !pipeline.continues_run(plan)
                        && !(plan.terms.may_overtake && self.written < Written::LargeValues)
                }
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
