//! What operators set for all nodes at once.

use bytes::Bytes;
use std::{collections::BTreeMap, fmt, num::NonZeroU64};

/// The settings, users and quotas in the ring record. Settings and rules are text, so a node passes on those of later releases.
#[derive(Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterConfig {
    /// The values of run-time settings, by name.
    pub settings: BTreeMap<String, String>,
    /// The ACL rules of users, by name. They contain the hashes of passwords.
    pub users: BTreeMap<String, String>,
    /// The quotas, by prefix.
    pub quotas: BTreeMap<Bytes, Quota>,
}

/// What the keys with one prefix may use of the whole cluster. `None` sets no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Quota {
    /// Bytes of one copy of all entries.
    pub bytes: Option<NonZeroU64>,
    /// Requests per second.
    pub requests: Option<NonZeroU64>,
}

impl Quota {
    /// A quota in which 0 sets no limit.
    #[must_use]
    pub fn new(bytes: u64, requests: u64) -> Self {
        Self { bytes: NonZeroU64::new(bytes), requests: NonZeroU64::new(requests) }
    }

    /// The reverse of [`Quota::new`].
    #[must_use]
    pub fn limits(self) -> [u64; 2] {
        [self.bytes, self.requests].map(|limit| limit.map_or(0, NonZeroU64::get))
    }
}

impl ClusterConfig {
    /// Whether it sets nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Shows no rules, because the hash of a weak password gives it away.
impl fmt::Debug for ClusterConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ClusterConfig")
            .field(&self.settings)
            .field(&self.users.keys())
            .field(&self.quotas)
            .finish()
    }
}
