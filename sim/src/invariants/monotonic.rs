//! Over all clients, reads at QUORUM that do not overlap never go back: neither to a smaller tag, nor from a deleted
//! or expired version to its live value.

use super::{Violation, floor};
use crate::{evidence::Evidence, history::Operation};

/// Quorum reads that are older than a quorum read before them.
#[must_use]
pub fn check(evidence: &Evidence) -> Vec<Violation> {
    floor::check("monotonic reads", &evidence.history, Operation::seen, |_| true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    #[test]
    fn what_one_client_saw_another_sees_afterwards() {
        assert_eq!(count(check, [hit(1, 0..10, 5), hit(1, 11..12, 5).by(2), hit(1, 13..14, 7)]), 0);
        assert_eq!(count(check, [hit(1, 0..10, 5), hit(1, 11..12, 4).by(2)]), 1);
    }

    #[test]
    fn reads_that_overlap_may_be_answered_in_any_order() {
        assert_eq!(count(check, [hit(1, 0..10, 5), hit(1, 10..12, 4)]), 0);
    }

    #[test]
    fn it_holds_after_writes_that_failed() {
        assert_eq!(count(check, [write(1, 0..3, 0).maybe(), hit(1, 4..5, 9), hit(1, 6..7, 3)]), 1);
    }

    #[test]
    fn a_version_found_dead_stays_dead() {
        assert_eq!(count(check, [hit(1, 0..1, 5), miss_of(1, 2..3, 5), miss_of(1, 4..5, 5)]), 0);
        assert_eq!(count(check, [miss_of(1, 2..3, 5), hit(1, 4..5, 5)]), 1);
    }

    #[test]
    fn a_miss_without_a_tombstone_after_a_hit_must_be_explained() {
        assert_eq!(count(check, [hit(1, 0..1, 5), miss(1, 2..3)]), 1);
        assert_eq!(count(check, [hit(1, 0..1, 5), delete(1, 2..3, 6), miss(1, 4..5)]), 0);
    }
}
