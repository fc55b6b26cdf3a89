//! Which arguments of a command are keys, and how it uses them.

use crate::{is, number::integer, stream::read::Read};
use bytes::Bytes;

/// The keys of a command as Redis describes them. The last one is counted from the end when negative.
#[derive(Debug, Clone, Copy)]
pub struct Keys {
    /// The place of the first fixed key; 0 if there is none.
    pub first: i64,
    /// That of the last.
    pub last: i64,
    /// The distance between two of them.
    pub step: i64,
    /// Further keys.
    pub movable: Option<Movable>,
}

/// Keys whose places depend on other arguments.
#[derive(Debug, Clone, Copy)]
pub enum Movable {
    /// The argument at this place counts the keys that follow it.
    CountedAt(usize),
    /// The same, where a value follows each key.
    PairsCountedAt(usize),
    /// One follows one of these words among the options, which begin at this place.
    StoredFrom(usize, &'static [&'static str]),
    /// They follow `STREAMS`, which stands at this place or later. As many ids follow them.
    StreamsFrom(usize),
}

/// The use of a key, after the key specifications of Redis. It decides which patterns of an ACL user admit the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyUse {
    /// Returns facts about the value, such as its length.
    Inspect,
    /// Returns data of the value.
    Read,
    /// The same, where Redis also stores a result that it has computed.
    ReadAndCache,
    /// Changes the value, and returns data of it.
    Edit,
    /// Adds to the value, depending on its data.
    Merge,
    /// Removes data, and returns it.
    Take,
    /// Changes the value.
    Update,
    /// Adds to the value.
    Insert,
    /// Removes a part of the value.
    Trim,
    /// Replaces the value.
    Overwrite,
    /// Stores a value where there is none.
    Create,
    /// Deletes the key.
    Delete,
    /// The argument is a shard channel, which has a slot as a key does.
    Channel,
}

impl KeyUse {
    /// Its flags in `COMMAND INFO`.
    #[must_use]
    pub fn flag_names(self) -> &'static [&'static str] {
        match self {
            Self::Inspect => &["RO"],
            Self::Read => &["RO", "access"],
            Self::ReadAndCache => &["RW", "access"],
            Self::Edit => &["RW", "access", "update"],
            Self::Merge => &["RW", "access", "insert"],
            Self::Take => &["RW", "access", "delete"],
            Self::Update => &["RW", "update"],
            Self::Insert => &["RW", "insert"],
            Self::Trim => &["RW", "delete"],
            Self::Overwrite => &["OW", "update"],
            Self::Create => &["OW", "insert"],
            Self::Delete => &["RM", "delete"],
            Self::Channel => &["not_key"],
        }
    }

    /// Whether the user needs read access.
    pub(crate) fn reads(self) -> bool {
        matches!(self, Self::Read | Self::ReadAndCache | Self::Edit | Self::Merge | Self::Take)
    }

    /// Whether the command may change the key.
    pub(crate) fn writes(self) -> bool {
        !matches!(self, Self::Inspect | Self::Read | Self::ReadAndCache | Self::Channel)
    }
}

/// The arguments that ACL rules check as channels.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Channels {
    None,
    First,
    All,
    /// All, as patterns.
    Patterns,
}

pub(crate) const NONE: Keys = Keys { step: 0, ..Keys::range(0, 0) };
pub(crate) const FIRST: Keys = Keys::range(1, 1);
pub(crate) const SECOND: Keys = Keys::range(2, 2);
pub(crate) const TWO: Keys = Keys::range(1, 2);
pub(crate) const FROM_SECOND: Keys = Keys::range(2, -1);
pub(crate) const ALL: Keys = Keys::range(1, -1);
pub(crate) const BUT_LAST: Keys = Keys::range(1, -2);
pub(crate) const PAIRS: Keys = Keys { step: 2, ..ALL };
pub(crate) const COUNTED: Keys = NONE.and(Movable::CountedAt(1));
pub(crate) const COUNTED_PAIRS: Keys = NONE.and(Movable::PairsCountedAt(1));
pub(crate) const COUNTED_BY_SECOND: Keys = NONE.and(Movable::CountedAt(2));
pub(crate) const FIRST_AND_COUNTED: Keys = FIRST.and(Movable::CountedAt(2));

impl Keys {
    const fn range(first: i64, last: i64) -> Self {
        Self { first, last, step: 1, movable: None }
    }

    pub(crate) const fn and(self, movable: Movable) -> Self {
        Self { movable: Some(movable), ..self }
    }

    /// Whether no request has a key.
    #[must_use]
    pub fn is_none(self) -> bool {
        self.step == 0 && self.movable.is_none()
    }

    /// The places of the keys among `arguments`. A wrong count names none: the command itself reports it.
    pub fn places(self, arguments: &[Bytes]) -> impl Iterator<Item = usize> + use<> {
        let len = arguments.len();
        let last = if self.last < 0 { len as i64 + self.last } else { self.last };
        let fixed = (self.first.max(1)..=last).step_by(self.step.max(1) as usize).map(|at| at as usize);
        let width = if matches!(self.movable, Some(Movable::PairsCountedAt(_))) { 2 } else { 1 };
        let movable = self.movable.and_then(|movable| match movable {
            Movable::CountedAt(at) | Movable::PairsCountedAt(at) => {
                let count = usize::try_from(integer(arguments.get(at)?).ok()?).ok()?.checked_mul(width)?;
                (count < len - at).then(|| at + 1..at + 1 + count)
            }
            Movable::StoredFrom(from, words) => destination(arguments, from, words).map(|at| at..at + 1),
            Movable::StreamsFrom(_) => Read::parse(arguments).ok().map(|read| read.places()),
        });
        fixed.chain(movable.unwrap_or_default().step_by(width))
    }
}

/// The place after the last of the options `stores`. A key or a pattern may be spelled like an option, so it skips operands.
fn destination(arguments: &[Bytes], mut at: usize, stores: &[&str]) -> Option<usize> {
    let mut found = None;
    while let Some([option, _, ..]) = arguments.get(at..) {
        let is_store = stores.iter().any(|word| is(option, word));
        found = is_store.then_some(at + 1).or(found);
        // All other operands are numbers.
        at += if is_store || is(option, "BY") || is(option, "GET") { 2 } else { 1 };
    }
    found
}
