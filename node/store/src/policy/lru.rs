use super::{Entries, Loc, Policy, Uses};

const ALL: usize = 0;

/// Evicts the least recently used value.
pub(super) struct Lru;

impl Policy for Lru {
    fn list_of_new(&mut self, _hash: u64, _user: bool) -> usize {
        ALL
    }

    fn used(&mut self, entries: &mut Entries, at: Loc, _hash: u64, _times: u32, _seen: &mut Uses) {
        entries.refresh(at, ALL);
    }

    fn settle(&mut self, _entries: &mut Entries, _capacity: u64) {}

    fn victim(&mut self, entries: &mut Entries, _capacity: u64, _excess: u64) -> Option<(Loc, u64)> {
        entries.least_recent(ALL).map(|at| (at, entries.hash(at)))
    }
}
