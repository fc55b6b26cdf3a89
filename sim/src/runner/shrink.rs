//! Shrinks the options of a run. Only programs that were written against 0.1.2 call this: `cargo sim shrink` leaves out single steps.

use crate::{
    fault::FaultKind,
    options::{Cut, Options},
};
use std::collections::BTreeSet;

/// The smallest cut of `options` found that still `fails`: every kind of fault that is left is needed, and half as many
/// calls, clients or keys would not do. A smaller run is another run, so this is no more than a local minimum.
pub fn shrink(options: &Options, mut fails: impl FnMut(&Cut) -> bool) -> Cut {
    let mut cut = Cut::default();
    loop {
        let before = cut.clone();
        drop_faults(&options.faults, &mut cut, &mut fails);
        halve(options.operations, 1, &mut cut, |cut| &mut cut.operations, &mut fails);
        halve(options.clients.into(), 1, &mut cut, |cut| &mut cut.clients, &mut fails);
        halve(options.keys.into(), 1, &mut cut, |cut| &mut cut.keys, &mut fails);
        if cut == before {
            return cut;
        }
    }
}

fn drop_faults(drawn: &BTreeSet<FaultKind>, cut: &mut Cut, fails: &mut impl FnMut(&Cut) -> bool) {
    let mut left: Vec<FaultKind> = cut.faults.as_ref().unwrap_or(drawn).iter().copied().collect();
    // First half of them at once, then fewer, in the end each by itself.
    let mut size = left.len().div_ceil(2);
    while size > 0 {
        let mut from = 0;
        while from < left.len() {
            let without: BTreeSet<FaultKind> =
                left[..from].iter().chain(left.iter().skip(from + size)).copied().collect();
            let smaller = Cut { faults: Some(without.clone()), ..cut.clone() };
            if fails(&smaller) {
                *cut = smaller;
                left = without.into_iter().collect();
            } else {
                from += size;
            }
        }
        size /= 2;
    }
}

fn halve<T: Copy + TryFrom<u32> + Into<u32>>(
    drawn: u32,
    least: u32,
    cut: &mut Cut,
    part: impl Fn(&mut Cut) -> &mut Option<T>,
    fails: &mut impl FnMut(&Cut) -> bool,
) {
    loop {
        let now = part(cut).map_or(drawn, Into::into);
        let tried = [now / 2, now - now / 4].into_iter().filter(|count| (least..now).contains(count));
        let smaller = tried.filter_map(|count| {
            let mut smaller = cut.clone();
            *part(&mut smaller) = Some(T::try_from(count).ok()?);
            Some(smaller)
        });
        match smaller.collect::<Vec<_>>().into_iter().find(|smaller| fails(smaller)) {
            Some(smaller) => *cut = smaller,
            None => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Profile;

    fn options() -> Options {
        Options { operations: 1_000, clients: 8, keys: 16, ..Options::draw(3, Profile::Swarm) }
    }

    #[test]
    fn what_a_failure_needs_is_kept_and_all_else_goes() {
        let options = options();
        let needed: BTreeSet<FaultKind> = options.faults.iter().copied().take(2).collect();
        let smallest = shrink(&options, |cut| {
            let cut = cut.of(options.clone());
            cut.faults.is_superset(&needed) && cut.operations >= 60 && cut.clients >= 2
        });
        assert_eq!(smallest.faults, Some(needed));
        assert_eq!((smallest.clients, smallest.keys), (Some(2), Some(1)));
        assert!(smallest.operations.is_some_and(|count| (60..80).contains(&count)), "{smallest:?}");
    }

    #[test]
    fn a_run_of_which_all_is_needed_stays_as_it_is() {
        let (options, mut runs) = (options(), 0);
        let smallest = shrink(&options, |_| {
            runs += 1;
            false
        });
        assert_eq!(smallest, Cut::default());
        assert!(runs < 80, "{runs} runs");
    }
}
