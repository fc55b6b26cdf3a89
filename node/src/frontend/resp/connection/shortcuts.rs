//! Serves plain reads and writes, and the edits of a sole owner, straight from the input, without a plan or a reply.
//!
//! A shortcut gives the answer that the ordinary path would. It leaves anything unusual to that path.

use super::Connection;
use crate::{
    auth::Scope,
    coordinator::{Located, OwnReads, RequestOptions, ValueInfo},
    frontend::{
        Command, Dispatcher,
        order::Written,
        resp::{
            answer::Answer,
            command::Prepared,
            pipeline::Origin,
            plan::Plan,
            quick::{self, Edit, Get, Repeats},
            writer::Writer,
        },
    },
    limits,
};
use bytes::Buf as _;
use shoal_commands::{program::Call, table::flags::POPS};
use shoal_proto::types::{Keyspace, UnixMicros, UnixMillis};
use std::{collections::VecDeque, ops::Range, sync::Arc};

/// The keys of the last read from the socket. Each has the bytes from its start to the end of the input, which only a read changes.
#[derive(Default)]
pub(super) struct Prefetched(VecDeque<(usize, Located)>);

impl Prefetched {
    /// The key that starts so many bytes before the end. Forgets those before it.
    #[inline]
    fn take(&mut self, from_end: usize) -> Option<Located> {
        let mut passed = std::iter::from_fn(|| self.0.pop_front_if(|(at, _)| *at >= from_end));
        passed.find(|(at, _)| *at == from_end).map(|(_, located)| located)
    }
}

impl Connection<'_> {
    /// Has the memory fetched that the requests will need which have just been read.
    pub(super) fn prefetch(&mut self) {
        let Self { frontend, input, prefetched: Prefetched(prefetched), .. } = self;
        prefetched.clear();
        if self.waiting.is_some() || self.parser.is_within() {
            return;
        }
        let keys = quick::keys(input).take(limits::RESP_BATCH);
        // A single key has no other to share its wait for memory with.
        if keys.clone().nth(1).is_none() {
            return;
        }
        let Some(reads) = frontend.backend.dispatcher().map(|it| it.coordinator.own_reads()) else {
            return frontend.backend.prefetch(&mut keys.map(|key| &input[key]));
        };
        prefetched.reserve(limits::USUAL_RUN);
        prefetched.extend(keys.filter_map(|key| Some((input.len() - key.start, reads.locate(&input[key])?))));
        reads.prefetch(prefetched.iter().map(|(_, located)| *located));
    }

    /// Begins at `most` so many requests at the front of the input; says how many. Writes and batches need the
    /// `known_time`.
    pub(super) fn take_shortcuts(
        &mut self,
        most: usize,
        now: UnixMillis,
        known_time: Option<UnixMicros>,
    ) -> usize {
        let is_watched = self.frontend.monitors.watch()
            || self.frontend.pause.may_hold()
            || self.transaction.is_watching();
        let is_prefixed = self.session.keyspace != Keyspace::FIRST;
        if self.parser.is_within() || is_watched || is_prefixed || !self.session.reads_plainly() {
            return 0;
        }
        let (mut begun, mut may_join, frontend) = (0, true, self.frontend);
        let reads = frontend.backend.dispatcher().map(|it| (it, it.coordinator.own_reads()));
        while begun < most && !self.input.is_empty() && self.waiting.is_none() && !self.is_full() {
            let read = match (quick::get(&self.input), &reads) {
                (Some(get), Some((dispatcher, reads))) => self.get(get, (dispatcher, reads), now, known_time),
                (Some(get), None) => self.show("GET", get, None, now),
                (None, _) => {
                    quick::hget(&self.input).and_then(|(get, field)| self.show("HGET", get, Some(field), now))
                }
            };
            let one = read.or_else(|| known_time.and_then(|now| self.set(now).or_else(|| self.mget(now))));
            let edits = || known_time.and_then(|_| self.edit(most - begun, &mut may_join, now));
            let Some((name, count)) = one.map(|name| (name, 1)).or_else(edits) else { break };
            self.session.command = name;
            if let Some(meter) = &mut self.meter {
                (0..count).for_each(|_| meter.count(name));
            }
            begun += count;
        }
        self.pipeline.write_answered(&mut self.output);
        begun
    }

    /// Encodes the value if this node's copy is enough. Otherwise it adds the read to the run.
    #[inline]
    fn get(
        &mut self,
        Get { key, end }: Get,
        (dispatcher, reads): (&Dispatcher, &OwnReads<'_>),
        now: UnixMillis,
        known_time: Option<UnixMicros>,
    ) -> Option<&'static str> {
        // Large replies that pile up, or wait behind others, are bounded on the ordinary path.
        let takes_pages = !self.is_ahead && self.pipeline.is_empty();
        let Self { frontend, session, input, output, pipeline, prefetched, .. } = self;
        let (located, key) = (prefetched.take(input.len() - key.start), &input[key]);
        session.identity.as_ref().filter(|it| frontend.gate.reads_freely(it, "GET", key))?;
        let located = (key, located.or_else(|| reads.locate(key))?);
        let is_shown = pipeline.show(key, output, |output, tally| {
            let (mut writer, mut bytes) = (Writer::new(output, session.protocol), 0);
            let level =
                reads.show_string(located, session.consistency, now, takes_pages, |len, pages, pieces| {
                    bytes = len;
                    writer.pieces(len, pages, pieces)
                });
            frontend.log_reply_bytes(session.id, "GET", key, bytes);
            level.map(|level| dispatcher.count_shown(key, level, tally)).is_some()
        });
        let origin = |now| Origin { session, now, has_more: end < input.len() };
        (is_shown || known_time.is_some_and(|now| pipeline.get(located, origin(now)))).then(|| {
            input.advance(end);
            "GET"
        })
    }

    /// Has the backend show a value or a field, if no earlier command must be waited for.
    fn show(
        &mut self,
        name: &'static str,
        Get { key, end }: Get,
        field: Option<Range<usize>>,
        now: UnixMillis,
    ) -> Option<&'static str> {
        let (key, field) = (&self.input[key], field.map(|field| &self.input[field]));
        self.session.identity.as_ref().filter(|it| self.frontend.gate.reads_freely(it, name, key))?;
        let mut writer = Writer::new(&mut self.output, self.session.protocol);
        let write = &mut |shown: ValueInfo, pieces: &mut dyn Iterator<Item = &[u8]>| {
            writer.pieces(shown.len, &mut std::iter::empty(), pieces)
        };
        let (backend, tally) = self.pipeline.is_empty().then(|| self.pipeline.at_once())?;
        backend.show_part(key, field, self.session.consistency, now, tally, write).then(|| {
            self.input.advance(end);
            name
        })
    }

    /// Stores a value at once or adds it to the run. Otherwise it leaves its plan waiting.
    fn set(&mut self, now: UnixMicros) -> Option<&'static str> {
        let identity = self.session.identity.as_ref()?;
        if !identity.is_unchecked() || identity.scope() < Scope::Write {
            return None;
        }
        if self.written == Written::LargeValues {
            return None;
        }
        let set = quick::take_set(&mut self.input, now.millis())?;
        self.written = Written::value(set.key.as_bytes().len() + set.value.as_bytes().len());
        let options = RequestOptions { consistency: self.session.consistency, ..RequestOptions::default() };
        let stored = self.pipeline.is_empty().then(|| {
            let (backend, tally) = self.pipeline.at_once();
            match backend.dispatcher() {
                Some(it) => it.try_set_at((&set.key, &set.value, set.expiry), &options, now, tally),
                None => backend.try_set(&set.key, &set.value, set.expiry, &options, now.millis(), tally),
            }
        });
        let (name, origin) =
            (set.name, Origin { session: &self.session, now, has_more: !self.input.is_empty() });
        match stored.flatten() {
            Some(Ok(())) => Writer::new(&mut self.output, self.session.protocol).ok(),
            Some(Err(error)) => self.write(Answer::Error(error)),
            None if self.pipeline.set(&set, origin) => {}
            None => {
                let plan = Plan::one(Command::Set(set.key, set.value, set.expiry), Answer::ok);
                self.waiting = Some(Prepared::Plan(plan.named(name, options)));
            }
        }
        Some(name)
    }

    /// Has a sole owner edit a key in place. Otherwise it leaves its plan waiting. Says how many requests it has begun.
    ///
    /// Repeats of the command on that key run as one operation, which copies the top of a large collection once. Where that fails,
    /// the rest of the turn's requests run alone.
    fn edit(&mut self, most: usize, may_join: &mut bool, now: UnixMillis) -> Option<(&'static str, usize)> {
        let frontend = self.frontend;
        let dispatcher = frontend.backend.dispatcher().filter(|it| it.coordinator.has_sole_owners())?;
        self.session.identity.as_ref().filter(|it| it.is_unchecked() && it.scope() >= Scope::Write)?;
        if self.written != Written::Nothing || !self.pipeline.is_empty() {
            return None;
        }
        let found = quick::edit(&self.input)?;
        dispatcher.coordinator.prefetch_edits(self.prefetched.0.drain(..).map(|(_, located)| located));
        let may_overtake = found.row.has(POPS) && frontend.counters.blocked() > 0;
        if *may_join
            && !may_overtake
            && !self.is_ahead
            && let Some(repeats) = found.repeats(&self.input, most)
        {
            match self.edit_each(dispatcher, found.row.head, repeats, now) {
                Some(count) => return Some((found.row.head, count)),
                None => *may_join = false,
            }
        }
        let Edit { row, key, request } = found.take(&mut self.input);
        let (call, (_, tally)) = (self.call.get_or_insert_default(), self.pipeline.at_once());
        let rest = (2..request.len()).map(|at| request.shared(at));
        let edited = call.reused(row, key, rest, |call| {
            let edited = (!may_overtake).then(|| dispatcher.try_call(call, now, tally))??;
            let answer = edited.map_or_else(Answer::Error, Answer::Output);
            frontend.log_reply(self.session.id, row.head, Some(&call.keys[0].key), &answer);
            Some(answer)
        });
        match edited {
            Some(answer) => self.write(answer),
            None => self.waiting = Some(self.prepare(request, now)),
        }
        Some((row.head, 1))
    }

    /// Answers all `repeats` and says how many they are, or changes nothing.
    fn edit_each(
        &mut self,
        dispatcher: &Dispatcher,
        name: &'static str,
        Repeats { program, end }: Repeats,
        now: UnixMillis,
    ) -> Option<usize> {
        let call = Call::new(Arc::new(program));
        let outputs = dispatcher.try_each(&call, now, self.pipeline.at_once().1)?;
        let (count, answers) = (outputs.len(), Vec::from_iter(outputs.into_iter().map(Answer::Output)));
        for answer in &answers {
            self.frontend.log_reply(self.session.id, name, Some(&call.keys[0].key), answer);
        }
        self.input.advance(end);
        self.write(Answer::Each(answers));
        Some(count)
    }

    fn mget(&mut self, now: UnixMicros) -> Option<&'static str> {
        let ((keys, end), identity) = quick::mget(&self.input).zip(self.session.identity.as_ref())?;
        let origin = Origin { session: &self.session, now, has_more: false };
        // Replies that pile up for a client are bounded one by one, on the ordinary path.
        let is_begun = !self.is_ahead
            && keys.iter().all(|key| self.frontend.gate.reads_freely(identity, "MGET", key))
            && self.pipeline.mget(&keys, origin, &mut self.output);
        is_begun.then(|| {
            self.input.advance(end);
            "MGET"
        })
    }
}
