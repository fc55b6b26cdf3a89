use crate::{types::TierStats, wire::admin::v1 as admin};
use prost::Message as _;

/// Both ways, for two structs with the same fields.
macro_rules! convert {
    ($($field:ident),*) => {
        impl From<TierStats> for admin::TierStats {
            fn from(stats: TierStats) -> Self {
                Self { $($field: stats.$field),* }
            }
        }

        impl From<admin::TierStats> for TierStats {
            fn from(stats: admin::TierStats) -> Self {
                Self { $($field: stats.$field),* }
            }
        }
    };
}

convert!(
    memory_hits,
    flash_hits,
    compressed_entries,
    compressed_plain_bytes,
    compressed_bytes,
    flash_size,
    flash_entries,
    flash_bytes,
    flash_written_bytes,
    flash_write_rate,
    flash_refused,
    flash_evictions,
    flash_reads,
    flash_read_nanos,
    flash_read_errors,
    flash_write_errors,
    recent_hits,
    recent_sole_hits
);

/// As one node sends them to another.
#[doc(hidden)]
impl TierStats {
    #[must_use]
    pub fn to_bytes(self) -> Vec<u8> {
        admin::TierStats::from(self).encode_to_vec()
    }

    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        admin::TierStats::decode(bytes).ok().map(Self::from)
    }
}
