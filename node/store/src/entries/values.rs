//! Pure: reads the value of an entry, from its record and from the shelf.

use super::{Entries, pieces};
use crate::{
    arena::Loc,
    body::{self, Body, Form, Pages, Ticket},
    limits, record,
};
use bytes::Bytes;
use shoal_pages::PAGE;
use shoal_proto::types::{Collection, UnixMillis, Value};
use std::{borrow::Cow, ops::Range};

impl Entries {
    /// Key and value where they lie, if that is in one piece and the value is neither a collection nor a lock.
    pub(crate) fn small_string(&self, at: Loc) -> Option<(&[u8], &[u8])> {
        pieces::whole(self.head(at))
            .filter(|_| self.form(at) == Form::String && !record::is_lock(self.head(at)))
    }

    /// The value: a copy, or a handle on a large one. The entry is no stub.
    pub(crate) fn value(&self, at: Loc) -> Value {
        let value = match self.form(at) {
            Form::Paged if self.pages(at).len() >= limits::SHARED_PAGES => {
                let rest = self.value_rest(at).collect::<Vec<_>>().concat();
                self.shelved_pages(at).map(|pages| Value::from_pages(pages.clone(), rest.into()))
            }
            Form::String if record::is_lock(self.head(at)) => {
                Value::new(self.stored(at, 0)).ok().map(Value::into_lock)
            }
            Form::String | Form::Paged => Value::new(self.stored(at, 0)).ok(),
            Form::Compressed | Form::CompressedPaged => {
                self.summary(at).and_then(|it| it.expand(self.stored(at, 0)))
            }
            Form::Stub => None,
            Form::Encoded => body::decode(&self.encoded(at)),
            Form::Shelved => self.shelved_collection(at).cloned(),
        };
        value.expect("was a value when it was stored")
    }

    /// A copy of a string as it lies, with room for `spare` more bytes.
    pub(crate) fn stored(&self, at: Loc, spare: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.stored_len(at) + spare);
        self.value_pieces(at).for_each(|piece| bytes.extend_from_slice(piece));
        bytes
    }

    /// The plain bytes of a string. Of a collection, those in its record.
    #[inline]
    pub(crate) fn value_len(&self, at: Loc) -> usize {
        self.summary(at).map_or_else(|| self.stored_len(at), |summary| summary.len as usize)
    }

    /// The bytes of [`Entries::value_pieces`].
    #[inline]
    pub(crate) fn stored_len(&self, at: Loc) -> usize {
        let len = record::value_len(self.head(at)) - self.form(at).prefix_len();
        len + self.pages(at).len() * PAGE
    }

    /// The [size](Value::size) of the value as it lies in memory.
    pub(crate) fn value_size(&self, at: Loc) -> usize {
        if self.form(at).is_string() { self.stored_len(at) } else { self.value(at).size() }
    }

    /// Whether the entry has `value`, whose `body` this is. A long collection takes too long to compare under the lock, so only its
    /// size counts.
    pub(crate) fn may_hold(&self, at: Loc, value: &Value, body: &Body<'_>) -> bool {
        if self.form(at) == body.form && body.form.prefix_len() == 0 {
            return self.encoded(at) == body.bytes;
        }
        self.value_size(at) == value.size() && (value.long().is_some() || self.value(at) == *value)
    }

    /// Whether the entry is a hash whose fields have all expired at `now`.
    pub(crate) fn has_no_field_left(&self, at: Loc, now: UnixMillis) -> bool {
        !self.form(at).is_string()
            && self.value(at).collection().is_some_and(|hash| hash.expired(now) == hash.elements().len())
    }

    /// Lets `read` see the value of a field where it lies, if the entry is a hash that has this field at `now`.
    pub(crate) fn with_field<T>(
        &self,
        at: Loc,
        name: &[u8],
        now: UnixMillis,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Option<T> {
        Some(match self.form(at) {
            Form::Encoded => read(Collection::encoded_field(&self.encoded(at), name, now)?.value),
            Form::Shelved => read(self.shelved_collection(at)?.collection()?.field(name, now)?.value),
            _ => return None,
        })
    }

    /// The value as it lies, in pieces of which some may be empty.
    #[inline]
    pub(crate) fn value_pieces(&self, at: Loc) -> impl Iterator<Item = &[u8]> {
        self.pages(at).iter().map(|page| &page[..]).chain(self.value_rest(at))
    }

    /// The whole pages with which a large string begins.
    #[inline]
    pub(crate) fn pages(&self, at: Loc) -> &[Bytes] {
        self.shelved_pages(at).map_or(&[], |pages| pages.whole())
    }

    #[inline]
    fn shelved_pages(&self, at: Loc) -> Option<&Pages> {
        if self.form(at).has_pages() { self.shelf.pages(self.ticket(at)?) } else { None }
    }

    /// The part of the value that lies in its record.
    #[inline]
    pub(crate) fn value_rest(&self, at: Loc) -> impl Iterator<Item = &[u8]> {
        let (head, prefix_len) = (self.head(at), self.form(at).prefix_len());
        let key_len = record::key_len(head);
        self.pieces(at, key_len + prefix_len..key_len + record::value_len(head))
    }

    #[inline]
    pub(super) fn ticket(&self, at: Loc) -> Option<Ticket> {
        (self.form(at).ticket_len() > 0).then(|| self.read_value_part(at, 0))
    }

    /// Some of the value's bytes in the record, from `offset` on.
    #[inline(never)]
    pub(super) fn read_value_part<const LEN: usize>(&self, at: Loc, offset: usize) -> [u8; LEN] {
        let (mut part, start) = ([0; LEN], record::key_len(self.head(at)) + offset);
        self.pieces(at, start..start + LEN).fold(0, |done, piece| {
            part[done..done + piece.len()].copy_from_slice(piece);
            done + piece.len()
        });
        part
    }

    #[inline]
    pub(super) fn form(&self, at: Loc) -> Form {
        record::form(self.head(at))
    }

    pub(crate) fn has_trees(&self) -> bool {
        self.shelf.has_collections()
    }

    /// See [`Shelf::reallocate`](body::Shelf::reallocate).
    pub(crate) fn reallocate(&mut self, at: Loc, bytes: Range<usize>) -> Option<usize> {
        self.shelf.reallocate(self.ticket(at)?, bytes)
    }

    fn shelved_collection(&self, at: Loc) -> Option<&Value> {
        self.shelf.collection(self.ticket(at)?)
    }

    #[inline]
    fn encoded(&self, at: Loc) -> Cow<'_, [u8]> {
        let copy = || self.value_rest(at).collect::<Vec<_>>().concat().into();
        pieces::whole(self.head(at)).map_or_else(copy, |(_, value)| value.into())
    }
}
