//! Pure: which calls a violation is about.

use super::{Entry, Fate, Kind};
use crate::invariants::Violation;

/// The calls at which a timeline opens.
#[derive(Default)]
pub(super) struct Suspects<'a> {
    /// By their beginnings.
    pub(super) calls: Vec<&'a Entry>,
    /// Says how they were chosen.
    pub(super) heading: &'static str,
}

impl<'a> Suspects<'a> {
    /// The calls that `violation` names. A failed test names none, and some judges only the wrong answer. Then the last write
    /// before that answer is the best guess at what it contradicts.
    pub(super) fn of(violation: &Violation, entries: &'a [Entry]) -> Self {
        let all = || entries.iter().filter(|entry| entry.is_call());
        let named = Vec::from_iter(all().filter(|call| violation.what.contains(&call.text)));
        let (last, heading) = match named[..] {
            [] => {
                let before =
                    all().filter(|call| call.key == violation.key && Some(call.to.0) <= violation.at);
                let last = before.max_by_key(|call| (call.to, !call.text.ends_with(Entry::NO_ANSWER)));
                (
                    last.filter(|call| call.key.is_some()),
                    "The last call before the failure, and the last write to its key",
                )
            }
            [call] => (Some(call), "The call that breaks the promise, and the last write to its key"),
            _ => return Self { calls: named, heading: "The calls that contradict each other" },
        };
        let write = last.and_then(|last| {
            let writes = all().filter(|call| call.kind == Kind::Write && call.fate != Fate::Refused);
            writes
                .filter(|call| call.key == last.key && call.to <= last.from && *call != last)
                .max_by_key(|call| call.to)
        });
        Self { calls: write.into_iter().chain(last).collect(), heading }
    }

    /// The classes and the key of an entry, as attributes.
    pub(super) fn attributes(&self, entry: &Entry) -> String {
        let kind = match entry.kind {
            Kind::Fault => "fault",
            Kind::Read => "read",
            Kind::Write => "write",
            Kind::Note => "note",
        };
        let fate = match (entry.kind, entry.fate) {
            (_, Fate::Done) => "",
            (Kind::Write, Fate::InDoubt) => " doubt",
            _ => " failed",
        };
        let named = if self.calls.contains(&entry) { " named" } else { "" };
        let key = entry.key.as_deref().map(|key| format!(" data-key=\"{}\"", super::escaped(key)));
        format!("class=\"{kind}{fate}{named}\"{}", key.unwrap_or_default())
    }
}
