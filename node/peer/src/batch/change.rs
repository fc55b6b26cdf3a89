//! What a plain write does to its key.

use super::Action;
use shoal_proto::types::{Entry, Tag, UnixMillis, Value, Version};

/// A new version of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// A value or a tombstone.
    Entry(Entry),
    /// A new expiry for the value that an owner holds.
    Touch(Touch),
}

/// The version of a string whose expiry has changed. It names the value, so the value need not travel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Touch {
    /// That of the value, or the next one if `count` is 0.
    pub tag: Tag,
    /// How often the expiry has changed under this tag.
    pub count: u16,
    /// The new expiry.
    pub expires_at: Option<UnixMillis>,
    /// When it was changed.
    pub stamp: Tag,
    /// The hash of the value.
    pub value_hash: u64,
}

impl Change {
    /// Its version, without the hash of the value.
    #[must_use]
    #[inline]
    pub fn rank(&self) -> Version {
        match self {
            Self::Entry(entry) => entry.rank(),
            Self::Touch(touch) => Version { value_hash: 0, ..touch.version() },
        }
    }

    /// Its version. That reads the whole value.
    #[must_use]
    pub fn version(&self) -> Version {
        match self {
            Self::Entry(entry) => entry.version(),
            Self::Touch(touch) => touch.version(),
        }
    }

    /// Gives a value the [mark](Entry::quorum_mark) of its level. A touch leaves that of its value as it is.
    #[inline]
    pub fn mark_level(&mut self, is_above_one: bool) {
        if let Self::Entry(entry) = self {
            entry.set_quorum_mark(is_above_one);
        }
    }

    /// Its form in a batch. A collection has none, nor has an entry whose expiry was changed.
    #[must_use]
    #[inline]
    pub fn action(&self, is_above_one: bool) -> Option<Action<'_>> {
        let entry = match self {
            Self::Entry(entry) => entry,
            Self::Touch(touch) => return Some(Action::Touch(*touch)),
        };
        let Version { tag, touched_at: None, expires_at, .. } = entry.rank() else { return None };
        match entry.value() {
            Some(value) if value.collection().is_none() => {
                Some(Action::Write { tag, expires_at, value: value.as_bytes(), is_above_one })
            }
            None if expires_at.is_none() => Some(Action::Delete(tag)),
            _ => None,
        }
    }
}

impl Touch {
    /// The version that it makes.
    #[must_use]
    pub fn version(&self) -> Version {
        let Self { tag, count: touch, expires_at, stamp, value_hash } = *self;
        Version { tag, touch, expires_at, touched_at: Some(stamp), dead: false, value_hash }
    }

    /// Whether `held` is a version of its value.
    #[must_use]
    pub fn names(&self, held: &Version) -> bool {
        let has_tag = held.tag == self.tag || (self.count == 0 && held.tag.next() == Some(self.tag));
        has_tag && held.value_hash == self.value_hash && !held.dead && held.ballot().is_none()
    }

    /// The entry that it makes of its value.
    #[must_use]
    pub fn apply(&self, value: Value) -> Entry {
        Entry::live(self.tag, self.count, self.expires_at, value).touched_at(self.stamp)
    }

    /// That entry once it has expired.
    #[must_use]
    pub fn tombstone(&self) -> Entry {
        Entry::marker(self.tag, self.count, self.expires_at).touched_at(self.stamp)
    }
}
