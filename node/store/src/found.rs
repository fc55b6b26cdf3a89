//! Pure: the result of a lookup.

use shoal_proto::types::{Entry, Version};

/// The result of looking a key up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    /// A value or a tombstone is held.
    Held(Entry),
    /// An eviction record: this version was evicted before all owners had confirmed it, and older versions are stale. It
    /// lacks the hash of the value.
    Ghost(Version),
    /// The key has no entry and no eviction record.
    Nothing,
}

impl Found {
    pub(crate) fn into_entry(self) -> Option<Entry> {
        if let Self::Held(entry) = self { Some(entry) } else { None }
    }
}
