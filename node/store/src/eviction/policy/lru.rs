use super::{Entries, Loc, Policy, UnixMillis, Uses};
use crate::order::INHERITED;

const ALL: usize = 0;
pub(super) const NAMES: [(usize, &str); 2] = [(ALL, "recency"), (INHERITED, "inherited")];

/// Evicts the least recently used value.
pub(super) struct Lru;

impl Policy for Lru {
    fn list_of_new(&mut self, _hash: u64, _user: bool) -> usize {
        ALL
    }

    fn rank_of_inherited(&self, _uses: u32, last_use: UnixMillis) -> Option<u64> {
        Some(last_use.0)
    }

    fn used(&mut self, entries: &mut Entries, at: Loc, _hash: u64, _times: u32, _seen: &mut Uses) {
        entries.refresh(at, ALL);
    }

    fn settle(&mut self, _entries: &mut Entries, _capacity: u64) {}

    fn victim(&mut self, entries: &mut Entries, _capacity: u64, _excess: u64) -> Option<(Loc, u64)> {
        let own = entries.least_recent(ALL);
        let inherited = entries.inherited_below(|| own.map(|at| entries.last_use(at).0));
        inherited.or(own).map(|at| (at, entries.hash(at)))
    }

    fn list_of_edited(&self, _list: usize) -> usize {
        ALL
    }
}
