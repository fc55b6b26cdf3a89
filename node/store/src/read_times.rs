//! Pure: when keys were last read. An entry has no room for that, so keys share the cells of a table.
//!
//! A cell holds the last read of any of its keys. So a key may seem to be read later than it was, but never earlier.
//!
//! An owner forgets its reads when it restarts. Once clients ask for `OBJECT IDLETIME`, a node takes up to 1/64 of its memory for
//! more cells, and later answers improve.

use crate::limits;
use prefetch_index::prefetch_index;
use shoal_proto::types::UnixMillis;

/// Unix seconds by the low bits of a key's hash.
pub(super) struct ReadTimes(Box<[u32]>);

impl ReadTimes {
    /// A table for a shard with this `limit`.
    pub(super) fn new(limit: u64) -> Self {
        Self(vec![0; cells(limit / limits::READ_TIME_BYTES)].into())
    }

    #[inline]
    pub(super) fn note(&mut self, hash: u64, now: UnixMillis) {
        let (second, cell) = ((now.0 / 1000) as u32, &mut self.0[self.place(hash)]);
        // Threads share a cache line as long as none writes it.
        if *cell < second {
            *cell = second;
        }
    }

    /// Prefetches the key's cell.
    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        prefetch_index(&self.0, self.place(hash));
    }

    /// The start of the second of the key's last read.
    pub(super) fn get(&self, hash: u64) -> UnixMillis {
        UnixMillis(u64::from(self.0[self.place(hash)]) * 1000)
    }

    /// Grows for so many `values`, as far as its part of the shard's `limit` allows. Each key keeps its time.
    pub(super) fn grow(&mut self, values: u64, limit: u64) {
        let room = limit / limits::READ_TIMES_PART / size_of::<u32>() as u64;
        let cells = cells((values * limits::READ_TIMES_PER_VALUE).min(room));
        if cells > self.0.len() {
            self.0 = self.0.repeat(cells / self.0.len()).into();
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        size_of_val(&*self.0) as u64
    }

    #[inline]
    fn place(&self, hash: u64) -> usize {
        hash as usize & (self.0.len() - 1)
    }
}

/// The largest power of two up to `most`.
fn cells(most: u64) -> usize {
    1 << most.max(1).ilog2()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_larger_table_keeps_earlier_reads_and_tells_later_ones_apart() {
        let (mut times, neighbour) = (ReadTimes::new(32 * MIB), 7 + 32 * MIB / limits::READ_TIME_BYTES);
        times.note(neighbour, UnixMillis(5_999));
        times.note(7, UnixMillis(4_000));
        assert_eq!([7, neighbour, 8].map(|hash| times.get(hash).0), [5_000, 5_000, 0]);
        times.grow(1_000_000, 32 * MIB);
        times.note(7, UnixMillis(9_000));
        assert_eq!([7, neighbour, 8].map(|hash| times.get(hash).0), [9_000, 5_000, 0]);
        assert_eq!(times.bytes(), 32 * MIB / limits::READ_TIMES_PART);
    }
}
