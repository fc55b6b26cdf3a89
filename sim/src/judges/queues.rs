//! What streams, lists and channels promise. Every entry, job and message is a number that is sent once.
//!
//! The first number in the text of a violation is the one that it is about.

use super::Run;
use crate::{invariants::Violation, plan::Episode, timeline::Fate};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const STREAM: &str = "events";
/// The lists of jobs, which lie in different slots.
pub(crate) const LISTS: [&str; 2] = ["urgent", "later"];

/// What a call has done with the values of its entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Event {
    Added,
    Delivered,
    Acknowledged(u64),
    /// It has read the whole stream.
    Listed,
    /// It has claimed all pending entries, after all were delivered.
    Pending,
    Pushed,
    Popped,
    /// It has emptied the last list.
    Drained,
    /// A subscription has got a message from a connection.
    Heard(u64, u64),
    /// In a healthy cluster, it has published a message to the subscribers of so many nodes.
    Announced(usize),
    /// There, it has pushed to the list on which another call waits to be `Woken`.
    Rung,
    Woken,
    Other,
}

pub(super) fn check(run: &Run) -> Vec<Violation> {
    let (mut stream, mut jobs, mut listed) = (Stream::default(), Jobs::default(), &Vec::new());
    let (mut subscriptions, plan) = (BTreeMap::<u64, Messages>::new(), run.plan);
    // Redelivery returns the job of a pop in doubt only under one fault at a time.
    let returns_jobs = plan.shape.redelivers
        && plan.options.faults.is_empty()
        && plan.episodes.iter().all(|it| [Episode::BriefOutage, Episode::DeathAfterPop].contains(it));
    let is_kept =
        |key: &&str| (run.forfeited)(Some(key)).is_none() && (plan.spares(false) || !run.evidence.evicts);
    for (entry, event) in run.history {
        let super::Event::Queue(event) = *event else { continue };
        let (sent, mut verdict) = (entry.values.iter().map(|value| (*value, entry.fate)), Ok(()));
        match event {
            Event::Added => stream.added.extend(sent),
            Event::Delivered => stream.delivered.extend(&entry.values),
            Event::Acknowledged(value) => stream.acknowledged.push((value, entry.fate)),
            Event::Listed => listed = &entry.values,
            Event::Pending if entry.fate == Fate::Done && is_kept(&STREAM) => {
                verdict = stream.check(listed, &entry.values.iter().copied().collect())
            }
            Event::Pushed => jobs.pushed.extend(sent),
            Event::Popped | Event::Drained => {
                jobs.pops_in_doubt += usize::from(entry.fate == Fate::InDoubt && !returns_jobs);
                jobs.popped.extend(&entry.values);
                if event == Event::Drained && LISTS.iter().all(is_kept) {
                    verdict = jobs.check(plan.shape.redelivers);
                }
            }
            Event::Heard(subscription, from) => {
                verdict = subscriptions.entry(subscription).or_default().receive(from, entry.values[0])
            }
            _ => {}
        }
        if let Err(Violation { invariant, what, .. }) = verdict {
            let number = what.split(|it: char| !it.is_ascii_digit()).find_map(|word| word.parse().ok());
            return vec![run.blame(&invariant, &what, entry, number)];
        }
    }
    Vec::new()
}

/// A stream with one producer and one consumer group.
#[derive(Debug, Default)]
struct Stream {
    added: BTreeMap<u64, Fate>,
    /// As new entries, once for each delivery.
    delivered: Vec<u64>,
    acknowledged: Vec<(u64, Fate)>,
}

/// Lists of jobs.
#[derive(Debug, Default)]
struct Jobs {
    pushed: BTreeMap<u64, Fate>,
    popped: Vec<u64>,
    pops_in_doubt: usize,
}

/// The last message that one subscription has got from each connection of a publisher.
#[derive(Debug, Default)]
struct Messages(BTreeMap<u64, u64>);

impl Stream {
    /// Judges a stream that has `entries` in this order, all of them delivered, of which some are `pending`.
    fn check(&self, entries: &[u64], pending: &BTreeSet<u64>) -> Result<(), Violation> {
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
    /// Judges lists that have been emptied. Only redelivery allows a job to come twice.
    fn check(&self, redelivers: bool) -> Result<(), Violation> {
        check_sent("jobs arrive", &self.pushed, &self.popped)?;
        let lost =
            self.pushed.iter().filter(|(job, fate)| **fate == Fate::Done && !self.popped.contains(job));
        let (lost, excused) = (Vec::from_iter(lost.map(|(job, _)| job)), self.pops_in_doubt);
        ensure(lost.len() <= excused, "jobs arrive", || {
            format!("jobs {lost:?} are lost, and {excused} may be")
        })?;
        let twice = repeated(&self.popped);
        ensure(redelivers || twice.is_none(), "popped once", || format!("job {twice:?}"))
    }
}

impl Messages {
    /// Messages arrive at most once, and in the order of their connection.
    fn receive(&mut self, connection: u64, message: u64) -> Result<(), Violation> {
        let last = self.0.insert(connection, message);
        ensure(last < Some(message), "messages in order", || format!("message {message} came after {last:?}"))
    }
}

fn ensure(holds: bool, promise: &str, what: impl FnOnce() -> String) -> Result<(), Violation> {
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
        let judge = |popped: &[u64], redelivers: bool| {
            let pushed = [(1, Done), (2, Done), (3, InDoubt)].into();
            broken(
                Jobs { pushed, popped: popped.into(), pops_in_doubt: usize::from(!redelivers) }
                    .check(redelivers),
            )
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
