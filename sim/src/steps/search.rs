//! Pure: looks for the fewest steps with which a run still fails, by delta debugging.
//!
//! A run is dear, so the search first guesses: most failures need only the last calls on one key. Any change also shifts the timing
//! of all later packets, so a run with the right steps may pass by chance. Such a selection is tried again a millisecond later.

use super::{Selection, Taken};
use std::collections::BTreeMap;

/// How often the same steps are tried.
const TRIES: u64 = 3;

/// A run that has failed.
#[derive(Debug, Clone)]
pub(super) struct Failed {
    /// In their order.
    pub(super) steps: Vec<Taken>,
    /// The key and the time of its violation, if it has them.
    pub(super) key: Option<String>,
    pub(super) at_ms: Option<u64>,
}

struct Search<F> {
    smallest: Failed,
    /// What repeats the smallest run, unless that is the whole one.
    selection: Option<Selection>,
    tries: BTreeMap<String, u64>,
    runs_left: u32,
    run: F,
}

/// Returns the smallest run found within so many `runs`, with its selection. `run` returns a run if it fails as `whole` did.
pub(super) fn smallest(
    whole: Failed,
    runs: u32,
    run: impl FnMut(&Selection) -> Option<Failed>,
) -> (Failed, Option<Selection>) {
    let mut search =
        Search { smallest: whole, selection: None, tries: BTreeMap::new(), runs_left: runs, run };
    // Each pass tries the large cuts again, and goes on to smaller ones than the last.
    for depth in 1.. {
        let before = search.runs_left;
        search.guess();
        for parts in (0..=depth.min(20)).map(|power| 1 << power) {
            search.leave_out(false, parts);
            search.leave_out(true, parts);
        }
        if search.runs_left == before {
            break;
        }
    }
    (search.smallest, search.selection)
}

impl<F: FnMut(&Selection) -> Option<Failed>> Search<F> {
    fn guess(&mut self) {
        let Failed { key, at_ms, .. } = self.smallest.clone();
        self.keep(|step| at_ms.is_none_or(|at_ms| step.place.at_ms <= at_ms));
        self.keep(|step| step.is_fault || key.is_none() || step.key.is_none() || step.key == key);
        for last in [4, 16, 64] {
            let calls = self.count(false);
            if calls > 2 * last {
                self.without(false, 0, calls - last);
            }
        }
    }

    /// Divides the faults or the calls into `parts`, and tries without each.
    fn leave_out(&mut self, faults: bool, parts: usize) {
        let (mut from, count) = (0, self.count(faults));
        // A coarser division has already tried each step by itself.
        if parts >= 2 * count {
            return;
        }
        let size = count.div_ceil(parts);
        while from < self.count(faults) && self.runs_left > 0 {
            if !self.without(faults, from, size) {
                from += size;
            }
        }
    }

    fn without(&mut self, faults: bool, from: usize, size: usize) -> bool {
        let mut index = 0..;
        self.keep(|step| {
            step.is_fault != faults || !index.next().is_some_and(|it| (from..from + size).contains(&it))
        })
    }

    /// Tries with only these steps. Returns whether that is the smallest run now.
    fn keep(&mut self, is_kept: impl FnMut(&Taken) -> bool) -> bool {
        let mut steps = self.smallest.steps.clone();
        steps.retain(is_kept);
        if steps.len() == self.smallest.steps.len() || self.runs_left == 0 {
            return false;
        }
        let tries = self.tries.entry(Selection::of(&steps).to_string()).or_default();
        if *tries == if steps.is_empty() { 1 } else { TRIES } {
            return false;
        }
        steps.iter_mut().for_each(|step| step.place.at_ms += *tries);
        (*tries, self.runs_left) = (*tries + 1, self.runs_left - 1);
        let selection = Selection::of(&steps);
        let Some(failed) = (self.run)(&selection) else { return false };
        (self.smallest, self.selection) = (failed, Some(selection));
        true
    }

    fn count(&self, faults: bool) -> usize {
        self.smallest.steps.iter().filter(|step| step.is_fault == faults).count()
    }
}

#[cfg(test)]
mod tests {
    use super::{super::Place, *};

    /// Shrinks a thousand steps on ten keys, with a violation at step 703. Returns the numbers that are left, and the runs made.
    fn shrunk(most: u32, fails: impl Fn(&BTreeMap<u32, Place>) -> bool) -> (Vec<u32>, u32) {
        let failed = |places: BTreeMap<u32, Place>| {
            let step = |(number, place)| {
                let key = Some(format!("key-{}", number % 10));
                Taken { actor: "a".into(), number, place, is_fault: number % 100 == 0, key }
            };
            Failed {
                steps: places.into_iter().map(step).collect(),
                key: Some("key-3".into()),
                at_ms: Some(703_900),
            }
        };
        let all = (0..1_000).map(|number| (number, Place { at_ms: u64::from(number) * 1_000, node: None }));
        let mut runs = 0;
        let (left, _) = smallest(failed(all.collect()), most, |selection| {
            runs += 1;
            Some(selection.0.get("a").cloned().unwrap_or_default()).filter(&fails).map(failed)
        });
        (left.steps.iter().map(|step| step.number).collect(), runs)
    }

    #[test]
    fn the_last_calls_on_the_key_are_found_in_few_runs() {
        let needed = [600, 683, 703];
        assert_eq!(shrunk(30, |steps| needed.iter().all(|it| steps.contains_key(it))).0, needed);
    }

    #[test]
    fn steps_that_no_guess_finds_are_kept_too() {
        let needed = [7, 200, 555, 901];
        assert_eq!(shrunk(300, |steps| needed.iter().all(|it| steps.contains_key(it))).0, needed);
    }

    #[test]
    fn steps_that_pass_by_chance_are_tried_again() {
        assert_eq!(shrunk(100, |steps| steps.get(&703).is_some_and(|it| it.at_ms % 2 == 1)).0, [703]);
    }

    #[test]
    fn the_search_keeps_to_its_runs() {
        let (left, runs) = shrunk(25, |_| false);
        assert_eq!((left.len(), runs), (1_000, 25));
    }
}
