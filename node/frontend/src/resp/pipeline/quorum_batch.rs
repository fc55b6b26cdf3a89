//! Plain reads and writes that follow each other, or the keys of one `MGET`. They share a [`Batch`] of the
//! coordinator, and their replies are encoded straight from it. The replies to those that this node answers alone wait
//! encoded.

use super::{
    Done, Pipeline,
    budget::Share,
    keys::{KeyHash, Use},
    overlap::Overlap,
};
use crate::{
    Command, Dispatcher,
    error_map::resp_error_with_names,
    resp::{
        RespFrontend,
        plan::{
            Plan, Terms,
            answer::{Answer, write_output},
        },
        session::Session,
        wire::{
            output::Output,
            writer::{HEADER_BYTES, Protocol, Writer},
        },
    },
};
use futures::FutureExt as _;
use shoal_commands::{WRONG_TYPE, program::Call};
use shoal_node_base::{
    limits,
    metrics::{Operation, Tally},
};
use shoal_node_coordinator::{
    Batch, CoordinatorError, Elements, Ending, Job, Kind, Located, Need, RequestOptions,
};
use shoal_proto::types::{Consistency, Key};
use smallvec::SmallVec;
use std::ops::Range;

/// Commands that are answered together.
pub(super) struct QuorumBatch<'a> {
    dispatcher: &'a Dispatcher,
    requests: Batch<'a>,
    /// One for each of the `requests`, unless they are those of one `MGET`.
    commands: SmallVec<[Added; limits::USUAL_RUN]>,
    hits: Hits,
    protocol: Protocol,
}

/// A command in a quorum batch.
struct Added {
    name: &'static str,
    /// It had to wait, so later commands on its key wait for its answer.
    was_open: bool,
}

/// The replies that this node has given alone, between those of the batch.
#[derive(Default)]
struct Hits {
    replies: Output,
    /// Where each stretch of them starts, and the number of the request in the batch that it follows.
    stretches: SmallVec<[(usize, usize); 4]>,
}

impl<'a> Pipeline<'a> {
    /// Whether a read of `key` may start now.
    #[inline]
    pub(in crate::resp) fn admits_read(&self, key: &[u8]) -> bool {
        self.is_empty()
            || (self.has_room(1)
                && ((self.overlap.admits_reads() && self.keys.admits_read(key, self.has_open_batch()))
                    || self.slot_admits_read(key)))
    }

    /// Whether the next plain read or write joins a batch that is open.
    #[inline]
    pub(super) fn has_open_batch(&self) -> bool {
        self.quorum_batch.as_ref().is_some_and(|batch| batch.has_room())
    }

    /// Whether the open batch ends with a `SET` of `key` that waits for its owners.
    pub(super) fn is_setting(&self, key: &Key) -> bool {
        self.quorum_batch.as_ref().is_some_and(|batch| batch.has_room() && batch.requests.is_setting(key))
    }

    /// Lets `show` try to encode a reply: into `output` if nothing is under way, or else among the hits of the batch.
    #[inline]
    pub(in crate::resp) fn show(
        &mut self,
        output: &mut Output,
        show: impl FnOnce(&mut Output, &mut Tally) -> bool,
    ) -> bool {
        let output = if self.is_empty() {
            output
        } else if let Some(batch) = self.quorum_batch.as_mut().filter(|batch| batch.has_room()) {
            batch.next_hits()
        } else {
            return false;
        };
        show(output, &mut self.tally)
    }

    /// Adds a read that was admitted, and whose key stays in the input.
    #[inline]
    pub(in crate::resp) fn read(
        &mut self,
        dispatcher: &'a Dispatcher,
        (name, protocol, options): (&'static str, Protocol, &RequestOptions),
        (key, located): (&[u8], Located),
        job: Job,
    ) {
        dispatcher.begin_read(key, options.consistency, &mut self.tally);
        self.note_slot_of_read(key);
        self.admitted += 1;
        self.bytes += key.len();
        let add = |requests: &mut Batch<'a>| requests.add_read((key, located), job, options);
        self.add(dispatcher, (name, protocol), KeyHash::of(key), add);
    }

    /// Whether an edit at ONE of `key` may join the batch now.
    #[inline]
    pub(in crate::resp) fn admits_edit(&self, key: &[u8]) -> bool {
        self.is_empty()
            || (self.has_room(1) && self.overlap.admits_overtaking() && self.keys.admits_write(key))
    }

    /// Adds such an edit of one key.
    #[inline]
    pub(in crate::resp) fn edit(
        &mut self,
        dispatcher: &'a Dispatcher,
        (name, protocol, options): (&'static str, Protocol, &RequestOptions),
        (call, located): (&Call, Located),
    ) {
        let key = call.keys[0].key.as_bytes();
        dispatcher.begin_edit(key, &mut self.tally);
        self.note_slot_at_one(key);
        self.add_at_one(dispatcher, (name, protocol), (KeyHash::of(key), call.bytes()), |requests| {
            requests.add_edit(call, Some(located), options)
        });
    }

    /// Whether a plain write that needs only its leader may join the open batch.
    #[inline]
    pub(in crate::resp) fn admits_write(&self, command: &Command) -> bool {
        let is_free = |key: &Key| match command {
            Command::Expire(..) => self.keys.admits_write(key.as_bytes()),
            _ => self.keys.admits_store(key.as_bytes()),
        };
        self.has_open_batch()
            && self.has_room(1)
            && self.overlap.admits_overtaking()
            && command.key().is_some_and(is_free)
    }

    /// Adds such a write, which has begun.
    #[inline]
    pub(in crate::resp) fn write(
        &mut self,
        dispatcher: &'a Dispatcher,
        (name, protocol, options): (&'static str, Protocol, &RequestOptions),
        (command, located): (Command, Located),
    ) {
        let bytes = command.payload_bytes();
        let Ok((key, job)) = dispatcher.job_of(command) else { unreachable!("a plain write is a job") };
        self.note_slot_at_one(key.as_bytes());
        self.add_at_one(dispatcher, (name, protocol), (KeyHash::of(key.as_bytes()), bytes), |requests| {
            requests.add_located((key, located), job, options)
        });
    }

    #[inline]
    fn add_at_one(
        &mut self,
        dispatcher: &'a Dispatcher,
        named: (&'static str, Protocol),
        (key, bytes): (KeyHash, usize),
        add: impl FnOnce(&mut Batch<'a>),
    ) {
        self.admitted += 1;
        self.bytes += bytes;
        if self.add(dispatcher, named, key, add) {
            self.overlap = Overlap::AtOne;
        }
    }

    /// Adds a job that was admitted.
    #[inline]
    pub(super) fn add_job(&mut self, dispatcher: &'a Dispatcher, key: Key, job: Job, terms: &Terms) -> bool {
        let job = terms.narrow(job);
        let hash = KeyHash::of(key.as_bytes());
        self.add(dispatcher, (terms.name, terms.protocol), hash, |requests| match job {
            Job::Expire(_) if requests.is_setting(&key) => requests.add_after_last(key, job, &terms.options),
            _ => requests.add(key, job, &terms.options),
        })
    }

    /// Whether an `MGET` of these keys may start now.
    pub(in crate::resp) fn admits_mget(&self, keys: &[&[u8]]) -> bool {
        self.overlap == Overlap::NoWrites
            && self.has_room(keys.len())
            && keys.iter().all(|key| self.keys.admits_read(key, false))
    }

    /// An `MGET` is a batch of its own. It writes its reply to `output` at once if it can. `None` leaves large values to a plan.
    pub(in crate::resp) fn mget(
        &mut self,
        (dispatcher, session): (&'a Dispatcher, &Session),
        keys: &[(&[u8], Located)],
        output: &mut Output,
    ) -> Option<()> {
        let (mut batch, options) =
            (self.new_batch(dispatcher, session.protocol, keys.len()), session.options());
        for key in keys {
            batch.requests.add_read(*key, Job::Get(Elements::None), &options);
            batch.is_small().then_some(())?;
        }
        self.end_same_slot(dispatcher);
        self.end_atomic_batch(dispatcher);
        self.write_answered(output);
        self.end_quorum_batch();
        for (number, (key, _)) in keys.iter().enumerate() {
            if batch.requests.level(number) != Consistency::One && batch.requests.waits_for(number) {
                self.keys.note(KeyHash::of(key), Use::OrderedRead(None));
            }
            dispatcher.begin_read(key, session.consistency, &mut self.tally);
            self.note_slot_of_read(key);
            self.bytes += key.len();
        }
        if self.running.is_empty() {
            self.admission.choose(|| batch.need());
        }
        self.admitted += keys.len();
        self.keys.note_mget();
        self.quorum_batch = Some(batch);
        self.write_answered(output);
        self.end_quorum_batch();
        Some(())
    }

    /// Writes the replies of the batch, if neither it nor anything before it has to be waited for.
    #[inline]
    pub(in crate::resp) fn write_answered(&mut self, output: &mut Output) {
        if self.running.is_empty()
            && let Some(batch) = self.quorum_batch.take_if(|batch| batch.is_answered())
        {
            batch.log(self.frontend, self.client);
            batch.write(output);
            self.forget();
        }
    }

    /// Starts waiting for the owners of the batch.
    #[inline]
    pub(super) fn end_quorum_batch(&mut self) {
        let Some(batch) = self.quorum_batch.take() else { return };
        self.keys.end_batch();
        let mut share = Share::of(&self.budget);
        share.resize(batch.bytes());
        self.push(batch.finish(self.frontend, self.client, share).boxed());
    }

    /// Adds the command `name` on `key` to the batch by `add`. Returns whether it has to wait.
    #[inline]
    fn add(
        &mut self,
        dispatcher: &'a Dispatcher,
        (name, protocol): (&'static str, Protocol),
        key: KeyHash,
        add: impl FnOnce(&mut Batch<'a>),
    ) -> bool {
        self.end_same_slot(dispatcher);
        self.end_atomic_batch(dispatcher);
        if self.quorum_batch.as_ref().is_some_and(|batch| !batch.has_room()) {
            self.end_quorum_batch();
        }
        let expected = if self.arrival.is_pipelined { limits::USUAL_RUN } else { 1 };
        let mut batch =
            self.quorum_batch.take().unwrap_or_else(|| self.new_batch(dispatcher, protocol, expected));
        add(&mut batch.requests);
        let number = batch.commands.len();
        let was_open = batch.requests.waits_for(number);
        if number == 0 && self.running.is_empty() {
            self.admission.choose(|| batch.need());
        }
        if was_open {
            self.admission.is_exempt |= batch.requests.level(number) == Consistency::EachQuorum;
            let used = match batch.requests.level(number) {
                _ if batch.requests.is_stored(number) => Use::Stored,
                _ if batch.requests.kind(number).operation() != Operation::Get => Use::Write,
                Consistency::One => Use::Read,
                _ => Use::OrderedRead(Some(number as u16)),
            };
            if let Some(earlier) = self.keys.note(key, used) {
                batch.requests.order_after(earlier.into());
            }
        }
        batch.commands.push(Added { name, was_open });
        self.quorum_batch = Some(batch);
        was_open
    }

    fn new_batch(
        &self,
        dispatcher: &'a Dispatcher,
        protocol: Protocol,
        expected: usize,
    ) -> Box<QuorumBatch<'a>> {
        let requests = dispatcher.coordinator.batch(self.arrival.known_time, expected);
        Box::new(QuorumBatch {
            dispatcher,
            requests,
            commands: SmallVec::new(),
            hits: Hits::default(),
            protocol,
        })
    }
}

impl Hits {
    /// The request that each stretch follows, and where it lies.
    fn stretches(&self) -> impl Iterator<Item = (usize, Range<usize>)> {
        let ends = self.stretches.iter().skip(1).map(|(start, _)| *start).chain([self.replies.len()]);
        self.stretches.iter().zip(ends).map(|((start, follows), end)| (*follows, *start..end))
    }
}

impl QuorumBatch<'_> {
    /// Bytes of its keys, and of the values that it has found.
    #[inline]
    fn bytes(&self) -> usize {
        self.requests.bytes() + self.hits.replies.len()
    }

    /// What its requests may wait for.
    fn need(&self) -> Need {
        let requests = &self.requests;
        let each = (0..requests.len()).map(|number| {
            let (coordinator, key, level) =
                (&self.dispatcher.coordinator, requests.key(number), requests.level(number));
            match requests.kind(number).operation() {
                Operation::Get => coordinator.need_of_read(key.as_bytes(), level),
                operation => coordinator.need(key.as_bytes(), level, operation == Operation::Atomic),
            }
        });
        each.max().unwrap_or_default()
    }

    /// Whether one more command may join it.
    #[inline]
    fn has_room(&self) -> bool {
        self.bytes() < limits::RESP_CHUNK_BYTES
    }

    /// Where replies go that follow the command that was added last.
    #[inline]
    fn next_hits(&mut self) -> &mut Output {
        let (Hits { replies, stretches }, last) = (&mut self.hits, self.requests.len() - 1);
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
    fn is_answered(&self) -> bool {
        !self.requests.is_waiting() && self.is_small()
    }

    #[inline]
    fn is_small(&self) -> bool {
        self.bytes()
            <= if self.is_mget() { limits::LARGE_COMMAND_BYTES / 2 } else { 2 * limits::RESP_CHUNK_BYTES }
    }

    fn is_mget(&self) -> bool {
        self.commands.is_empty()
    }

    /// Writes and counts the replies, once it [is answered](Self::is_answered).
    fn write(&self, output: &mut Output) {
        self.dispatcher.count_batch(&self.requests);
        output.reserve(self.bytes() + 2 * HEADER_BYTES);
        let mut writer = Writer::new(output, self.protocol);
        if self.is_mget() {
            match (0..self.requests.len()).find_map(|number| Some((number, self.requests.error(number)?))) {
                Some((number, error)) => return writer.error(&self.error_text(number, error)),
                None => writer.array(self.requests.len()),
            }
        }
        let mut stretches = self.hits.stretches().peekable();
        for number in 0..self.requests.len() {
            match self.requests.ending(number) {
                Ending::String(value) => writer.bulk(value),
                Ending::Collection if !self.is_mget() => writer.error(WRONG_TYPE),
                Ending::Miss | Ending::Collection => writer.null(),
                Ending::Existed(existed) => writer.integer(existed.into()),
                Ending::Output(output) => write_output(output, &mut writer),
                Ending::Stored => writer.ok(),
                Ending::Failed(error) => writer.error(&self.error_text(number, error)),
            }
            if let Some((_, hits)) = stretches.next_if(|(follows, _)| *follows == number) {
                writer.encoded(&self.hits.replies.encoded[hits]);
            }
        }
    }

    #[cold]
    fn error_text(&self, number: usize, error: &CoordinatorError) -> String {
        resp_error_with_names(error, &self.dispatcher.missing(error, Some(&self.requests.key(number))))
    }

    /// Waits for the owners. Values take their share of the connection's budget.
    async fn finish(mut self: Box<Self>, frontend: &RespFrontend, client: u64, share: Share) -> Done {
        while self.requests.is_waiting() && self.is_small() {
            self.requests.advance().await;
        }
        if !self.is_small() {
            return if self.is_mget() {
                self.leave_mget()
            } else {
                Box::pin(self.finish_each(frontend, client, share)).await
            };
        }
        self.log(frontend, client);
        let mut replies = Output::default();
        self.write(&mut replies);
        share.charge(Answer::Encoded(replies.into_bytes()))
    }

    /// Answers each command by itself. A read whose large answer finds no room is postponed.
    async fn finish_each(
        mut self: Box<Self>,
        frontend: &RespFrontend,
        client: u64,
        mut share: Share,
    ) -> Done {
        share.resize(self.hits.replies.len());
        let mut parts: Vec<_> = self.commands.iter().map(|_| Done::Parts(Vec::new())).collect();
        while let Some(number) = self.requests.next_ended().await {
            let answer =
                self.dispatcher.take_reply(&mut self.requests, number).map_or_else(Answer::Error, Answer::of);
            let (name, bytes) = (self.commands[number].name, answer.len());
            self.dispatcher.log_job(&self.requests, number, name, || frontend.clients.caller(client));
            let again = self.read_again(number).filter(|_| bytes > limits::SMALL_BODY_BYTES);
            parts[number] = match again {
                Some(plan) if !share.has_room_for(bytes) => Done::Postponed(Box::new(plan)),
                _ => {
                    frontend.log_reply(client, name, Some(&self.requests.key(number)), &answer);
                    share.another().charge(answer)
                }
            };
        }
        let stretches: Vec<_> = self.hits.stretches().collect();
        let encoded = self.hits.replies.encoded.freeze();
        for (follows, hits) in stretches.into_iter().rev().filter(|(_, hits)| !hits.is_empty()) {
            parts.insert(follows + 1, share.another().charge(Answer::Encoded(encoded.slice(hits))));
        }
        Done::Parts(parts)
    }

    /// The plan that repeats a read, if no later command has written its key.
    fn read_again(&self, number: usize) -> Option<Plan> {
        let Added { name, was_open } = self.commands[number];
        let command = match self.requests.kind(number) {
            Kind::Get if was_open => Command::Get(self.requests.key(number)),
            Kind::Query if was_open => Command::Query(self.requests.program(number)?.clone()),
            _ => return None,
        };
        let options =
            RequestOptions { consistency: Some(self.requests.level(number)), ..RequestOptions::default() };
        Some(Plan::standard(command).named(name, options))
    }

    /// Leaves an `MGET` to a plan, which bounds large values.
    fn leave_mget(&self) -> Done {
        let reads = (0..self.requests.len()).map(|number| Command::Get(self.requests.key(number))).collect();
        Done::Postponed(Box::new(
            Plan::many(reads, Answer::string_or_null).named("MGET", self.requests.rest(0)),
        ))
    }

    /// Logs the commands that were slow or big, or have failed.
    #[inline]
    fn log(&self, frontend: &RespFrontend, client: u64) {
        let (log, requests) = (&frontend.log, &self.requests);
        if log.takes(requests.now(), requests.elapsed(), requests.has_failure())
            || log.counts_as_big(requests.bytes())
        {
            self.log_each(frontend, client);
        }
    }

    #[cold]
    fn log_each(&self, frontend: &RespFrontend, client: u64) {
        let requests = &self.requests;
        // An `MGET` is logged once, by the key that explains the most.
        let blame =
            |number: &usize| (requests.error(*number).is_none(), requests.delayed_by(*number).is_empty());
        let only = self.is_mget().then(|| (0..requests.len()).min_by_key(blame)).flatten();
        for number in 0..requests.len() {
            let name = self.commands.get(number).map_or("MGET", |added| added.name);
            if only.is_none_or(|only| only == number) {
                self.dispatcher.log_job(requests, number, name, || frontend.clients.caller(client));
            }
            let bytes = match requests.ending(number) {
                Ending::String(value) => value.len(),
                Ending::Output(output) => output.bytes(),
                _ => 0,
            };
            if frontend.log.counts_as_big(bytes) {
                frontend.log_reply_bytes(client, name, requests.key(number).as_bytes(), bytes);
            }
        }
    }
}
