//! Pure: the counters of a store.

use crate::eviction::policy;

/// The contents and counters of a store, or of one of its shards.
///
/// `bytes`, `marker_bytes`, `ghost_bytes` and `overhead_bytes` come to everything that is charged; `index_bytes`,
/// `sketch_bytes` and `slack_bytes` are parts of the overhead.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StoreStats {
    /// Values held, expired ones included that nobody has noticed yet.
    pub entries: u64,
    /// Those of them that expire.
    pub expiring: u64,
    /// Tombstones of deletions and expiries held.
    pub markers: u64,
    /// Eviction records held: the traces of values and tombstones that were evicted before they were settled.
    pub ghosts: u64,
    /// Bytes charged for values.
    pub bytes: u64,
    /// Bytes charged for tombstones.
    pub marker_bytes: u64,
    /// Bytes charged for eviction records.
    pub ghost_bytes: u64,
    /// Bytes of everything else.
    pub overhead_bytes: u64,
    /// Of them, the index.
    pub index_bytes: u64,
    /// Of them, the policy's use counts and histories.
    pub sketch_bytes: u64,
    /// Of them, pages that were begun and are not full.
    pub slack_bytes: u64,
    /// The limit of all these together; of a shard, its share.
    pub max_bytes: u64,
    /// Reads by users that found a live value.
    pub hits: u64,
    /// Reads by users that found none.
    pub misses: u64,
    /// Values evicted.
    pub evictions: u64,
    /// Evictions by the policy's list that held the value: see [`EvictionPolicy::lists`](super::EvictionPolicy::lists).
    /// An eviction from the window of W-TinyLFU is a refused admission.
    pub evictions_by_list: [u64; policy::LISTS],
    /// Evictions by their cause.
    pub evictions_for: EvictedFor,
    /// Values that became tombstones.
    pub expirations: u64,
    /// Tombstones dropped for room before their time.
    pub markers_dropped: u64,
    /// Eviction records dropped for room before they were settled.
    pub ghosts_dropped: u64,
    /// Tombstones and eviction records dropped because they were settled.
    pub settled: u64,
    /// Puts that were refused.
    pub refused: Refused,
}

impl StoreStats {
    /// Bytes of everything that the limit covers.
    #[must_use]
    pub fn charged_bytes(&self) -> u64 {
        self.bytes + self.marker_bytes + self.ghost_bytes + self.overhead_bytes
    }
}

/// Evictions, by the need for room that caused them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EvictedFor {
    /// Other values.
    pub values: u64,
    /// Tombstones of deletions and expiries.
    pub markers: u64,
    /// A limit that was lowered, or exceeded for the sake of short steps.
    pub limit: u64,
}

/// Refused puts, by reason.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Refused {
    /// Memory was full and the policy evicts nothing.
    pub full: u64,
    /// The entry exceeded the largest size.
    pub too_large: u64,
    /// The vnode was sealed beyond the entry's change tag.
    pub sealed: u64,
}

/// The cause of an eviction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    Value,
    Tombstone,
    Limit,
}

/// The counters of a shard.
#[derive(Default)]
pub(super) struct Counters {
    pub(super) misses: u64,
    pub(super) evictions_by_list: [u64; policy::LISTS],
    pub(super) evictions_for: EvictedFor,
    pub(super) expirations: u64,
    pub(super) tombstones_dropped: u64,
    pub(super) eviction_records_dropped: u64,
    pub(super) settled: u64,
    pub(super) refused: Refused,
    /// Values moved to flash.
    pub(super) spills: u64,
    /// The hits that came from there.
    pub(super) flash_hits: u64,
    pub(super) flash_evictions: u64,
}

impl Counters {
    pub(super) fn evicted(&mut self, list: usize, need: Need) {
        self.evictions_by_list[list] += 1;
        match need {
            Need::Value => self.evictions_for.values += 1,
            Need::Tombstone => self.evictions_for.markers += 1,
            Need::Limit => self.evictions_for.limit += 1,
        }
    }

    pub(super) fn evictions(&self) -> u64 {
        self.evictions_by_list.iter().sum::<u64>() + self.flash_evictions
    }

    pub(super) fn add_to(&self, stats: &mut StoreStats) {
        stats.misses += self.misses;
        stats.evictions += self.evictions();
        for (sum, count) in stats.evictions_by_list.iter_mut().zip(self.evictions_by_list) {
            *sum += count;
        }
        stats.evictions_for.values += self.evictions_for.values;
        stats.evictions_for.markers += self.evictions_for.markers;
        stats.evictions_for.limit += self.evictions_for.limit;
        stats.expirations += self.expirations;
        stats.markers_dropped += self.tombstones_dropped;
        stats.ghosts_dropped += self.eviction_records_dropped;
        stats.settled += self.settled;
        stats.refused.full += self.refused.full;
        stats.refused.too_large += self.refused.too_large;
        stats.refused.sealed += self.refused.sealed;
    }
}
