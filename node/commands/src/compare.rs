//! Compare-and-set and compare-and-delete.

use crate::{
    Item, ProgramError, Typed, Workspace,
    table::prelude::*,
    typed::{decimal, expiry, pack, unpack},
};
use bytes::Bytes;
use shoal_proto::types::{Key, Output, Program, Tag, UnixMillis, Value};

const SET: &str = "SHOAL.CAS";
const DELETE: &str = "SHOAL.CAD";

pub(crate) const COMMANDS: &[Command] = &[
    // key expected value ttl
    Command::internal(SET, 5, Event::SET, |workspace, arguments| {
        let expires_at = expiry(&arguments[4], workspace.now())?;
        swap(workspace, arguments, Some(Item { value: Value::new(arguments[3].clone())?, expires_at }))
    })
    .checked_as("SET")
    .flags(DENY_OOM),
    // key expected
    Command::internal(DELETE, 3, Event::DEL, |workspace, arguments| swap(workspace, arguments, None))
        .checked_as("DEL"),
];

/// The condition of a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Expected {
    /// No value.
    Absent,
    /// Any value.
    Present,
    /// A value with one of these revisions.
    OneOf(Vec<Tag>),
}

impl Expected {
    /// Revisions take eight bytes each, and both words are shorter.
    fn encode(&self) -> Bytes {
        match self {
            Self::Absent => "absent".into(),
            Self::Present => "present".into(),
            Self::OneOf(revisions) => revisions.iter().flat_map(|tag| tag.to_bits().to_be_bytes()).collect(),
        }
    }
}

/// The result of a write whose condition held.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Swapped {
    /// The revision of the new value; `None` after a delete.
    pub revision: Option<Tag>,
    /// When it expires.
    pub expires_at: Option<UnixMillis>,
}

/// Stores `value` for `ttl_ms` (0: without expiry). Answers `None` unless the key holds what is `expected`.
#[must_use]
pub fn set(key: Key, expected: &Expected, value: Value, ttl_ms: u64) -> Typed<Option<Swapped>> {
    Typed::new(Program::on(key, SET, [expected.encode(), value.into_bytes(), decimal(ttl_ms)]), swapped)
}

/// Deletes the key. Answers `None` unless it holds what is `expected`.
#[must_use]
pub fn delete(key: Key, expected: &Expected) -> Typed<Option<Swapped>> {
    Typed::new(Program::on(key, DELETE, [expected.encode()]), swapped)
}

fn swapped(output: &Output) -> Option<Option<Swapped>> {
    if *output == Output::Nil {
        return Some(None);
    }
    let [revision, at] = unpack(output)?;
    Some(Some(Swapped { revision: Tag::from_bits(revision), expires_at: (at > 0).then_some(UnixMillis(at)) }))
}

fn swap(
    workspace: &mut Workspace<'_>,
    arguments: &[Bytes],
    new: Option<Item>,
) -> Result<Output, ProgramError> {
    let key = &arguments[1];
    if !holds(workspace, key, &arguments[2])? {
        return Ok(Output::Nil);
    }
    let expires_at = new.as_ref().and_then(|item| item.expires_at).unwrap_or_default();
    match new {
        Some(item) => workspace.set(key, item)?,
        None => drop(workspace.delete(key)?),
    }
    Ok(pack([workspace.revision(key)?.map_or(0, Tag::to_bits), expires_at.0]))
}

fn holds(workspace: &Workspace<'_>, key: &[u8], expected: &[u8]) -> Result<bool, ProgramError> {
    let exists = workspace.item(key)?.is_some();
    let is_held =
        |bits: &[u8; 8]| workspace.has_revision(key, Tag::from_bits(u64::from_be_bytes(*bits))) == Ok(true);
    Ok(match expected {
        b"absent" => !exists,
        b"present" => exists,
        revisions => revisions.as_chunks().0.iter().any(is_held),
    })
}

#[cfg(test)]
mod tests {
    use super::{Expected::*, *};
    use crate::testing::Keyspace;

    fn key() -> Key {
        Key::new("k").unwrap()
    }

    fn store(keyspace: &mut Keyspace, expected: Expected, ttl_ms: u64) -> Option<Tag> {
        set(key(), &expected, Value::new("v").unwrap(), ttl_ms).run(keyspace).unwrap()?.revision
    }

    #[test]
    fn a_revision_serves_one_write_even_of_the_same_value() {
        let keyspace = &mut Keyspace::default();
        let first = store(keyspace, Absent, 0).unwrap();
        let second = store(keyspace, OneOf(vec![Tag::FIRST, first]), 0).unwrap();
        for stale in [OneOf(vec![first]), OneOf(vec![]), Absent] {
            assert_eq!(delete(key(), &stale).run(keyspace), Ok(None));
            assert_eq!(store(keyspace, stale, 0), None);
        }
        assert!(delete(key(), &OneOf(vec![second])).run(keyspace).unwrap().is_some());
        assert_eq!(store(keyspace, OneOf(vec![second]), 0), None);
        assert!(keyspace.items.is_empty());
    }

    #[test]
    fn an_expired_value_is_absent() {
        let keyspace = &mut Keyspace::default();
        store(keyspace, Absent, 0).unwrap();
        store(keyspace, Present, 10).unwrap();
        keyspace.now.0 += 10;
        assert_eq!(store(keyspace, Present, 0), None);
        assert!(store(keyspace, Absent, 0).is_some());
    }
}
