//! Versions and entries.

use super::{DecodeError, expiry, expiry_to_wire, narrow, tag_to_wire};
use crate::types::{Collection, Entry, InvalidEntry, Key, Tag, Value, Version};
use crate::wire::replica::v1 as replica;
use bytes::Bytes;

pub(super) fn is_collection(value: Option<&Value>) -> bool {
    value.and_then(Value::collection).is_some()
}

pub(super) fn lock_mark(value: Option<&Value>) -> Option<bool> {
    value?.lock_mark()
}

pub(super) fn value_to_wire(value: Value) -> Bytes {
    match value.collection() {
        Some(collection) => collection.encode().into(),
        None => value.into_bytes(),
    }
}

pub(super) fn value(bytes: Bytes, is_collection: bool) -> Result<Value, DecodeError> {
    if !is_collection {
        return Ok(Value::new(bytes)?);
    }
    Collection::decode_sent(&bytes)
        .and_then(|it| it.try_into().ok())
        .ok_or(DecodeError::Missing("a valid collection"))
}

impl From<Version> for replica::Version {
    fn from(v: Version) -> Self {
        Self {
            tag: v.tag.to_bits(),
            dead: v.dead,
            touch: v.touch.into(),
            expires_at: expiry_to_wire(v.expires_at),
            touched_at: tag_to_wire(v.touched_at),
            value_hash: v.value_hash,
        }
    }
}

impl TryFrom<replica::Version> for Version {
    type Error = DecodeError;

    fn try_from(v: replica::Version) -> Result<Self, DecodeError> {
        Ok(Self {
            tag: Tag::from_bits(v.tag).ok_or(InvalidEntry::NoTag)?,
            dead: v.dead,
            touch: narrow("touch", v.touch)?,
            expires_at: expiry(v.expires_at)?,
            touched_at: Tag::from_bits(v.touched_at),
            value_hash: v.value_hash,
        })
    }
}

impl From<Entry> for replica::Entry {
    fn from(entry: Entry) -> Self {
        let version = entry.rank();
        Self {
            tag: version.tag.to_bits(),
            dead: version.dead,
            touch: version.touch.into(),
            expires_at: expiry_to_wire(version.expires_at),
            touched_at: tag_to_wire(version.touched_at),
            collection: is_collection(entry.value()),
            lock: lock_mark(entry.value()),
            quorum: entry.quorum_mark(),
            value: entry.into_value().map(value_to_wire).unwrap_or_default(),
        }
    }
}

impl TryFrom<replica::Entry> for Entry {
    type Error = DecodeError;

    fn try_from(e: replica::Entry) -> Result<Self, DecodeError> {
        let tag = Tag::from_bits(e.tag).ok_or(InvalidEntry::NoTag)?;
        let touch = narrow("touch", e.touch)?;
        let expires_at = expiry(e.expires_at)?;
        let entry = match (e.dead, e.value.is_empty()) {
            (true, true) => Self::marker(tag, touch, expires_at),
            (true, false) => return Err(InvalidEntry::DeadWithValue.into()),
            (false, _) => Self::live(tag, touch, expires_at, value(e.value, e.collection)?),
        };
        Ok(entry.touched_at(Tag::from_bits(e.touched_at)).with_lock_mark(e.lock).with_quorum_mark(e.quorum))
    }
}

pub(super) fn entries_to_wire(entries: Vec<(Key, Entry)>) -> Vec<replica::KeyedEntry> {
    let each = entries.into_iter();
    each.map(|(key, entry)| replica::KeyedEntry { key: key.into_bytes(), entry: Some(entry.into()) })
        .collect()
}

pub(super) fn entries(keyed: Vec<replica::KeyedEntry>) -> Result<Vec<(Key, Entry)>, DecodeError> {
    let each = keyed.into_iter();
    each.map(|keyed| {
        let entry = keyed.entry.ok_or(DecodeError::Missing("entry"))?;
        Ok((Key::new(keyed.key)?, entry.try_into()?))
    })
    .collect()
}

pub(super) fn required_version(version: Option<replica::Version>) -> Result<Version, DecodeError> {
    version.ok_or(DecodeError::Missing("version"))?.try_into()
}

pub(super) fn required_tag(bits: u64) -> Result<Tag, DecodeError> {
    Tag::from_bits(bits).ok_or(DecodeError::Missing("tag"))
}
