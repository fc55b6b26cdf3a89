//! Serves plain reads and writes, and the edits of a sole owner, straight from the input, without a plan or a reply.
//!
//! A shortcut gives the answer that the ordinary path would. It leaves anything unusual to that path.

use super::Connection;
use crate::{
    auth::Scope,
    coordinator::{RequestOptions, ValueInfo},
    frontend::{
        Command,
        order::Written,
        resp::{
            answer::Answer,
            command::Prepared,
            pipeline::Origin,
            plan::Plan,
            quick::{self, Edit, Get},
            writer::Writer,
        },
    },
    limits,
};
use bytes::Buf as _;
use shoal_commands::table::flags::POPS;
use shoal_proto::types::{Keyspace, UnixMillis};

impl Connection<'_> {
    /// Has the memory fetched that the requests will need which have just been read.
    pub(super) fn prefetch(&self) {
        if self.waiting.is_none() && !self.parser.is_within() {
            let mut keys = quick::keys(&self.input).take(limits::RESP_BATCH);
            // A single key has no other to share its wait for memory with.
            if let Some(first) = keys.next()
                && let Some(second) = keys.next()
            {
                self.frontend.backend.prefetch(&mut [first, second].into_iter().chain(keys));
            }
        }
    }

    /// Begins at `most` so many requests at the front of the input; says how many. Writes and batches need a node that
    /// knows the cluster's time.
    pub(super) fn take_shortcuts(&mut self, most: usize, now: UnixMillis, knows_time: bool) -> usize {
        let is_watched = self.frontend.monitors.watch()
            || self.frontend.pause.may_hold()
            || self.transaction.is_watching();
        let is_prefixed = self.session.keyspace != Keyspace::FIRST;
        if self.parser.is_within() || is_watched || is_prefixed || !self.session.reads_plainly() {
            return 0;
        }
        let mut begun = 0;
        while begun < most && !self.input.is_empty() && self.waiting.is_none() && !self.is_full() {
            let Some(name) = self.get(now, knows_time).or_else(|| {
                knows_time.then(|| self.set(now).or_else(|| self.mget(now)).or_else(|| self.edit(now)))?
            }) else {
                break;
            };
            self.session.command = name;
            if let Some(meter) = &mut self.meter {
                meter.count(name);
            }
            begun += 1;
        }
        self.pipeline.write_answered(&mut self.output);
        begun
    }

    /// Begins a read. It answers at once if no other owner and no earlier command must be waited for.
    fn get(&mut self, now: UnixMillis, knows_time: bool) -> Option<&'static str> {
        let (Get { key, end }, field, name) = match quick::get(&self.input) {
            Some(get) => (get, None, "GET"),
            None => quick::hget(&self.input).map(|(get, field)| (get, Some(field), "HGET"))?,
        };
        let (key, level) = (&self.input[key], self.session.consistency);
        self.session.identity.as_ref().filter(|it| self.frontend.gate.reads_freely(it, name, key))?;
        let mut writer = Writer::new(&mut self.output, self.session.protocol);
        let write =
            &mut |shown: ValueInfo, pieces: &mut dyn Iterator<Item = &[u8]>| writer.pieces(shown.len, pieces);
        let is_shown = self.pipeline.is_empty() && {
            let (backend, tally) = self.pipeline.at_once();
            backend.show_part(key, field, level, now, tally, write)
        };
        let origin = Origin { session: &self.session, now, has_more: end < self.input.len() };
        if !(is_shown || (field.is_none() && knows_time && self.pipeline.get(key, origin))) {
            return None;
        }
        self.input.advance(end);
        Some(name)
    }

    /// Stores a value at once or adds it to the run. Otherwise it leaves its plan waiting.
    fn set(&mut self, now: UnixMillis) -> Option<&'static str> {
        let identity = self.session.identity.as_ref()?;
        if !identity.is_unchecked() || identity.scope() < Scope::Write {
            return None;
        }
        if self.written == Written::LargeValues {
            return None;
        }
        let set = quick::take_set(&mut self.input, now)?;
        self.written = Written::value(set.key.as_bytes().len() + set.value.as_bytes().len());
        let options = RequestOptions { consistency: self.session.consistency, ..RequestOptions::default() };
        let stored = self.pipeline.is_empty().then(|| {
            let (backend, tally) = self.pipeline.at_once();
            backend.try_set(&set.key, &set.value, set.expiry, &options, now, tally)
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

    /// Has a sole owner edit a key in place. Otherwise it leaves its plan waiting.
    fn edit(&mut self, now: UnixMillis) -> Option<&'static str> {
        let frontend = self.frontend;
        let dispatcher = frontend.backend.dispatcher().filter(|it| it.coordinator.has_sole_owners())?;
        self.session.identity.as_ref().filter(|it| it.is_unchecked() && it.scope() >= Scope::Write)?;
        if self.written != Written::Nothing || !self.pipeline.is_empty() {
            return None;
        }
        let Edit { row, key, request } = quick::take_edit(&mut self.input)?;
        let (call, (_, tally)) = (self.call.get_or_insert_default(), self.pipeline.at_once());
        let rest = (2..request.len()).map(|at| request.shared(at));
        let may_overtake = row.has(POPS) && frontend.counters.blocked() > 0;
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
        Some(row.head)
    }

    fn mget(&mut self, now: UnixMillis) -> Option<&'static str> {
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
