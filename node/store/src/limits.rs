//! The bounds of the store.

use std::time::Duration;

/// The largest share that a shard starts with. A store has as many shards as that takes, rounded up to a power of two.
pub const STORE_SHARD_BYTES: u64 = 48 * 1024 * 1024;
/// The fewest shards of a store, so that threads rarely wait. [`STORE_SHARD_BYTES_MIN`] takes precedence.
pub const STORE_SHARDS: u64 = 8;
/// The smallest share of a shard among several. It holds the largest value and others beside it.
pub const STORE_SHARD_BYTES_MIN: u64 = 16 * 1024 * 1024;
/// The most that a shard can hold, whatever the store's limit is raised to.
pub const STORE_SHARD_BYTES_MAX: u64 = 96 * 1024 * 1024;
/// A shard that cannot evict has a reserve beyond its limit, of one part in so many, for the writes that drain or refill it.
pub(crate) const STORE_RESERVE_PART: u64 = 4;
/// The store packs a collection up to this size like a string, and copies it for each read and edit.
pub const SMALL_COLLECTION_BYTES: usize = 4096;
/// The span of change tags that one digest covers.
pub const TAG_BUCKET: Duration = Duration::from_secs(10);
/// After so many settle steps without a comparison, a dropped eviction record counts as a gap.
pub const REGION_OVERDUE_STEPS: u32 = 6;
/// The uses that one sampled read counts for in other regions.
pub const REGION_SAMPLE_USES: u32 = 4;
