//! Pure: whose turn a pass is, and what the owners' answers come to.

use shoal_proto::types::{RoundState, Tag, UnixMillis};
use std::time::Duration;

/// How many buckets the owners before may let go by before the next one takes its turn.
const PATIENCE: u32 = 3;

/// Whether a pass is this owner's turn. Owners take turns rather than drive all at once, which would be no harm: the first
/// that lives drives, and the others once it has not come any further for a while.
///
/// `place` counts the living owners before this one, `behind` is how far the vnode could be settled and is not.
#[must_use]
pub fn is_due(place: usize, behind: Duration, bucket: Duration) -> bool {
    let patience = PATIENCE * u32::try_from(place).unwrap_or(u32::MAX / PATIENCE);
    !behind.is_zero() && behind > bucket * patience
}

/// How far a vnode that is settled up to `settled` is behind `bound`; one that never was, no longer than since `since`.
#[must_use]
pub fn behind(settled: Option<Tag>, bound: Tag, since: Duration) -> Duration {
    match settled {
        Some(settled) if settled >= bound => Duration::ZERO,
        Some(settled) => bound.millis().saturating_since(settled.millis()).max(Duration::from_millis(1)),
        None => since.max(Duration::from_millis(1)),
    }
}

/// The time up to which a pass may go: what has an older tag has been tried at every owner, unless a clock is slow.
#[must_use]
pub fn horizon(now: UnixMillis, longest_request: Duration, margin: Duration) -> UnixMillis {
    let lag = longest_request + margin;
    UnixMillis(now.0.saturating_sub(u64::try_from(lag.as_millis()).unwrap_or(u64::MAX)))
}

/// What the owners of one vnode have, compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    /// All hold the same.
    Same,
    /// Some do not know yet that everything up to here is settled, so their sums are about something else.
    Lagging(Tag),
    /// They differ.
    Different,
    /// Not all took part.
    Incomplete,
}

/// Compares the answers of all owners to a seal.
#[must_use]
pub fn compare(states: &[RoundState]) -> Comparison {
    if states.is_empty() || states.iter().any(|state| !state.took_part) {
        return Comparison::Incomplete;
    }
    let settled = states.iter().map(|state| state.settled).max().flatten();
    match settled {
        Some(furthest) if states.iter().any(|state| state.settled != settled) => {
            Comparison::Lagging(furthest)
        }
        _ if states.iter().all(|state| (state.sum, state.count) == (states[0].sum, states[0].count)) => {
            Comparison::Same
        }
        _ => Comparison::Different,
    }
}

/// Whether all owners have told the same one of these `sums`.
pub(super) fn are_same(mut sums: impl Iterator<Item = Option<u64>>) -> bool {
    sums.next().flatten().is_some_and(|first| sums.all(|sum| sum == Some(first)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use shoal_proto::types::WriterId;

    fn tag(millis: u64) -> Tag {
        Tag::from_ticks(millis << 10, WriterId::member(1).unwrap()).unwrap()
    }

    fn state(settled: u64, sum: u64) -> RoundState {
        RoundState { took_part: true, settled: (settled > 0).then(|| tag(settled)), sum, count: sum }
    }

    #[test]
    fn owners_agree_only_if_all_took_part_and_mean_the_same() {
        assert_eq!(compare(&[state(5, 1), state(5, 1)]), Comparison::Same);
        assert_eq!(compare(&[state(0, 0), state(0, 0)]), Comparison::Same);
        assert_eq!(compare(&[state(5, 1), state(5, 2)]), Comparison::Different);
        assert_eq!(compare(&[state(5, 1), state(0, 1)]), Comparison::Lagging(tag(5)));
        assert_eq!(compare(&[state(5, 1), RoundState::default()]), Comparison::Incomplete);
        assert_eq!(compare(&[]), Comparison::Incomplete);
    }

    #[test]
    fn an_owner_that_tells_no_sum_agrees_with_nobody() {
        let cases = [[Some(1); 3], [Some(1), Some(1), Some(2)], [Some(1), None, Some(1)], [None; 3]];
        assert_eq!(cases.map(|sums| are_same(sums.into_iter())), [true, false, false, false]);
    }

    proptest! {
        #[test]
        fn the_first_living_owner_begins_and_every_other_does_in_the_end(place in 0usize..5, behind in 1u64..1_000) {
            let (bucket, behind) = (Duration::from_secs(10), Duration::from_secs(behind));
            prop_assert!(!is_due(place, Duration::ZERO, bucket));
            prop_assert!(is_due(0, behind, bucket));
            prop_assert!(!is_due(place + 1, behind, bucket) || is_due(place, behind, bucket));
            prop_assert!(is_due(place, Duration::from_secs(10_000), bucket));
        }

        #[test]
        fn a_vnode_is_behind_until_it_is_settled_up_to_the_bound(settled in proptest::option::of(1u64..100), bound in 1u64..100) {
            let behind = behind(settled.map(tag), tag(bound), Duration::from_millis(7));
            prop_assert_eq!(behind.is_zero(), settled.is_some_and(|settled| settled >= bound));
        }
    }

    #[test]
    fn a_pass_leaves_out_what_requests_may_still_be_about() {
        let second = Duration::from_secs(1);
        assert_eq!(horizon(UnixMillis(10_000), second, 2 * second), UnixMillis(7_000));
        assert_eq!(horizon(UnixMillis(10), second, second), UnixMillis(0));
    }
}
