//! Writes values.

use super::{kind, packed, stream};
use crate::stream::{Id, Stream};
use shoal_proto::types::{Collection, UnixMillis, Value, ValueType};
use std::str::FromStr;

/// The server that is to read a file or a payload. The formats differ in how fields of hashes expire, and in streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// Redis from 5 on, and Valkey. Fields lose their expiry, and streams the counts behind their lag.
    Portable,
    /// Redis from 7.4 on.
    Redis74,
    /// Valkey from 9 on.
    Valkey9,
}

impl Format {
    /// In the order of their declaration.
    #[doc(hidden)]
    pub const ALL: [Self; 3] = [Self::Portable, Self::Redis74, Self::Valkey9];

    #[doc(hidden)]
    pub fn name(self) -> &'static str {
        match self {
            Self::Portable => "portable",
            Self::Redis74 => "redis",
            Self::Valkey9 => "valkey",
        }
    }

    pub(super) fn version(self) -> u16 {
        match self {
            Self::Portable => 9,
            Self::Redis74 => 12,
            Self::Valkey9 => 80,
        }
    }
}

impl FromStr for Format {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let format = Self::ALL.into_iter().find(|format| format.name().eq_ignore_ascii_case(text));
        format.ok_or("expected valkey, redis or portable")
    }
}

/// Whether it is a hash with a field that expires after `now`.
#[must_use]
pub fn has_expiring_fields(value: &Value, now: UnixMillis) -> bool {
    value.collection().and_then(|hash| next_expiry(hash, now)).is_some()
}

/// Whether it is a stream that Redis 8.8 and Valkey 9.1 encode otherwise than their predecessors. Each crashes on the other's encoding.
#[doc(hidden)]
#[must_use]
pub fn has_disputed_length(value: &Value) -> bool {
    let Some(stream) = value.collection().filter(|it| it.value_type() == ValueType::Stream) else {
        return false;
    };
    let stream = Stream(stream.clone());
    stream.entries(stream.places(Id::ALL)).flat_map(|entry| entry.words()).any(packed::is_disputed)
}

fn next_expiry(hash: &Collection, now: UnixMillis) -> Option<u64> {
    let field = hash.by_score().get(hash.expired(now)).filter(|_| hash.value_type() == ValueType::Hash)?;
    field.score.map(|at| at as u64)
}

/// Appends the type, the key if there is one, and the value without its expired fields.
pub(super) fn record(out: &mut Vec<u8>, key: Option<&[u8]>, value: &Value, format: Format, now: UnixMillis) {
    let kind = match (value.value_type(), format) {
        (_, Format::Redis74) if has_expiring_fields(value, now) => kind::EXPIRING_HASH,
        (_, Format::Valkey9) if has_expiring_fields(value, now) => kind::VALKEY_EXPIRING_HASH,
        (ValueType::Hash, _) => kind::HASH,
        (ValueType::List, _) => kind::LIST,
        (ValueType::Set, _) => kind::SET,
        (ValueType::SortedSet, _) => kind::SORTED_SET,
        (ValueType::Stream, Format::Portable) => kind::STREAMS[0],
        (ValueType::Stream, _) => kind::WRITTEN_STREAM,
        _ => kind::STRING,
    };
    out.push(kind);
    if let Some(key) = key {
        string(out, key);
    }
    match value.collection() {
        Some(records) if kind::STREAMS.contains(&kind) => {
            let revision = if kind == kind::WRITTEN_STREAM { stream::ACTIVE_TIMES } else { 1 };
            stream::encode(out, &Stream(records.clone()), revision);
        }
        Some(collection) => elements(out, collection, kind, now),
        None => string(out, value.as_bytes()),
    }
}

fn elements(out: &mut Vec<u8>, collection: &Collection, kind: u8, now: UnixMillis) {
    let earliest = next_expiry(collection, now).filter(|_| kind == kind::EXPIRING_HASH);
    if let Some(earliest) = earliest {
        out.extend(earliest.to_le_bytes());
    }
    number(out, collection.live(now).count() as u64);
    for element in collection.live(now) {
        if let Some(earliest) = earliest {
            number(out, element.score.map_or(0, |at| (at as u64).saturating_sub(earliest) + 1));
        }
        string(out, element.name);
        if collection.value_type() == ValueType::Hash {
            string(out, element.value);
        }
        match kind {
            kind::SORTED_SET => out.extend(element.score.unwrap_or_default().to_le_bytes()),
            kind::VALKEY_EXPIRING_HASH => out.extend(element.score.map_or(-1, |at| at as i64).to_le_bytes()),
            _ => {}
        }
    }
}

pub(super) fn number(out: &mut Vec<u8>, number: u64) {
    match number {
        ..0x40 => out.push(number as u8),
        0x40..0x4000 => out.extend((0x4000 | number as u16).to_be_bytes()),
        0x4000..0x1_0000_0000 => out.extend([0x80].into_iter().chain((number as u32).to_be_bytes())),
        _ => out.extend([0x81].into_iter().chain(number.to_be_bytes())),
    }
}

pub(super) fn string(out: &mut Vec<u8>, bytes: &[u8]) {
    number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}
