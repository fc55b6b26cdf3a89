use super::{Entries, Loc, Policy, Uses};
use crate::order::BY_USE;
use xxhash_rust::xxh3::xxh3_64;

pub(super) const QUEUE: usize = BY_USE;
/// An eviction passes over fewer values than this.
const PASSED: u64 = 16;

/// Evicts by chance. A list has no random access, so the values go round, and each eviction passes over a random number of them.
pub(super) struct Random {
    draws: u64,
}

impl Random {
    pub(super) fn new(seed: u64) -> Self {
        Self { draws: seed }
    }
}

impl Policy for Random {
    fn list_of_new(&mut self, _hash: u64, _user: bool) -> usize {
        QUEUE
    }

    fn used(&mut self, _entries: &mut Entries, _at: Loc, _hash: u64, _times: u32, _seen: &mut Uses) {}

    fn settle(&mut self, _entries: &mut Entries, _capacity: u64) {}

    fn victim(&mut self, entries: &mut Entries, _capacity: u64, _excess: u64) -> Option<(Loc, u64)> {
        self.draws = self.draws.wrapping_add(1);
        // The draw stops short of the newest value, which was stored to be read.
        let choices = entries.sum(QUEUE).count.saturating_sub(1).clamp(1, PASSED);
        for _ in 0..xxh3_64(&self.draws.to_le_bytes()) % choices {
            entries.move_first(entries.last(QUEUE)?, QUEUE);
        }
        entries.last(QUEUE).map(|at| (at, entries.hash(at)))
    }
}
