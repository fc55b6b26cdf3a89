//! Three owners of two keys. Owner 0 edits them in place, and is cut off. Once its lease has ended, the others go on at QUORUM.
//! Then it returns. Its messages come late or never, and its floor may rise before theirs.
//!
//! A value is the set of the operations that it has. `leader_lease` shows that the two leaders do not overlap.

use crate::{
    model::{Model, exhaustive},
    testing::{Without, assert_kept, assert_needed, hash},
};

/// The keys of each operation of owner 0. Their ballots count from 1.
const OPERATIONS: [&[usize]; 3] = [&[0], &[1], &[0, 1]];
/// The ballot of the successor's edit.
const SUCCESSOR: u8 = 4;

const TORN: &str = "an operation has changed only one of its keys";
const UNDONE: &str = "an edit at QUORUM is undone";
const RETURNED: &str = "an operation has returned that the successor had not found";
const GAP: &str = "an operation has outlived an earlier one";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sentence {
    /// An owner stores no edit in place once it has served a later leader,
    Fence,
    /// and none after a gap among the unconfirmed ones.
    KeepOrder,
    /// Hints and repairs carry no unconfirmed edit.
    HideTail,
    /// A leader that finds a successor takes its unconfirmed edits back.
    Discard,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Version {
    tag: u8,
    ballot: u8,
    operations: u8,
}

#[derive(Clone, Copy, Default, Hash)]
struct State {
    held: [[Version; 2]; 3],
    /// By ballot: the keys after that operation, and whether the one before it was confirmed by then.
    made: [([Version; 2], bool); 4],
    last: u8,
    confirmed: u8,
    /// The last edit that each owner has stored.
    followed: [u8; 3],
    /// That of owner 0. The others keep the floor 0.
    floor: u8,
    /// The operations that the successor has found, and the key that it has edited.
    found: Option<(u8, usize)>,
    has_returned: bool,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Edit,
    Settle,
    Store(u8, usize),
    Confirm(usize),
    TakeOver(usize),
    Repair { key: usize, from: usize, to: usize },
    Return,
}

/// The rule, and the one promise that is judged if not all are.
struct Tail(Without<Sentence>, Option<&'static str>);

impl Model for Tail {
    type State = State;
    type Step = Step;
    type Broken = &'static str;

    fn founding(&self) -> State {
        State::default()
    }

    fn steps(&self) -> Vec<Step> {
        use Step::*;
        let stores = (1..SUCCESSOR).flat_map(|ballot| [Store(ballot, 1), Store(ballot, 2)]);
        let repairs = (0..3).flat_map(|from| [0, 1].map(|key| Repair { key, from, to: (from + 1) % 3 }));
        stores
            .chain(repairs)
            .chain([Edit, Settle, Confirm(1), Confirm(2), TakeOver(0), TakeOver(1), Return])
            .collect()
    }

    fn after(&self, state: &State, step: Step) -> Option<State> {
        use Sentence::*;
        let (mut next, only_if) = (*state, |holds: bool| holds.then_some(()));
        let heeds = |sentence, holds: bool| only_if(holds || !self.0.has(sentence));
        let confirmed = |key: usize| match state.held[0][key] {
            held if (state.confirmed + 1..SUCCESSOR).contains(&held.ballot) => {
                state.made[usize::from(state.confirmed)].0[key]
            }
            held => held,
        };
        match step {
            Step::Edit => {
                next.last += 1;
                for key in *OPERATIONS.get(usize::from(state.last)).filter(|_| state.found.is_none())? {
                    next.held[0][*key] = edit(state.held[0][*key], next.last, state.floor);
                }
                next.made[usize::from(next.last)] = (next.held[0], state.confirmed == state.last);
            }
            Step::Settle => next.floor = 1,
            Step::Store(ballot, i) => {
                let (edits, is_first) = state.made[usize::from(ballot)];
                only_if(ballot <= state.last).and(heeds(Fence, state.found.is_none()))?;
                heeds(KeepOrder, is_first || state.followed[i] + 1 >= ballot)?;
                for key in OPERATIONS[usize::from(ballot) - 1] {
                    next.held[i][*key] = state.held[i][*key].max(edits[*key]);
                }
                next.followed[i] = state.followed[i].max(ballot);
            }
            Step::Confirm(i) => next.confirmed = state.confirmed.max(state.followed[i]),
            Step::TakeOver(key) => {
                only_if(state.found.is_none())?;
                let bases = [0, 1].map(|key| state.held[1][key].max(state.held[2][key]));
                next.found = Some((bases[0].operations | bases[1].operations, key));
                [next.held[1][key], next.held[2][key]] = [edit(bases[key], SUCCESSOR, 0); 2];
            }
            Step::Repair { key, from, to } => {
                let hides = from == 0 && !state.has_returned && self.0.has(HideTail);
                let sent = if hides { confirmed(key) } else { state.held[from][key] };
                next.held[to][key] = state.held[to][key].max(sent);
            }
            Step::Return => {
                only_if(state.found.is_some() && !state.has_returned)?;
                if self.0.has(Discard) {
                    next.held[0] = [0, 1].map(confirmed);
                }
                next.has_returned = true;
            }
        }
        Some(next)
    }

    fn fingerprint(&self, state: &State) -> u64 {
        hash(state)
    }

    fn judge(&self, state: &State) -> Option<&'static str> {
        let (found, edited) = state.found.filter(|_| state.has_returned)?;
        let winners = [0, 1].map(|key| state.held.iter().map(|it| it[key]).max().unwrap_or_default());
        let has = |key: usize, ballot: u8| winners[key].operations & 1 << ballot != 0;
        let stands = |ballot| has(0, ballot) || has(1, ballot);
        let broken = [
            (UNDONE, !has(edited, SUCCESSOR)),
            (TORN, has(0, 3) != has(1, 3)),
            (RETURNED, (1..SUCCESSOR).any(|ballot| stands(ballot) && found & 1 << ballot == 0)),
            (GAP, (2..SUCCESSOR).any(|ballot| stands(ballot) && !stands(ballot - 1))),
        ];
        broken
            .into_iter()
            .find(|(promise, is_broken)| *is_broken && self.1.is_none_or(|it| it == *promise))
            .map(|it| it.0)
    }
}

fn edit(base: Version, ballot: u8, floor: u8) -> Version {
    Version { tag: base.tag.max(floor), ballot, operations: base.operations | 1 << ballot }
}

#[test]
fn a_leader_that_returns_leaves_one_history() {
    assert_kept("leader's tail", &Tail(Without(None), None));
}

#[test]
fn no_sentence_of_the_rule_can_be_left_out() {
    use Sentence::*;
    for sentence in [Fence, KeepOrder, HideTail, Discard] {
        assert_needed(
            sentence,
            "leader's tail",
            &Tail(Without(Some(sentence)), None),
            &Tail(Without(None), None),
        );
    }
}

#[test]
fn a_merge_by_key_tears_operations_and_undoes_edits_at_quorum() {
    for promise in [TORN, UNDONE, RETURNED] {
        let search = exhaustive(&Tail(Without(Some(Sentence::Discard)), Some(promise)), 1_000_000);
        assert!(search.found.is_some(), "{promise}");
    }
}
