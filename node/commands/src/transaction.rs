//! Transactions: a command that runs others, unless a watched key has changed.

use crate::{
    OUT_OF_TIME, ProgramError, REBUILDING, Workspace, is, limits, number::integer, places::FEW,
    program::call, table::prelude::*, touch::rank,
};
use bytes::Bytes;
use shoal_proto::types::{Key, NamedKey, Output, Program, Tag, UnixMillis};
use std::collections::BTreeMap;

const WATCH: &str = "SHOAL.WATCH";
const EXEC: &str = "SHOAL.EXEC";
const CHANGES: &str = "SHOAL.CHANGES";

pub(crate) const COMMANDS: &[Command] = &[
    Command::internal(WATCH, -2, Event::NONE, run_watch).flags(READ_ONLY),
    Command::internal(EXEC, -2, Event::NONE, run_exec).flags(DENY_OOM),
    Command::internal(CHANGES, 1, Event::NONE, run_changes).flags(READ_ONLY),
    Command::node("DISCARD", 1, Handler::Discard)
        .doc("", "Drops the commands since MULTI")
        .flags(TRANSACTION | NO_SCRIPT | ANY_TIME | FAST | ALLOW_BUSY | UNQUEUED),
    Command::node("EXEC", 1, Handler::Exec)
        .doc("", "Runs the commands since MULTI, in one step if their keys share a slot")
        .flags(TRANSACTION | NO_SCRIPT | ANY_TIME | SKIP_SLOWLOG | UNQUEUED),
    Command::node("MULTI", 1, Handler::Multi)
        .doc("", "Queues the commands that follow until EXEC")
        .flags(TRANSACTION | NO_SCRIPT | ANY_TIME | FAST | ALLOW_BUSY | UNQUEUED),
    Command::node("UNWATCH", 1, Handler::Unwatch)
        .doc("", "Forgets the watched keys")
        .flags(TRANSACTION | NO_SCRIPT | ANY_TIME | FAST | ALLOW_BUSY),
    Command::node("WATCH", -2, Handler::Watch)
        .doc("key [key ...]", "Lets the next EXEC fail if one of the keys changes")
        .on(ALL)
        .uses(KeyUse::Inspect)
        .flags(TRANSACTION | NO_SCRIPT | ANY_TIME | FAST | ALLOW_BUSY | UNQUEUED),
];

/// A key as `WATCH` has found it.
#[derive(Debug, Clone)]
pub struct Watched {
    /// The key.
    pub named: NamedKey,
    /// Its revision, and its expiry, since a plain `EXPIRE` keeps the revision. Of a missing key: 0, and the tag that its next
    /// change exceeds.
    state: [i64; 2],
}

/// Reads the state of `keys`.
pub fn watch(keys: Vec<NamedKey>) -> Program {
    let arguments = [WATCH.into()].into_iter().chain(keys.iter().map(|named| named.name.clone())).collect();
    Program { keys, arguments }
}

/// Reads what [`watch`] has answered about `keys`.
pub fn watched(keys: Vec<NamedKey>, outputs: &[Output]) -> Option<Vec<Watched>> {
    let mut numbers =
        outputs.iter().map_while(|it| if let Output::Integer(number) = it { Some(*number) } else { None });
    keys.into_iter().map(|named| Some(Watched { named, state: [numbers.next()?, numbers.next()?] })).collect()
}

/// Joins programs into one. It answers an array of their outputs, or nil if a watched key has changed.
#[derive(Debug, Default)]
pub struct Bundle {
    keys: Vec<NamedKey>,
    /// The places of all but the first few, by name.
    places: BTreeMap<Bytes, usize>,
    /// Of each command the number of its arguments, and these.
    commands: Vec<Bytes>,
}

impl Bundle {
    /// Appends a program. `None` if there are too many keys, or if one name would mean two of them.
    pub fn push(&mut self, program: &Program) -> Option<()> {
        program.keys.iter().try_for_each(|named| self.declare(named))?;
        self.commands.push(text(program.arguments.len()));
        self.commands.extend_from_slice(&program.arguments);
        Some(())
    }

    /// `None` if one atomic operation cannot take it.
    pub fn finish(mut self, watched: &[Watched]) -> Option<Program> {
        let mut arguments = vec![EXEC.into(), text(3 * watched.len())];
        for Watched { named, state } in watched {
            let mut named = named.clone();
            // The client may have selected another database since.
            while self.keys.iter().any(|other| other.name == named.name && other.key != named.key) {
                named.name = [&named.name[..], b"'"].concat().into();
            }
            self.declare(&named)?;
            arguments.push(named.name);
            arguments.extend(state.map(text));
        }
        arguments.append(&mut self.commands);
        let key_bytes: usize = self.keys.iter().map(|named| named.key.as_bytes().len()).sum();
        Some(Program { keys: self.keys, arguments })
            .filter(|program| program.bytes() <= limits::ATOMIC_BYTES && key_bytes <= limits::ROUND_KEY_BYTES)
    }

    fn declare(&mut self, named: &NamedKey) -> Option<()> {
        let early = self.keys.iter().take(FEW).position(|other| other.name == named.name);
        if let Some(place) = early.or_else(|| self.places.get(&named.name).copied()) {
            return (self.keys[place] == *named).then_some(());
        }
        if self.keys.len() >= FEW {
            self.places.insert(named.name.clone(), self.keys.len());
        }
        (self.keys.len() < limits::ROUND_KEYS).then(|| self.keys.push(named.clone()))
    }
}

/// A [`Bundle`] of `command` on `key`, once for each list of further arguments. The lists are equally long.
#[doc(hidden)]
pub fn repeated(
    command: &Command,
    key: Key,
    lists: impl ExactSizeIterator<Item = impl ExactSizeIterator<Item = Bytes>>,
) -> Program {
    let (named, mut lists) = (NamedKey::from(key), lists.peekable());
    let len = 2 + lists.peek().map_or(0, ExactSizeIterator::len);
    let (count, mut arguments) = (text(len), Vec::with_capacity(2 + lists.len() * (1 + len)));
    arguments.extend([EXEC.into(), "0".into()]);
    for list in lists {
        arguments.extend([count.clone(), command.name.into(), named.name.clone()]);
        arguments.extend(list);
    }
    Program { keys: vec![named], arguments }
}

/// Extends a program so that its output also lists the versions that it makes.
#[derive(Debug, Clone, Copy)]
pub struct Changes {
    is_transaction: bool,
}

/// The name of a key, its new revision, and the expiry of its value if it has one.
pub type Change = (Bytes, Tag, Option<Option<UnixMillis>>);

impl Changes {
    /// The program to run instead of `program`; `None` if it would be too large.
    #[must_use]
    pub fn ask(program: &Program) -> Option<(Program, Self)> {
        let (mut asking, is_transaction) = (program.clone(), is_exec(&program.arguments));
        if !is_transaction {
            asking.arguments.splice(..0, [EXEC.into(), text(0), text(program.arguments.len())]);
        }
        asking.arguments.extend([text(1), CHANGES.into()]);
        (asking.bytes() <= limits::ATOMIC_BYTES).then_some((asking, Self { is_transaction }))
    }

    /// Leaves the output of the original program. A leader of an older release tells no changes.
    pub fn take(self, output: &mut Output) -> Vec<Change> {
        let Output::Array(outputs) = output else { return Vec::new() };
        let told = outputs.pop();
        if !self.is_transaction {
            *output = outputs.pop().unwrap_or(Output::Nil);
        }
        let Some(Output::Array(told)) = told else { return Vec::new() };
        let change = |told: &[Output]| {
            let [Output::Bulk(name), Output::Integer(revision), Output::Integer(expiry)] = told else {
                return None;
            };
            let expiry = u64::try_from(*expiry).ok().map(|at| (at > 0).then_some(UnixMillis(at)));
            Some((name.clone(), Tag::from_bits(revision.cast_unsigned())?, expiry))
        };
        told.chunks(3).filter_map(change).collect()
    }
}

/// `SHOAL.CHANGES`: the name, revision and expiry of each key that its transaction has changed. 0 is no expiry, and -1 no value.
fn run_changes(workspace: &mut Workspace<'_>, _: &[Bytes]) -> Result<Output, ProgramError> {
    let changed = workspace.cells().filter(|(_, cell)| cell.is_changed);
    let mut outputs = Vec::new();
    for name in Vec::from_iter(changed.map(|(named, _)| named.name.clone())) {
        let (revision, expiry) = match workspace.item(&name)?.map(|item| item.expires_at) {
            Some(expiry) => (workspace.revision(&name)?, expiry.map_or(0, |at| at.0.cast_signed())),
            None => (workspace.unchanged_through(&name)?, -1),
        };
        let revision = revision.map_or(0, Tag::to_bits).cast_signed();
        outputs.extend([Output::Bulk(name), Output::Integer(revision), Output::Integer(expiry)]);
    }
    Ok(Output::Array(outputs))
}

fn text(number: impl ToString) -> Bytes {
    number.to_string().into()
}

/// The commands within a transaction; none within any other command.
pub(crate) fn nested(arguments: &[Bytes]) -> impl Iterator<Item = &[Bytes]> {
    groups(if is_exec(arguments) { &arguments[1..] } else { &[] }).skip(1)
}

#[inline]
pub(crate) fn is_exec(arguments: &[Bytes]) -> bool {
    arguments.first().is_some_and(|name| is(name, EXEC))
}

/// Lists of arguments, each behind its length.
pub(crate) fn groups(mut rest: &[Bytes]) -> impl Iterator<Item = &[Bytes]> {
    std::iter::from_fn(move || {
        let len = integer(rest.split_off_first()?).ok()?;
        rest.split_off(..usize::try_from(len).ok()?)
    })
}

fn expiry_rank(workspace: &Workspace<'_>, key: &[u8]) -> Result<i64, ProgramError> {
    Ok(rank(workspace.item(key)?.and_then(|item| item.expires_at)))
}

/// `SHOAL.WATCH key...`
fn run_watch(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let mut outputs = Vec::new();
    for key in &arguments[1..] {
        let state = match workspace.revision(key)? {
            Some(revision) => [revision.to_bits().cast_signed(), expiry_rank(workspace, key)?],
            None => [0, workspace.unchanged_through(key)?.map_or(0, Tag::to_bits).cast_signed()],
        };
        outputs.extend(state.map(Output::Integer));
    }
    Ok(Output::Array(outputs))
}

fn is_unchanged(workspace: &Workspace<'_>, key: &[u8], state: [i64; 2]) -> Result<bool, ProgramError> {
    let [revision, through] = state.map(|bits| Tag::from_bits(bits.cast_unsigned()));
    Ok(workspace.has_revision(key, revision)?
        && match revision {
            Some(_) => expiry_rank(workspace, key)? == state[1],
            // It may have been created and deleted again.
            None => workspace.last_change(key)? <= through,
        })
}

/// `SHOAL.EXEC count [key revision expiry]... [count argument...]...`. A command that fails does not undo the others,
/// unless it is a script that runs out of time, or needs another leader.
fn run_exec(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let watched = groups(&arguments[1..]).next().filter(|_| !nested(arguments).any(is_exec));
    for [key, revision, expiry] in watched.ok_or(ProgramError::Syntax)?.as_chunks().0 {
        if !is_unchanged(workspace, key, [integer(revision)?, integer(expiry)?])? {
            return Ok(Output::Nil);
        }
    }
    let (mut outputs, mut bytes) = (Vec::new(), 0);
    for command in nested(arguments) {
        let output = match call(workspace, command) {
            // The transaction changes nothing, so its coordinator may run it again with more time.
            Err(ProgramError::Script(why)) if why == OUT_OF_TIME => return Err(ProgramError::Script(why)),
            Err(why @ ProgramError::Coded(REBUILDING)) => return Err(why),
            result => result.unwrap_or_else(Output::from),
        };
        bytes += output.bytes();
        outputs.push(output);
        if bytes > limits::ATOMIC_BYTES {
            // The round refuses an output of this size, and with it all changes.
            break;
        }
    }
    Ok(Output::Array(outputs))
}
