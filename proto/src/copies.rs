//! What nodes and clients agree on about copies outside the owners. `CopyNotices` in `kv.proto` has the rules.

use crate::types::Consistency;
use std::time::Duration;

/// The metadata of a pipeline whose client keeps copies.
pub const HEADER: &str = "shoal-copies";
/// The longest life of a copy that nobody tracks.
pub const MAX_KEEP: Duration = Duration::from_secs(1);
/// The longest silence of a healthy pipeline that tracks keys.
pub const HEARTBEAT: Duration = Duration::from_millis(500);

/// Whether a copy may answer a read at `level`.
#[must_use]
pub fn serve(level: Consistency) -> bool {
    matches!(level, Consistency::One | Consistency::LocalOne)
}

/// What the id of a read tells the node. The id carries it because the released messages take no new fields.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReadHints {
    /// Reads that the client's last copy answered. Without them a key would cool as soon as clients keep it.
    pub hits: u32,
    /// The client wants to hear when the key changes.
    pub track: bool,
}

impl ReadHints {
    const SEQUENCE_BITS: u32 = 40;
    const MAX_HITS: u32 = (1 << 23) - 1;

    /// The id of the operation with this sequence number.
    #[must_use]
    pub fn id(self, sequence: u64) -> u64 {
        let hits = u64::from(self.hits.min(Self::MAX_HITS));
        (u64::from(self.track) << 63)
            | (hits << Self::SEQUENCE_BITS)
            | (sequence % (1 << Self::SEQUENCE_BITS))
    }

    /// The hints in `id`.
    #[must_use]
    pub fn of(id: u64) -> Self {
        Self { hits: (id >> Self::SEQUENCE_BITS) as u32 & Self::MAX_HITS, track: id >> 63 == 1 }
    }
}
