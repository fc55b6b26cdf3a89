//! Pure: who relies on a version that the store takes.

use shoal_proto::types::{Cause, CopyState, Version};

/// The nodes of this region that hold a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Holders {
    /// No other owner can miss it, so only another region needs replaced versions.
    One,
    /// Another owner may miss it.
    Several,
    /// Besides, this copy may count towards a quorum.
    Quorum,
}

impl Holders {
    /// For a write that names no level. Anti-entropy only adds to the copies that were counted.
    #[must_use]
    pub fn of(cause: Cause) -> Self {
        if cause == Cause::Round { Self::Several } else { Self::Quorum }
    }

    /// Whether `version` is guarded: see `shard/tombstones.rs`.
    #[inline]
    pub(crate) fn guard(self, version: &Version) -> bool {
        match self {
            Self::One => false,
            Self::Several => version.touched_at.is_some() || version.state() == CopyState::Tombstone,
            Self::Quorum => true,
        }
    }
}
