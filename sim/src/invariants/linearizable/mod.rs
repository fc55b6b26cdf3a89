//! Operations at LINEARIZABLE on a key take effect one after the other, each at one moment between its call and its
//! answer.
//!
//! What is ordered are versions: a read that finds a version deleted or expired has seen that version, and so has a
//! change of expiry, which makes no other. Writes at lower levels may take effect at any time after they began, or
//! never. A miss that names no tombstone says nothing where a
//! deletion, an expiry or an eviction may explain it, and else that nothing was ever written.

#[cfg(test)]
mod brute_force;
pub mod zones;

use super::Violation;
use crate::{
    content::{Content, KeyId, WriteId},
    evidence::Evidence,
    history::{Action, Answer, History, Operation},
};
use shoal_proto::types::Tag;
use std::collections::{BTreeMap, BTreeSet};
use zones::{Call, Disorder, Kind};

const NAME: &str = "linearizability";

/// Keys whose operations no order explains.
#[must_use]
pub fn check(evidence: &Evidence) -> Vec<Violation> {
    check_those(evidence, |operation| operation.level.is_linearizable())
}

fn check_those(evidence: &Evidence, ordered: impl Fn(&Operation) -> bool) -> Vec<Violation> {
    let history = &evidence.history;
    let keys = BTreeSet::from_iter(history.operations.iter().filter(|op| ordered(op)).map(|op| op.key));
    keys.into_iter().filter_map(|key| check_key(history, key, &ordered)).collect()
}

fn check_key(history: &History, key: KeyId, ordered: &impl Fn(&Operation) -> bool) -> Option<Violation> {
    let operations: Vec<&Operation> = history.on(key).collect();
    let names = Names::new(&operations);
    let calls = operations.iter().filter_map(|it| Some((*it, names.call(history, it, ordered(it))?)));
    let (told, mut calls): (Vec<_>, Vec<_>) = calls.unzip();
    calls.extend(names.unnamed(&calls));
    let disorder = zones::disorder(&calls)?;
    let at = |place: usize| told.get(place).map_or_else(|| "a deletion".to_owned(), ToString::to_string);
    let what = match disorder {
        Disorder::Unwritten { read } => format!("{} saw a version that nobody wrote", at(read)),
        Disorder::Early { read, write } => format!("{} ended before {} began", at(read), at(write)),
        Disorder::Crossed { one: (ended, began), other: (None, wrote) } => {
            let (ended, began, wrote) = (at(ended), at(began), at(wrote));
            format!("{ended} ended before {wrote} began, yet {began} found that nothing was ever written")
        }
        Disorder::Crossed { one: (ended, then), other: (Some(other_ended), other_then) } => {
            let (ended, then) = (at(ended), at(then));
            let (other_ended, other_then) = (at(other_ended), at(other_then));
            format!(
                "two versions must each come before the other: {ended} ended before {other_then} began, and \
                 {other_ended} ended before {then} began"
            )
        }
    };
    let latest = told.iter().map(|operation| operation.end).max().unwrap_or_default();
    Some(Violation::on(NAME, history, key, latest, what))
}

/// A version, by its first name: the value that was written, or the tag where there is none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Version {
    Written(WriteId),
    Tagged(Tag),
}

/// Which value was seen under which tag, wherever it was.
struct Names(BTreeMap<Tag, WriteId>);

impl Names {
    fn new(operations: &[&Operation]) -> Self {
        let names = operations.iter().filter_map(|operation| match &operation.answer {
            Answer::Hit { content: Content::Of(write), tag, .. } => Some((*tag, *write)),
            // A deletion is named like a write; what it stores is nothing.
            Answer::Acknowledged { tag, .. } if makes_a_version(operation) => {
                Some((*tag, operation.write_id()))
            }
            _ => None,
        });
        Self(names.collect())
    }

    fn of_tag(&self, tag: Tag) -> Version {
        self.0.get(&tag).map_or(Version::Tagged(tag), |write| Version::Written(*write))
    }

    /// What an operation did to its key; `None` when that says nothing about the order.
    fn call(&self, history: &History, operation: &Operation, ordered: bool) -> Option<Call<Version>> {
        let start = operation.start.0.max(1);
        let end = Some(operation.end.0);
        if makes_a_version(operation) {
            let end = if ordered && operation.reached().is_some() { end } else { None };
            let kind = Kind::Write(Version::Written(operation.write_id()));
            return operation.may_have_happened().then_some(Call { kind, start, end });
        }
        let seen = match &operation.answer {
            Answer::Hit { content: Content::Of(write), .. } => Kind::Read(Some(Version::Written(*write))),
            Answer::Miss { tag: Some(tag), .. } | Answer::Acknowledged { tag, .. } => {
                Kind::Read(Some(self.of_tag(*tag)))
            }
            Answer::Miss { tag: None, .. } if may_be_forgotten(history, operation) => Kind::Forgotten,
            Answer::Miss { tag: None, .. } => Kind::Read(None),
            _ => return None,
        };
        ordered.then_some(Call { kind: seen, start, end })
    }

    /// Deletions that failed, and may have happened all the same, are known by nothing but the tags of their tombstones.
    fn unnamed(&self, calls: &[Call<Version>]) -> Vec<Call<Version>> {
        let tags = BTreeSet::from_iter(calls.iter().filter_map(|call| match call.kind {
            Kind::Read(Some(Version::Tagged(tag))) => Some(tag),
            _ => None,
        }));
        let write = |tag| Call { kind: Kind::Write(Version::Tagged(tag)), start: 1, end: None };
        tags.into_iter().map(write).collect()
    }
}

/// A change of expiry makes none: it keeps the value and the tag that it found.
fn makes_a_version(operation: &Operation) -> bool {
    operation.is_mutation() && !matches!(operation.action, Action::Touch { .. })
}

/// Whether a read that found nothing at all may have come after a write.
fn may_be_forgotten(history: &History, read: &Operation) -> bool {
    history.may_be_dead(read.key, Tag::FIRST, read.end) || follows_tombstone(history, read)
}

/// Whether the newest version that anyone had met by then is a tombstone. A change of expiry leaves one where it finds nothing.
fn follows_tombstone(history: &History, read: &Operation) -> bool {
    let met = history.on(read.key).filter_map(|it| match it.answer {
        Answer::Miss { tag: Some(tag), .. } if it.end <= read.end => Some((tag, true)),
        Answer::Hit { tag, .. } | Answer::Acknowledged { tag, .. } if it.end <= read.start => {
            Some((tag, false))
        }
        _ => None,
    });
    met.max_by_key(|(tag, is_dead)| (*tag, !is_dead)).is_some_and(|(_, is_dead)| is_dead)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    fn broken(operations: Vec<Operation>) -> usize {
        check_those(&evidence(operations), |operation| operation.level.name() == "QUORUM").len()
    }

    fn first() -> Operation {
        write(1, 10..20, 5).by(1)
    }

    fn second() -> Operation {
        write(1, 30..40, 4).by(2)
    }

    fn read_of(write: &Operation, time: std::ops::Range<u64>) -> Operation {
        hit(1, time, 5).by(9).of(write.write_id())
    }

    #[test]
    fn a_write_that_began_after_another_ended_is_seen_whatever_their_tags() {
        assert_eq!(broken(vec![first(), second(), read_of(&second(), 50..60)]), 0);
        assert_eq!(broken(vec![first(), second(), read_of(&first(), 50..60)]), 1);
    }

    #[test]
    fn reads_during_a_write_see_it_in_one_order() {
        let long = || write(1, 30..90, 6).by(3);
        assert_eq!(broken(vec![first(), long(), read_of(&first(), 35..40), read_of(&long(), 45..50)]), 0);
        assert_eq!(broken(vec![first(), long(), read_of(&long(), 35..40), read_of(&first(), 45..50)]), 1);
    }

    #[test]
    fn a_tombstone_is_the_version_it_stands_for() {
        let deleted = || delete(1, 30..40, 6).by(2);
        assert_eq!(broken(vec![first(), deleted(), miss_of(1, 50..60, 6)]), 0);
        assert_eq!(broken(vec![first(), deleted(), miss_of(1, 50..60, 6), read_of(&first(), 61..62)]), 1);
        let expired = || miss_of(1, 50..60, 5);
        assert_eq!(broken(vec![first(), expired(), second()]), 1, "expired after it was overwritten");
    }

    #[test]
    fn a_change_of_expiry_has_seen_the_version_that_it_keeps() {
        assert_eq!(broken(vec![first(), touch(1, 25..28, 5), second()]), 0);
        assert_eq!(broken(vec![first(), touch(1, 25..28, 5), touch(1, 26..29, 5), second()]), 0);
        assert_eq!(
            broken(vec![first(), second(), touch(1, 50..60, 5)]),
            1,
            "of a version that was overwritten"
        );
        assert_eq!(broken(vec![first(), second(), touch(1, 50..60, 5).maybe()]), 0);
    }

    #[test]
    fn a_tombstone_that_no_deletion_has_left_is_forgotten_unless_a_write_follows() {
        assert_eq!(broken(vec![miss_of(1, 1..2, 3), miss(1, 50..60)]), 0);
        assert_eq!(broken(vec![miss_of(1, 1..2, 3), first(), miss(1, 50..60)]), 1);
    }

    #[test]
    fn a_deletion_of_unknown_fate_may_have_left_any_tombstone() {
        let maybe = || delete(1, 30..40, 6).by(2).maybe();
        assert_eq!(broken(vec![first(), maybe(), miss_of(1, 50..60, 6)]), 0);
        assert_eq!(broken(vec![first(), maybe(), miss_of(1, 50..60, 6), read_of(&first(), 61..62)]), 1);
    }

    #[test]
    fn a_miss_is_explained_or_comes_before_all_writes() {
        assert_eq!(broken(vec![miss(1, 1..2), first()]), 0);
        assert_eq!(broken(vec![first(), miss(1, 50..60)]), 1);
        assert_eq!(broken(vec![first().expiring(0), miss(1, 50..60)]), 0);
        assert_eq!(broken(vec![first(), flush(30..40, 9), miss(1, 50..60)]), 0);
    }

    #[test]
    fn writes_below_the_level_happen_when_they_like_and_reads_below_it_say_nothing() {
        let low = || second().at_one();
        assert_eq!(broken(vec![low(), first(), read_of(&low(), 50..60)]), 0);
        assert_eq!(broken(vec![first(), second(), read_of(&first(), 50..60).at_one()]), 0);
        assert_eq!(broken(vec![low(), read_of(&low(), 21..22)]), 1, "read before it was written");
    }

    #[test]
    fn a_violation_tells_which_operations_cannot_be_ordered() {
        let operations = vec![first(), second(), read_of(&first(), 50..60)];
        let found = check_those(&evidence(operations), |_| true);
        let told = found[0].to_string();
        for part in ["key-1", "0.000030", "0.000050"] {
            assert!(told.contains(part), "{part} in {told}");
        }
    }

    #[test]
    fn nothing_at_the_level_is_nothing_to_judge() {
        assert!(check(&evidence(vec![first(), second(), read_of(&first(), 50..60)])).is_empty());
    }
}
