//! Pure: what a command of a replication stream does to which keys.

use crate::migration::{Name, functions::LibraryChange, parse};
use bytes::Bytes;
use shoal_commands::table::{
    self,
    flags::{KEYSPACE, MOVES, NO_MANDATORY_KEYS, WRITE},
    keys::KeyUse,
};
use shoal_commands::{dump::replayed_key, is};
use shoal_node::{program::Item, rdb};
use shoal_proto::types::{UnixMillis, Value};

/// What has happened to one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Change {
    /// It has this value, or none.
    Put(Option<Item>),
    /// This command has edited it, and does the same in Shoal.
    Edit(Vec<Bytes>),
    /// It has another value, which only the source knows.
    Replaced,
    /// A command that Shoal cannot replay may have edited it.
    Touched,
}

/// An element has gone from one list to another. The stream does not tell which.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Move {
    pub(super) from: Name,
    pub(super) to: Name,
    /// The names of the two commands that it amounts to.
    pub(super) pop: &'static str,
    pub(super) push: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Effect {
    Keys(Vec<(Name, Change)>),
    Move(Move),
    /// This command has given the value of the first key to the second.
    Rename([Name; 2], Vec<Bytes>),
    /// The source must name the keys of this command in this database.
    Unknown(u64, Vec<Bytes>),
    /// Empties one database, or all.
    Flush(Option<u64>),
    /// Empties one slot in all databases.
    FlushSlot(u16),
    SwapDatabases,
    Libraries(Vec<LibraryChange>),
    /// Whole slots come or go.
    Resharded,
    /// The key has come from a node of a Redis Cluster.
    Migrated(Name),
}

/// `is_whole` is false if an argument was too long to keep. `SELECT` changes `selected`.
pub(super) fn effect(command: Vec<Bytes>, is_whole: bool, selected: &mut u64) -> Effect {
    let Some((verb, arguments)) = command.split_first() else { return Effect::Keys(Vec::new()) };
    let database = *selected;
    let name = |key: &Bytes| Name { database, key: key.clone() };
    let replaced = |key: &Bytes| (name(key), Change::Replaced);
    let name_in =
        |key: &Bytes, number: &[u8]| Name { database: parse(number).unwrap_or(database), ..name(key) };
    let edit = |verb: &'static str, key: &Bytes, rest: &[&Bytes]| {
        let words = [verb.into(), key.clone()].into_iter().chain(rest.iter().copied().cloned());
        (name(key), Change::Edit(words.collect()))
    };
    let set =
        |key: &Bytes, value: &Bytes, options: &[Bytes]| match (Value::new(value.clone()), expiry(options)) {
            (Ok(value), Some(expires_at)) if is_whole => {
                (name(key), Change::Put(Some(Item { value, expires_at })))
            }
            _ => replaced(key),
        };
    Effect::Keys(match (&verb.to_ascii_uppercase()[..], arguments) {
        (b"SELECT", [number]) => {
            *selected = parse(number).unwrap_or(u64::MAX);
            Vec::new()
        }
        (b"REPLCONF", _) => Vec::new(),
        (b"FLUSHALL", _) => return Effect::Flush(None),
        (b"FLUSHDB", _) => return Effect::Flush(Some(database)),
        (b"SWAPDB", _) => return Effect::SwapDatabases,
        (b"FUNCTION", _) => {
            let change = LibraryChange::of(arguments).filter(|_| is_whole);
            return change.map_or(Effect::Unknown(database, command), Effect::Libraries);
        }
        (b"CLUSTER", [action, slot, ..]) if action.eq_ignore_ascii_case(b"FLUSHSLOT") => {
            return parse(slot).map_or(Effect::Unknown(database, command), Effect::FlushSlot);
        }
        (b"CLUSTER", [action, ..]) if action.eq_ignore_ascii_case(b"SYNCSLOTS") => return Effect::Resharded,
        (b"CLUSTER", [action, ..]) if action.eq_ignore_ascii_case(b"SETSLOT") => Vec::new(),
        (b"TRIMSLOTS", _) => return Effect::Resharded,
        (b"RESTORE-ASKING", [key, ..]) => return Effect::Migrated(name(key)),
        (b"DEL" | b"UNLINK", keys) if is_whole => {
            keys.iter().map(|key| (name(key), Change::Put(None))).collect()
        }
        (b"GETSET" | b"SET" | b"SETNX", [key, value, options @ ..]) => vec![set(key, value, options)],
        (b"MSET" | b"MSETNX", pairs) => {
            pairs.as_chunks().0.iter().map(|[key, value]| set(key, value, &[])).collect()
        }
        (b"MOVE", [key, to]) if is_whole => return Effect::Rename([name(key), name_in(key, to)], command),
        (b"RENAME" | b"RENAMENX", [from, to]) if is_whole && from != to => {
            return Effect::Rename([name(from), name(to)], command);
        }
        (b"MOVE", [key, to, ..]) => vec![replaced(key), (name_in(key, to), Change::Replaced)],
        (b"COPY", [_, key, options @ ..]) => {
            let to = options.windows(2).rfind(|pair| pair[0].eq_ignore_ascii_case(b"DB"));
            vec![(to.map_or_else(|| name(key), |pair| name_in(key, &pair[1])), Change::Replaced)]
        }
        (b"SMOVE", [from, to, member]) if is_whole => {
            vec![edit("SREM", from, &[member]), edit("SADD", to, &[member])]
        }
        (b"RPOPLPUSH", [from, to]) if from != to => {
            return Effect::Move(Move { from: name(from), to: name(to), pop: "RPOP", push: "LPUSH" });
        }
        (b"LMOVE", [from, to, taken, given]) if from != to => {
            let pop = if is(taken, "LEFT") { "LPOP" } else { "RPOP" };
            let push = if is(given, "LEFT") { "LPUSH" } else { "RPUSH" };
            return Effect::Move(Move { from: name(from), to: name(to), pop, push });
        }
        _ if is_whole && let Some(key) = replayed_key(&command) => vec![(name(key), Change::Edit(command))],
        _ => match replaced_keys(&command) {
            Some(keys) => keys.iter().map(replaced).collect(),
            None => return Effect::Unknown(database, command),
        },
    })
}

/// The keys that a command replaces whole, by its row. `None` if it may change a key in another way.
fn replaced_keys(command: &[Bytes]) -> Option<&[Bytes]> {
    let row = table::find(command).filter(|row| row.is_offered() && row.subcommands.is_empty())?;
    let first = row.keys.first as usize;
    match row.declared_use(0) {
        _ if !row.has(WRITE | NO_MANDATORY_KEYS) => Some(&[]),
        _ if row.has(MOVES) && row.has(KEYSPACE) => command.get(first..),
        KeyUse::Overwrite if first > 0 => command.get(first..=first),
        _ => None,
    }
}

/// The expiry that these options of `SET` give, if they alone tell it. A stream has only commands whose conditions held.
fn expiry(options: &[Bytes]) -> Option<Option<UnixMillis>> {
    let Some((option, rest)) = options.split_first() else { return Some(None) };
    match (&option.to_ascii_uppercase()[..], rest) {
        (b"GET" | b"NX" | b"XX", _) if rest.len() <= 3 => expiry(rest),
        (b"PXAT", [at]) => Some(Some(rdb::instant(parse(at)?))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_on_whole_slots_are_understood() {
        for (line, expected) in [
            ("cluster flushslot 15495 ASYNC", Effect::FlushSlot(15495)),
            ("CLUSTER SETSLOT 7 STABLE", Effect::Keys(Vec::new())),
            ("CLUSTER SYNCSLOTS ESTABLISH", Effect::Resharded),
            ("TRIMSLOTS RANGES 1 0 7", Effect::Resharded),
        ] {
            assert_eq!(effect(line.split(' ').map(Bytes::from).collect(), true, &mut 0), expected);
        }
    }
}
