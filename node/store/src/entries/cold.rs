//! Pure: reads the records of cold strings, and sums them up.

use super::Entries;
use crate::{
    TierStats,
    arena::Loc,
    body::Form,
    cold::{Extent, Summary},
    order::STUBS,
    record,
};

/// Of all cold strings.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Sums {
    compressed: u64,
    /// The bytes of the compressed values in memory, before and after.
    plain_bytes: u64,
    compressed_bytes: u64,
    /// The bytes of the records that stubs point to.
    flash_bytes: u64,
}

impl Entries {
    /// `None` unless the entry is a cold string.
    #[inline]
    pub(crate) fn summary(&self, at: Loc) -> Option<Summary> {
        let form = Some(self.form(at)).filter(|form| form.is_cold())?;
        Summary::from_bytes(&self.read_value_part::<{ Summary::BYTES }>(at, form.ticket_len()))
    }

    /// Where the value of a stub lies.
    pub(crate) fn extent(&self, at: Loc) -> Extent {
        let bytes = self.read_value_part::<{ Extent::BYTES }>(at, Summary::BYTES);
        Extent::from_bytes(&bytes).expect("has the length of an extent")
    }

    pub(crate) fn add_to(&self, stats: &mut TierStats) {
        stats.compressed_entries += self.cold.compressed;
        stats.compressed_plain_bytes += self.cold.plain_bytes;
        stats.compressed_bytes += self.cold.compressed_bytes;
        stats.flash_entries += self.sum(STUBS).count;
        stats.flash_bytes += self.cold.flash_bytes;
    }

    /// Adds a record that has been written to the sums, or subtracts one that is about to be freed.
    #[inline]
    pub(super) fn count_cold(&mut self, at: Loc, by: fn(u64, u64) -> u64) {
        if record::is_cold(self.head(at)) {
            self.cold = self.cold_sums(&self.cold, at, by);
        }
    }

    pub(super) fn cold_sums(&self, sums: &Sums, at: Loc, by: fn(u64, u64) -> u64) -> Sums {
        if self.form(at) == Form::Stub {
            return Sums { flash_bytes: by(sums.flash_bytes, self.extent(at).len.into()), ..*sums };
        }
        Sums {
            compressed: by(sums.compressed, 1),
            plain_bytes: by(sums.plain_bytes, self.value_len(at) as u64),
            compressed_bytes: by(sums.compressed_bytes, self.stored_len(at) as u64),
            ..*sums
        }
    }
}
