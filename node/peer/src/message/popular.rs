//! How the owners of a full cluster keep two copies of the keys that are read often.

use shoal_proto::types::{Entry, Key, Tag, Vnode};

/// A key by its vnode and its hash.
pub type HashedKey = (Vnode, u64);

/// A key that is read often.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PopularKey {
    /// Which one.
    pub key: HashedKey,
    /// Its recent hits, up to a small number.
    pub hits: u8,
}

/// A value for an owner that has evicted it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refetched {
    /// Its key.
    pub key: Key,
    /// A long collection is a reference.
    pub entry: Entry,
    /// How far the source had confirmed the vnode before it read the value.
    pub confirmed: Option<Tag>,
}
