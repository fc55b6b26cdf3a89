//! Warns of a volume that is too small for a snapshot, while there is time to enlarge it.

use shoal_node::RunningNode;
use std::{convert::Infallible, fs, io, path::Path, time::Duration};
use tracing::warn;

/// The limit, the entries and the other files of the volume all change.
const CHECK_EVERY: Duration = Duration::from_secs(10);
/// What an entry may take in a snapshot beyond its bytes in memory.
const ENTRY_BYTES: u64 = 16;

/// Warns each time that the directory becomes too small.
pub(crate) async fn watch(node: &RunningNode, directory: Option<&Path>) -> Infallible {
    let Some(directory) = directory else { return std::future::pending().await };
    let mut was_short = false;
    loop {
        let (stats, path) = (node.local().store.stats(), directory.to_owned());
        let needed = stats.max_bytes.max(stats.charged_bytes() + stats.entries * ENTRY_BYTES);
        // A volume on the network may hang.
        let free = tokio::task::spawn_blocking(move || free_bytes(&path)).await;
        let free = free.ok().and_then(Result::ok).unwrap_or(0);
        if free < needed && !was_short {
            warn!(free, needed, directory = %directory.display(), "snapshot_dir has too little space for the snapshot of a full node");
        }
        was_short = free < needed;
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

/// Including those of a refused snapshot, which the next one replaces.
fn free_bytes(directory: &Path) -> io::Result<u64> {
    let volume = rustix::fs::statvfs(directory)?;
    let replaced = fs::metadata(directory.join("node.snapshot")).map_or(0, |file| file.len());
    Ok(volume.f_bavail.saturating_mul(volume.f_frsize).saturating_add(replaced))
}
