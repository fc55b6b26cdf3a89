//! Pure: how a record holds its value. A large value lies on a shelf beside the arena, so that readers can share it.
//!
//! A collection lies there as a whole. Of a string, the whole pages lie there, and the rest lies in its record.

use crate::{
    cold::{Extent, Summary},
    limits,
};
use bytes::Bytes;
use shoal_pages::{PAGE, Page};
use shoal_proto::types::{self, Collection, PAGE_BYTES, Value};
use std::{borrow::Cow, cell::OnceCell, collections::BTreeMap, ops::Range, sync::Arc};

/// The bytes that a value takes in the shelf's tree, whose nodes are at least half full.
const SHELF_ENTRY_BYTES: usize = 2 * size_of::<(Ticket, Value)>() + 16;

/// The bytes that a page takes beside its own: a handle, and the count of its holders.
const PAGE_OVERHEAD: usize = size_of::<Bytes>() + 32;
const _: () = assert!(PAGE == PAGE_BYTES, "values and the pool agree on what a page is");

/// The meaning of a record's value bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Form {
    #[default]
    String = 0,
    /// A small collection.
    Encoded = 1,
    /// The ticket of a large one.
    Shelved = 2,
    /// The ticket of a string's whole pages, then the rest of the string.
    Paged = 3,
    /// A [`Summary`], then the compressed string.
    Compressed = 4,
    /// A [`Summary`], then the [`Extent`] of a string on flash.
    Stub = 5,
    /// The ticket of a compressed string's whole pages, a [`Summary`], then the rest of the compressed string.
    CompressedPaged = 7,
}

impl Form {
    #[inline]
    pub(super) fn is_string(self) -> bool {
        !matches!(self, Self::Encoded | Self::Shelved)
    }

    /// Whether it is a string as it was written.
    #[inline]
    pub(super) fn is_plain(self) -> bool {
        matches!(self, Self::String | Self::Paged)
    }

    /// Whether it has a [`Summary`].
    #[inline]
    pub(super) fn is_cold(self) -> bool {
        matches!(self, Self::Compressed | Self::Stub | Self::CompressedPaged)
    }

    #[inline]
    pub(super) fn has_pages(self) -> bool {
        matches!(self, Self::Paged | Self::CompressedPaged)
    }

    /// The bytes of the ticket with which the record's value begins.
    #[inline]
    pub(super) fn ticket_len(self) -> usize {
        if self == Self::Shelved || self.has_pages() { size_of::<Ticket>() } else { 0 }
    }

    /// The bytes of ticket and summary.
    #[inline]
    pub(super) fn prefix_len(self) -> usize {
        self.ticket_len() + if self.is_cold() { Summary::BYTES } else { 0 }
    }
}

pub(super) type Ticket = [u8; 8];

/// The whole pages of a string. They never change, and live until the last reader and the last version drop them.
pub(super) type Pages = Arc<types::Pages>;

/// A value on its way into a record.
#[derive(Default)]
pub(super) struct Body<'a> {
    pub(super) form: Form,
    /// What follows the ticket, if there is one.
    pub(super) bytes: Cow<'a, [u8]>,
    pub(super) is_lock: bool,
    shelved: Option<&'a Value>,
    pages: OnceCell<Pages>,
}

impl<'a> Body<'a> {
    #[inline]
    pub(super) fn of(value: Option<&'a Value>) -> Self {
        let len = value.map_or(0, Value::string_len);
        let rest = value.map_or(&[][..], |value| value.page(len / PAGE));
        let (form, bytes) = match value.and_then(Value::collection) {
            None if len < PAGE => (Form::String, rest.into()),
            None => (Form::Paged, rest.into()),
            Some(small) if small.size() <= limits::SMALL_COLLECTION_BYTES => {
                (Form::Encoded, small.encode().into())
            }
            Some(_) => (Form::Shelved, Cow::default()),
        };
        let is_lock = value.is_some_and(Value::is_lock);
        Self {
            form,
            bytes,
            is_lock,
            shelved: value.filter(|_| form.ticket_len() > 0),
            pages: OnceCell::new(),
        }
    }

    /// A string whose bytes are `compressed`.
    pub(super) fn compressed(summary: Summary, compressed: &'a Value) -> Self {
        let plain = Self::of(Some(compressed));
        let form = if plain.form.has_pages() { Form::CompressedPaged } else { Form::Compressed };
        Self { form, bytes: [&summary.to_bytes()[..], &plain.bytes].concat().into(), ..plain }
    }

    /// A string on flash.
    pub(super) fn stub(summary: Summary, extent: Extent) -> Self {
        let bytes = [&summary.to_bytes()[..], &extent.to_bytes()].concat().into();
        Self { form: Form::Stub, bytes, ..Self::default() }
    }

    /// The bytes that it takes in its record.
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.form.ticket_len() + self.bytes.len()
    }

    /// The bytes charged beside its record.
    #[inline]
    pub(super) fn shelved_bytes(&self) -> u64 {
        self.shelved.map_or(0, charge)
    }

    /// The pages of a large string. The first call copies those that are new, so make that call outside the shard's lock.
    #[inline]
    pub(super) fn pages(&self) -> Option<&Pages> {
        let string = self.shelved.filter(|_| self.form.has_pages())?;
        Some(self.pages.get_or_init(|| string.to_pages(copy_to_page)))
    }
}

/// The large values of a shard.
#[derive(Default)]
pub(super) struct Shelf {
    collections: BTreeMap<Ticket, Value>,
    strings: BTreeMap<Ticket, Pages>,
    next_ticket: u64,
    bytes: u64,
}

impl Shelf {
    /// Keeps the part of `body` that belongs here, if any. Returns its ticket.
    pub(super) fn put(&mut self, body: &Body<'_>) -> Option<Ticket> {
        let (value, ticket) = (body.shelved?, self.next_ticket.to_be_bytes());
        match body.pages() {
            Some(pages) => drop(self.strings.insert(ticket, pages.clone())),
            None => drop(self.collections.insert(ticket, value.clone())),
        }
        self.next_ticket += 1;
        self.bytes += charge(value);
        Some(ticket)
    }

    pub(super) fn remove(&mut self, ticket: Ticket) {
        self.bytes -= self.weight(ticket);
        self.strings.remove(&ticket);
        self.collections.remove(&ticket);
    }

    pub(super) fn collection(&self, ticket: Ticket) -> Option<&Value> {
        self.collections.get(&ticket)
    }

    pub(super) fn pages(&self, ticket: Ticket) -> Option<&Pages> {
        self.strings.get(&ticket)
    }

    pub(super) fn weight(&self, ticket: Ticket) -> u64 {
        match self.pages(ticket) {
            Some(pages) => charge_pages(pages.whole().len()),
            None => self.collection(ticket).map_or(0, charge),
        }
    }

    pub(super) fn has_collections(&self) -> bool {
        !self.collections.is_empty()
    }

    /// Moves these bytes of a collection to new allocations, which leaves its charge as it is. Returns its size.
    pub(super) fn reallocate(&mut self, ticket: Ticket, bytes: Range<usize>) -> Option<usize> {
        let value = self.collections.get_mut(&ticket)?;
        let mut collection = value.collection()?.clone();
        collection.reallocate(bytes);
        *value = collection.try_into().ok()?;
        Some(value.size())
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }
}

/// The small collection that a record holds.
pub(super) fn decode(bytes: &[u8]) -> Option<Value> {
    Collection::decode(bytes)?.try_into().ok()
}

fn copy_to_page(part: &[u8]) -> Bytes {
    const QUARTER: usize = PAGE / 4;
    const STEP: usize = 256;
    let mut page = Page::take();
    // The page is in no cache. The processor fetches four streams faster than one.
    for start in (0..QUARTER).step_by(STEP) {
        for at in (start..PAGE).step_by(QUARTER) {
            page[at..at + STEP].copy_from_slice(&part[at..at + STEP]);
        }
    }
    Bytes::from_owner(page)
}

fn charge(shelved: &Value) -> u64 {
    match shelved.collection() {
        Some(collection) => (collection.memory() + SHELF_ENTRY_BYTES) as u64,
        None => charge_pages(shelved.size() / PAGE),
    }
}

fn charge_pages(count: usize) -> u64 {
    (count * (PAGE + PAGE_OVERHEAD) + SHELF_ENTRY_BYTES) as u64
}
