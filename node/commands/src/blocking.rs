//! Commands that wait for elements, as the frontend and the leader see them.

use crate::{
    ProgramError, number,
    table::{
        self, Command,
        flags::{BLOCKING, Flags, LIST, MOVES, POPS, STREAM},
        keys::{BUT_LAST, COUNTED_BY_SECOND},
    },
};
use shoal_proto::types::{NamedKey, Program};
use std::time::Duration;

/// How a blocking command arranges its arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// `key... timeout`
    Pop,
    /// `timeout numkeys key... options...`
    CountedPop,
    /// `source destination ends... timeout`
    Move,
}

/// What a command waits for. An attempt that finds nothing speaks for all clients that want the same of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wanted {
    /// A list.
    List,
    /// A sorted set.
    SortedSet,
    /// New entries for the consumer group with this hash.
    Group(u64),
    /// The entries after the id that the client with this number has read.
    Entries(u64),
}

/// `None` unless `program` is a blocking pop or move.
#[must_use]
pub fn of(program: &Program) -> Option<(Form, Wanted)> {
    describe(table::find(&program.arguments)?, BLOCKING)
}

/// The form and the demand of a blocking command, or of its twin that does not block.
#[must_use]
pub fn of_any_pop(program: &Program) -> Option<(Form, Wanted)> {
    describe(table::find(&program.arguments)?, POPS)
}

/// The same for a row, if it has `flag`.
#[must_use]
pub fn describe(command: &Command, flag: Flags) -> Option<(Form, Wanted)> {
    let form = match () {
        () if !command.has(flag) || command.has(STREAM) => return None,
        () if command.has(MOVES) => Form::Move,
        () if command.keys.movable.is_some() => Form::CountedPop,
        () => Form::Pop,
    };
    Some((form, if command.has(LIST) { Wanted::List } else { Wanted::SortedSet }))
}

/// The methods take a command of this form that has enough arguments.
impl Form {
    /// `None` waits for ever.
    pub fn timeout(self, Program { arguments, .. }: &Program) -> Result<Option<Duration>, ProgramError> {
        number::timeout(&arguments[if self == Self::CountedPop { 1 } else { arguments.len() - 1 }])
    }

    /// The keys that it takes from.
    pub fn sources(self, program: &Program) -> impl Iterator<Item = &NamedKey> {
        program.keys.iter().take(if self == Self::Move { 1 } else { usize::MAX })
    }

    /// The same command for each of its keys alone; `None` of a move, which needs both at once.
    pub fn split(self, Program { keys, arguments }: &Program) -> Option<Vec<Program>> {
        let (head, places) = match self {
            Self::Pop => (vec![arguments[0].clone()], BUT_LAST),
            Self::CountedPop => ([&arguments[..2], &["1".into()]].concat(), COUNTED_BY_SECOND),
            Self::Move => return None,
        };
        // The longest tail is `end COUNT count`. One more word is enough for the syntax error.
        let tail = arguments[places.places(arguments).last()? + 1..].iter().take(4);
        let alone = |key: &NamedKey| Program {
            keys: vec![key.clone()],
            arguments: head.iter().chain([&key.name]).chain(tail.clone()).cloned().collect(),
        };
        Some(keys.iter().map(alone).collect())
    }
}
