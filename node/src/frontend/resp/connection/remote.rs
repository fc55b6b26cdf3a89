//! Requests for which the connection waits for other nodes without a plan.

use super::Connection;
use crate::frontend::resp::{
    command::{AsyncHandler, Caller, Prepared},
    plan::answer::Answer,
    transaction::Phase,
    wire::request::Request,
};
use futures::{FutureExt as _, TryFutureExt as _};
use shoal_commands::table::{Handler, Route};
use shoal_proto::types::{Output, UnixMillis};

impl Connection<'_> {
    pub(super) fn begin_async(&mut self, handler: AsyncHandler, request: Request) {
        let is_in_transaction = self.session.transaction != Phase::None;
        let answer =
            handler(self.frontend, request, Caller { keyspace: self.session.keyspace, is_in_transaction });
        let answer = answer.unwrap_or_else(|error| Answer::Output(Output::Error(error.text())));
        self.pipeline.run_alone(answer, self.session.is_mute());
    }

    /// Whether `request` calls a script that only other nodes may have.
    #[inline]
    pub(super) fn lacks_script(&self, request: &Request) -> bool {
        request.command().is_some_and(|row| matches!(row.route, Route::Node(Handler::EvalSha)))
            && self.session.identity.is_some()
            && request.len() > 2
            && self.frontend.scripts.source(request.argument(1)).is_none()
    }

    pub(super) fn fetch_script(&mut self, request: Request) {
        self.pipeline.wait_until(self.frontend.fetch_scripts(vec![request.shared(1)]).boxed());
        self.waiting = Some(Prepared::Fetched(request));
    }

    pub(super) fn prepare_fetched(&mut self, request: Request, now: UnixMillis) -> Prepared {
        match self.session.transaction {
            Phase::None => self.prepare(request, now),
            _ => self.prepare_within(Ok(request), now),
        }
    }
}
