//! What a node tells of compression, of flash, and of where its hits lay.

use std::{collections::BTreeMap, time::Duration};

/// Begins the name of the cluster's setting that chooses the codec of a namespace. The prefix follows.
pub const COMPRESSION_OF_NAMESPACE: &str = "compression.";

/// One node's numbers of compression and flash. Counts are since its start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TierStats {
    /// Reads by users that found a value in memory.
    pub memory_hits: u64,
    /// Reads by users that took their value from flash.
    pub flash_hits: u64,
    /// Compressed values in memory.
    pub compressed_entries: u64,
    /// Their bytes before compression.
    pub compressed_plain_bytes: u64,
    /// Their bytes after it.
    pub compressed_bytes: u64,
    /// The bytes of the log; 0 without flash.
    pub flash_size: u64,
    /// Values on flash.
    pub flash_entries: u64,
    /// The bytes of their records.
    pub flash_bytes: u64,
    /// Bytes written to the device.
    pub flash_written_bytes: u64,
    /// The same per second, over the last seconds.
    pub flash_write_rate: u64,
    /// Values that were evicted because the buffer was full, the write rate was reached or a write had failed.
    pub flash_refused: u64,
    /// Values evicted from flash.
    pub flash_evictions: u64,
    /// Reads of the device.
    pub flash_reads: u64,
    /// The time that they took together.
    pub flash_read_nanos: u64,
    /// Reads that failed, timed out or found a damaged record.
    pub flash_read_errors: u64,
    /// Writes that failed or timed out.
    pub flash_write_errors: u64,
    /// The hits of the node's clients, each of which counts half after 20 s. 0 until the cluster evicts.
    pub recent_hits: u64,
    /// An estimate of the hits on values that only this node holds, counted alike.
    pub recent_sole_hits: u64,
}

impl TierStats {
    /// The share of all recent hits, from 0 to 1, that the loss of each of `nodes` would turn into misses. Empty without such hits.
    #[must_use]
    pub fn hits_at_risk<N: ToString>(nodes: &BTreeMap<N, Self>) -> BTreeMap<String, f64> {
        let all: f64 = nodes.values().map(|it| it.recent_hits as f64).sum();
        let share = |(node, it): (&N, &Self)| (node.to_string(), (it.recent_sole_hits as f64 / all).min(1.0));
        nodes.iter().filter(|_| all > 0.0).map(share).collect()
    }

    /// Whether the node has flash or compressed values.
    #[must_use]
    pub fn is_used(&self) -> bool {
        self.flash_size > 0 || self.compressed_entries > 0
    }

    /// By which factor the compressed values in memory have shrunk, if there are any.
    #[must_use]
    pub fn compression_ratio(&self) -> Option<f64> {
        (self.compressed_bytes > 0).then(|| self.compressed_plain_bytes as f64 / self.compressed_bytes as f64)
    }

    /// The mean time of a read of flash, once there was one.
    #[must_use]
    pub fn flash_read_time(&self) -> Option<Duration> {
        self.flash_read_nanos.checked_div(self.flash_reads).map(Duration::from_nanos)
    }
}
