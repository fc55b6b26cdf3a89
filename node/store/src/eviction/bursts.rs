//! Pure: tells which hits of a key belong to one *burst*, and so count as one towards its [popularity](crate::eviction::recent_hits).
//!
//! One request of an application often uses its key several times: it reads a session, changes a field and renews the expiry. If each
//! counted, every key that is used at all would be popular, and would push out those that are used often. A value that was only ever set has
//! no bursts: each of its hits is a request of its own.

use shoal_proto::types::UnixMillis;

/// A burst lasts at most so many ticks. The clock ticks when the hits of another key begin one...
const TICKS: u64 = 256;
/// ...and after so many milliseconds.
const TICK_MS: u64 = 4;
/// In a small shard it lasts one tick for so many values.
const VALUES_PER_TICK: u64 = 16;
/// Cells for each tick, so that few bursts displace each other.
const CELLS_PER_TICK: usize = 8;
/// A burst also ends after so many hits, so a hot key is popular at once.
const HITS: u8 = 8;

#[derive(Clone, Copy, Default)]
struct Burst {
    /// Some bits of the key's hash.
    check: u8,
    hits_left: u8,
    began: u16,
}

/// The bursts of a shard. Until it is [resized](Self::resize), each hit is one of its own.
#[derive(Default)]
pub(crate) struct Bursts {
    cells: Box<[Burst]>,
    begun: u16,
}

impl Bursts {
    pub(crate) fn bytes(&self) -> u64 {
        size_of_val(&*self.cells) as u64
    }

    /// Grows to suit a shard that has room for so many `values`.
    pub(crate) fn resize(&mut self, values: u64) {
        let cells = (values / VALUES_PER_TICK).min(TICKS).next_power_of_two() as usize * CELLS_PER_TICK;
        if cells > self.cells.len() {
            self.cells = vec![Burst::default(); cells].into();
        }
    }

    /// Notes a hit, and returns whether it is the first of a burst.
    #[inline]
    pub(crate) fn is_first(&mut self, hash: u64, now: UnixMillis) -> bool {
        let (new, ticks) = (self.burst(hash, now), (self.cells.len() / CELLS_PER_TICK) as u16);
        let Some(cell) = self.cell(hash) else { return true };
        if cell.check == new.check && cell.hits_left > 0 && new.began.wrapping_sub(cell.began) <= ticks {
            cell.hits_left -= 1;
            return false;
        }
        *cell = new;
        self.begun = self.begun.wrapping_add(1);
        true
    }

    /// Begins a burst with the edit that creates a key.
    #[inline]
    pub(crate) fn begin(&mut self, hash: u64, now: UnixMillis) {
        let new = self.burst(hash, now);
        self.cell(hash).into_iter().for_each(|cell| *cell = new);
    }

    #[inline]
    fn burst(&self, hash: u64, now: UnixMillis) -> Burst {
        let began = self.begun.wrapping_add((now.0 / TICK_MS) as u16);
        Burst { check: (hash >> 32) as u8, hits_left: HITS - 1, began }
    }

    #[inline]
    fn cell(&mut self, hash: u64) -> Option<&mut Burst> {
        let mask = self.cells.len().checked_sub(1)?;
        self.cells.get_mut(hash as usize & mask)
    }
}
