//! Calls on hashes, sets, sorted sets and lists. A collection has numbered members there, each with a count.

use super::{Reply, Request};
use crate::{content::KeyId, history::Action, options::Options};
use rand::{RngExt, rngs::StdRng};
use shoal_proto::types::Output;
use std::collections::BTreeMap;

/// Members that calls choose from. Each element of a list is a member of its own.
const MEMBERS: u64 = 8;
/// Stands for a name or a count that no client has sent.
const DAMAGED: u64 = u64::MAX;

/// The type of a collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A count is the value of a field.
    Hash,
    /// Every count is 1.
    Set,
    /// A count is a score.
    SortedSet,
    /// A queue. Every count is 1.
    List,
}

/// What a key holds for a whole run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Collection {
    /// Its type.
    pub kind: Kind,
    /// The name of each member takes at least so many bytes.
    pub width: usize,
}

/// What a client asks of a collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Command {
    /// Adds a member, or 1 to its count.
    Add(u64),
    /// Removes a member.
    Remove(u64),
    /// Removes the first member of a list.
    Pop,
    /// Reads the count of a member.
    Get(u64),
    /// Reads all members.
    GetAll,
}

impl Collection {
    /// With this width, edits travel as patches from three members on, and the value lies outside the arena from five on.
    pub const WIDE: usize = 900;
    /// With this one, it is long from six members on: it travels as a reference, and each member is a chunk.
    pub const VERY_WIDE: usize = 12_000;

    /// Whether the wide collections of a drawn run are very wide.
    pub(crate) fn are_long(options: &Options) -> bool {
        !options.evicts() && options.stream("long collections").random_ratio(1, 4)
    }

    /// The collections of a drawn run: a third of its keys.
    #[must_use]
    pub fn draw_all(options: &Options) -> BTreeMap<KeyId, Self> {
        let mut rng = options.stream("collections");
        let wide = if Self::are_long(options) { Self::VERY_WIDE } else { Self::WIDE };
        let draw = |key| {
            let kind = [Kind::Hash, Kind::Set, Kind::SortedSet, Kind::List][rng.random_range(0..4)];
            let width = [0, Self::WIDE / 3, wide, wide][rng.random_range(0..4)];
            rng.random_ratio(1, 3).then_some((KeyId(key), Self { kind, width }))
        };
        (0..options.keys).filter_map(draw).collect()
    }

    /// The request that stands for `action`. No other call has the number `unique`.
    pub(super) fn request(self, action: Action, unique: u64, rng: &mut StdRng) -> Request {
        let member = rng.random_range(0..MEMBERS);
        let command = match (action, self.kind, rng.random_range(0..100)) {
            (Action::Flush, ..) => return Request::Flush,
            (Action::Delete, _, 0..15) => return Request::Write(None, None),
            (Action::Read, Kind::List, _) | (Action::Read, _, 30..) => Command::GetAll,
            (Action::Read, ..) => Command::Get(member),
            (_, Kind::List, 0..35) => Command::Pop,
            (_, Kind::List, _) => Command::Add(unique),
            (.., 0..25) => Command::Remove(member),
            _ => Command::Add(member),
        };
        Request::Typed(self, command)
    }

    /// `command` in Redis's words, with a blank between two arguments.
    #[must_use]
    pub fn line(self, key: KeyId, command: Command) -> String {
        let name = |member| self.name(member);
        match (self.kind, command) {
            (Kind::Hash, Command::Add(member)) => format!("HINCRBY {key} {} 1", name(member)),
            (Kind::Hash, Command::Remove(member)) => format!("HDEL {key} {}", name(member)),
            (Kind::Hash, Command::Get(member)) => format!("HGET {key} {}", name(member)),
            (Kind::Hash, Command::GetAll) => format!("HGETALL {key}"),
            (Kind::Set, Command::Add(member)) => format!("SADD {key} {}", name(member)),
            (Kind::Set, Command::Remove(member)) => format!("SREM {key} {}", name(member)),
            (Kind::Set, Command::Get(member)) => format!("SISMEMBER {key} {}", name(member)),
            (Kind::Set, Command::GetAll) => format!("SMEMBERS {key}"),
            (Kind::SortedSet, Command::Add(member)) => format!("ZINCRBY {key} 1 {}", name(member)),
            (Kind::SortedSet, Command::Remove(member)) => format!("ZREM {key} {}", name(member)),
            (Kind::SortedSet, Command::Get(member)) => format!("ZSCORE {key} {}", name(member)),
            (Kind::SortedSet, Command::GetAll) => format!("ZRANGE {key} 0 -1 WITHSCORES"),
            (Kind::List, Command::Add(member)) => format!("RPUSH {key} {}", name(member)),
            (Kind::List, Command::Remove(member)) => format!("LREM {key} 0 {}", name(member)),
            (Kind::List, Command::Get(_) | Command::GetAll) => format!("LRANGE {key} 0 -1"),
            (_, Command::Pop) => format!("LPOP {key}"),
        }
    }

    /// What the answer to `command` says, which is no error.
    #[must_use]
    pub fn reply(self, command: Command, output: Output) -> Reply {
        let has_counts = matches!(self.kind, Kind::Hash | Kind::SortedSet);
        match (command, output) {
            (_, Output::Array(items)) => {
                let members = items.chunks(1 + usize::from(has_counts));
                Reply::Members(members.map(|it| (self.member(&it[0]), it.get(1).map_or(1, number))).collect())
            }
            (Command::Add(_), count) if has_counts => Reply::Number(number(&count)),
            (_, Output::Nil | Output::Integer(0)) => Reply::No,
            (Command::Get(member), count) => Reply::Members(vec![(member, number(&count))]),
            (Command::Pop | Command::GetAll, name) => Reply::Members(vec![(self.member(&name), 1)]),
            (Command::Add(_) | Command::Remove(_), _) => Reply::Yes,
        }
    }

    fn name(self, member: u64) -> String {
        let digits = member.to_string();
        "0".repeat(self.width.saturating_sub(digits.len())) + &digits
    }

    fn member(self, name: &Output) -> u64 {
        let member = number(name);
        if *name == Output::Bulk(self.name(member).into()) { member } else { DAMAGED }
    }
}

fn number(output: &Output) -> u64 {
    match output {
        Output::Integer(number) => number.cast_unsigned(),
        Output::Bulk(digits) => String::from_utf8_lossy(digits).parse().unwrap_or(DAMAGED),
        _ => DAMAGED,
    }
}
