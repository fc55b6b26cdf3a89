//! Plain `GET`s and `SET`s that follow each other, or the keys of one `MGET`. They share a batch, and their replies are encoded
//! straight from it. Reads among them that this node answers alone need no batch: their replies wait encoded.

use super::{
    RespFrontend,
    answer::Answer,
    budget::Share,
    output::Output,
    pipeline::Done,
    plan::Plan,
    slow_log::Waited,
    writer::{HEADER_BYTES, Protocol, Writer},
};
use crate::{
    coordinator::{Batch, Ending, RequestOptions},
    frontend::{Command, Dispatcher, Reply},
    limits,
};
use futures::StreamExt as _;
use smallvec::SmallVec;
use std::{ops::Range, pin::pin};

/// Commands that are answered together.
pub(super) struct Run<'a> {
    pub(super) dispatcher: &'a Dispatcher,
    pub(super) batch: Batch,
    pub(super) hits: Hits,
    pub(super) options: RequestOptions,
    pub(super) protocol: Protocol,
    /// The reads are those of one `MGET`.
    pub(super) is_mget: bool,
}

/// The replies to reads that lie between those of the batch.
#[derive(Default)]
pub(super) struct Hits {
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
    pub(super) fn bytes(&self) -> usize {
        self.batch.bytes() + self.hits.replies.len()
    }

    /// Whether one more command may join it.
    #[inline]
    pub(super) fn has_room(&self) -> bool {
        self.bytes() < limits::RESP_CHUNK_BYTES
    }

    /// Where replies go that follow the command that was added last.
    #[inline]
    pub(super) fn next_hits(&mut self) -> &mut Output {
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

    /// Whether the command that was added last may still read or write its key.
    #[inline]
    pub(super) fn is_open(&self) -> bool {
        self.batch.waits_for(self.batch.len() - 1) || self.batch.has_exceptions()
    }

    /// Whether all replies are known, and few enough bytes to be encoded at once.
    pub(super) fn is_answered(&self) -> bool {
        let most = if self.is_mget { limits::LARGE_COMMAND_BYTES / 2 } else { 2 * limits::RESP_CHUNK_BYTES };
        !self.batch.is_waiting() && !self.batch.has_exceptions() && self.bytes() <= most
    }

    /// Writes and counts the replies of a run that [is answered](Self::is_answered).
    pub(super) fn write(&self, output: &mut Output) {
        output.reserve(self.bytes() + 2 * HEADER_BYTES);
        let mut writer = Writer::new(output, self.protocol);
        if self.is_mget {
            writer.array(self.batch.len());
        }
        let mut stretches = self.hits.stretches().peekable();
        for (number, (ending, _)) in self.batch.endings().enumerate() {
            match ending {
                Ending::Value(value) => writer.bulk(value),
                Ending::Miss | Ending::Other => writer.null(),
                Ending::Stored => writer.ok(),
            }
            if let Some((_, hits)) = stretches.next_if(|(follows, _)| *follows == number) {
                writer.encoded(&self.hits.replies.encoded[hits]);
            }
        }
        self.dispatcher.count_batch(&self.batch);
    }

    /// Waits for the owners. Values take their share of the connection's budget.
    pub(super) async fn finish(
        mut self: Box<Self>,
        frontend: &RespFrontend,
        client: u64,
        mut share: Share,
    ) -> Done {
        self.dispatcher.await_batch(&mut self.batch).await;
        if !self.is_answered() {
            share.clear();
            return if self.is_mget {
                self.leave_mget(share)
            } else {
                Box::pin(self.finish_each(frontend, client, share)).await
            };
        }
        if self.batch.elapsed() >= limits::SLOW_COMMAND {
            let commands = if self.is_mget { 1 } else { self.batch.len() };
            (0..commands).for_each(|number| self.waited(frontend, client, number).end());
        }
        let mut replies = Output::default();
        self.write(&mut replies);
        share.hold(replies.len().saturating_sub(share.bytes()));
        Done::Answer(Answer::Encoded(replies.encoded.freeze()), share)
    }

    /// Answers each command by itself. A read whose large value finds no room is postponed.
    async fn finish_each(self, frontend: &RespFrontend, client: u64, mut share: Share) -> Done {
        share.hold(self.hits.replies.len());
        let mut commands: Vec<_> =
            (0..self.batch.len()).map(|number| Some(self.waited(frontend, client, number))).collect();
        let mut parts: Vec<_> = commands.iter().map(|_| Done::Parts(Vec::new())).collect();
        let mut replies = pin!(self.dispatcher.replies(self.batch, self.options));
        while let Some((number, result)) = replies.next().await {
            let answer = match result {
                Ok(Reply::Stored(_)) => Answer::Ok,
                Ok(reply) => Answer::of_string(reply, Answer::Value),
                Err(error) => Answer::Error(error),
            };
            let Some(waited) = commands[number].take() else { continue };
            // A value that the batch has found is in memory already, and its key may have been written since.
            let may_be_postponed = answer.value_bytes() > limits::BULK_BYTES;
            let fits = !may_be_postponed || share.take(answer.value_bytes());
            if !may_be_postponed {
                share.hold(answer.value_bytes());
            }
            parts[number] = match waited.key.clone().filter(|_| !fits) {
                Some(key) => {
                    waited.end();
                    Done::Postponed(Box::new(
                        Plan::one(Command::Get(key), Answer::value).named("GET", self.options),
                    ))
                }
                None => {
                    waited.end_with(&answer);
                    let share = share.split(answer.value_bytes());
                    Done::Answer(answer, share)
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

    /// Leaves an `MGET` to the ordinary path, which bounds large values, unless it has timed out.
    fn leave_mget(self, share: Share) -> Done {
        if let Some(error) = self.dispatcher.first_error(&self.batch) {
            return Done::Answer(Answer::Error(error), share);
        }
        let reads = (0..self.batch.len()).map(|number| Command::Get(self.batch.owned_key(number))).collect();
        let options = self.options.within(self.batch.left(0));
        Done::Postponed(Box::new(Plan::many(reads, Answer::string_or_null).named("MGET", options)))
    }

    fn waited<'a>(&self, frontend: &'a RespFrontend, client: u64, number: usize) -> Waited<'a> {
        let name = match () {
            () if self.is_mget => "MGET",
            () if self.batch.is_read(number) => "GET",
            () => "SET",
        };
        let began = self.batch.began();
        Waited { frontend, client, name, key: Some(self.batch.owned_key(number)), began }
    }
}
