//! Writes replies in order, and bounds those that wait for the client.

use super::Connection;
use crate::{
    frontend::resp::{
        command::{self, CommandError, Context, Prepared},
        plan::{answer::Answer, slices},
        session::Replies,
        transaction::Phase,
        wire::writer::Writer,
    },
    limits,
    metrics::{Ending, Refused},
};
use futures::FutureExt as _;
use tokio::time::Instant;

impl Connection<'_> {
    /// Answers what needs no coordinator.
    pub(super) fn answer(&mut self, prepared: Prepared) {
        let (mut mute, place) = (self.session.is_mute(), self.output.place());
        let writer = Writer::new(&mut self.output, self.session.protocol);
        let (session, transaction) = (&mut self.session, &mut self.transaction);
        let mut context = Context { frontend: self.frontend, session, transaction, writer };
        let result = match prepared {
            Prepared::Local(handler, request) => {
                let result = handler(&mut context, &request);
                self.present.agree(context.session);
                // A confirmation is a message, and `CLIENT REPLY` silences only replies.
                mute = mute && !(result.is_ok() && command::is_subscription(&request));
                result
            }
            Prepared::Refused(error) => Err(error),
            Prepared::Blocking(blocking) => {
                // As in Redis, the wait for an element does not count.
                if let Some(meter) = &mut self.meter {
                    meter.end(0, false);
                }
                // A change of users looks at the permissions under which the client has begun to wait.
                self.present.agree(context.session);
                return self.pipeline.block(*blocking);
            }
            Prepared::ChangeUsers(change) => {
                return self.pipeline.run_alone(self.frontend.change_users(*change), mute);
            }
            Prepared::Async(handler, request) => return self.begin_async(handler, request),
            Prepared::Lacking(request) => return self.fetch_script(request),
            Prepared::Plan(_) | Prepared::Fetched(_) => Ok(()),
        };
        let mut ending = Ending::Left;
        if let Err(error) = result {
            context.writer.error(&error.text());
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
            self.output.forget(place);
        }
        if self.session.closing {
            self.stopping.get_or_insert(ending);
        }
    }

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
        if self.is_ahead && !self.output.is_empty() {
            let bytes = answer.len();
            if self.output.unsent() + bytes > self.frontend.live.output_limit() {
                self.kept = Some((answer, bytes));
                return;
            }
        }
        match answer {
            Answer::Encoded(replies) if self.output.is_empty() => self.output.encoded = replies.into(),
            answer => answer.write(&mut Writer::new(&mut self.output, self.session.protocol)),
        }
    }

    /// The client has not authenticated in time.
    pub(super) fn is_late(&mut self) {
        self.frontend.gate.count(Refused::Late);
        self.answer(Prepared::Refused(CommandError::Late));
    }

    /// Until when the replies that are known wait for those behind them, if they do.
    pub(super) fn held_until(&mut self) -> Option<Instant> {
        // A command that waits for the owners of earlier writes is as near as one that is under way.
        let is_rest_near =
            !self.pipeline.is_empty() && (!self.pipeline.is_about_all() || self.waiting.is_some());
        self.output.whole().filter(|_| is_rest_near).and_then(|_| self.hold.deadline())
    }

    /// Whether the client must take replies before anything more is run.
    pub(super) fn is_full(&mut self) -> bool {
        self.output.len() >= limits::RESP_CHUNK_BYTES && !self.may_pile_up() || self.kept.is_some()
    }

    /// Whether more is run although replies wait: for a client that may be sending all it has before it reads, and so that a
    /// transaction does not stop half-way.
    #[cold]
    fn may_pile_up(&mut self) -> bool {
        let is_running = self.session.transaction == Phase::Running;
        self.is_ahead |= is_running || self.input.len() >= limits::RESP_AHEAD_BYTES;
        let live = &self.frontend.live;
        self.is_ahead && self.output.grown_bytes() < live.output_limit().min(live.client_memory() / 2)
    }
}
