//! Counts the refusals that one Redis would not give. Libraries swallow some, and Redisson then loses its locks.

use crate::resp::{command::CommandError, plan::answer::Answer, session::Session};
use shoal_node_coordinator::CoordinatorError;
use shoal_peer::message::RefusedCommands;
use shoal_proto::types::Output;
use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// For how long a diagnosis tells of a refusal. A library's background task may run only every few minutes.
const TOLD: Duration = Duration::from_secs(600);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::resp) enum Reason {
    CrossSlot,
    ScriptLimit,
    TooLarge,
    Unsupported,
}

/// The label, the words and the remedy of each [`Reason`].
const REASONS: [[&str; 3]; 4] = [
    [
        "cross_slot",
        "keys in several hash slots (CROSSSLOT)",
        "Give the keys one {tag}, or run `shoal database set N --single-slot`",
    ],
    ["script_limit", "a script beyond its limits", "Have each call of the script do less"],
    ["too_large", "a key, a value or an operation that is too large", "Split it into smaller ones"],
    ["unsupported", "a command that Shoal lacks", "Turn off the feature of the client that sends it"],
];

impl Reason {
    pub(in crate::resp) fn of(error: &CommandError, text: &str) -> Option<Self> {
        match error {
            CommandError::Key(_) | CommandError::Value(_) | CommandError::TooLarge(_) => Some(Self::TooLarge),
            CommandError::Refused { .. } => Some(Self::Unsupported),
            _ => Self::of_text(text),
        }
    }

    #[inline]
    pub(in crate::resp) fn of_answer(answer: &Answer) -> Option<Self> {
        match answer {
            Answer::Output(output) => Self::of_output(output),
            Answer::Error(CoordinatorError::TooLarge(_)) => Some(Self::TooLarge),
            Answer::Each(answers) => answers.iter().find_map(Self::of_answer),
            _ => None,
        }
    }

    pub(in crate::resp) fn of_output(output: &Output) -> Option<Self> {
        if let Output::Error(text) = output { Self::of_text(text) } else { None }
    }

    /// A leader's error arrives as text, to which a script adds its own.
    #[cold]
    fn of_text(text: &str) -> Option<Self> {
        let signs = [
            ("--single-slot", Self::CrossSlot),
            ("Script exceeded the limit", Self::ScriptLimit),
            ("exceeds maximum allowed size", Self::TooLarge),
        ];
        signs.into_iter().find(|(sign, _)| text.contains(sign)).map(|(_, reason)| reason)
    }
}

/// By [`Reason`]. The standard lock keeps the counters safe to unwind, as they were released.
#[derive(Debug, Default)]
pub struct Refusals(Mutex<[Counted; REASONS.len()]>);

#[derive(Debug, Default)]
pub(super) struct Counted {
    count: u64,
    /// The time of the last one, and its command and client.
    last: Option<(Instant, String)>,
}

impl Counted {
    pub(super) fn note(&mut self, last: String) {
        *self = Self { count: self.count + 1, last: Some((Instant::now(), last)) };
    }

    /// What a diagnosis tells of it, unless the last one is long ago.
    pub(super) fn told(&self, reason: &str, remedy: &str) -> Option<RefusedCommands> {
        let (at, last) = self.last.clone().filter(|(at, _)| at.elapsed() < TOLD)?;
        let (reason, remedy) = (reason.into(), remedy.into());
        Some(RefusedCommands { count: self.count, reason, remedy, last, ago: at.elapsed() })
    }
}

/// The address of a client, and its name if it has one.
pub(super) fn client_of(session: &Session) -> String {
    let caller = session.caller();
    match caller.name.is_empty() {
        true => caller.address.to_string(),
        false => format!("{} ({})", caller.address, caller.name.escape_ascii()),
    }
}

impl Refusals {
    #[cold]
    pub(in crate::resp) fn note(&self, reason: Reason, command: &str, session: &Session) {
        let last = format!("{command} from {}", client_of(session));
        self.lock()[reason as usize].note(last);
    }

    /// The label of each reason, with its count since the start.
    pub fn counts(&self) -> Vec<(&'static str, u64)> {
        REASONS.iter().zip(&*self.lock()).map(|([label, ..], it)| (*label, it.count)).collect()
    }

    pub fn recent(&self) -> Vec<RefusedCommands> {
        let told = |([_, reason, remedy], counted): ([&str; 3], &Counted)| counted.told(reason, remedy);
        REASONS.into_iter().zip(&*self.lock()).filter_map(told).collect()
    }

    fn lock(&self) -> MutexGuard<'_, [Counted; REASONS.len()]> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_commands::{NOT_ONE_SLOT, OUT_OF_TIME, ProgramError};

    #[test]
    fn the_errors_of_leaders_are_known_by_their_texts() {
        for (error, reason) in [
            (ProgramError::UndeclaredKey, Some(Reason::CrossSlot)),
            (NOT_ONE_SLOT, Some(Reason::CrossSlot)),
            (ProgramError::Script(OUT_OF_TIME.into()), Some(Reason::ScriptLimit)),
            (ProgramError::WrongType, None),
        ] {
            assert_eq!(Reason::of_output(&error.into()), reason);
        }
    }
}
