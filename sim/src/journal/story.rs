//! The part of the journal that becomes the timeline: calls, faults and notes, as people read them.

use super::Journal;
use crate::{
    history::SimTime,
    invariants::Violation,
    timeline::{Entry, Fate, Kind},
};
use std::collections::{BTreeMap, VecDeque};

/// A run keeps its last so many entries.
const ENTRIES: usize = 20_000;
/// A violation shows so many of them.
const CONTEXT: usize = 16;

#[derive(Default)]
pub(super) struct Story {
    /// In the order of their ends.
    entries: VecDeque<Entry>,
    calls: u64,
    /// The faults that go on: what each affects, since when, and what it is.
    faults: Vec<(String, SimTime, String)>,
    /// The calls of a test that have no answer yet.
    open_calls: BTreeMap<u64, Request>,
}

/// A call without its answer.
#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) row: String,
    pub(crate) from: SimTime,
    pub(crate) key: Option<String>,
    pub(crate) writes: bool,
    pub(crate) text: String,
}

impl Request {
    pub(crate) fn answered(self, to: SimTime, answer: &str, fate: Fate) -> Entry {
        let kind = if self.writes { Kind::Write } else { Kind::Read };
        let what = format!("{:.400} -> {answer}", self.text);
        Entry { key: self.key, fate, ..Entry::new(kind, &self.row, self.from, to, &what) }
    }

    fn unanswered(self, to: SimTime) -> Entry {
        self.answered(to, Entry::NO_ANSWER, Fate::InDoubt)
    }
}

impl Journal {
    /// Adds something that has ended.
    pub(crate) fn record(&self, entry: Entry) {
        self.trace(&entry.text);
        let mut story = self.story.lock();
        story.calls += u64::from(entry.is_call());
        if story.entries.len() == ENTRIES {
            story.entries.pop_front();
        }
        story.entries.push_back(entry);
    }

    pub(crate) fn note(&self, text: &str) {
        self.record(Entry::new(Kind::Note, "log", self.now(), self.now(), text));
    }

    /// Something that a client sees at this moment, without a call.
    pub(crate) fn sighting(&self, row: &str, key: Option<String>, what: &str) -> Entry {
        Entry { key, ..Entry::new(Kind::Read, row, self.now(), self.now(), what) }
    }

    /// Begins a fault, which lasts until [`Journal::end_faults`] names its `subject`.
    pub(crate) fn begin_fault(&self, subject: &str, what: &str) {
        self.trace(&format!("fault: {what}"));
        self.story.lock().faults.push((subject.to_owned(), self.now(), what.to_owned()));
    }

    pub(crate) fn end_faults(&self, subject: &str) {
        let ended = Vec::from_iter(self.story.lock().faults.extract_if(.., |(other, ..)| other == subject));
        ended.iter().for_each(|(_, from, what)| self.record(Entry::fault(*from, self.now(), what)));
    }

    /// Begins a call that the timeline shows even if it never returns.
    pub(crate) fn begin_call(&self, id: u64, request: Request) {
        self.story.lock().open_calls.insert(id, request);
    }

    /// Ends that call, unless it has ended. Without an answer, its caller has given it up or has crashed.
    pub(crate) fn end_call(&self, id: u64, answer: Option<(&str, Fate)>) {
        let Some(request) = self.story.lock().open_calls.remove(&id) else { return };
        self.record(match answer {
            Some((answer, fate)) => request.answered(self.now(), answer, fate),
            None => request.unanswered(self.now()),
        });
    }

    /// How many calls have ended.
    pub(crate) fn calls(&self) -> u64 {
        self.story.lock().calls
    }

    /// All entries in the order of their ends. What goes on ends now.
    pub(crate) fn entries(&self) -> Vec<Entry> {
        let (story, now) = (self.story.lock(), self.now());
        let faults = story
            .faults
            .iter()
            .map(|(_, from, what)| Entry::fault(*from, now, &format!("{what}, not ended")));
        let calls = story.open_calls.values().map(|request| request.clone().unanswered(now));
        story.entries.iter().cloned().chain(calls).chain(faults).collect()
    }

    /// The failure of a test or a node at this moment. No judge knows its key, so it gets that of the last call.
    pub(crate) fn failure(&self, name: &str, message: String) -> Violation {
        let key =
            self.story.lock().entries.iter().rfind(|entry| entry.is_call()).and_then(|call| call.key.clone());
        Violation {
            key,
            timeline: last_lines(self.entries().iter()),
            ..self.dated(Violation::new(name, message))
        }
    }

    /// Dates a violation to this moment, unless it has a time.
    pub(crate) fn dated(&self, violation: Violation) -> Violation {
        Violation { at: violation.at.or(Some(self.now().0)), ..violation }
    }
}

fn last_lines<'a>(entries: impl DoubleEndedIterator<Item = &'a Entry>) -> Vec<String> {
    let mut last = Vec::from_iter(entries.rev().take(CONTEXT));
    last.reverse();
    last.sort_by_key(|entry| entry.from);
    last.into_iter().map(Entry::line).collect()
}
