//! Writes replies in order, and bounds those that wait for the client.

use super::Connection;
use crate::{
    error_map::{resp_error, resp_error_with_names},
    resp::{
        plan::{answer::Answer, slices},
        stats::refusals::Reason,
        transaction::Phase,
        wire::{output::Output, writer::Writer},
    },
};
use futures::FutureExt as _;
use shoal_node_base::limits;
use shoal_node_coordinator::CoordinatorError;

/// No batch encodes more than this at once: two chunks of values, and what frames them.
const DIRECT_BYTES: usize = 3 * limits::RESP_CHUNK_BYTES;

/// The replies that the socket has not taken yet.
#[derive(Default)]
pub(super) struct Outbox {
    pub(super) output: Output,
    /// The client may be sending all it has before it reads: until it has taken all replies, these pile up.
    pub(super) is_ahead: bool,
    /// Bytes of published payloads that the output has shared since it was last empty.
    pub(super) payloads: usize,
    /// An answer for which there is no room among them, and its bytes.
    kept: Option<(Answer, usize)>,
}

impl Outbox {
    /// Drops so many bytes that the socket has taken. Returns whether that was all.
    #[inline]
    pub(super) fn took(&mut self, count: usize) -> bool {
        let is_empty = self.output.took(count);
        if is_empty {
            (self.is_ahead, self.payloads) = (false, 0);
        }
        is_empty
    }

    #[inline]
    pub(super) fn has_kept(&self) -> bool {
        self.kept.is_some()
    }

    #[inline]
    pub(super) fn kept_bytes(&self) -> usize {
        self.kept.as_ref().map_or(0, |(_, bytes)| *bytes)
    }

    /// Takes the answer that was kept, once the client has all before it.
    #[inline]
    pub(super) fn take_kept(&mut self) -> Option<Answer> {
        self.kept.take_if(|_| self.output.is_empty()).map(|(answer, _)| answer)
    }

    /// Drops the replies of a client that is gone.
    pub(super) fn clear(&mut self) {
        (self.output, self.kept) = (Output::default(), None);
    }
}

impl Connection<'_> {
    /// Takes an answer that was waited for, and those after it that are known by now: many come together.
    pub(super) fn put(&mut self, answer: Option<Answer>) {
        let mut next = answer;
        while let Some(answer) = next {
            match answer {
                Answer::Output(output) if slices::is_long(&output) && self.transaction.question.is_none() => {
                    return self.pipeline.run_first(slices::encode(output, self.session.protocol));
                }
                answer => self.write(answer),
            }
            next = if self.is_full() { None } else { self.pipeline.next().now_or_never().flatten() };
        }
    }

    /// Writes an answer, or keeps it until the client has taken those before it, if it would leave more unread than it may.
    pub(super) fn write(&mut self, answer: Answer) {
        if let Some(question) = &mut self.transaction.question {
            question.answer = Some(answer);
            return;
        }
        if self.outbox.is_ahead && !self.outbox.output.is_empty() {
            let bytes = answer.len();
            if self.outbox.output.unsent() + bytes > self.frontend.live.output_limit() {
                self.outbox.kept = Some((answer, bytes));
                return;
            }
        }
        if let Some(reason) = Reason::of_answer(&answer) {
            self.note_refusal(reason, &answer);
        }
        match answer {
            Answer::Encoded(replies) if self.outbox.output.is_empty() => {
                self.outbox.output.encoded = replies.into()
            }
            Answer::Error(error) => self.write_failure(&error),
            answer => answer.write(&mut Writer::new(&mut self.outbox.output, self.session.protocol)),
        }
    }

    #[cold]
    fn note_refusal(&self, reason: Reason, answer: &Answer) {
        let is_last =
            self.pipeline.is_empty() && self.waiting.is_none() && !matches!(answer, Answer::Each(_));
        let name = if is_last { self.session.command } else { "a pipelined command" };
        self.frontend.counters.refusals.note(reason, name, &self.session);
    }

    #[cold]
    fn write_failure(&mut self, error: &CoordinatorError) {
        let text = match &self.frontend.dispatcher {
            Some(dispatcher) => resp_error_with_names(error, &dispatcher.missing(error, None)),
            None => resp_error(error),
        };
        Writer::new(&mut self.outbox.output, self.session.protocol).error(&text);
    }

    /// Whether the fast path and the batches may encode replies straight into the output. Near the limit, each reply has to pass
    /// [`Self::write`], which can keep it.
    #[inline]
    pub(super) fn may_encode_directly(&self) -> bool {
        !self.outbox.is_ahead
            || self.outbox.output.unsent() + DIRECT_BYTES <= self.frontend.live.output_limit()
    }

    /// Whether the client must take replies before anything more is run.
    pub(super) fn is_full(&mut self) -> bool {
        self.outbox.output.len() >= limits::RESP_CHUNK_BYTES && !self.may_pile_up()
            || self.outbox.kept.is_some()
    }

    /// Whether more is run although replies wait: for a client that may be sending all it has before it reads, and so that a
    /// transaction does not stop half-way.
    #[cold]
    fn may_pile_up(&mut self) -> bool {
        let is_running = self.session.transaction == Phase::Running;
        self.outbox.is_ahead |= is_running || self.input.bytes.len() >= limits::RESP_AHEAD_BYTES;
        let live = &self.frontend.live;
        self.outbox.is_ahead
            && self.outbox.output.grown_bytes() < live.output_limit().min(live.client_memory() / 2)
    }
}
