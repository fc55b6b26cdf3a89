//! Pure: the failed rounds of a leader that no quorum can have accepted. Only it knows that of owners that are away.
//!
//! Their receipts leave no repeat in doubt, because an operation takes effect only with receipts that a quorum has. A later round
//! carries them there if it builds on their edits, unless it finds these on a quorum of its own owners. Those may have changed, so
//! a round is *void* only while its holders are fewer than any quorum.

use crate::quorum::Goal;
use shoal_proto::types::{Tag, Vnode};
use std::collections::BTreeMap;

/// How many it remembers for each vnode. Flushes may interrupt an operation several times in a row.
const KEPT: usize = 4;

/// The ballots, the newest first, each with the number of owners that may hold the round.
#[derive(Debug, Default)]
pub(super) struct VoidRounds(BTreeMap<Vnode, Vec<(Tag, usize)>>);

impl VoidRounds {
    /// Notes a round that has failed to meet its `goal`, and that at most so many `holders` will accept.
    pub(super) fn note(&mut self, (vnode, ballot): (Vnode, Tag), goal: &Goal, holders: usize) {
        if are_too_few(holders, goal) {
            let rounds = self.0.entry(vnode).or_default();
            rounds.truncate(KEPT - 1);
            rounds.insert(0, (ballot, holders));
        }
    }

    /// A round of `vnode` with this `goal` begins. Forgets those that it may take for decided.
    pub(super) fn begin(&mut self, vnode: Vnode, goal: &Goal) {
        if let Some(rounds) = self.0.get_mut(&vnode) {
            rounds.retain(|(_, holders)| are_too_few(*holders, goal));
        }
    }

    pub(super) fn of(&self, vnode: Vnode) -> Vec<Tag> {
        self.0.get(&vnode).into_iter().flatten().map(|(ballot, _)| *ballot).collect()
    }
}

fn are_too_few(holders: usize, goal: &Goal) -> bool {
    goal.quorums.iter().all(|(_, required)| holders < *required)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND: (Vnode, Tag) = (Vnode(3), Tag::FIRST);

    fn majorities(sets: &[&[u16]]) -> Goal {
        let mut goal = Goal::default();
        sets.iter().for_each(|owners| goal.require(owners, owners.len() / 2 + 1));
        goal
    }

    #[test]
    fn a_round_is_not_void_if_the_old_or_the_new_owners_alone_may_have_decided_it() {
        for (sets, holders, is_void) in [
            (&[&[0, 1, 2][..], &[0, 1, 3]][..], 1, true),
            (&[&[0, 1, 2], &[0, 1, 3]], 2, false),
            (&[&[0, 1, 2, 3], &[0, 1, 2]], 2, false),
            (&[&[0, 1, 2, 3, 4]], 2, true),
        ] {
            let mut rounds = VoidRounds::default();
            rounds.note(ROUND, &majorities(sets), holders);
            assert_eq!(rounds.of(ROUND.0) == [ROUND.1], is_void, "{holders} of {sets:?}");
        }
    }

    #[test]
    fn a_round_stays_in_doubt_once_its_holders_may_have_been_a_quorum() {
        let (mut rounds, [four, three]) =
            (VoidRounds::default(), [&[0, 1, 2, 3][..], &[0, 1, 2]].map(|owners| majorities(&[owners])));
        rounds.note(ROUND, &four, 2);
        for (goal, is_void) in [(&four, true), (&three, false), (&four, false)] {
            rounds.begin(ROUND.0, goal);
            assert_eq!(rounds.of(ROUND.0) == [ROUND.1], is_void, "{goal:?}");
        }
    }
}
