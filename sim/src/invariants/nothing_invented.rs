//! Every value that is seen was written to that key by one write, and is seen under that write's one tag and expiry
//! wherever it turns up: in acknowledgements, in hits, in stores. Changes of expiry may explain another expiry, and a raised tag.
//! A write at QUORUM may have a second tag, just above that of another write.

use super::Violation;
use crate::{
    content::{self, Content, KeyId, WriteId},
    evidence::Evidence,
    history::{Action, Answer, History, Operation, SimTime, is_raised},
    snapshot::Snapshot,
};
use shoal_proto::types::{Tag, UnixMillis};
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "nothing invented";

/// Values without an author, damaged values, values that changed their tag or expiry.
#[must_use]
pub fn check(evidence: &Evidence) -> Vec<Violation> {
    let history = &evidence.history;
    let mut judge = Judge::new(history);
    for operation in &history.operations {
        judge.answer(operation);
    }
    for snapshot in [&evidence.at_heal, &evidence.converged] {
        judge.stores(snapshot);
    }
    judge.tombstones(&evidence.at_heal);
    judge.tombstones(&evidence.converged);
    judge.violations
}

type Stamp = (Tag, Option<UnixMillis>);

struct Judge<'a> {
    history: &'a History,
    writes: BTreeMap<WriteId, &'a Operation>,
    /// Where each value was first seen, and under what.
    stamps: BTreeMap<WriteId, (Stamp, String)>,
    /// The expiries that live values of a tag were seen with.
    expiries: BTreeMap<(KeyId, Tag), BTreeSet<Option<UnixMillis>>>,
    violations: Vec<Violation>,
}

impl<'a> Judge<'a> {
    fn new(history: &'a History) -> Self {
        let is_write = |operation: &&Operation| matches!(operation.action, Action::Write { .. });
        let writes =
            history.operations.iter().filter(is_write).map(|write| (write.write_id(), write)).collect();
        Self { history, writes, stamps: BTreeMap::new(), expiries: BTreeMap::new(), violations: Vec::new() }
    }

    fn answer(&mut self, operation: &Operation) {
        match (&operation.answer, operation.action) {
            (Answer::Acknowledged { tag, expires_at, .. }, Action::Write { .. }) => {
                let write = operation.write_id();
                self.stamped(write, (*tag, *expires_at), operation.end, || operation.to_string());
            }
            (Answer::Acknowledged { tag, expires_at, .. }, Action::Touch { .. }) => {
                self.expiries.entry((operation.key, *tag)).or_default().insert(*expires_at);
            }
            (Answer::Hit { content, tag, expires_at, .. }, _) => {
                let stamp = (*tag, *expires_at);
                self.sighting(operation.key, content, stamp, operation.end, || operation.to_string());
            }
            _ => {}
        }
    }

    fn stores(&mut self, snapshot: &Snapshot) {
        for (node, key, entry) in snapshot.entries() {
            let (version, Some(value)) = (entry.version(), entry.value()) else { continue };
            let describe = || format!("node {node} holds {key} as {version:?}");
            self.sighting(
                key,
                &content::decode(value),
                (version.tag, version.expires_at),
                snapshot.at,
                describe,
            );
        }
    }

    /// A tombstone keeps the expiry of what it stands for. Clients may make equal tags, so any of them will do.
    fn tombstones(&mut self, snapshot: &Snapshot) {
        for (node, key, entry) in snapshot.entries() {
            let version = entry.version();
            let known = self.expiries.get(&(key, version.tag));
            let stamp = (version.tag, version.expires_at);
            if version.dead
                && version.expires_at.is_some()
                && known.is_some_and(|known| !known.contains(&version.expires_at))
                && !self.is_touched(key, stamp, snapshot.at)
            {
                let what = format!("node {node} holds {key} as {version:?}, seen with expiries {known:?}");
                self.violations.push(Violation::on(NAME, self.history, key, snapshot.at, what));
            }
        }
    }

    fn sighting(
        &mut self,
        key: KeyId,
        content: &Content,
        stamp: Stamp,
        at: SimTime,
        describe: impl Fn() -> String,
    ) {
        let objection = match content {
            Content::Corrupt(bytes) => format!("a damaged value ({bytes})"),
            Content::Of(write) if write.key != key => format!("a value of {}", write.key),
            Content::Of(write) => match self.writes.get(write) {
                None => format!("a value that nobody wrote ({write})"),
                Some(author) if author.start > at => format!("a value before it was written ({author})"),
                Some(author) if author.may_have_happened() => {
                    return self.stamped(*write, stamp, at, describe);
                }
                Some(author) => format!("a value whose write was refused ({author})"),
            },
        };
        self.violations.push(Violation::on(
            NAME,
            self.history,
            key,
            at,
            format!("{}: {objection}", describe()),
        ));
    }

    /// Whether a change of expiry before `at` explains this one.
    fn is_touched(&self, key: KeyId, (tag, expires_at): Stamp, at: SimTime) -> bool {
        self.history.touches(key).filter(|touch| touch.start <= at && touch.is_of(tag)).any(|touch| {
            match touch.answer {
                Answer::Acknowledged { expires_at: told, .. } => told == expires_at,
                _ => true,
            }
        })
    }

    /// Whether `write` may have been repeated under its `second` tag before `at`, because another write had outranked its `first`.
    fn is_repeated(&self, write: WriteId, (first, second): (Tag, Tag), at: SimTime) -> bool {
        let is_just_below = |tag: Tag| first < tag && tag < second && second.ticks() <= tag.ticks() + 1;
        let may_be_winner = |other: &Operation| match other.own_tag() {
            // Its own repeat may hide the tag with which it has won.
            Some(tag) => is_just_below(tag) || (tag > second && tag.writer().is_client()),
            None => true,
        };
        let others = self.history.on(write.key).filter(|it| it.write_id() != write && it.start <= at);
        second.writer().is_client()
            && self.writes[&write].level.is_quorum(self.history.replicas)
            && others.filter(|it| it.may_have_happened()).any(may_be_winner)
    }

    fn stamped(&mut self, write: WriteId, stamp: Stamp, at: SimTime, describe: impl Fn() -> String) {
        self.expiries.entry((write.key, stamp.0)).or_default().insert(stamp.1);
        let (first, _) = self.stamps.entry(write).or_insert_with(|| (stamp, describe()));
        let first = *first;
        let is_touched = |stamp| self.is_touched(write.key, stamp, at);
        let (older, newer) = (first.min(stamp), first.max(stamp));
        let keeps_expiry = || older.1 == newer.1 || is_touched(older) || is_touched(newer);
        let is_explained = match older.0 == newer.0 {
            true => keeps_expiry(),
            false => {
                (is_raised(older.0, newer.0) && is_touched(newer))
                    || (self.is_repeated(write, (older.0, newer.0), at) && keeps_expiry())
            }
        };
        if !is_explained {
            let seen = &self.stamps[&write].1;
            let what = format!("one value under two stamps: {seen}, but {}", describe());
            self.violations.push(Violation::on(NAME, self.history, write.key, at, what));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;
    use shoal_proto::types::Entry;

    fn written(tag: u64) -> Operation {
        write(1, 0..10, tag)
    }

    fn read_of(write: &Operation, tag: u64) -> Operation {
        hit(1, 20..30, tag).of(write.write_id())
    }

    #[test]
    fn a_hit_returns_what_was_written_under_the_tag_its_writer_was_told() {
        assert_eq!(count(check, [written(5), read_of(&written(5), 5)]), 0);
        assert_eq!(count(check, [written(5), read_of(&written(5), 6)]), 1);
    }

    #[test]
    fn a_value_keeps_its_expiry() {
        let write = || written(5).expiring(700);
        assert_eq!(count(check, [write(), read_of(&write(), 5).expiring(700)]), 0);
        assert_eq!(count(check, [write(), read_of(&write(), 5).expiring(800)]), 1);
        assert_eq!(count(check, [write(), read_of(&write(), 5)]), 1);
    }

    #[test]
    fn a_change_of_expiry_may_have_been_seen_before_a_flush_made_it_fail() {
        let change = |number| Operation { action: Action::Touch { ttl: None }, ..miss_of(1, 12..40, number) };
        let seen = read_of(&written(5), 5).expiring(800);
        assert_eq!(count(check, [written(5), seen.clone(), change(5)]), 0);
        assert_eq!(count(check, [written(5), seen, change(6)]), 1);
    }

    #[test]
    fn only_a_change_of_expiry_raises_a_tag_and_only_to_a_settled_bound() {
        let bound = (1 << 22) - 1;
        let seen = |number| read_of(&written(5), number);
        for change in [touch(1, 12..18, 5), touch(1, 12..18, 5).maybe()] {
            assert_eq!(count(check, [written(5), change.clone(), seen(bound)]), 0);
            assert_eq!(count(check, [written(5), change, seen(bound - 1)]), 1);
        }
        assert_eq!(count(check, [written(5), seen(bound)]), 1);
    }

    #[test]
    fn a_write_has_a_second_tag_only_just_above_another_write() {
        let (repeat, rival) = (1 << 11 | 7, |number| Operation { client: 2, ..write(1, 0..10, number) });
        let seen = read_of(&written(repeat), 5);
        assert_eq!(count(check, [written(repeat), seen.clone(), rival(6)]), 0);
        assert_eq!(count(check, [written(repeat), seen.clone(), rival(4)]), 1);
        assert_eq!(count(check, [written(repeat).at_one(), seen.clone(), rival(6)]), 1);
        assert_eq!(count(check, [written(repeat), seen]), 1);
    }

    #[test]
    fn without_an_acknowledgement_all_sightings_must_still_agree() {
        let write = || written(0).maybe();
        assert_eq!(count(check, [write(), read_of(&write(), 5), read_of(&write(), 5)]), 0);
        assert_eq!(count(check, [write(), read_of(&write(), 5), read_of(&write(), 6)]), 1);
    }

    #[test]
    fn values_from_nowhere_from_elsewhere_from_the_future_and_refused_ones_are_violations() {
        let stranger = WriteId { client: 9, sequence: 9, key: KeyId(1) };
        assert_eq!(count(check, [hit(1, 20..30, 5).of(stranger)]), 1);
        let elsewhere = write(2, 0..10, 5);
        assert_eq!(count(check, [elsewhere.clone(), read_of(&elsewhere, 5)]), 1);
        let future = write(1, 31..40, 5);
        assert_eq!(count(check, [future.clone(), read_of(&future, 5)]), 1);
        let refused = written(0).failed();
        assert_eq!(count(check, [refused.clone(), read_of(&refused, 5)]), 1);
    }

    #[test]
    fn a_damaged_value_is_a_violation() {
        assert_eq!(count(check, [hit(1, 20..30, 5).corrupt()]), 1);
    }

    #[test]
    fn stores_are_held_to_the_same() {
        let write = written(5).expiring(700);
        let stored = |number, expiry: Option<u64>| {
            let value = content::encode(write.write_id(), 40);
            let mut evidence = evidence(vec![write.clone()]);
            evidence.converged =
                snapshot(1, [Some(Entry::live(tag(number), 0, expiry.map(UnixMillis), value)), None, None]);
            check(&evidence).len()
        };
        assert_eq!((stored(5, Some(700)), stored(6, Some(700)), stored(5, Some(900))), (0, 1, 1));
    }

    #[test]
    fn a_tombstone_keeps_the_expiry_of_its_value() {
        let tombstone = |expiry| {
            let mut evidence = evidence(vec![written(5).expiring(700)]);
            evidence.converged =
                snapshot(1, [Some(live_until(5, expiry).as_of(UnixMillis(expiry))), None, None]);
            check(&evidence).len()
        };
        assert_eq!((tombstone(700), tombstone(900)), (0, 1));
    }
}
