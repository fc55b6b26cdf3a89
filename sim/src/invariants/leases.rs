//! What leases promise to a source of rows, and to its readers.

use super::Violation;
use std::collections::BTreeMap;

/// How many promises [`check`] judges.
pub const COUNT: usize = 4;

/// What happens to the source and its readers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The nodes' `source_loads` add up to this.
    Bounded(usize),
    /// From here on, nodes may disagree on who grants a lease.
    Fault,
    /// A load of this row begins, and reads this version.
    Began(u16, u32),
    /// A load of this row ends.
    Ended(u16),
    /// The cache answers a call at QUORUM.
    Served {
        /// Which row.
        row: u16,
        /// Its version.
        version: u32,
        /// The newest version whose deletion was acknowledged before the call began.
        floor: u32,
    },
    /// A call for this row gets no value.
    Failed(u16),
}

/// Every promise that `events` break.
#[must_use]
pub fn check(events: &[Event]) -> Vec<Violation> {
    let (mut loading, mut loaded) = (BTreeMap::<u16, usize>::new(), BTreeMap::new());
    let (mut bound, mut is_calm, mut violations) = (usize::MAX, true, Vec::new());
    for event in events {
        let mut expect = |holds: bool, promise| {
            violations.extend((!holds).then(|| Violation::new(promise, format!("{event:?}"))));
        };
        match *event {
            Event::Bounded(most) => bound = most,
            Event::Fault => is_calm = false,
            Event::Began(row, version) => {
                *loading.entry(row).or_default() += 1;
                let is_first = loaded.insert(row, version) != Some(version) && loading[&row] == 1;
                expect(is_first || !is_calm, "one load");
                expect(loading.values().sum::<usize>() <= bound || !is_calm, "bounded loads");
            }
            Event::Ended(row) => *loading.entry(row).or_insert(1) -= 1,
            Event::Served { version, floor, .. } => expect(version >= floor, "no stale fill"),
            Event::Failed(_) => expect(!is_calm, "every caller is served"),
        }
    }
    violations
}
