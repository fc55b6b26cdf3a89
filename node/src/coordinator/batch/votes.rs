//! Pure: whether the answers so far settle a read.
//!
//! All answers come under one fence. Where several owners must answer, they must hold the same: then there is nothing to repair.
//! How far they have come to agree need not be compared: who still holds a version has not forgotten that it was deleted.

use crate::{coordinator::read::Floor, mutant};
use shoal_peer::batch::{Answer, Held};
use shoal_proto::types::{Tag, UnixMillis, Version};

/// The answers of the owners of one key.
#[derive(Debug, Clone)]
pub(super) struct Votes {
    pub(super) required: u8,
    pub(super) answered: u8,
    /// What the read returns must stand on a quorum.
    is_binding: bool,
    floor: Floor,
    newest: Option<Version>,
    /// Its value has come along.
    has_value: bool,
    evicted: Option<Tag>,
    is_unusual: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Settled,
    /// A miss at ONE. It stands, but one more owner is asked if there is one.
    Unchecked,
    /// So many more answers are needed.
    Needs(u8),
    /// A batch cannot answer it.
    Apart,
}

impl Votes {
    pub(super) fn new(required: u8, is_binding: bool, floor: Floor) -> Self {
        let required = if mutant::active("read_from_one") { 1 } else { required };
        Self {
            required,
            answered: 0,
            is_binding,
            floor,
            newest: None,
            has_value: false,
            evicted: None,
            is_unusual: false,
        }
    }

    /// The value of a hot key's copy, for which no owner was asked.
    pub(super) fn of_copy(version: Version) -> Self {
        Self { newest: Some(version), has_value: true, required: 0, ..Self::new(0, false, Floor(None)) }
    }

    /// Whether versions are compared, and so need the hashes of their values.
    pub(super) fn compares(&self) -> bool {
        self.required > 1
    }

    /// Whether the next answer may be needed for its value.
    pub(super) fn needs_value(&self) -> bool {
        !self.compares() || self.answered == 0 || self.lacks_value()
    }

    /// Counts an answer. Returns whether the value that came with it is the one to keep.
    #[inline]
    pub(super) fn count(&mut self, answer: &Answer<'_>, with_value: bool) -> bool {
        let version = match *answer {
            Answer::Abstains => return false,
            // A rebuilding owner's silence proves nothing, but at ONE a value that it has is a value.
            Answer::Held(Held { votes: false, .. }, _) if self.compares() => return false,
            Answer::Held(Held { version, vouches, .. }, _) => {
                // Equal copies of an edit prove that it is decided only if their owners have accepted it.
                self.is_unusual |= self.is_binding && !vouches;
                Some(version)
            }
            Answer::Nothing { evicted } => {
                self.evicted = self.evicted.max(evicted);
                None
            }
            Answer::Apart | Answer::Written(_) | Answer::Promised(_) | Answer::Accepted | Answer::Refused => {
                self.is_unusual = true;
                return false;
            }
        };
        if self.compares() && self.answered > 0 && version != self.newest {
            self.is_unusual |= !mutant::active("agree_unseen");
            self.answered += 1;
            return false;
        }
        self.answered += 1;
        if version > self.newest {
            (self.newest, self.has_value) = (version, false);
        }
        let is_kept = with_value && !self.has_value && version == self.newest;
        self.has_value |= is_kept;
        is_kept
    }

    #[inline]
    pub(super) fn verdict(&self, now: UnixMillis) -> Verdict {
        let found = self.found();
        // Its tombstone has to be spread before the miss is told.
        let has_expired = found.is_some_and(|version| !version.dead && version.is_past(now));
        match () {
            () if self.is_unusual || (self.is_binding && has_expired) => Verdict::Apart,
            () if self.answered < self.required => Verdict::Needs(self.required - self.answered),
            () if self.lacks_value() => Verdict::Needs(1),
            () if self.floor.is_met_by(found) && found.is_none() && self.answered == 1 => Verdict::Unchecked,
            () if self.floor.is_met_by(found) => Verdict::Settled,
            // Mostly the session's own write is on its way to this owner. Beyond a second one, watermarks have to tell.
            () if self.answered == 1 => Verdict::Needs(1),
            () => Verdict::Apart,
        }
    }

    /// The newest version. Evicted, a newer one must not let an older one reappear.
    #[inline]
    pub(super) fn found(&self) -> Option<Version> {
        self.newest.filter(|version| self.evicted <= Some(version.tag))
    }

    /// Turns a value that has expired into its tombstone.
    #[inline]
    pub(super) fn expire(&mut self, now: UnixMillis) {
        self.newest = self.newest.map(|version| version.as_of(now));
    }

    fn lacks_value(&self) -> bool {
        !self.has_value && self.newest.is_some_and(|version| !version.dead)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::resolve;
    use proptest::prelude::*;
    use shoal_proto::types::{Entry, ReadAnswer, Value, WriterId};

    const NOW: UnixMillis = UnixMillis(11);
    const NOTHING: Answer<'_> = Answer::Nothing { evicted: None };

    fn tag(tick: u64) -> Tag {
        Tag::from_ticks(tick, WriterId::member(1).unwrap()).unwrap()
    }

    fn entry(tick: u64, expires_at: Option<u64>) -> Entry {
        Entry::live(tag(tick), 0, expires_at.map(UnixMillis), Value::new("v").unwrap())
    }

    fn held(entry: &Entry) -> Held {
        Held { version: entry.version(), votes: true, vouches: true }
    }

    fn value(tick: u64) -> Answer<'static> {
        Answer::Held(held(&entry(tick, None)), b"v")
    }

    /// The verdict after each answer.
    fn verdicts(required: u8, floor: Option<u64>, answers: &[Answer<'_>]) -> Vec<Verdict> {
        let mut votes = Votes::new(required, required > 1, Floor(floor.map(tag)));
        let count = |answer| {
            votes.count(answer, true);
            votes.verdict(NOW)
        };
        answers.iter().map(count).collect()
    }

    #[test]
    fn a_miss_at_one_is_checked_once() {
        assert_eq!(verdicts(1, None, &[NOTHING, NOTHING]), [Verdict::Unchecked, Verdict::Settled]);
        assert_eq!(verdicts(1, None, &[Answer::Abstains, NOTHING]), [Verdict::Needs(1), Verdict::Unchecked]);
        assert_eq!(
            verdicts(1, None, &[Answer::Held(held(&Entry::tombstone(tag(1))), b"")]),
            [Verdict::Settled]
        );
    }

    #[test]
    fn a_session_asks_a_second_owner_and_then_goes_apart() {
        assert_eq!(verdicts(1, Some(2), &[value(1), value(2)]), [Verdict::Needs(1), Verdict::Settled]);
        assert_eq!(verdicts(1, Some(2), &[NOTHING, NOTHING]), [Verdict::Needs(1), Verdict::Apart]);
        assert_eq!(verdicts(2, Some(2), &[value(1), value(1)]), [Verdict::Needs(1), Verdict::Apart]);
    }

    #[test]
    fn a_quorum_counts_neither_a_rebuilding_owner_nor_an_edit_that_was_not_accepted() {
        let with = |votes, vouches| Answer::Held(Held { votes, vouches, ..held(&entry(1, None)) }, b"v");
        assert_eq!(verdicts(2, None, &[value(1), with(false, true)]), [Verdict::Needs(1); 2]);
        assert_eq!(verdicts(2, None, &[value(1), with(true, false)]), [Verdict::Needs(1), Verdict::Apart]);
        assert_eq!(verdicts(1, None, &[with(false, false)]), [Verdict::Settled]);
    }

    #[test]
    fn a_quorum_of_versions_waits_for_one_value() {
        let mut votes = Votes::new(2, true, Floor(None));
        assert_eq!([(); 2].map(|()| votes.count(&value(1), false)), [false; 2]);
        assert_eq!((votes.verdict(NOW), votes.needs_value()), (Verdict::Needs(1), true));
        assert!(votes.count(&value(1), true));
        assert_eq!(votes.verdict(NOW), Verdict::Settled);
    }

    fn copy() -> impl Strategy<Value = (Option<Entry>, Option<Tag>)> {
        prop_oneof![
            (1..3_u64, proptest::option::of(11..13_u64)).prop_map(|(tick, at)| (Some(entry(tick, at)), None)),
            (1..3_u64).prop_map(|tick| (Some(Entry::tombstone(tag(tick))), None)),
            proptest::option::of(1..3_u64).prop_map(|tick| (None, tick.map(tag))),
        ]
    }

    proptest! {
        #[test]
        fn a_settled_read_returns_what_resolve_would_and_leaves_nothing_to_repair(
            copies in proptest::collection::vec(copy(), 1..4),
            required in 1..3_u8,
        ) {
            let mut votes = Votes::new(required, required > 1, Floor(None));
            let mut answers = Vec::new();
            for (entry, evicted) in copies {
                votes.count(&entry.as_ref().map_or(Answer::Nothing { evicted }, |it| Answer::Held(held(it), b"v")), true);
                let (version, value) = (entry.as_ref().map(Entry::version), entry.and_then(Entry::into_value));
                answers.push((0, ReadAnswer { votes: true, version, value, ghost: evicted, ..ReadAnswer::default() }));
            }
            if votes.verdict(NOW) == Verdict::Settled {
                let resolution = resolve(&answers, None, NOW).unwrap();
                votes.expire(NOW);
                prop_assert_eq!(votes.found(), resolution.winner.as_ref().map(Entry::version));
                prop_assert!(required == 1 || resolution.lagging.is_empty());
            }
        }
    }
}
