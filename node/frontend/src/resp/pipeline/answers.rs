//! Hands out the answers of a pipeline in order.
//!
//! Values arrive from peers and from flash whether or not their client reads, and however long the first answer takes. So the pipeline takes
//! them into its budget at once, and has its connection count them in `client_memory`.

use super::{Done, Pipeline};
use crate::resp::plan::answer::Answer;
use futures::{FutureExt as _, StreamExt as _, channel::oneshot, future::ready};
use shoal_node_base::limits;
use std::{future::poll_fn, task::Poll};

impl Pipeline<'_> {
    /// The next answer in order; `None` when the pipeline is empty.
    pub(in crate::resp) fn next(&mut self) -> impl Future<Output = Option<Answer>> {
        self.gate = None;
        self.next_within(usize::MAX)
    }

    /// Waits for the next answer, or with `None` for so many values that they have to be counted. While the client `must_read` first, the
    /// commands go on and their answers stay here.
    pub(in crate::resp) async fn advance(&mut self, must_read: bool) -> Option<Answer> {
        self.budget.set_tight(self.frontend.clients.exceed(self.frontend.buffers.resp_limit() / 4));
        if !must_read {
            self.gate = None;
        } else if self.gate.is_none() {
            let (gate, opened) = oneshot::channel();
            self.running.push_front(opened.map(|_| Done::Parts(Vec::new())).boxed());
            self.gate = Some(gate);
        }
        self.next_within(self.budget.taken() + limits::RESP_CHUNK_BYTES).await
    }

    /// Stops waiting once values take more than so many `bytes`.
    async fn next_within(&mut self, bytes: usize) -> Option<Answer> {
        let answer = loop {
            let next = poll_fn(|context| match self.running.poll_next_unpin(context) {
                Poll::Pending if self.budget.taken() > bytes => Poll::Ready(None),
                next => next,
            });
            match next.await {
                None => break None,
                Some(Done::Answer(charged)) => break Some(charged.answer),
                Some(Done::Postponed(plan)) => self.read_again(*plan),
                Some(Done::Unread(reads)) => self.begin_pass(reads),
                Some(Done::Admitted(permit)) => self.admission.reserved = Some(permit),
                Some(Done::Passed(stretch)) => drop(stretch),
                Some(Done::Parts(parts)) => {
                    parts.into_iter().rev().for_each(|part| self.running.push_front(ready(part).boxed()));
                }
            }
        };
        if self.is_empty() {
            self.forget();
        }
        answer
    }
}
