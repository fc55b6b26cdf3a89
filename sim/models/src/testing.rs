//! What the tests of all models share.

use crate::{
    bounded::BOUNDED,
    model::{Model, exhaustive},
};
use std::{
    env, fmt,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash},
    thread,
};

/// A scenario that is not listed as bounded must finish within so many states.
const MOST_STATES: usize = 1_000_000;

/// A rule without one of its sentences, or the whole of it.
pub(crate) struct Without<S>(pub(crate) Option<S>);

impl<S: PartialEq> Without<S> {
    pub(crate) fn has(&self, sentence: S) -> bool {
        self.0 != Some(sentence)
    }
}

/// A [fingerprint](Model::fingerprint) of everything in `state`.
pub(crate) fn hash(state: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(state)
}

/// What every change is checked with, unless `variable` asks for more.
pub(crate) fn asked_for(variable: &str, ordinary: usize) -> usize {
    env::var(variable).map_or(ordinary, |number| number.parse().expect("a number"))
}

/// Checks each case on a thread of its own: a test that tries them in turn outlasts all others.
pub(crate) fn side_by_side<T: Send>(cases: impl Iterator<Item = T>, check: impl Fn(T) + Sync) {
    let check = &check;
    thread::scope(|scope| cases.for_each(|case| drop(scope.spawn(move || check(case)))));
}

/// No promise is broken in all states there are, or in as many as [`BOUNDED`] lists for the scenario.
pub(crate) fn assert_kept<M: Model>(name: &str, model: &M) {
    let bound = BOUNDED.iter().find(|(listed, _)| *listed == name).map(|(_, states)| *states);
    let search = exhaustive(model, asked_for("SHOAL_MODEL_STATES", bound.unwrap_or(MOST_STATES)));
    let all = if search.complete { ", all there are" } else { "" };
    println!("{name}: {} states{all}, {} steps away at most", search.states, search.depth);
    if let Some(found) = search.found {
        panic!("{name}: {found}");
    }
    if let Err(why) = check_extent(search.states, search.complete, bound) {
        panic!("{name}: {why}");
    }
}

/// Whether a search that has met so many `states` has gone as far as the list says.
fn check_extent(states: usize, is_complete: bool, bound: Option<usize>) -> Result<(), String> {
    match bound {
        None if !is_complete => {
            Err(format!("{states} states are not all: make it smaller, or list it in BOUNDED"))
        }
        Some(bound) if is_complete && states <= bound => {
            Err(format!("{states} states are all: take it out of BOUNDED"))
        }
        _ => Ok(()),
    }
}

/// A promise is broken `without` a sentence of the rule. The same steps, as far as they can happen, do no harm under the `whole`.
pub(crate) fn assert_needed<M: Model>(sentence: impl fmt::Debug, name: &str, without: &M, whole: &M) {
    let search = exhaustive(without, 3_000_000);
    let found =
        search.found.unwrap_or_else(|| panic!("{sentence:?} is not needed: {} states", search.states));
    println!("without {sentence:?}, after {} states, {name}: {found}", search.states);
    let mut state = whole.founding();
    for step in found.steps {
        state = whole.after(&state, step).unwrap_or(state);
        if let Some(broken) = whole.judge(&state) {
            panic!("{sentence:?} at {step:?}: {broken}");
        }
    }
}

#[test]
fn a_search_finishes_exactly_if_it_is_not_listed() {
    assert!(check_extent(10, true, None).is_ok() && check_extent(10, false, Some(10)).is_ok());
    assert!(check_extent(10, false, None).is_err() && check_extent(9, true, Some(10)).is_err());
    assert!(check_extent(11, true, Some(10)).is_ok(), "a longer search by hand may finish");
}
