//! Shows requests to those who decide on [redirects](crate::resp::redirects), and answers `MOVED` for them.

use super::Connection;
use crate::resp::{
    command::{CommandError, Prepared, asks_for_map},
    redirects::Keyed,
    session::{Mode, Replies},
    transaction::Phase,
    wire::{
        quick::{Lookup, Short},
        request::Request,
        writer::Writer,
    },
};
use bytes::Buf as _;
use futures::{FutureExt as _, future::BoxFuture};
use shoal_commands::table::Command;
use shoal_proto::types::UnixMillis;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

impl<'a> Connection<'a> {
    /// What a request must wait for if it asks a node that has just started who owns which slots.
    pub(super) fn delay_of_map(&mut self, prepared: &Prepared) -> Option<BoxFuture<'a, ()>> {
        let asks = matches!(prepared, Prepared::Local(_, request) if asks_for_map(request));
        if !asks || std::mem::replace(&mut self.has_asked_for_map, true) {
            return None;
        }
        Some(self.frontend.meeting_members()?.boxed())
    }

    /// Begins a turn. Returns whether it has answered the first request.
    #[inline]
    pub(super) fn begin_redirects(&mut self, now: UnixMillis) -> bool {
        match self.session.mode {
            Mode::Cluster => return self.redirect_lone_get(now),
            Mode::ClusterOnly => self.checks_slots = self.follower.looks(&self.frontend.redirects, now),
            Mode::Standalone => {}
        }
        false
    }

    /// Redirects a request with one key at the front of the input. It leaves its `MOVED` waiting.
    pub(super) fn redirect_short(&mut self, short: &Short, now: UnixMillis) -> bool {
        let slot = self.frontend.info.key_slot(&self.input.bytes[short.word(1)]);
        let hash = self.follower.is_astray(slot).then(|| xxh3_64(&self.input.bytes[..short.end]));
        let Some(moved) = self.moved(short.row, (slot, hash), short.end == self.input.bytes.len(), now)
        else {
            return false;
        };
        self.input.bytes.advance(short.end);
        self.waiting = Some(Prepared::Refused(moved));
        true
    }

    /// The `MOVED` for a request that was taken off the input. No node is the right one for keys in several slots.
    #[inline]
    pub(super) fn redirect_request(&mut self, request: &Request, now: UnixMillis) -> Option<CommandError> {
        let row = self.checks_slots.then(|| request.command())?;
        let row = row.filter(|row| !row.keys.is_none() && row.takes(request.len()))?;
        let (arguments, info) = (request.to_vec(), &self.frontend.info);
        let mut slots = row.keys_in(&arguments).map(|key| info.key_slot(key));
        let slot = slots.next().filter(|first| slots.all(|slot| slot == *first))?;
        let hash = || arguments.iter().fold(0, |seed, argument| xxh3_64_with_seed(argument, seed));
        let hash = self.follower.is_astray(slot).then(hash);
        self.moved(row, (slot, hash), self.input.bytes.is_empty(), now)
    }

    /// Only a command for another node has a `hash`.
    fn moved(
        &mut self,
        row: &Command,
        (slot, hash): (u16, Option<u64>),
        is_last: bool,
        now: UnixMillis,
    ) -> Option<CommandError> {
        let session = &mut self.session;
        if session.identity.is_none() || session.replies != Replies::On || session.is_single_slot {
            return None;
        }
        let is_in_transaction =
            session.transaction != Phase::None || self.transaction.is_watching() || row.name == "WATCH";
        let command = Keyed {
            slot,
            hash: hash.unwrap_or_default(),
            is_read: !row.may_write(),
            is_last,
            is_in_transaction,
            fails_pipelines: session.library.starts_with(b"jedis"),
        };
        if hash.is_some() {
            self.frontend.redirects.note_stray();
        }
        let address = self.follower.redirect(command, now)?.to_owned();
        session.command = row.head;
        Some(CommandError::Moved { slot, address })
    }

    /// Redirects the `GET` at the front of what was received, if its client should ask again who owns which slots.
    fn redirect_lone_get(&mut self, now: UnixMillis) -> bool {
        if !self.watch.is_on(&self.frontend.redirects)
            || self.input.parser.is_within()
            || self.waiting.is_some()
        {
            return false;
        }
        let (frontend, session) = (self.frontend, &mut self.session);
        let is_get = |short: &Short| short.lookup() == Some(Lookup::String) && session.may_be_redirected();
        let Some((key, end)) =
            Short::find(&self.input.bytes).filter(is_get).map(|get| (get.word(1), get.end))
        else {
            return false;
        };
        let is_answered =
            self.pipeline.is_empty() && self.outbox.output.is_empty() && !self.outbox.has_kept();
        // A client that follows the redirect would leave its `WATCH` behind.
        let is_alone = is_answered && !self.transaction.is_watching() && end == self.input.bytes.len();
        let slot = frontend.info.key_slot(&self.input.bytes[key]);
        let Some(address) = self.watch.redirect(&frontend.redirects, session, slot, is_alone, now) else {
            return false;
        };
        self.input.bytes.advance(end);
        session.command = "GET";
        let moved = CommandError::Moved { slot, address };
        Writer::new(&mut self.outbox.output, session.protocol).error(&moved.text());
        true
    }
}
