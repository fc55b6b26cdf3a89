//! Plain reads and writes that follow each other, or the keys of one `MGET`. They share a batch, and their replies are encoded
//! straight from it. Reads among them that this node answers alone need no batch: their replies wait encoded.

use super::{Done, budget::Share};
use crate::{
    coordinator::{Batch, Ending, Kind, RequestOptions},
    frontend::{
        Command, Dispatcher,
        error_map::resp_error,
        resp::{
            RespFrontend,
            plan::{
                Plan,
                answer::{Answer, write_output},
            },
            stats::slow_log::Waited,
            wire::{
                output::Output,
                writer::{HEADER_BYTES, Protocol, Writer},
            },
        },
    },
    limits,
};
use shoal_commands::WRONG_TYPE;
use smallvec::SmallVec;
use std::ops::Range;

/// Commands that are answered together.
pub(in crate::frontend::resp) struct Run<'a> {
    pub(in crate::frontend::resp) dispatcher: &'a Dispatcher,
    pub(in crate::frontend::resp) batch: Batch<'a>,
    /// One for each request of the batch, unless they are those of one `MGET`.
    pub(in crate::frontend::resp) commands: SmallVec<[Added; limits::USUAL_RUN]>,
    pub(in crate::frontend::resp) hits: Hits,
    pub(in crate::frontend::resp) protocol: Protocol,
}

/// A command in a run.
pub(in crate::frontend::resp) struct Added {
    pub(in crate::frontend::resp) name: &'static str,
    /// It had to wait, so later commands on its key wait for its answer.
    pub(in crate::frontend::resp) was_open: bool,
}

/// The replies to reads that lie between those of the batch.
#[derive(Default)]
pub(in crate::frontend::resp) struct Hits {
    replies: Output,
    /// Where each stretch of them starts, and the number of the request in the batch that it follows.
    stretches: SmallVec<[(usize, usize); 4]>,
}

impl Hits {
    /// The request that each stretch follows, and where it lies.
    fn stretches(&self) -> impl Iterator<Item = (usize, Range<usize>)> {
        let ends = self.stretches.iter().skip(1).map(|(start, _)| *start).chain([self.replies.len()]);
        self.stretches.iter().zip(ends).map(|((start, follows), end)| (*follows, *start..end))
    }
}

impl Run<'_> {
    /// Bytes of its keys, and of the values that it has found.
    #[inline]
    pub(in crate::frontend::resp) fn bytes(&self) -> usize {
        self.batch.bytes() + self.hits.replies.len()
    }

    /// Whether one more command may join it.
    #[inline]
    pub(in crate::frontend::resp) fn has_room(&self) -> bool {
        self.bytes() < limits::RESP_CHUNK_BYTES
    }

    /// Where replies go that follow the command that was added last.
    #[inline]
    pub(in crate::frontend::resp) fn next_hits(&mut self) -> &mut Output {
        let (Hits { replies, stretches }, last) = (&mut self.hits, self.batch.len() - 1);
        if stretches.is_empty() {
            replies.reserve(limits::USUAL_RUN * limits::USUAL_ENTRY_BYTES);
        }
        match stretches.last_mut() {
            Some((_, follows)) if *follows == last => {}
            Some((start, follows)) if *start == replies.len() => *follows = last,
            _ => stretches.push((replies.len(), last)),
        }
        replies
    }

    /// Whether all replies are known, and few enough bytes to be encoded at once.
    #[inline]
    pub(in crate::frontend::resp) fn is_answered(&self) -> bool {
        !self.batch.is_waiting() && self.is_small()
    }

    #[inline]
    pub(super) fn is_small(&self) -> bool {
        self.bytes()
            <= if self.is_mget() { limits::LARGE_COMMAND_BYTES / 2 } else { 2 * limits::RESP_CHUNK_BYTES }
    }

    fn is_mget(&self) -> bool {
        self.commands.is_empty()
    }

    /// Writes and counts the replies of a run that [is answered](Self::is_answered).
    pub(in crate::frontend::resp) fn write(&self, output: &mut Output) {
        self.dispatcher.count_batch(&self.batch);
        output.reserve(self.bytes() + 2 * HEADER_BYTES);
        let mut writer = Writer::new(output, self.protocol);
        if self.is_mget() {
            match (0..self.batch.len()).find_map(|number| self.batch.error(number)) {
                Some(error) => return writer.error(&resp_error(error)),
                None => writer.array(self.batch.len()),
            }
        }
        let mut stretches = self.hits.stretches().peekable();
        for number in 0..self.batch.len() {
            match self.batch.ending(number) {
                Ending::String(value) => writer.bulk(value),
                Ending::Collection if !self.is_mget() => writer.error(WRONG_TYPE),
                Ending::Miss | Ending::Collection => writer.null(),
                Ending::Existed(existed) => writer.integer(existed.into()),
                Ending::Output(output) => write_output(output, &mut writer),
                Ending::Stored => writer.ok(),
                Ending::Failed(error) => writer.error(&resp_error(error)),
            }
            if let Some((_, hits)) = stretches.next_if(|(follows, _)| *follows == number) {
                writer.encoded(&self.hits.replies.encoded[hits]);
            }
        }
    }

    /// Waits for the owners. Values take their share of the connection's budget.
    pub(in crate::frontend::resp) async fn finish(
        mut self: Box<Self>,
        frontend: &RespFrontend,
        client: u64,
        mut share: Share,
    ) -> Done {
        while self.batch.is_waiting() && self.is_small() {
            self.batch.advance().await;
        }
        if !self.is_small() {
            share.clear();
            return if self.is_mget() {
                self.leave_mget()
            } else {
                Box::pin(self.finish_each(frontend, client, share)).await
            };
        }
        if self.batch.elapsed() >= limits::SLOW_COMMAND {
            (0..self.commands.len().max(1)).for_each(|number| self.waited(frontend, client, number).end());
        }
        let mut replies = Output::default();
        self.write(&mut replies);
        share.hold(replies.len().saturating_sub(share.bytes()));
        Done::Answer(Answer::Encoded(replies.into_bytes()), share)
    }

    /// Answers each command by itself. A read whose large answer finds no room is postponed.
    async fn finish_each(
        mut self: Box<Self>,
        frontend: &RespFrontend,
        client: u64,
        mut share: Share,
    ) -> Done {
        share.hold(self.hits.replies.len());
        let mut parts: Vec<_> = self.commands.iter().map(|_| Done::Parts(Vec::new())).collect();
        while let Some(number) = self.batch.next_ended().await {
            let answer =
                self.dispatcher.take_reply(&mut self.batch, number).map_or_else(Answer::Error, Answer::of);
            let (waited, bytes) = (self.waited(frontend, client, number), answer.value_bytes());
            let again = self.read_again(number).filter(|_| bytes > limits::BULK_BYTES);
            parts[number] = match again {
                Some(plan) if !share.take(bytes) => {
                    waited.end();
                    Done::Postponed(Box::new(plan))
                }
                again => {
                    share.hold(if again.is_some() { 0 } else { bytes });
                    waited.end_with(&answer);
                    Done::Answer(answer, share.split(bytes))
                }
            };
        }
        let stretches: Vec<_> = self.hits.stretches().collect();
        let encoded = self.hits.replies.encoded.freeze();
        for (follows, hits) in stretches.into_iter().rev().filter(|(_, hits)| !hits.is_empty()) {
            parts.insert(
                follows + 1,
                Done::Answer(Answer::Encoded(encoded.slice(hits.clone())), share.split(hits.len())),
            );
        }
        Done::Parts(parts)
    }

    /// The plan that repeats a read, if no later command has written its key.
    fn read_again(&self, number: usize) -> Option<Plan> {
        let Added { name, was_open } = self.commands[number];
        let command = match self.batch.kind(number) {
            Kind::Get if was_open => Command::Get(self.batch.key(number)),
            Kind::Query if was_open => Command::Query(self.batch.program(number)?.clone()),
            _ => return None,
        };
        let options =
            RequestOptions { consistency: Some(self.batch.level(number)), ..RequestOptions::default() };
        Some(Plan::standard(command).named(name, options))
    }

    /// Leaves an `MGET` to a plan, which bounds large values.
    fn leave_mget(&self) -> Done {
        let reads = (0..self.batch.len()).map(|number| Command::Get(self.batch.key(number))).collect();
        Done::Postponed(Box::new(Plan::many(reads, Answer::string_or_null).named("MGET", self.batch.rest(0))))
    }

    fn waited<'a>(&self, frontend: &'a RespFrontend, client: u64, number: usize) -> Waited<'a> {
        let name = self.commands.get(number).map_or("MGET", |added| added.name);
        Waited { frontend, client, name, key: Some(self.batch.key(number)), began: self.batch.began() }
    }
}
