//! Commands that wait for elements, as the frontend and the leader see them.

use crate::{
    ProgramError, is, number,
    table::{
        self, Command,
        flags::{BLOCKING, Flags, LIST, MOVES, POPS, STREAM},
        keys::{BUT_LAST, COUNTED_BY_SECOND},
    },
};
use shoal_proto::types::{NamedKey, Output, Program};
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

/// Whether `program` is a blocking pop from lists.
#[must_use]
pub fn pops_lists(program: &Program) -> bool {
    matches!(of(program), Some((Form::Pop | Form::CountedPop, Wanted::List)))
}

/// The push that puts back what such a pop has answered; `None` if it has taken nothing.
#[must_use]
pub fn undo(Program { keys, arguments }: &Program, output: &Output) -> Option<Program> {
    let Output::Array(answer) = output else { return None };
    let [Output::Bulk(name), taken] = &answer[..] else { return None };
    let (is_left, items) = match taken {
        Output::Array(items) => {
            (is(arguments.get(COUNTED_BY_SECOND.places(arguments).last()? + 1)?, "LEFT"), &items[..])
        }
        item => (is(arguments.first()?, "BLPOP"), std::slice::from_ref(item)),
    };
    let items = items
        .iter()
        .rev()
        .filter_map(|it| if let Output::Bulk(item) = it { Some(item.clone()) } else { None });
    let head = [if is_left { "LPUSH" } else { "RPUSH" }.into(), name.clone()];
    let named = keys.iter().find(|named| named.name == name)?;
    Some(Program { keys: vec![named.clone()], arguments: head.into_iter().chain(items).collect() })
}

/// That push as a script that may use the reserve of a full node. Every release can run it.
#[must_use]
pub fn in_reserve(Program { keys, arguments }: &Program) -> Program {
    const SCRIPT: &str = "#!lua flags=allow-oom
        for i = 3, #ARGV, 1000 do redis.call(ARGV[1], ARGV[2], unpack(ARGV, i, math.min(i + 999, #ARGV))) end";
    let head = ["EVAL".into(), SCRIPT.into(), "0".into()];
    Program { keys: keys.clone(), arguments: [&head[..], arguments].concat() }
}

/// The form and the demand of a row, if it has `flag`.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{keyspace, program, shown};

    #[test]
    fn undoing_a_pop_leaves_the_list_as_it_was() {
        for line in ["blpop a b 0", "BRPOP b 0", "BLMPOP 0 2 a b left COUNT 2", "BLMPOP 0 1 b RIGHT COUNT 9"]
        {
            let (mut keys, pop) = (keyspace(), program(line));
            assert!(pops_lists(&pop) && undo(&pop, &keys.run(&pop)).is_none(), "{line}");
            keys.run(&program("RPUSH b 1 2 3"));
            let push = undo(&pop, &keys.run(&pop)).unwrap();
            keys.run(&push);
            assert_eq!(shown(&keys.run(&program("LRANGE b 0 -1"))), "'1' '2' '3'", "{line}");
        }
        for line in ["RPOP a", "BLMOVE a b LEFT LEFT 0", "BZPOPMIN a 0"] {
            assert!(!pops_lists(&program(line)), "{line}");
        }
    }
}
