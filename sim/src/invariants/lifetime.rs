//! A value lives until it expires: once a change of its expiry is acknowledged at QUORUM, no read at QUORUM finds it
//! expired before then, whatever an owner that missed the change makes of it.

use super::Violation;
use crate::{
    content::KeyId,
    evidence::Evidence,
    history::{Action, Answer, History, Operation},
};
use shoal_proto::types::{Tag, UnixMillis};

/// Reads that found a value expired before the last change of its expiry let it.
#[must_use]
pub fn check(evidence: &Evidence) -> Vec<Violation> {
    let history = &evidence.history;
    let misses = history.operations.iter().filter(|operation| history.is_quorum(operation));
    let early = misses.filter_map(|miss| {
        let Answer::Miss { tag: Some(tag), .. } = miss.answer else { return None };
        let touch = last_touch(history, miss, tag)?;
        let Answer::Acknowledged { tag: touched, expires_at, .. } = touch.answer else { return None };
        let fastest = history.wall(miss.end.plus(history.clock_bound));
        let is_gone = is_deleted(history, miss.key, tag)
            || history.may_be_flushed(touched, miss.end)
            || (tag != touched && is_replaced(history, miss, touched, fastest));
        (lives(expires_at, fastest) && !is_gone)
            .then(|| Violation::at("lifetime", history, miss, &format!("came after {touch}")))
    });
    early.collect()
}

/// The change that was acknowledged at QUORUM before `miss` began, after all others that could count had ended.
fn last_touch<'a>(history: &'a History, miss: &Operation, tag: Tag) -> Option<&'a Operation> {
    let touches = || history.touches(miss.key).filter(|touch| touch.is_of(tag) && touch.start <= miss.end);
    let last = touches().max_by_key(|touch| touch.start)?;
    let alone = touches().all(|touch| std::ptr::eq(touch, last) || touch.end < last.start);
    (alone && last.end < miss.start && history.is_quorum(last)).then_some(last)
}

fn lives(expires_at: Option<UnixMillis>, at: UnixMillis) -> bool {
    expires_at.is_none_or(|expires_at| expires_at > at)
}

/// Clients may make equal tags.
fn is_deleted(history: &History, key: KeyId, tag: Tag) -> bool {
    let deletions = history.on(key).filter(|operation| operation.action == Action::Delete);
    deletions.filter(|deletion| deletion.may_have_happened()).any(|deletion| deletion.is_of(tag))
}

/// The tombstone of a round does not name the version that it follows. That may be a later one than `touched`: a deletion, or a
/// value that has expired by `now`.
fn is_replaced(history: &History, miss: &Operation, touched: Tag, now: UnixMillis) -> bool {
    let mut earlier = history.on(miss.key).filter(|it| it.start <= miss.end);
    earlier.any(|it| match it.answer {
        Answer::Acknowledged { tag, expires_at, .. } => {
            tag > touched && (it.action == Action::Delete || !lives(expires_at, now))
        }
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{history::is_raised, invariants::testing::*};

    #[test]
    fn what_was_persisted_does_not_expire() {
        let persisted = || touch(1, 2..3, 5);
        assert_eq!(count(check, [persisted(), miss_of(1, 11..12, 5)]), 1);
        assert_eq!(count(check, [persisted(), miss_of(1, 11..12, 6)]), 0);
        assert_eq!(count(check, [persisted(), miss_of(1, 3..12, 5)]), 0);
        assert_eq!(count(check, [persisted().at_one(), miss_of(1, 11..12, 5)]), 0);
        assert_eq!(count(check, [persisted(), delete(1, 4..5, 5), miss_of(1, 11..12, 5)]), 0);
        assert_eq!(count(check, [persisted(), flush(4..15, 6), miss_of(1, 11..12, 5)]), 0, "flushed");
        assert_eq!(count(check, [persisted(), flush(4..15, 4), miss_of(1, 11..12, 5)]), 1, "an older flush");
    }

    #[test]
    fn the_tombstone_of_a_round_ends_a_value_only_after_something_else_has_ended_it() {
        let of_round = (1..).map(|bits| (1 << bits) - 1).find(|it| is_raised(tag(5), tag(*it))).unwrap();
        let missed = || miss_of(1, 11..12, of_round);
        assert_eq!(count(check, [touch(1, 2..3, 5), missed()]), 1);
        assert_eq!(count(check, [touch(1, 2..3, 5), flush(4..5, 6), missed()]), 0);
        assert_eq!(count(check, [touch(1, 2..3, 5), delete(1, 4..5, 6), missed()]), 0);
        assert_eq!(count(check, [touch(1, 2..3, 5), delete(1, 4..5, 4), missed()]), 1, "an older deletion");
        let after = |write| count(check, [touch(1, 2..3, 5), write, missed()]);
        assert_eq!(after(write(1, 4..5, 6).expiring(0)), 0);
        assert_eq!(after(write(1, 4..5, 4).expiring(0)), 1, "an older value has expired");
        assert_eq!(after(write(1, 4..5, 6).expiring(10_000)), 1, "the newer value lives");
    }

    #[test]
    fn what_was_given_longer_lives_longer() {
        let before = at_ms(10_000 - CLOCK_BOUND_MS - 1);
        let after = at_ms(10_000 - CLOCK_BOUND_MS);
        let extended = || touch(1, 2..3, 5).expiring(10_000);
        assert_eq!(count(check, [extended(), miss_of(1, before..before, 5)]), 1);
        assert_eq!(count(check, [extended(), miss_of(1, after..after, 5)]), 0);
    }

    #[test]
    fn of_changes_that_overlap_either_may_stand_and_of_others_the_last_does() {
        let shortened = || touch(1, 4..5, 5).expiring(0);
        assert_eq!(count(check, [touch(1, 2..3, 5), shortened(), miss_of(1, 11..12, 5)]), 0);
        assert_eq!(count(check, [shortened(), touch(1, 6..7, 5), miss_of(1, 11..12, 5)]), 1);
        assert_eq!(count(check, [shortened(), touch(1, 5..7, 5), miss_of(1, 11..12, 5)]), 0);
        assert_eq!(count(check, [touch(1, 1..9, 0).maybe(), touch(1, 2..3, 5), miss_of(1, 11..12, 5)]), 0);
    }
}
