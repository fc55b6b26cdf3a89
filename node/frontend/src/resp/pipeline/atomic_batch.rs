//! Pipelined atomic operations on different keys. They share one future, and are answered together.

use super::{Done, Pipeline, budget::Share};
use crate::{
    Backend as _, Dispatcher, Reply,
    dispatcher::Subject,
    resp::{
        RespFrontend,
        plan::{Terms, answer::Answer},
        stats::logging::Waited,
        wire::writer::Protocol,
    },
};
use futures::FutureExt as _;
use shoal_node_base::{limits, metrics::Operation};
use shoal_node_coordinator::AtomicRequest;
use shoal_proto::types::Program;
use std::{mem, sync::Arc};
use tokio::time::Instant;

/// Operations that have not begun yet.
#[derive(Default)]
pub(super) struct AtomicBatch {
    requests: Vec<AtomicRequest>,
    terms: Vec<Terms>,
}

impl<'a> Pipeline<'a> {
    /// Starts waiting for the leaders of the atomic batch's operations.
    #[inline]
    pub(super) fn end_atomic_batch(&mut self, dispatcher: &'a Dispatcher) {
        if !self.atomic_batch.is_empty() {
            let (batch, share) = (mem::take(&mut self.atomic_batch), Share::of(&self.budget));
            self.push(batch.finish(dispatcher, self.frontend, self.client, share).boxed());
        }
    }
}

impl AtomicBatch {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    pub(super) fn push(&mut self, program: Arc<Program>, terms: Terms) {
        self.requests.push(AtomicRequest { program, number: None, options: terms.options });
        self.terms.push(terms);
    }

    /// Performs them. Their answers take a `share` of the connection's budget.
    async fn finish(
        self,
        dispatcher: &Dispatcher,
        frontend: &RespFrontend,
        client: u64,
        share: Share,
    ) -> Done {
        let began = Instant::now();
        let (results, outcomes, took) = dispatcher.perform_each(&self.requests, began).await;
        let (now, mut answers) = (dispatcher.now(), Vec::with_capacity(results.len()));
        for ((request, terms), result) in self.requests.iter().zip(&self.terms).zip(results) {
            let answer = match result.map(Reply::Performed) {
                result if terms.is_oversized(&result) => {
                    Box::pin(terms.answer_in_any_size(dispatcher, result)).await
                }
                result => terms.answer(result, now),
            };
            let key = request.program.keys.first().map(|named| &named.key);
            frontend.log_reply(client, terms.name, key, &answer);
            if frontend.log.takes(now, took, answer.failure().is_some()) {
                let (key, operation) = (key.cloned(), Some(Operation::Atomic));
                let subject = Subject { name: terms.name, key, operation, options: terms.options };
                Waited { frontend, client, subject, began }.end(answer.failure());
            }
            answers.push(answer);
        }
        for (place, outcome) in outcomes {
            // In RESP2 an outcome would change the shape of a released reply.
            if let Terms { with_outcome: true, mute: false, protocol: Protocol::Resp3, .. } =
                self.terms[place]
            {
                answers[place] =
                    mem::replace(&mut answers[place], Answer::Nothing).with_outcomes(vec![outcome]);
            }
        }
        if answers.len() == 1 {
            return share.charge(answers.swap_remove(0));
        }
        if answers.iter().map(Answer::len).sum::<usize>() <= limits::RESP_CHUNK_BYTES {
            return share.charge(Answer::Each(answers));
        }
        // Large answers are encoded one by one, as the client takes them.
        let part = |answer| share.another().charge(answer);
        Done::Parts(answers.into_iter().map(part).collect())
    }
}
