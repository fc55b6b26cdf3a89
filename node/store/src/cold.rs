//! Pure: what memory keeps of a cold string, which is compressed or lies on flash.
//!
//! ```text
//! compressed:  summary 13 | the compressed bytes
//! stub:        summary 13 | extent 12
//! ```

use crate::compression::Codec;
use shoal_proto::types::{Entry, MAX_VALUE_BYTES, UnixMillis, Value, ValueType, Version, Vnode};

/// Describes the plain bytes, so that owners compare versions without them, however each stores the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) codec: Codec,
    pub(crate) len: u32,
    pub(crate) hash: u64,
}

impl Summary {
    pub(crate) const BYTES: usize = 13;

    pub(crate) fn of(plain: &[u8], codec: Codec) -> Self {
        Self { codec, len: plain.len() as u32, hash: Value::hash_of(plain) }
    }

    pub(crate) fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [self.codec as u8; Self::BYTES];
        bytes[1..5].copy_from_slice(&self.len.to_le_bytes());
        bytes[5..].copy_from_slice(&self.hash.to_le_bytes());
        bytes
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (codec, rest) = bytes.split_first()?;
        let (len, hash) = rest.split_first_chunk()?;
        let (len, hash) = (u32::from_le_bytes(*len), u64::from_le_bytes(hash.try_into().ok()?));
        let codec = *Codec::ALL.get(usize::from(*codec))?;
        (len as usize <= MAX_VALUE_BYTES).then_some(Self { codec, len, hash })
    }
}

/// Where a record lies in the log. Positions only grow, so no two records of a store share one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Extent {
    pub(crate) position: u64,
    pub(crate) len: u32,
}

impl Extent {
    pub(crate) const BYTES: usize = 12;

    pub(crate) fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[..8].copy_from_slice(&self.position.to_le_bytes());
        bytes[8..].copy_from_slice(&self.len.to_le_bytes());
        bytes
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (position, len) = bytes.split_first_chunk()?;
        Some(Self { position: u64::from_le_bytes(*position), len: u32::from_le_bytes(len.try_into().ok()?) })
    }
}

/// The version of a string whose bytes lie on flash. [`Loads`](crate::Loads) fetches them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stub {
    pub(crate) vnode: Vnode,
    pub(crate) key_hash: u64,
    pub(crate) rank: Version,
    pub(crate) is_quorum: bool,
    pub(crate) summary: Summary,
    pub(crate) extent: Extent,
}

impl Stub {
    /// Its version without the hash of the value.
    #[must_use]
    pub fn rank(&self) -> Version {
        self.rank
    }

    /// Its version.
    #[must_use]
    pub fn version(&self) -> Version {
        Version { value_hash: self.summary.hash, ..self.rank }
    }

    /// See [`Entry::quorum_mark`].
    #[must_use]
    pub fn is_quorum(&self) -> bool {
        self.is_quorum
    }

    /// Its entry, once the `value` is loaded.
    pub(crate) fn with_value(&self, value: Value) -> Option<Entry> {
        Some(Entry::from_parts(self.version(), Some(value))?.with_quorum_mark(self.is_quorum))
    }

    /// The plain bytes of the value.
    #[must_use]
    pub fn value_len(&self) -> usize {
        self.summary.len as usize
    }

    /// The hash of its key.
    #[must_use]
    pub fn key_hash(&self) -> u64 {
        self.key_hash
    }

    /// What a snapshot keeps of it beside key and version: see [`Store::put_stub`](crate::Store::put_stub).
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        [&self.summary.to_bytes()[..], &self.extent.to_bytes()].concat()
    }
}

/// What a store holds under a key.
#[derive(Debug, Clone)]
pub enum Held {
    /// A value in memory, or a tombstone.
    Entry(Entry),
    /// A string on flash.
    Stub(Stub),
}

impl Held {
    /// Its version without the hash of the value.
    #[must_use]
    pub fn rank(&self) -> Version {
        match self {
            Self::Entry(entry) => entry.rank(),
            Self::Stub(stub) => stub.rank,
        }
    }

    /// Its version.
    #[must_use]
    pub fn version(&self) -> Version {
        match self {
            Self::Entry(entry) => entry.version(),
            Self::Stub(stub) => stub.version(),
        }
    }

    /// The [size](Value::size) of the value.
    #[must_use]
    pub fn value_size(&self) -> usize {
        match self {
            Self::Entry(entry) => entry.value_size(),
            Self::Stub(stub) => stub.value_len(),
        }
    }

    /// `None` for a tombstone.
    #[must_use]
    pub fn value_type(&self) -> Option<ValueType> {
        match self {
            Self::Entry(entry) => entry.value().map(Value::value_type),
            Self::Stub(_) => Some(ValueType::String),
        }
    }

    /// The entry, unless its value lies on flash.
    #[must_use]
    pub fn in_memory(self) -> Option<Entry> {
        if let Self::Entry(entry) = self { Some(entry) } else { None }
    }

    /// See [`Entry::as_of`].
    pub(crate) fn judged_at(self, now: UnixMillis) -> Self {
        match self {
            Self::Entry(entry) => Self::Entry(entry.as_of(now)),
            Self::Stub(Stub { rank, .. }) if rank.is_past(now) => {
                Self::Entry(Entry::marker(rank.tag, rank.touch, rank.expires_at).touched_at(rank.touched_at))
            }
            stub => stub,
        }
    }
}
