use crate::{
    content::KeyId,
    history::{History, Operation, SimTime},
};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A promise that was broken, with what led up to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// The invariant's name.
    pub invariant: String,
    /// The key it concerns.
    pub key: Option<String>,
    /// When it was noticed, in microseconds of simulated time.
    pub at: Option<u64>,
    /// What happened, naming the operations.
    pub what: String,
    /// The operations on the key until then, oldest first.
    pub timeline: Vec<String>,
}

impl Violation {
    /// The name of a panic. Its text begins with the place.
    pub(crate) const PANIC: &str = "panic";
    /// The name of an error that a test has returned.
    pub(crate) const TEST: &str = "test";

    /// The one to look at first. One that concerns a key tells more.
    pub(crate) fn foremost(all: &[Self]) -> Option<&Self> {
        all.iter().find(|violation| violation.key.is_some()).or(all.first())
    }

    /// What two runs share that fail in the same way.
    pub(crate) fn cause(&self) -> String {
        match self.invariant.as_str() {
            Self::PANIC => self.what.split(": ").next().unwrap_or_default().to_owned(),
            Self::TEST => self.what.replace(|it: char| it.is_ascii_digit(), ""),
            promise => promise.to_owned(),
        }
    }

    /// A violation that concerns the whole cluster.
    #[must_use]
    pub fn new(invariant: &str, what: impl Into<String>) -> Self {
        Self { invariant: invariant.to_owned(), key: None, at: None, what: what.into(), timeline: Vec::new() }
    }

    /// A violation on `key`, noticed at `at`.
    #[must_use]
    pub fn on(invariant: &str, history: &History, key: KeyId, at: SimTime, what: impl Into<String>) -> Self {
        let timeline = history.timeline(key, at);
        Self { key: Some(key.to_string()), at: Some(at.0), timeline, ..Self::new(invariant, what) }
    }

    /// A violation by one call, of which `what` is said.
    pub(super) fn at(invariant: &str, history: &History, call: &Operation, what: &str) -> Self {
        Self::on(invariant, history, call.key, call.end, format!("{call} {what}"))
    }
}

impl std::error::Error for Violation {}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.what)?;
        self.timeline.iter().try_for_each(|line| write!(f, "\n    {line}"))
    }
}
