//! Pure: collects a page of versions for owners to compare.

use crate::fault;
use shoal_proto::types::{Entry, Listed, Tag, UnixMillis, Value, Version};

/// An entry or an eviction record on its way into a list.
pub(super) enum ListItem {
    Entry(Entry),
    /// A string whose version is known without a copy of it: it is cold, or small.
    Known(Version),
    EvictionRecord(Version),
}

/// The kinds of entries in a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Wanted {
    /// Values, tombstones and eviction records.
    All,
    /// Eviction records alone.
    EvictionRecords,
    /// All, and the tombstones of older values that have expired in the range.
    Changes,
}

/// Which entries belong on a list.
#[derive(Clone, Copy)]
pub(super) struct Filter {
    pub(super) wanted: Wanted,
    pub(super) above: Option<Tag>,
    through: Tag,
}

impl Filter {
    pub(super) fn includes(&self, version: &Version) -> bool {
        let has_expired_since = |above: Tag| version.dead && version.expires_at > Some(above.millis());
        version.stamp() <= self.through
            && (Some(version.stamp()) > self.above
                || (self.wanted == Wanted::Changes
                    && self.above.is_some_and(has_expired_since)
                    && !fault::active("copy_skips_expired")))
    }
}

/// The time after which no list includes `version`.
#[inline]
pub(super) fn last_change(version: &Version) -> UnixMillis {
    version.stamp().millis().max(version.expires_at.filter(|_| version.dead).unwrap_or_default())
}

/// One page of the entries whose change tags lie in a range, in ascending order of hash.
pub struct List {
    pub(super) filter: Filter,
    all: Vec<(u64, ListItem)>,
    last: Option<u64>,
    bytes: usize,
    max: usize,
}

/// The most bytes of values that one list hashes.
const MAX_BYTES: usize = 1024 * 1024;

impl List {
    /// An empty list for at most `max` entries whose hashes lie beyond `after`.
    #[must_use]
    pub fn new(wanted: Wanted, above: Option<Tag>, through: Tag, after: Option<u64>, max: usize) -> Self {
        let filter = Filter { wanted, above, through };
        Self { filter, all: Vec::new(), last: after, bytes: 0, max }
    }

    /// The hash beyond which to go on.
    pub(super) fn last(&self) -> Option<u64> {
        self.last
    }

    /// Nothing more belongs on it up to this hash.
    pub(super) fn skip_to(&mut self, hash: u64) {
        self.last = Some(hash);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// As for a [`Page`](super::scan::Page): none of the last one's hash is refused.
    pub(super) fn has_room(&self, hash: u64) -> bool {
        let has_room = self.all.len() < self.max && self.bytes < MAX_BYTES;
        self.all.is_empty() || has_room || self.last == Some(hash)
    }

    pub(super) fn add(&mut self, hash: u64, held: ListItem) {
        let value = if let ListItem::Entry(entry) = &held { entry.value() } else { None };
        self.bytes += value.map_or(0, Value::size);
        self.last = Some(hash);
        self.all.push((hash, held));
    }

    /// The page, and the hash after which the next page begins unless this one is the `end`.
    pub(super) fn finish(self, end: bool, now: UnixMillis) -> (Vec<Listed>, Option<u64>) {
        let each = self.all.into_iter().map(|(hash, held)| match held {
            ListItem::Entry(entry) => Listed { hash, version: entry.version().as_of(now), ghost: false },
            ListItem::Known(version) => Listed { hash, version: version.as_of(now), ghost: false },
            ListItem::EvictionRecord(version) => Listed { hash, version, ghost: true },
        });
        (each.collect(), self.last.filter(|_| !end))
    }
}
