//! Pure: one thing that a timeline shows.

use crate::history::{Action, Answer, FIRST_PRESSING, Operation, SimTime};
use shoal_proto::types::Output;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Fault,
    Read,
    /// Any call that may change something.
    Write,
    /// A line of a log.
    Note,
}

/// What became of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Done,
    /// It may take effect once, at any later time.
    InDoubt,
    Refused,
}

impl Fate {
    /// The fate of a call that has failed, and `maybe` takes effect.
    pub(crate) fn of_failure(maybe: bool) -> Self {
        if maybe { Self::InDoubt } else { Self::Refused }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) kind: Kind,
    /// The name of its row in the chart.
    pub(crate) row: String,
    pub(crate) from: SimTime,
    pub(crate) to: SimTime,
    /// Its times, and all else that there is to say. A violation names a call by this text.
    pub(crate) text: String,
    pub(crate) key: Option<String>,
    pub(crate) fate: Fate,
    /// The numbers of the values that a call has written, removed or seen, where a workload numbers them.
    pub(crate) values: Vec<u64>,
}

impl Entry {
    /// Stands for the answer of a call that has not returned.
    pub(crate) const NO_ANSWER: &str = "no answer";

    pub(crate) fn new(kind: Kind, row: &str, from: SimTime, to: SimTime, what: &str) -> Self {
        let text = if kind == Kind::Note {
            format!("[{from}] {what:.1000}")
        } else {
            format!("[{from} {to}] {what:.1000}")
        };
        Self { kind, row: row.to_owned(), from, to, text, key: None, fate: Fate::Done, values: Vec::new() }
    }

    pub(crate) fn fault(from: SimTime, to: SimTime, what: &str) -> Self {
        Self::new(Kind::Fault, "faults", from, to, &format!("fault: {what}"))
    }

    /// The call of `operation`, told by `text`.
    pub(crate) fn of(operation: &Operation, text: String) -> Self {
        let row = match operation.client {
            client @ ..FIRST_PRESSING => format!("client {client}"),
            _ => "other clients".to_owned(),
        };
        let fate = match operation.answer {
            Answer::Failed { maybe, .. } => Fate::of_failure(maybe),
            _ => Fate::Done,
        };
        let kind = if operation.is_mutation() { Kind::Write } else { Kind::Read };
        let key = (operation.action != Action::Flush).then(|| operation.key.to_string());
        Self { kind, row, from: operation.start, to: operation.end, text, key, fate, values: Vec::new() }
    }

    pub(crate) fn is_call(&self) -> bool {
        matches!(self.kind, Kind::Read | Kind::Write)
    }

    /// Its text, and for a write that has failed, whether it may have taken effect.
    pub(crate) fn line(&self) -> String {
        match (self.kind, self.fate) {
            (Kind::Write, Fate::InDoubt) => format!("{} (may have taken effect)", self.text),
            (Kind::Write, Fate::Refused) => format!("{} (has not taken effect)", self.text),
            _ => self.text.clone(),
        }
    }
}

/// The reply to a Redis client in one line, without the dots and zeros with which workloads pad their values.
pub(crate) fn shown(output: &Output) -> String {
    match output {
        Output::Nil => "nil".to_owned(),
        Output::Integer(number) => number.to_string(),
        Output::Status(line) | Output::Error(line) => line.clone(),
        Output::Bulk(bytes) if bytes.len() > 40 => {
            let start = bytes.iter().position(|byte| *byte != b'0').unwrap_or(0);
            let digits = &bytes[start..bytes.len().min(start + 40)];
            format!("\"{}...\"", String::from_utf8_lossy(digits).trim_end_matches('.'))
        }
        Output::Bulk(bytes) => format!("\"{}\"", bytes.escape_ascii()),
        Output::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(shown)).join(" ")),
        other => format!("{other:?}"),
    }
}
