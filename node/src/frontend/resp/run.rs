//! Plain reads that follow each other, where this node has the values and others must confirm them.

use super::{
    Backend, RespFrontend,
    answer::Answer,
    budget::Share,
    output::Output,
    pipeline::Done,
    plan::Plan,
    slow_log::Waited,
    writer::{Protocol, Writer},
};
use crate::{
    coordinator::{BatchedReads, RequestOptions, ValueInfo},
    frontend::Command,
    limits,
    metrics::Tally,
};
use bytes::Bytes;
use futures::{
    FutureExt as _,
    stream::{self, StreamExt as _},
};
use shoal_proto::types::{Consistency, Key, UnixMillis};
use std::collections::BTreeSet;
use tokio::time::Instant;

/// Reads that are answered together. Their replies are encoded before they are confirmed, and sent as they are if all of them
/// stand; what does not is read again by itself.
pub(super) struct Run {
    reads: BatchedReads,
    level: Option<Consistency>,
    began: Instant,
    /// A value is written alike in every version of the protocol.
    replies: Output,
    /// One behind another.
    keys: Vec<u8>,
    /// Where the key and the reply of each read end.
    ends: Vec<(usize, usize)>,
}

impl Run {
    /// Of reads at this level, or those that their keys are read at; none yet.
    pub(super) fn new(backend: &dyn Backend, level: Option<Consistency>, now: UnixMillis) -> Self {
        let (reads, began, replies) = (backend.batched_reads(now), Instant::now(), Output::default());
        Self { reads, level, began, replies, keys: Vec::new(), ends: Vec::new() }
    }

    /// Adds a read, unless others have to be asked for more than a confirmation.
    pub(super) fn take(&mut self, backend: &dyn Backend, key: &[u8], tally: &mut Tally) -> bool {
        if self.bytes() >= limits::RESP_CHUNK_BYTES {
            return false;
        }
        let mut writer = Writer::new(&mut self.replies, Protocol::default());
        let write =
            &mut |shown: ValueInfo, pieces: &mut dyn Iterator<Item = &[u8]>| writer.pieces(shown.len, pieces);
        let is_taken = backend.take(&mut self.reads, key, self.level, tally, write);
        if is_taken {
            if self.ends.is_empty() {
                // What follows is probably alike.
                self.ends.reserve(limits::USUAL_RUN);
                self.keys.reserve(limits::USUAL_RUN * key.len());
                self.replies.reserve((limits::USUAL_RUN * self.replies.len()).min(limits::RESP_CHUNK_BYTES));
            }
            self.keys.extend_from_slice(key);
            self.ends.push((self.keys.len(), self.replies.len()));
        }
        is_taken
    }

    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    /// Bytes of the replies.
    pub(super) fn bytes(&self) -> usize {
        self.replies.len()
    }

    /// Has the reads confirmed, and answers those that do not stand one by one. Values of these take their share, too; those that
    /// there is no room for are postponed.
    pub(super) async fn finish(mut self, frontend: &RespFrontend, client: u64, mut share: Share) -> Done {
        let backend = &*frontend.backend;
        let options = RequestOptions { consistency: self.level, ..RequestOptions::default() };
        let left = backend.confirm(&mut self.reads, options).await;
        let replies = std::mem::take(&mut self.replies.encoded).freeze();
        let unconfirmed: Vec<usize> = (0..self.len()).filter(|number| !self.reads.stands(*number)).collect();
        let mut postponed = BTreeSet::new();
        let answer = if unconfirmed.is_empty() {
            Answer::Encoded(replies)
        } else {
            let options = RequestOptions { timeout: Some(left), ..options };
            let mut answers = self.split(&replies);
            let read = |number| {
                let reading = backend.execute(Command::Get(self.key(number)), options);
                reading.map(move |result| (number, result))
            };
            let mut results = stream::iter(unconfirmed).map(read).buffer_unordered(limits::RESP_BATCH);
            while let Some((number, result)) = results.next().await {
                let answer = match result {
                    Ok(reply) => Answer::of_string(reply, Answer::Value),
                    Err(error) => Answer::Error(error),
                };
                if share.take(answer.value_bytes()) {
                    answers[number] = answer;
                } else {
                    postponed.insert(number);
                }
            }
            Answer::Each(answers)
        };
        if self.began.elapsed() >= limits::SLOW_COMMAND {
            for key in (0..self.len()).map(|number| self.key(number)) {
                Waited { frontend, client, name: "GET", key: Some(key), began: self.began }.end();
            }
        }
        match answer {
            Answer::Each(answers) if !postponed.is_empty() => {
                let part = |(number, answer): (usize, Answer)| {
                    if postponed.contains(&number) {
                        let read = Plan::one(Command::Get(self.key(number)), Answer::value);
                        Done::Postponed(Box::new(read.named("GET", options)))
                    } else {
                        let share = share.split(answer.value_bytes());
                        Done::Answer(answer, share)
                    }
                };
                Done::Parts(answers.into_iter().enumerate().map(part).collect())
            }
            answer => Done::Answer(answer, share),
        }
    }

    fn split(&self, replies: &Bytes) -> Vec<Answer> {
        let starts = std::iter::once(0).chain(self.ends.iter().map(|(_, reply)| *reply));
        let each = starts.zip(&self.ends);
        each.map(|(start, (_, end))| Answer::Encoded(replies.slice(start..*end))).collect()
    }

    fn key(&self, number: usize) -> Key {
        let start = number.checked_sub(1).map_or(0, |before| self.ends[before].0);
        let key = self.keys[start..self.ends[number].0].to_vec();
        Key::new(key).expect("a value was held under it")
    }
}
