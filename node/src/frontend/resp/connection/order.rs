//! Holds a command back until it cannot overtake what came before it.

use super::Connection;
use crate::{
    frontend::{
        order::Written,
        resp::{blocking, command::Prepared, plan::Plan, transaction::Phase},
    },
    pubsub::Interest,
};
use futures::FutureExt as _;
use shoal_commands::table::{
    Handler, Route, Subscription,
    flags::{MAY_WRITE, PUBSUB},
};

impl Connection<'_> {
    /// Whether `plan` may start beside the commands under way.
    pub(super) fn admits(&self, plan: &Plan) -> bool {
        match self.session.transaction {
            Phase::Running => self.pipeline.admits_in_order(plan),
            _ if plan.terms.is_ordered => self.pipeline.admits_in_order(plan),
            _ => self.pipeline.admits(plan),
        }
    }

    /// Whether `prepared` must wait for something outside this connection. The pipeline then waits for that, once it is empty.
    pub(super) fn must_wait(&mut self, prepared: &Prepared) -> bool {
        self.waits_for_owners(prepared)
            || self.waits_for_blocked_clients(prepared)
            || self.waits_for_publishers(prepared)
    }

    fn waits_for_owners(&mut self, prepared: &Prepared) -> bool {
        let is_held_back = self.written > Written::Nothing
            && match prepared {
                Prepared::Plan(plan) => {
                    plan.commands().iter().any(|command| self.written.holds_back(command))
                        && !self.pipeline.continues_run(plan)
                }
                Prepared::Blocking(_) => true,
                Prepared::Local(_, request) | Prepared::Async(_, request) => {
                    !matches!(self.session.transaction, Phase::Queueing(_))
                        && request.has(PUBSUB)
                        && request.has(MAY_WRITE)
                }
                Prepared::ChangeUsers(_)
                | Prepared::Lacking(_)
                | Prepared::Fetched(_)
                | Prepared::Refused(_) => false,
            };
        if !is_held_back || !self.pipeline.is_empty() {
            return is_held_back;
        }
        self.written = Written::Nothing;
        self.frontend.backend.await_writes().map(|answered| self.pipeline.wait_until(answered)).is_some()
    }

    /// A subscription is confirmed once the other nodes send its messages.
    fn waits_for_publishers(&mut self, prepared: &Prepared) -> bool {
        let (Prepared::Local(_, request), Some(bus)) = (prepared, &self.frontend.bus) else { return false };
        let Some(Route::Node(Handler::Subscribe(kind))) = request.command().map(|row| row.route) else {
            return false;
        };
        if matches!(self.session.transaction, Phase::Queueing(_)) || std::mem::take(&mut self.has_announced) {
            return false;
        }
        if self.pipeline.is_empty() {
            let channels = request.arguments().skip(1);
            let interest =
                if kind == Subscription::Pattern { Interest::all() } else { Interest::of(channels) };
            let Some(announced) = bus.announce(&interest) else { return false };
            self.pipeline.wait_until(announced.boxed());
            self.has_announced = true;
        }
        true
    }

    /// A pop that does not block lets the blocked clients of its keys try first.
    fn waits_for_blocked_clients(&mut self, prepared: &Prepared) -> bool {
        let Prepared::Plan(plan) = prepared else { return false };
        if std::mem::take(&mut self.has_yielded) {
            return false;
        }
        let tried =
            plan.program().and_then(|it| blocking::yield_to(self.frontend, self.session.database, it));
        let Some(tried) = tried else { return false };
        if self.pipeline.is_empty() {
            self.pipeline.wait_until(tried.boxed());
            self.has_yielded = true;
        }
        true
    }
}
