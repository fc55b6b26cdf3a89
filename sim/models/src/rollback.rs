//! Two of three owners are put back to old images, in which the key has its value of time 0. It was deleted at time 1, and that is
//! settled. The third owner may come late, so the two may acknowledge a write of time 2 before.

use crate::{
    model::Model,
    testing::{Without, assert_kept, assert_needed, hash},
};

const CURRENT: usize = 2;
const DELETION: u8 = 1;
const WRITE: u8 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sentence {
    /// An owner drops what lies under a round that a co-owner has confirmed without it,
    DropOlder,
    /// and keeps the rest.
    KeepNewer,
    /// It confirms nothing until it has compared its watermarks.
    CompareFirst,
    /// It does not copy a co-owner that is out of date, too.
    SkipOutdated,
}

#[derive(Clone, Copy, Default, Hash)]
struct Owner {
    held: Option<u8>,
    confirmed: u8,
    is_checked: bool,
    is_rebuilding: bool,
}

#[derive(Clone, Copy, Default, Hash)]
struct State {
    owners: [Owner; 3],
    is_written: bool,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Write,
    /// Anti-entropy finds that the owner lags behind, and tells it what is settled.
    Confirm(usize),
    Compare(usize),
    Rebuild(usize),
}

impl Model for Without<Sentence> {
    type State = State;
    type Step = Step;
    type Broken = &'static str;

    fn founding(&self) -> State {
        let old = Owner { held: Some(0), ..Owner::default() };
        let current = Owner { confirmed: DELETION, is_checked: true, ..Owner::default() };
        State { owners: [old, old, current], is_written: false }
    }

    fn steps(&self) -> Vec<Step> {
        let each = (0..CURRENT).flat_map(|i| [Step::Confirm(i), Step::Compare(i), Step::Rebuild(i)]);
        each.chain([Step::Write]).collect()
    }

    fn after(&self, state: &State, step: Step) -> Option<State> {
        let (mut next, only_if) = (*state, |holds: bool| holds.then_some(()));
        let owners = &mut next.owners;
        match step {
            Step::Write => {
                only_if(owners.iter().all(|it| !it.is_rebuilding))?;
                (owners[0].held, owners[1].held, next.is_written) = (Some(WRITE), Some(WRITE), true);
            }
            Step::Confirm(i) => {
                only_if(
                    !owners[i].is_rebuilding && (owners[i].is_checked || !self.has(Sentence::CompareFirst)),
                )?;
                owners[i].confirmed = DELETION;
            }
            Step::Compare(i) => {
                let own = &mut owners[i];
                only_if(!own.is_checked)?;
                (own.is_checked, own.is_rebuilding) = (true, own.confirmed < DELETION);
                let is_dropped = |held: &mut u8| match *held <= DELETION {
                    true => self.has(Sentence::DropOlder),
                    false => !self.has(Sentence::KeepNewer),
                };
                own.held.take_if(|held| own.is_rebuilding && is_dropped(held));
            }
            Step::Rebuild(i) => {
                only_if(owners[i].is_rebuilding)?;
                let other = owners[1 - i];
                let is_source = !other.is_rebuilding
                    && (other.confirmed == DELETION || !self.has(Sentence::SkipOutdated));
                let held = owners[i].held.max(other.held.filter(|_| is_source));
                owners[i] = Owner { held, ..owners[CURRENT] };
            }
        }
        Some(next)
    }

    fn fingerprint(&self, state: &State) -> u64 {
        hash(state)
    }

    fn judge(&self, state: &State) -> Option<&'static str> {
        let mut done = state.owners[..CURRENT].iter().filter(|it| it.is_checked && !it.is_rebuilding);
        done.any(|it| it.held != state.is_written.then_some(WRITE))
            .then_some("an owner keeps a deleted value, or has lost an acknowledged write")
    }
}

#[test]
fn no_write_is_lost_and_no_deleted_value_stays() {
    assert_kept("rollback", &Without::<Sentence>(None));
}

#[test]
fn no_sentence_of_the_rule_can_be_left_out() {
    for sentence in [Sentence::DropOlder, Sentence::KeepNewer, Sentence::CompareFirst, Sentence::SkipOutdated]
    {
        assert_needed(sentence, "rollback", &Without(Some(sentence)), &Without::<Sentence>(None));
    }
}
