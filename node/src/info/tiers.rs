//! The numbers of compression and flash: this node's as metrics, and those of all nodes.

use crate::{
    limits,
    metrics::{Family, Value},
    replica::Peers,
};
use futures::future::join_all;
use shoal_peer::message::GetTierStats;
use shoal_proto::types::{NodeId, TierStats};
use std::{collections::BTreeMap, sync::Arc};

/// Those of `nodes` that answer in time.
pub(super) async fn ask(peers: Arc<Peers>, nodes: Vec<NodeId>) -> BTreeMap<NodeId, TierStats> {
    let ask = async |node: NodeId| {
        let stats = peers.ask(&node, GetTierStats, limits::REPORT_TIMEOUT).await.ok()?;
        Some((node, stats))
    };
    join_all(nodes.into_iter().filter(|node| peers.is_up(node)).map(ask))
        .await
        .into_iter()
        .flatten()
        .collect()
}

pub(super) fn families(stats: &TierStats) -> Vec<Family> {
    let label = |name, value: &str| vec![(name, value.to_owned())];
    vec![
        Family::counter("store_tier_hits", "Reads of this node's copies that found a value, by where it lay")
            .labelled(label("tier", "memory"), stats.memory_hits)
            .labelled(label("tier", "flash"), stats.flash_hits),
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
