//! The sweep behind freshness and monotonic reads: what was known before a read began bounds what it may return.

use super::Violation;
use crate::history::{History, Operation, Rank};

/// The quorum reads that `are_judged`, and returned less than a *witness* which ended before they began. A witness is an operation
/// at a quorum that `proves` a version of its key.
pub(super) fn check(
    invariant: &str,
    history: &History,
    proves: fn(&Operation) -> Option<Rank>,
    are_judged: fn(&Operation) -> bool,
) -> Vec<Violation> {
    let mut violations = Vec::new();
    for key in history.keys() {
        let at_quorum = || history.on(key).filter(|operation| history.is_quorum(operation));
        let mut witnesses = Vec::from_iter(at_quorum().filter_map(|it| Some((proves(it)?, it))));
        witnesses.sort_by_key(|(_, witness)| witness.end);
        let mut reads = Vec::from_iter(at_quorum().filter(|it| !it.is_mutation() && are_judged(it)));
        reads.sort_by_key(|read| read.start);
        // One pass carries the largest rank known so far.
        let (mut known, mut floor) = (witnesses.into_iter().peekable(), None);
        for read in reads {
            while let Some(next) = known.next_if(|(_, witness)| witness.end < read.start) {
                floor = floor.filter(|(largest, _)| *largest >= next.0).or(Some(next));
            }
            if let Some((_, witness)) = floor.filter(|(rank, _)| !satisfies(history, read, *rank)) {
                violations.push(Violation::at(invariant, history, read, &format!("came after {witness}")));
            }
        }
    }
    violations
}

/// A miss that names no tombstone is right only if what it should have found is or may be dead.
fn satisfies(history: &History, read: &Operation, floor: Rank) -> bool {
    match read.seen() {
        Some(seen) if seen.tag == floor.tag && seen < floor => {
            history.may_be_touched(read.key, floor.tag, read.end)
        }
        Some(seen) => seen >= floor,
        None => floor.dead || history.may_be_dead(read.key, floor.tag, read.end),
    }
}
