//! What a node is told about regions.

use shoal_membership::Secrets;
use shoal_proto::types::RegionId;
use std::collections::BTreeMap;

/// What a region does when another one has dropped deletions before they arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnGap {
    /// Evict the values that the other region does not hold, unless the eviction policy spares them.
    Forget,
    /// Keep them, although some may have been deleted.
    Keep,
}

/// This region and the others. All nodes of a region have the same.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RegionConfig {
    /// This region's name.
    pub name: String,
    /// Every other region by name, with gRPC addresses of its nodes.
    pub others: BTreeMap<String, Vec<String>>,
    /// What regions prove to each other.
    pub secrets: Secrets,
    /// Bytes per second that one node's comparisons fetch.
    pub rate: u64,
    /// See [`OnGap`].
    pub on_gap: OnGap,
    /// Prefixes of keys whose values stay in this region. A write only invalidates the key elsewhere.
    pub invalidated: Vec<String>,
}

impl RegionConfig {
    /// With the default rate, and all values copied.
    #[must_use]
    pub fn new(name: String, others: BTreeMap<String, Vec<String>>, secrets: Secrets) -> Self {
        Self { name, others, secrets, rate: 10 << 20, on_gap: OnGap::Forget, invalidated: Vec::new() }
    }

    #[doc(hidden)]
    pub fn ids(&self) -> Vec<RegionId> {
        self.others.keys().map(|name| RegionId::of(name)).collect()
    }
}
