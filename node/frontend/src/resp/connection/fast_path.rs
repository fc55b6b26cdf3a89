//! The fast path: serves requests where they lie in the input, without a plan. These are reads of one key, plain writes,
//! edits at ONE, and those of a sole owner.
//!
//! The table of commands says which these are. Each gets the answer that its plan would give.

use super::{Connection, input::Input, replies::Outbox};
use crate::{
    Command, Dispatcher, Reply,
    earlier_writes::Written,
    resp::{
        command::{Prepared, announces},
        plan::{Plan, answer::Answer},
        wire::{
            quick::{self, Lookup, RepeatedEdits, Short, Write},
            writer::Writer,
        },
    },
};
use bytes::Buf as _;
use shoal_commands::{
    program::Call,
    table::{self, flags::POPS},
};
use shoal_membership::hooks::sometimes;
use shoal_node_base::{
    auth::{Identity, Scope},
    limits,
};
use shoal_node_coordinator::{Elements, Job, Located, OwnReads, RequestOptions};
use shoal_proto::types::{Consistency, Entry, Key, Keyspace, UnixMillis};
use std::sync::Arc;

/// What the requests of one turn share on the fast path.
pub(super) struct FastPath<'a> {
    dispatcher: &'a Dispatcher,
    reads: OwnReads<'a>,
    now: UnixMillis,
    /// No repeated edits have failed as one operation.
    may_join: bool,
    /// Room for a key with the prefix of its keyspace.
    prefixed: Vec<u8>,
}

impl<'a> FastPath<'a> {
    pub(super) fn new(dispatcher: &'a Dispatcher, now: UnixMillis) -> Self {
        Self {
            dispatcher,
            reads: dispatcher.coordinator.own_reads(),
            now,
            may_join: true,
            prefixed: Vec::new(),
        }
    }
}

/// The stored key that clients of `keyspace` call `name`.
#[inline]
fn stored<'k>(keyspace: Keyspace, name: &'k [u8], prefixed: &'k mut Vec<u8>) -> &'k [u8] {
    if keyspace == Keyspace::FIRST {
        return name;
    }
    prefixed.clear();
    prefixed.extend_from_slice(keyspace.prefix());
    prefixed.extend_from_slice(name);
    prefixed
}

impl<'a> Connection<'a> {
    /// Prefetches the keys of the next requests.
    pub(super) fn prefetch(&mut self) {
        let Self { frontend, session, input: Input { bytes: input, parser, prefetched, .. }, .. } = self;
        prefetched.keys.clear();
        (prefetched.ends_at, prefetched.has_vnodes) = (0, false);
        if self.waiting.is_some() || parser.is_within() {
            return;
        }
        let keys = quick::keys(input).take(limits::RESP_BATCH);
        // A single key has no other to share its wait for memory with.
        if keys.clone().nth(1).is_none() {
            return;
        }
        let Some(reads) = self.dispatcher.map(|it| it.coordinator.own_reads()) else {
            return frontend.backend.prefetch(&mut keys.map(|key| &input[key]));
        };
        let mut prefixed = Vec::new();
        prefetched.keyspace = session.keyspace;
        prefetched.keys.reserve(limits::USUAL_RUN);
        prefetched.keys.extend(keys.filter_map(|key| {
            Some((
                input.len() - key.start,
                reads.locate(stored(session.keyspace, &input[key], &mut prefixed))?,
            ))
        }));
        prefetched.ends_at = prefetched.keys.get(limits::RESP_BATCH - 1).map_or(0, |(at, _)| *at);
        reads.prefetch(prefetched.keys.iter().map(|(_, located)| *located));
    }

    /// Begins at `most` so many requests at the front of the input, and says how many. Returns the next one too, if it is short.
    #[inline]
    pub(super) fn serve_fast(&mut self, most: usize, fast: &mut FastPath<'a>) -> (usize, Option<Short>) {
        let is_watched = self.frontend.log.monitors.watch()
            || self.frontend.pause.may_hold()
            || self.transaction.is_watching();
        if self.input.parser.is_within() || is_watched || !self.session.reads_plainly() {
            return (0, None);
        }
        let mut begun = 0;
        while begun < most
            && !self.input.bytes.is_empty()
            && self.waiting.is_none()
            && !self.is_full()
            && self.may_encode_directly()
        {
            if self.input.bytes.len() < self.input.prefetched.ends_at {
                self.prefetch();
            }
            let short = Short::find(&self.input.bytes);
            let served = match &short {
                _ if self.checks_slots && !short.as_ref().is_some_and(Short::has_one_key) => None,
                Some(short) if self.checks_slots && self.redirect_short(short, fast.now) => {
                    Some((short.row.head, 1))
                }
                Some(short) if let Some(lookup) = short.lookup() => {
                    self.look_up(short, lookup, fast).map(|()| (short.row.head, 1))
                }
                Some(short) if let Some(write) = short.write(&self.input.bytes, fast.now) => {
                    self.store(short, write, fast).map(|()| (short.row.head, 1))
                }
                Some(short) if short.is_edit() => {
                    self.edit(short, most - begun, fast).map(|count| (short.row.head, count))
                }
                Some(short) if !short.is_mget() => None,
                _ => self.mget(fast).map(|()| ("MGET", 1)),
            };
            let Some((name, count)) = served else { return (begun, short) };
            self.session.command = name;
            if let Some(meter) = &mut self.meter {
                (0..count).for_each(|_| meter.count(name));
            }
            begun += count;
        }
        (begun, None)
    }

    /// Encodes the reply if this node's copy is enough. Otherwise it adds the read to the quorum batch.
    #[inline]
    fn look_up(&mut self, short: &Short, lookup: Lookup, fast: &mut FastPath<'a>) -> Option<()> {
        // Large replies that pile up, or wait behind others, are bounded one by one.
        let takes_pages = !self.outbox.is_ahead && self.pipeline.is_empty();
        let Self { frontend, session, pipeline, outbox: Outbox { output, .. }, .. } = self;
        let Input { bytes: input, prefetched, .. } = &mut self.input;
        let (FastPath { dispatcher, reads, now, prefixed, .. }, name) = (&mut *fast, short.word(1));
        let identity =
            session.identity.as_ref().filter(|it| it.may_run_on(short.row, &input[name.clone()]))?;
        let located = prefetched.take(session.keyspace, input.len() - name.start);
        let key = stored(session.keyspace, &input[name], prefixed);
        let located = (key, located.or_else(|| reads.locate(key)).filter(|_| pipeline.admits_read(key))?);
        if !identity.is_unchecked()
            && let Err(denial) = frontend.gate.charge_keys([key])
        {
            input.advance(short.end);
            self.waiting = Some(Prepared::Refused(denial.into()));
            return Some(());
        }
        let level = session.consistency.or_else(|| dispatcher.read_level_of(identity, key));
        let options = || {
            RequestOptions { consistency: level, ..RequestOptions::default() }
                .with_edit_levels(identity.edit_levels())
        };
        let (is_next, mut queried, mut queried_at) = (pipeline.is_empty(), None, None);
        let is_shown = pipeline.show(output, |output, tally| {
            let (mut writer, mut bytes) = (Writer::new(output, session.protocol), 0);
            let level = reads.show(located, level, *now, |seen| match lookup {
                Lookup::String => {
                    let (mut pages, mut rest) =
                        seen.string().filter(|(pages, _)| takes_pages || pages.len() == 0)?;
                    sometimes("value sent straight from the store");
                    bytes = seen.value_len();
                    writer.pieces(bytes, &mut pages, &mut rest);
                    Some(())
                }
                Lookup::Exists => {
                    writer.integer(1);
                    Some(())
                }
                Lookup::Field => seen.with_field(&input[short.word(2)], *now, |value| {
                    (value.len() <= limits::SHOWN_VALUE_BYTES).then(|| writer.bulk(value))
                })?,
                // Its code runs once the shard's lock is free.
                Lookup::Query => is_next.then(|| queried = Some(seen.to_entry())),
            });
            if queried.is_some() {
                queried_at = level;
                return true;
            }
            if level.is_none()
                && matches!(lookup, Lookup::String | Lookup::Field)
                && reads.misses(located, &options(), *now)
            {
                writer.null();
                dispatcher.count_miss(key, tally);
                return true;
            }
            frontend.log_reply_bytes(session.id, short.row.head, key, bytes);
            level.map(|level| dispatcher.count_shown(key, level, tally)).is_some()
        });
        let terms = (short.row.head, session.protocol, &options());
        match lookup {
            _ if let Some(found) = queried.zip(queried_at) => {
                self.query(short, found, fast);
                return Some(());
            }
            _ if is_shown => {}
            Lookup::String => pipeline.read(dispatcher, terms, located, Job::Get(Elements::None)),
            Lookup::Exists => pipeline.read(dispatcher, terms, located, Job::Exists),
            Lookup::Field | Lookup::Query => {
                let (at, program) = (located.1, Arc::new(short.take_query(input, session.keyspace)));
                let key = program.keys[0].key.clone();
                pipeline.read(dispatcher, terms, (key.as_bytes(), at), Job::Query(program));
                return Some(());
            }
        }
        input.advance(short.end);
        Some(())
    }

    /// Answers a query whose key holds `entry`. It leaves the plan of a slow one waiting.
    fn query(&mut self, short: &Short, (entry, level): (Entry, Consistency), fast: &mut FastPath<'a>) {
        let (dispatcher, now) = (fast.dispatcher, fast.now);
        let (row, request) = (short.row, short.take(&mut self.input.bytes));
        let name = Key::new(request.shared(1)).expect("a short request is no longer than a key may be");
        let rest = (2..request.len()).map(|at| request.shared(at));
        let output = self
            .call
            .get_or_insert_default()
            .reused(row, name, rest, |call| dispatcher.coordinator.inspect(call, Some(entry), now));
        let Some(answer) = output.map(Answer::Output) else {
            self.waiting = Some(self.prepare(request, now));
            return;
        };
        let key = stored(self.session.keyspace, request.argument(1), &mut fast.prefixed);
        dispatcher.count_shown(key, level, self.pipeline.tally());
        self.frontend.log_reply_bytes(self.session.id, row.head, request.argument(1), answer.len());
        self.write(answer);
    }

    /// Writes at once if this node's acknowledgement is enough, or else begins a quorum batch. Behind other commands it leaves
    /// its plan waiting, unless it may overtake them.
    #[inline]
    fn store(&mut self, short: &Short, write: Write, fast: &FastPath<'a>) -> Option<()> {
        let Self { frontend, session, pipeline, order, .. } = self;
        let input = &mut self.input.bytes;
        let is_permitted =
            |it: &&Identity| it.scope() >= Scope::Write && it.may_run_on(short.row, &input[short.word(1)]);
        let identity = session.identity.as_ref().filter(is_permitted)?;
        let key_at = input.len() - short.word(1).start;
        let command = short.take_write(write, input, session.keyspace);
        let options = fast.dispatcher.options_of(Some(identity), [&command], session.options());
        if !identity.is_unchecked()
            && let Err(denial) = frontend.gate.charge(&[&command])
        {
            self.waiting = Some(Prepared::Refused(denial.into()));
            return Some(());
        }
        let protocol = session.protocol;
        let may_overtake = command.key().is_some_and(|key| fast.reads.edits_at_one(key.as_bytes(), &options))
            && fast.dispatcher.needs_only_leader(&command, &options);
        let plan = |command| {
            let mut plan = Plan::standard(command).named(short.row.head, options);
            (plan.terms.protocol, plan.terms.may_overtake) = (protocol, may_overtake);
            plan
        };
        let is_free = may_overtake && order.written < Written::LargeValues;
        let mut locate = || {
            self.input
                .prefetched
                .take(session.keyspace, key_at)
                .or_else(|| fast.reads.locate(command.key()?.as_bytes()))
        };
        if is_free
            && pipeline.admits_write(&command)
            && let Some(located) = locate()
        {
            self.overtake((short.row.head, &options), (command, located), fast);
            return Some(());
        }
        if !pipeline.is_empty() || (!is_free && order.written.holds_back(&command)) {
            self.waiting = Some(Prepared::Plan(plan(command)));
            return Some(());
        }
        let time = (fast.now, pipeline.arrival.known_time);
        let stored = fast.dispatcher.try_begun(&command, &options, time, pipeline.tally());
        fast.dispatcher.begin(&command, &options, pipeline.tally());
        order.note(frontend, pipeline, &command);
        pipeline.note_last(Some(&command));
        let mut writer = Writer::new(&mut self.outbox.output, protocol);
        match stored {
            Some(Ok(Reply::Stored(_))) => writer.ok(),
            Some(result) => result.map_or_else(Answer::Error, Answer::of).write(&mut writer),
            None => {
                if let Some(answer) = pipeline.start_declined(fast.dispatcher, plan(command), fast.now) {
                    self.write(answer);
                }
            }
        }
        Some(())
    }

    /// Begins a write that needs only its leader, beside the open batch.
    #[inline]
    fn overtake(
        &mut self,
        (name, options): (&'static str, &RequestOptions),
        (command, located): (Command, Located),
        fast: &FastPath<'a>,
    ) {
        let (dispatcher, protocol, time) =
            (fast.dispatcher, self.session.protocol, (fast.now, self.pipeline.arrival.known_time));
        self.input.prefetched.prefetch_vnodes(|keys| dispatcher.coordinator.prefetch_writes(keys));
        dispatcher.begin(&command, options, self.pipeline.tally());
        self.order.note(self.frontend, &self.pipeline, &command);
        self.pipeline.note_last(Some(&command));
        let is_answered = fast.reads.leads(located)
            && self.pipeline.show(&mut self.outbox.output, |output, tally| {
                let stored = dispatcher.try_begun(&command, options, time, tally);
                stored
                    .map(|it| {
                        it.map_or_else(Answer::Error, Answer::of).write(&mut Writer::new(output, protocol))
                    })
                    .is_some()
            });
        if !is_answered {
            self.pipeline.write(dispatcher, (name, protocol, options), (command, located));
        }
    }

    /// Runs an edit in place, or adds one at ONE to the quorum batch. Says how many requests it has begun.
    fn edit(&mut self, found: &Short, most: usize, fast: &mut FastPath<'a>) -> Option<usize> {
        let identity =
            self.session.identity.as_ref().filter(|it| it.is_unchecked() && it.scope() >= Scope::Write)?;
        self.pipeline.note_last(None);
        let (keyspace, options, name) = (self.session.keyspace, self.session.options(), found.word(1));
        let Input { bytes: input, prefetched, .. } = &mut self.input;
        let key = stored(keyspace, &input[name.clone()], &mut fast.prefixed);
        let is_at_one = identity.is_plain() && fast.reads.edits_at_one(key, &options);
        let may_overtake = is_at_one && !announces(found.row) && self.order.written < Written::LargeValues;
        let is_next = (may_overtake || self.order.written == Written::Nothing)
            && self.pipeline.is_empty()
            && keyspace == Keyspace::FIRST;
        if is_next && fast.dispatcher.coordinator.has_sole_owners() {
            prefetched.prefetch_vnodes(|keys| fast.dispatcher.coordinator.prefetch_edits(keys));
            return self.edit_in_place(found, most, is_at_one, fast);
        }
        let located = is_at_one.then(|| {
            prefetched.take(keyspace, input.len() - name.start).or_else(|| fast.reads.locate(key))
        })??;
        prefetched.prefetch_vnodes(|keys| fast.dispatcher.coordinator.prefetch_edits(keys));
        if is_next && fast.reads.leads(located) {
            return self.edit_in_place(found, most, true, fast);
        }
        // The plans of consecutive commands on one key join in one operation, and need one round trip.
        let rest = &input[found.end..];
        let has_sequel = quick::keys(rest).next().is_some_and(|next| rest[next] == input[name.clone()]);
        (may_overtake && !has_sequel && self.pipeline.admits_edit(key)).then_some(())?;
        let terms = (found.row.head, self.session.protocol, &options);
        found.take_call((input, keyspace), self.call.get_or_insert_default(), |call| {
            self.pipeline.edit(fast.dispatcher, terms, (call, located))
        });
        Some(1)
    }

    /// Edits a key in place. Otherwise it leaves its plan waiting. Says how many requests it has begun.
    ///
    /// Repeats of the command on that key run as one operation, which copies the top of a large collection once. Where that fails,
    /// the rest of the turn's requests run alone.
    fn edit_in_place(
        &mut self,
        found: &Short,
        most: usize,
        is_at_one: bool,
        fast: &mut FastPath<'_>,
    ) -> Option<usize> {
        let FastPath { dispatcher, now, may_join, .. } = fast;
        let (frontend, now) = (self.frontend, *now);
        let may_overtake = found.row.has(POPS) && frontend.counters.blocked() > 0;
        if *may_join
            && !may_overtake
            && !self.outbox.is_ahead
            && let Some(repeats) = found.repeats(&self.input.bytes, most)
        {
            match self.edit_each(dispatcher, found.row.head, repeats, is_at_one, now) {
                Some(count) => return Some(count),
                None => *may_join = false,
            }
        }
        let (row, request) = (found.row, found.take(&mut self.input.bytes));
        let key = Key::new(request.shared(1)).expect("a short request is no longer than a key may be");
        let (call, tally) = (self.call.get_or_insert_default(), self.pipeline.tally());
        let rest = (2..request.len()).map(|at| request.shared(at));
        let edited = call.reused(row, key, rest, |call| {
            let edited = (!may_overtake).then(|| dispatcher.try_call(call, is_at_one, now, tally))??;
            let answer = edited.map_or_else(Answer::Error, Answer::Output);
            frontend.log_reply(self.session.id, row.head, Some(&call.keys[0].key), &answer);
            Some(answer)
        });
        match edited {
            Some(answer) => self.write(answer),
            None => self.waiting = Some(self.prepare(request, now)),
        }
        Some(1)
    }

    /// Answers all `repeats` and says how many they are, or changes nothing.
    fn edit_each(
        &mut self,
        dispatcher: &Dispatcher,
        name: &'static str,
        RepeatedEdits { program, end }: RepeatedEdits,
        is_at_one: bool,
        now: UnixMillis,
    ) -> Option<usize> {
        let call = Call::new(Arc::new(program));
        let outputs = dispatcher.try_each(&call, is_at_one, now, self.pipeline.tally())?;
        let (count, answers) = (outputs.len(), Vec::from_iter(outputs.into_iter().map(Answer::Output)));
        for answer in &answers {
            self.frontend.log_reply(self.session.id, name, Some(&call.keys[0].key), answer);
        }
        self.input.bytes.advance(end);
        self.write(Answer::Each(answers));
        Some(count)
    }

    /// Begins an `MGET` on keys of the first keyspace that no quota covers, for a user without levels.
    fn mget(&mut self, fast: &FastPath<'a>) -> Option<()> {
        let Self { frontend, session, pipeline, .. } = self;
        let (input, output) = (&mut self.input.bytes, &mut self.outbox.output);
        // Replies that pile up for a client are bounded one by one.
        let identity = session.identity.as_ref().filter(|it| {
            !self.outbox.is_ahead && session.keyspace == Keyspace::FIRST && it.levels().is_none()
        })?;
        let (keys, end) = quick::mget(input).filter(|(keys, _)| pipeline.admits_mget(keys))?;
        let row = table::row("MGET");
        let locate = |key| {
            let is_free = identity.may_run_on(row, key) && !frontend.gate.has_quota(identity, key);
            Some((key, fast.reads.locate(key).filter(|_| is_free)?))
        };
        let keys: Vec<_> = keys.into_iter().map(locate).collect::<Option<_>>()?;
        fast.reads.prefetch(keys.iter().map(|(_, located)| *located));
        pipeline.mget((fast.dispatcher, session), &keys, output)?;
        input.advance(end);
        Some(())
    }
}
