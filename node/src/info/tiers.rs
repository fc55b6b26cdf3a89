//! The metrics of compression and flash, and of where hits lay.

use shoal_node_base::metrics::{Family, Value};
use shoal_proto::types::TierStats;

pub(super) fn families(stats: &TierStats) -> Vec<Family> {
    let label = |name, value: &str| vec![(name, value.to_owned())];
    vec![
        Family::counter("store_tier_hits", "Reads of this node's copies that found a value, by where it lay")
            .labelled(label("tier", "memory"), stats.memory_hits)
            .labelled(label("tier", "flash"), stats.flash_hits),
        Family::gauge(
            "recent_hits",
            "Hits of this node's clients in a cluster that evicts; each counts half after 20 s",
        )
        .value(stats.recent_hits),
        Family::gauge(
            "recent_sole_hits",
            "Hits on values that only this node holds, estimated and counted alike",
        )
        .value(stats.recent_sole_hits),
        Family::gauge("compressed_entries", "Compressed values in memory").value(stats.compressed_entries),
        Family::gauge("compressed_plain_bytes", "Their bytes before compression")
            .value(stats.compressed_plain_bytes),
        Family::gauge("compressed_bytes", "Their bytes after compression").value(stats.compressed_bytes),
        Family::gauge("flash_max_bytes", "The size of the log on flash, 0 without one")
            .value(stats.flash_size),
        Family::gauge("flash_entries", "Values on flash").value(stats.flash_entries),
        Family::gauge("flash_bytes", "Bytes of the values on flash").value(stats.flash_bytes),
        Family::counter("flash_written_bytes", "Bytes written to flash").value(stats.flash_written_bytes),
        Family::counter("flash_refused", "Values evicted because flash could not take them at that moment")
            .value(stats.flash_refused),
        Family::counter("flash_evictions", "Values evicted from flash").value(stats.flash_evictions),
        Family::counter("flash_reads", "Reads of flash").value(stats.flash_reads),
        Family::counter("flash_read_seconds", "The time that reads of flash took together")
            .value(Value::Real(stats.flash_read_nanos as f64 / 1e9)),
        Family::counter("flash_errors", "Reads and writes of flash that failed, timed out or found damage")
            .labelled(label("operation", "read"), stats.flash_read_errors)
            .labelled(label("operation", "write"), stats.flash_write_errors),
    ]
}
