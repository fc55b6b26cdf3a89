//! Runs a blocking command: it tries, waits to be woken, and tries again. Each attempt is an atomic operation.

use super::{
    RespFrontend,
    answer::Answer,
    plan::{ReplyContext, Terms},
    waiters::{Unblocked, Waiter},
};
use crate::{
    frontend::{Command, Reply},
    program::blocking::Wanted,
};
use bytes::Bytes;
use shoal_proto::types::{Output, Program};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// A blocking command.
#[derive(Debug)]
pub(super) struct Blocking {
    /// One program for all keys, or one for each if they lie in several slots.
    pub(super) attempts: Vec<Arc<Program>>,
    /// The keys that it takes from, as owners store them.
    pub(super) sources: Vec<Bytes>,
    pub(super) wanted: Wanted,
    /// It has a destination, whose type may be wrong.
    pub(super) is_move: bool,
    /// `None` waits for ever.
    pub(super) timeout: Option<Duration>,
    pub(super) terms: Terms,
}

impl Blocking {
    /// Queues the client at once. The future gives its answer.
    pub(super) fn begin(
        mut self,
        frontend: &RespFrontend,
        client: u64,
    ) -> impl Future<Output = Answer> + Send {
        let mut waiter = frontend.waiters.enter(client, self.wanted, std::mem::take(&mut self.sources));
        async move {
            let context = || ReplyContext { now: frontend.backend.now(), protocol: self.terms.protocol };
            match self.serve(frontend, &mut waiter).await {
                Ok(answer) => answer,
                Err(_) if self.terms.mute => Answer::Nothing,
                Err(Unblocked::Closed) => Answer::Nothing,
                Err(Unblocked::Error) => Answer::Untold("UNBLOCKED client unblocked via CLIENT UNBLOCK"),
                Err(Unblocked::Timeout) => Answer::written(context(), |writer| writer.null_array()),
            }
        }
    }

    /// Never abandons an attempt, which may have taken an element.
    async fn serve(&self, frontend: &RespFrontend, waiter: &mut Waiter<'_>) -> Result<Answer, Unblocked> {
        let deadline = self.timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        loop {
            for program in &self.attempts {
                if waiter.has_waited() && (waiter.unblocked().is_some() || frontend.pause.holds(true)) {
                    break;
                }
                match frontend
                    .backend
                    .execute(Command::Perform(program.clone(), None), self.terms.options)
                    .await
                {
                    Ok(Reply::Performed(output)) if self.keeps_waiting(&output, waiter) => {}
                    result => return Ok(self.terms.answer(result, frontend.backend.now())),
                }
            }
            if let Some(why) = waiter.unblocked() {
                return Err(why);
            }
            tokio::select! {
                biased;
                () = super::connection::until(deadline) => return Err(Unblocked::Timeout),
                // The connection looks first whether its client is still there.
                () = waiter.woken() => tokio::task::yield_now().await,
            }
        }
    }

    /// As in Redis, a key that gets another type meanwhile ends no wait.
    fn keeps_waiting(&self, output: &Output, waiter: &Waiter<'_>) -> bool {
        match output {
            Output::Error(text) => waiter.has_waited() && !self.is_move && text.starts_with("WRONGTYPE"),
            output => matches!(output, Output::Nil | Output::NilArray),
        }
    }
}
