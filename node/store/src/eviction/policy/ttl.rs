use super::{Entries, Loc, Policy, Uses};
use crate::{order::BY_USE, record, wheel};

pub(super) const QUEUE: usize = BY_USE;
/// Values of one bucket of the wheel that are compared.
const COMPARED: usize = 16;
/// The most non-empty buckets that one eviction visits.
const SEARCHED: usize = 32;

/// Evicts the value that expires soonest, to the precision of the wheel: its buckets ascend in time, and are not sorted.
pub(super) struct Ttl;

impl Policy for Ttl {
    fn list_of_new(&mut self, _hash: u64, _user: bool) -> usize {
        QUEUE
    }

    fn used(&mut self, _entries: &mut Entries, _at: Loc, _hash: u64, _times: u32, _seen: &mut Uses) {}

    fn settle(&mut self, _entries: &mut Entries, _capacity: u64) {}

    fn victim(&mut self, entries: &mut Entries, _capacity: u64, _excess: u64) -> Option<(Loc, u64)> {
        let oldest = entries.last(QUEUE)?;
        // The wheel also has spared hashes whose fields all expire.
        let soonest = |bucket| {
            let values = entries.due_in(bucket).take(COMPARED).filter(|at| entries.list(*at) == QUEUE);
            values.min_by_key(|at| record::due(entries.head(*at)))
        };
        let buckets = (0..wheel::BUCKETS).filter(|bucket| entries.any_due(*bucket).is_some());
        let at = buckets.take(SEARCHED).find_map(soonest).unwrap_or(oldest);
        Some((at, entries.hash(at)))
    }
}
