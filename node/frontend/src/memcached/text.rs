//! How a connection answers lines.

use super::{
    classic::{END, write_value},
    connection::{Connection, Next},
    parser::{Data, Frame, Parser},
    quick::{Get, gets},
    reads::Reads,
    request::{Fault, Prepared, prepare},
    statistics,
};
use crate::Backend as _;
use bytes::Buf as _;
use shoal_node_base::{
    auth::Scope,
    limits,
    metrics::{Ending, Refused},
};
use shoal_node_coordinator::RequestOptions;
use tokio::time::Instant;

impl Connection<'_> {
    /// Answers the next line, or more of the last one; says what follows if that is not another.
    pub(super) async fn answer_lines(&mut self) -> Option<Next> {
        if self.reads.is_none() {
            self.answer_reads();
        }
        let begun = self.output.len();
        let (outcome, is_quiet, goes_on) = if let Some(reads) = self.reads.take() {
            let goes_on = reads.goes_on();
            (self.read(reads).await, false, goes_on)
        } else {
            match self.lines.next(&mut self.input) {
                Ok(None) => return Some(Next::Read),
                Ok(Some(frame)) => (self.answer(&frame).await, frame.is_quiet, frame.goes_on),
                Err(error) => (Err(Fault::Broken(error.to_string())), Parser::is_quiet(&self.input), false),
            }
        };
        let ending = outcome.unwrap_or_else(|fault| {
            self.say(&fault.line());
            self.is_given_up = goes_on;
            fault.ending()
        });
        // Whatever there is to say: the client would take it for the answer to its next request.
        if is_quiet {
            self.output.truncate(begun);
        }
        ending.map(Next::End)
    }

    /// Answers plain reads at the front of what was received, as long as this node has their values and need ask nobody else.
    fn answer_reads(&mut self) {
        self.renew();
        let Some(identity) = self.identity.as_ref().filter(|_| self.lines.is_between()) else { return };
        let (dispatcher, now, mut answered) = (&self.dispatcher, self.dispatcher.now(), 0);
        for Get { key, end } in gets(&self.input) {
            let (key, output) = (&self.input[key], &mut self.output);
            let is_shown = output.len() < limits::RESP_CHUNK_BYTES
                && self.frontend.gate.reads_freely(identity, "GET", key)
                && dispatcher.show(key, None, now, &mut self.tally, &mut |shown, pieces| {
                    match pieces.next() {
                        Some(whole) if whole.len() == shown.len => write_value(key, whole, None, output),
                        first => {
                            let value: Vec<u8> = first.into_iter().chain(pieces).flatten().copied().collect();
                            write_value(key, &value, None, output);
                        }
                    }
                    output.extend_from_slice(END);
                });
            if !is_shown {
                break;
            }
            answered = end;
        }
        if answered > 0 {
            self.input.advance(answered);
            dispatcher.conclude(&mut self.tally);
        }
    }

    /// Answers one request; says when it was the last.
    async fn answer(&mut self, frame: &Frame) -> Result<Option<Ending>, Fault> {
        // A starting node would refuse the request, and only a closed connection can tell its client of that.
        // A killed one lingers, which would hide the end from a client that never reads.
        if frame.is_quiet && self.identity.is_some() && !self.finds_cluster().await {
            return Ok(Some(Ending::Failed));
        }
        self.renew();
        if self.identity.is_none() {
            return self.let_in(frame).await.map(|()| None);
        }
        if frame.continues() && self.is_given_up {
            return Ok(None);
        }
        self.is_given_up = false;
        match prepare(frame)? {
            Prepared::Say(words) => self.output.extend_from_slice(&words),
            Prepared::Statistics(kind) => {
                self.allow(Scope::Read)?;
                for (name, value) in statistics::facts(self.frontend, kind.as_deref()) {
                    self.say(&format!("STAT {name} {value}"));
                }
                self.output.extend_from_slice(END);
            }
            Prepared::Quit => return Ok(Some(Ending::Left)),
            Prepared::Read(reads) => self.reads = Some(reads),
            Prepared::Run(command, tell) => {
                self.admit(&command)?;
                let answer = self.execute(command).await;
                tell.write(&answer?, &mut self.output)?;
            }
            Prepared::Drop(command) => {
                self.admit(&command)?;
                return Err(self.drop_old(command).await);
            }
            Prepared::Flush(when) => {
                self.flush(when).await?;
                self.say("OK");
            }
        }
        Ok(None)
    }

    /// Whether the node knows its cluster, or comes to know it within the timeout of a request.
    async fn finds_cluster(&self) -> bool {
        let coordinator = &self.dispatcher.coordinator;
        let deadline = || Instant::now() + coordinator.timeout(&RequestOptions::default());
        coordinator.known_time().is_some() || coordinator.wait_for_time(deadline()).await.is_ok()
    }

    /// Reads some of the keys, and keeps the others.
    async fn read(&mut self, mut reads: Reads) -> Result<Option<Ending>, Fault> {
        let commands = reads.next(self.pace.next());
        self.admit_all(reads.scope(), &commands)?;
        let answers = self.read_first(commands).await;
        let is_done = reads.write(answers, &mut self.output)?;
        self.reads = (!is_done).then_some(reads);
        Ok(None)
    }

    /// As memcached has it: the first request stores a user's name and secret, with a blank between them, under any key.
    async fn let_in(&mut self, frame: &Frame) -> Result<(), Fault> {
        let is_set = frame.words().next().is_some_and(|word| word == "set");
        let (true, Data::Whole(shown)) = (is_set, &frame.data) else {
            self.frontend.gate.count(Refused::Missing);
            return Err(Fault::Unproven("unauthenticated: begin with a set of 'USER SECRET'"));
        };
        let blank = shown.iter().position(|byte| *byte == b' ').unwrap_or(shown.len());
        self.prove(&shown[..blank], shown.get(blank + 1..).unwrap_or_default()).await?;
        self.say("STORED");
        Ok(())
    }
}
