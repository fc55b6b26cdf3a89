//! Pure: counts answers until a request is settled. Knows nothing of time, tasks or transports.

use crate::Goal;
use shoal_proto::types::Owners;
use smallvec::SmallVec;

/// How a request stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Neither enough answers nor too many failures.
    Pending,
    /// Enough owners answered.
    Reached,
    /// Too many owners failed.
    Unreachable,
}

/// Counts the owners of one key that answered and that failed. Each reports once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumTracker {
    required: usize,
    owners: usize,
    answered: usize,
    failed: usize,
}

impl QuorumTracker {
    /// Waits for `required` of `owners`.
    #[must_use]
    pub fn new(required: usize, owners: usize) -> Self {
        Self { required, owners, answered: 0, failed: 0 }
    }

    /// Counts an owner whose answer counts.
    pub fn answer(&mut self) -> Verdict {
        self.answered += 1;
        debug_assert!(self.answered + self.failed <= self.owners, "an owner reported twice");
        self.verdict()
    }

    /// Counts an owner whose answer will not come or does not count.
    pub fn fail(&mut self) -> Verdict {
        self.failed += 1;
        debug_assert!(self.answered + self.failed <= self.owners, "an owner reported twice");
        self.verdict()
    }

    /// How the request stands.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        if self.answered >= self.required {
            Verdict::Reached
        } else if self.owners - self.failed < self.required {
            Verdict::Unreachable
        } else {
            Verdict::Pending
        }
    }

    /// How many reported, one way or the other.
    #[must_use]
    pub fn heard(&self) -> usize {
        self.answered + self.failed
    }

    /// How many answered.
    #[must_use]
    pub fn answered(&self) -> usize {
        self.answered
    }

    /// How many answered or still may.
    #[must_use]
    pub fn possible(&self) -> usize {
        self.owners - self.failed
    }
}

/// Counts answers towards a [`Goal`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GoalTracker {
    quorums: SmallVec<[(Owners, QuorumTracker); 2]>,
}

impl GoalTracker {
    /// Waits for what `goal` needs.
    #[must_use]
    pub fn new(goal: &Goal) -> Self {
        let asked = |owners: &Owners| owners.iter().filter(|owner| goal.targets.contains(owner)).count();
        let quorums = goal.quorums.iter();
        Self {
            quorums: quorums
                .map(|(owners, required)| (owners.clone(), QuorumTracker::new(*required, asked(owners))))
                .collect(),
        }
    }

    /// Counts an owner whose answer counts.
    pub fn answer(&mut self, owner: u16) {
        self.of(owner).for_each(|tracker| _ = tracker.answer());
    }

    /// Counts an owner whose answer will not come or does not count.
    pub fn fail(&mut self, owner: u16) {
        self.of(owner).for_each(|tracker| _ = tracker.fail());
    }

    fn of(&mut self, owner: u16) -> impl Iterator<Item = &mut QuorumTracker> {
        let quorums = self.quorums.iter_mut().filter(move |(owners, _)| owners.contains(&owner));
        quorums.map(|(_, tracker)| tracker)
    }

    /// How the request stands: reached once every quorum is.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        let verdicts = || self.quorums.iter().map(|(_, tracker)| tracker.verdict());
        if verdicts().any(|verdict| verdict == Verdict::Unreachable) {
            Verdict::Unreachable
        } else if verdicts().all(|verdict| verdict == Verdict::Reached) {
            Verdict::Reached
        } else {
            Verdict::Pending
        }
    }

    /// How many answered, of the set in which the fewest did.
    #[must_use]
    pub fn answered(&self) -> usize {
        self.quorums.iter().map(|(_, tracker)| tracker.answered()).min().unwrap_or(0)
    }

    /// How many answered or still may, of the set in which the fewest do.
    #[must_use]
    pub fn possible(&self) -> usize {
        self.quorums.iter().map(|(_, tracker)| tracker.possible()).min().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// Whatever the order: reached exactly when both sets have their quorum, out of reach when one cannot have it.
        #[test]
        fn a_write_on_its_way_needs_a_quorum_of_the_old_owners_and_of_the_new(
            answers in proptest::collection::btree_map(0u16..5, any::<bool>(), 0..5)
        ) {
            let sets = [Owners::from_slice(&[0, 1, 2]), Owners::from_slice(&[1, 3, 4])];
            let quorums = sets.iter().map(|owners| (owners.clone(), 2)).collect();
            let mut tracker = GoalTracker::new(&Goal { targets: (0..5).collect(), quorums });
            for (owner, answered) in &answers {
                if *answered { tracker.answer(*owner) } else { tracker.fail(*owner) }
            }
            let count = |owners: &Owners, kind: bool| {
                owners.iter().filter(|owner| answers.get(owner) == Some(&kind)).count()
            };
            let expected = if sets.iter().all(|owners| count(owners, true) >= 2) {
                Verdict::Reached
            } else if sets.iter().any(|owners| count(owners, false) >= 2) {
                Verdict::Unreachable
            } else {
                Verdict::Pending
            };
            prop_assert_eq!(tracker.verdict(), expected);
        }

        #[test]
        fn the_verdict_depends_on_the_counts_alone_and_never_changes_once_reached(
            owners in 1usize..9, required in 1usize..9, outcomes in proptest::collection::vec(any::<bool>(), 9)
        ) {
            let required = required.min(owners);
            let mut tracker = QuorumTracker::new(required, owners);
            let mut settled = None;
            for (i, answered) in outcomes.into_iter().take(owners).enumerate() {
                let verdict = if answered { tracker.answer() } else { tracker.fail() };
                let possible = tracker.answered() + (owners - i - 1);
                let expected = if tracker.answered() >= required { Verdict::Reached }
                    else if possible < required { Verdict::Unreachable } else { Verdict::Pending };
                prop_assert_eq!(verdict, expected);
                prop_assert_eq!(tracker.possible(), possible);
                prop_assert!(settled.is_none_or(|s| s == verdict));
                if verdict != Verdict::Pending { settled = Some(verdict) }
            }
            prop_assert!(settled.is_some());
        }
    }
}
