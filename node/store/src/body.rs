//! Pure: how a record holds its value. A large collection lies on a shelf beside the arena, so that an edit need not copy it.

use crate::limits;
use shoal_proto::types::{Collection, Value};
use std::{borrow::Cow, collections::BTreeMap};

/// The bytes that a collection takes in the shelf's tree, whose nodes are at least half full.
const SHELF_ENTRY_BYTES: usize = 2 * size_of::<(Ticket, Value)>() + 16;

/// The meaning of a record's value bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Form {
    #[default]
    String = 0,
    /// A small collection.
    Encoded = 1,
    /// The ticket of a large one.
    Shelved = 2,
}

type Ticket = [u8; 8];

/// A value on its way into a record.
#[derive(Default)]
pub(super) struct Body<'a> {
    pub(super) form: Form,
    pub(super) bytes: Cow<'a, [u8]>,
    shelved: Option<&'a Value>,
}

impl Body<'_> {
    /// The bytes charged beside its record.
    pub(super) fn shelved_bytes(&self) -> u64 {
        charge(self.shelved)
    }
}

/// The large collections of a shard.
#[derive(Default)]
pub(super) struct Shelf {
    values: BTreeMap<Ticket, Value>,
    next_ticket: u64,
    bytes: u64,
}

impl Shelf {
    /// The body of `value`. Its ticket is good until the next [`Shelf::put`].
    #[inline]
    pub(super) fn body<'a>(&self, value: Option<&'a Value>) -> Body<'a> {
        let (form, bytes) = match value.and_then(Value::collection) {
            None => (Form::String, value.map_or(&[][..], Value::as_bytes).into()),
            Some(small) if small.size() <= limits::SMALL_COLLECTION_BYTES => {
                (Form::Encoded, small.encode().into())
            }
            Some(_) => (Form::Shelved, self.next_ticket.to_be_bytes().to_vec().into()),
        };
        Body { form, bytes, shelved: value.filter(|_| form == Form::Shelved) }
    }

    /// Keeps the collection of a body that has been written, if it belongs here.
    pub(super) fn put(&mut self, body: &Body<'_>) {
        if let Some(value) = body.shelved {
            self.values.insert(self.next_ticket.to_be_bytes(), value.clone());
            self.next_ticket += 1;
            self.bytes += body.shelved_bytes();
        }
    }

    pub(super) fn remove(&mut self, ticket: &[u8]) {
        self.bytes -= charge(self.values.remove(ticket).as_ref());
    }

    pub(super) fn get(&self, ticket: &[u8]) -> Option<&Value> {
        self.values.get(ticket)
    }

    /// The value that the bytes of a record stand for.
    pub(super) fn value(&self, form: Form, bytes: Cow<'_, [u8]>) -> Option<Value> {
        match form {
            Form::String => Value::new(bytes.into_owned()).ok(),
            Form::Encoded => Collection::decode(&bytes)?.try_into().ok(),
            Form::Shelved => self.get(&bytes).cloned(),
        }
    }

    pub(super) fn weight(&self, ticket: &[u8]) -> u64 {
        charge(self.get(ticket))
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }
}

fn charge(shelved: Option<&Value>) -> u64 {
    shelved
        .and_then(Value::collection)
        .map_or(0, |collection| (collection.memory() + SHELF_ENTRY_BYTES) as u64)
}
