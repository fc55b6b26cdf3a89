//! What tells an owner that requests have gone on without it.

use bytes::Bytes;
use shoal_proto::types::{NodeId, Tag, Version, Vnode};

/// Values that clients may have removed or replaced without a trace, if only one owner held them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Doubt {
    /// The owner that was not heard.
    pub owner: NodeId,
    /// The keys that it concerns; `None` for all.
    pub keys: Option<KeyPattern>,
    /// The versions that it concerns in each vnode.
    pub vnodes: Vec<(Vnode, TagRange)>,
}

/// The keys that a listing has asked for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyPattern {
    /// The index of their keyspace.
    pub keyspace: u8,
    /// The glob that their names match.
    pub glob: Bytes,
}

/// The versions that were written after one tag, and have not changed since another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TagRange {
    /// Their tags are larger.
    pub above: Option<Tag>,
    /// Their change tags are no larger.
    pub through: Tag,
}

impl TagRange {
    /// Whether `version` is one of them.
    #[must_use]
    pub fn contains(self, version: &Version) -> bool {
        self.above < Some(version.tag) && version.stamp() <= self.through
    }

    /// The smallest range that includes both.
    #[must_use]
    pub fn including(self, other: Self) -> Self {
        Self { above: self.above.min(other.above), through: self.through.max(other.through) }
    }
}
