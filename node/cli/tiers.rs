//! Compression and flash in `shoal status`.

use crate::{output, status::about};
use serde::Serialize;
use shoal_client::TierStats;
use std::collections::BTreeMap;

/// One node that has flash or compressed values. Counts are since its start.
#[derive(Serialize)]
pub(crate) struct Tiers {
    node_id: String,
    memory_hits: u64,
    flash_hits: u64,
    flash_entries: u64,
    flash_bytes: u64,
    flash_size: u64,
    flash_written_bytes_per_second: u64,
    /// The mean; absent before the first read.
    flash_read_us: Option<u64>,
    flash_errors: u64,
    compressed_entries: u64,
    compression_ratio: Option<f64>,
}

pub(crate) fn describe(nodes: BTreeMap<String, TierStats>) -> Vec<Tiers> {
    let describe = |(node_id, stats): (String, TierStats)| Tiers {
        node_id,
        memory_hits: stats.memory_hits,
        flash_hits: stats.flash_hits,
        flash_entries: stats.flash_entries,
        flash_bytes: stats.flash_bytes,
        flash_size: stats.flash_size,
        flash_written_bytes_per_second: stats.flash_write_rate,
        flash_read_us: stats.flash_read_time().map(|time| time.as_micros() as u64),
        flash_errors: stats.flash_read_errors + stats.flash_write_errors,
        compressed_entries: stats.compressed_entries,
        compression_ratio: stats.compression_ratio(),
    };
    nodes.into_iter().filter(|(_, stats)| stats.is_used()).map(describe).collect()
}

/// Writes them as a table, nothing if there are none.
pub(crate) fn print(nodes: &[Tiers]) -> anyhow::Result<()> {
    if nodes.is_empty() {
        return Ok(());
    }
    let headings = [
        "node",
        "memory hits",
        "flash hits",
        "flash",
        "writes/s",
        "read time",
        "errors",
        "compressed",
        "ratio",
    ];
    output::table(&headings, &Vec::from_iter(nodes.iter().map(Tiers::row)))
}

impl Tiers {
    fn row(&self) -> Vec<String> {
        let with_flash = |text| Some(text).filter(|_| self.flash_size > 0);
        let cells = [
            Some(self.node_id.clone()),
            Some(self.memory_hits.to_string()),
            with_flash(self.flash_hits.to_string()),
            with_flash(format!("{} of {}", about(self.flash_bytes), about(self.flash_size))),
            with_flash(about(self.flash_written_bytes_per_second)),
            self.flash_read_us.map(|micros| format!("{micros} us")),
            with_flash(self.flash_errors.to_string()),
            Some(self.compressed_entries.to_string()),
            self.compression_ratio.map(|ratio| format!("{ratio:.1}")),
        ];
        cells.map(|cell| cell.unwrap_or_else(|| "-".into())).into()
    }
}
