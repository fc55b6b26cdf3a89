//! Pure: what a reader sees of an entry while it holds the shard's lock.

use crate::{arena::Loc, cold::Stub, entries::Entries, record};
use bytes::Bytes;
use shoal_pages::PAGE;
use shoal_proto::types::{Entry, Tag, UnixMillis, Value, Version};
use std::sync::OnceLock;

/// A view of an entry in place, under its shard's lock.
pub struct Seen<'a> {
    pub(super) entries: &'a Entries,
    pub(super) at: Loc,
    /// A compressed value, once a reader has asked for its bytes.
    pub(super) expanded: &'a OnceLock<Value>,
}

/// What a shard holds under a key, in place.
pub enum Sight<'a> {
    /// A value in memory, or a tombstone.
    Held(Seen<'a>),
    /// A string on flash. Seeing it counts as no read.
    Stub(Stub),
    /// An eviction record, as in [`Found::Ghost`](crate::Found::Ghost).
    Evicted(Version),
    /// Neither.
    Nothing,
}

impl Seen<'_> {
    /// Whether there is a value: otherwise it is a tombstone.
    #[must_use]
    #[inline]
    pub fn is_live(&self) -> bool {
        record::is_value(self.entries.head(self.at))
    }

    /// When and by whom it was written.
    #[must_use]
    #[inline]
    pub fn tag(&self) -> Tag {
        self.entries.tag(self.at)
    }

    /// Its version without the hash of the value.
    #[must_use]
    #[inline]
    pub fn rank(&self) -> Version {
        self.entries.rank(self.at)
    }

    /// When it expires or has expired; `None` never.
    #[must_use]
    #[inline]
    pub fn expires_at(&self) -> Option<UnixMillis> {
        self.rank().expires_at
    }

    /// Its version. The hash reads all of the value; of a long string, only the first time.
    #[must_use]
    pub fn version(&self) -> Version {
        Version { value_hash: self.value_hash(), ..self.rank() }
    }

    pub(super) fn value_hash(&self) -> u64 {
        if let Some((_, value)) = self.entries.small_string(self.at) {
            return Value::hash_of(value);
        }
        self.entries
            .summary(self.at)
            .map_or_else(|| self.entries.value(self.at).hash(), |summary| summary.hash)
    }

    /// A copy of it.
    #[doc(hidden)]
    #[must_use]
    pub fn to_entry(&self) -> Entry {
        entry(self.entries, self.at, || self.entries.value(self.at))
    }

    /// Whether the value is a string. Only then are its bytes of use to readers.
    #[must_use]
    #[inline]
    pub fn is_string(&self) -> bool {
        record::form(self.entries.head(self.at)).is_string()
    }

    /// Lets `read` see the value of a field, if this is a hash that has the field at `now`.
    pub fn with_field<T>(&self, name: &[u8], now: UnixMillis, read: impl FnOnce(&[u8]) -> T) -> Option<T> {
        self.entries.with_field(self.at, name, now, read)
    }

    /// Bytes of the value.
    #[must_use]
    #[inline]
    pub fn value_len(&self) -> usize {
        self.entries.value_len(self.at)
    }

    /// The value: longer ones lie in several pieces.
    #[inline]
    pub fn value(&self) -> impl Iterator<Item = &[u8]> {
        self.or_expanded(self.entries.value_pieces(self.at))
    }

    /// A string as handles on its whole pages, if it is large, and the pieces of its rest. The handles outlive the lock and the entry.
    /// A large string that is compressed has no such pages.
    #[doc(hidden)]
    #[inline]
    pub fn string(&self) -> Option<(impl ExactSizeIterator<Item = Bytes>, impl Iterator<Item = &[u8]>)> {
        let is_shown = self.is_string() && (!self.is_compressed() || self.value_len() < PAGE);
        let rest = || self.or_expanded(self.entries.value_rest(self.at));
        is_shown.then(|| (self.entries.pages(self.at).iter().cloned(), rest()))
    }

    #[inline]
    fn is_compressed(&self) -> bool {
        record::is_cold(self.entries.head(self.at))
    }

    /// The `stored` pieces of a plain value, or the expanded bytes of a compressed one.
    #[inline]
    fn or_expanded<'a>(
        &'a self,
        mut stored: impl Iterator<Item = &'a [u8]>,
    ) -> impl Iterator<Item = &'a [u8]> {
        let is_compressed = self.is_compressed();
        let expand = || self.expanded.get_or_init(|| self.entries.value(self.at)).as_bytes();
        let mut expanded = is_compressed.then(expand);
        std::iter::from_fn(move || if is_compressed { expanded.take() } else { stored.next() })
    }
}

/// The entry at `at`. A tombstone asks for no value.
pub(super) fn entry(entries: &Entries, at: Loc, value: impl FnOnce() -> Value) -> Entry {
    let Version { tag, touch, expires_at, touched_at, dead, .. } = entries.rank(at);
    let entry = if dead {
        Entry::marker(tag, touch, expires_at)
    } else {
        Entry::live(tag, touch, expires_at, value()).with_quorum_mark(record::is_quorum(entries.head(at)))
    };
    entry.touched_at(touched_at)
}
