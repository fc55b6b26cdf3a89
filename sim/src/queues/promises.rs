//! Pure: what streams, lists and channels promise. Every entry, job and message is a number that is sent once.
//!
//! The first number in the text of a violation is the one that it is about.

use crate::{invariants::Violation, timeline::Fate};
use std::collections::{BTreeMap, BTreeSet};

/// A stream with one producer and one consumer group.
#[derive(Debug, Default)]
pub(super) struct Stream {
    pub(super) added: BTreeMap<u64, Fate>,
    /// As new entries, once for each delivery.
    pub(super) delivered: Vec<u64>,
    pub(super) acknowledged: Vec<(u64, Fate)>,
}

/// Lists of jobs.
#[derive(Debug, Default)]
pub(super) struct Jobs {
    pub(super) pushed: BTreeMap<u64, Fate>,
    pub(super) popped: Vec<u64>,
    pub(super) pops_in_doubt: usize,
}

/// The last message that one subscription has got from each connection of a publisher.
#[derive(Debug, Default)]
pub(super) struct Messages(BTreeMap<u64, u64>);

impl Stream {
    /// Judges a stream that has `entries` in this order, all of them delivered, of which some are `pending`.
    pub(super) fn check(&self, entries: &[u64], pending: &BTreeSet<u64>) -> Result<(), Violation> {
        check_sent("entries stay", &self.added, entries)?;
        let done = self.added.iter().filter(|(_, fate)| **fate == Fate::Done).map(|(entry, _)| *entry);
        let stored = entries.iter().filter(|entry| self.added[entry] == Fate::Done).copied();
        ensure(stored.clone().eq(done.clone()), "entries stay", || {
            let same = stored.clone().zip(done.clone()).take_while(|(stored, done)| stored == done).count();
            let first = done.clone().nth(same).or(stored.clone().nth(same)).unwrap_or_default();
            format!("acknowledged entry {first} is lost or out of order: {entries:?}")
        })?;
        for (promise, numbers) in [("entries stay", entries), ("delivered once", &self.delivered)] {
            repeated(numbers)
                .map_or(Ok(()), |entry| Err(Violation::new(promise, format!("entry {entry} came twice"))))?;
        }
        entries.iter().try_for_each(|entry| {
            let is = |fate| self.acknowledged.contains(&(*entry, fate));
            let is_right =
                if pending.contains(entry) { !is(Fate::Done) } else { is(Fate::Done) || is(Fate::InDoubt) };
            ensure(is_right, "pending until acknowledged", || format!("entry {entry}"))
        })
    }
}

impl Jobs {
    /// Judges lists that have been emptied. Returns whether a job came twice, which only redelivery allows.
    pub(super) fn check(&self, redelivers: bool) -> Result<bool, Violation> {
        check_sent("jobs arrive", &self.pushed, &self.popped)?;
        let lost =
            self.pushed.iter().filter(|(job, fate)| **fate == Fate::Done && !self.popped.contains(job));
        let (lost, excused) =
            (Vec::from_iter(lost.map(|(job, _)| job)), if redelivers { 0 } else { self.pops_in_doubt });
        ensure(lost.len() <= excused, "jobs arrive", || {
            format!("jobs {lost:?} are lost, and {excused} may be")
        })?;
        let twice = repeated(&self.popped);
        ensure(redelivers || twice.is_none(), "popped once", || format!("job {twice:?}"))?;
        Ok(twice.is_some())
    }
}

impl Messages {
    /// Messages arrive at most once, and in the order of their connection.
    pub(super) fn receive(&mut self, connection: u64, message: u64) -> Result<(), Violation> {
        let last = self.0.insert(connection, message);
        ensure(last < Some(message), "messages in order", || format!("message {message} came after {last:?}"))
    }
}

pub(super) fn ensure(holds: bool, promise: &str, what: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation::new(promise, what())) }
}

fn check_sent(promise: &str, sent: &BTreeMap<u64, Fate>, seen: &[u64]) -> Result<(), Violation> {
    let invented = seen.iter().find(|number| sent.get(number).is_none_or(|fate| *fate == Fate::Refused));
    ensure(invented.is_none(), promise, || format!("{invented:?} was refused or never sent"))
}

fn repeated(numbers: &[u64]) -> Option<u64> {
    let mut seen = BTreeSet::new();
    numbers.iter().copied().find(|number| !seen.insert(*number))
}

#[cfg(test)]
mod tests {
    use super::{Fate::*, *};

    fn broken<T>(result: Result<T, Violation>) -> String {
        result.err().map(|violation| violation.invariant).unwrap_or_default()
    }

    #[test]
    fn an_entry_stays_in_order_is_delivered_once_and_is_pending_until_acknowledged() {
        let judge = |entries: &[u64], delivered: &[u64], pending: &[u64]| {
            let added = [(1, Done), (2, InDoubt), (3, Done), (4, Refused)].into();
            let stream =
                Stream { added, delivered: delivered.into(), acknowledged: vec![(1, Done), (2, InDoubt)] };
            broken(stream.check(entries, &pending.iter().copied().collect()))
        };
        assert_eq!([judge(&[1, 3], &[1, 3], &[3]), judge(&[1, 3, 2], &[1], &[2, 3])], ["", ""]);
        for entries in [&[1][..], &[3, 1], &[1, 3, 4], &[1, 2, 2, 3]] {
            assert_eq!(judge(entries, &[], &[3]), "entries stay", "{entries:?}");
        }
        assert_eq!(judge(&[1, 3], &[1, 1], &[3]), "delivered once");
        assert_eq!(
            [judge(&[1, 3], &[], &[]), judge(&[1, 3], &[], &[1, 3])],
            ["pending until acknowledged"; 2]
        );
    }

    #[test]
    fn redelivery_may_repeat_a_job_and_never_loses_one() {
        let judge = |popped: &[u64], redelivers| {
            let pushed = [(1, Done), (2, Done), (3, InDoubt)].into();
            broken(Jobs { pushed, popped: popped.into(), pops_in_doubt: 1 }.check(redelivers))
        };
        assert_eq!(
            [judge(&[1], false), judge(&[1], true), judge(&[], false)],
            ["", "jobs arrive", "jobs arrive"]
        );
        assert_eq!([judge(&[1, 2, 1], false), judge(&[1, 2, 1], true)], ["popped once", ""]);
    }

    #[test]
    fn a_message_may_be_missed_but_not_be_repeated_or_overtaken() {
        let mut messages = Messages::default();
        let received =
            [(1, 5), (2, 1), (1, 9), (1, 9), (1, 7)].map(|(from, it)| messages.receive(from, it).is_ok());
        assert_eq!(received, [true, true, true, false, false]);
    }
}
