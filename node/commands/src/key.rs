//! Commands about keys, whatever their values.

use crate::{
    Item, ProgramError, Workspace,
    expiry::{Expiry, ExpiryCondition, Timing},
    flag, is,
    options::expiry_condition,
    table::prelude::*,
    words,
};
use bytes::Bytes;
use shoal_proto::types::{EventClasses, Output};

const RENAMED: Event =
    Event::chosen(EventClasses::GENERIC, |cause| if cause.is_source { "rename_from" } else { "rename_to" });
const MOVED: Event =
    Event::chosen(EventClasses::GENERIC, |cause| if cause.is_source { "move_from" } else { "move_to" });

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("EXISTS", -2, exists)
        .doc("key [key ...]", "Counts the keys that exist")
        .on(ALL)
        .uses(KeyUse::Inspect)
        .flags(KEYSPACE | FAST)
        .route(Route::Plain(Plain::Exists)),
    Command::read("EXPIRETIME", 2, |workspace, arguments| ttl(workspace, &arguments[1], Timing::EXAT))
        .doc("key", "Returns when a key expires, in Unix seconds")
        .flags(KEYSPACE | FAST)
        .route(Route::Read),
    Command::read("PEXPIRETIME", 2, |workspace, arguments| ttl(workspace, &arguments[1], Timing::PXAT))
        .doc("key", "Returns when a key expires, in Unix milliseconds")
        .flags(KEYSPACE | FAST)
        .route(Route::Read),
    Command::read("PTTL", 2, |workspace, arguments| ttl(workspace, &arguments[1], Timing::PX))
        .doc("key", "Returns how long a key has to live, in milliseconds")
        .flags(KEYSPACE | FAST)
        .route(Route::Read),
    Command::read("TOUCH", -2, exists)
        .doc("key [key ...]", "Counts the keys that exist, and counts as their use")
        .on(ALL)
        .uses(KeyUse::Inspect)
        .flags(KEYSPACE | FAST)
        .route(Route::Plain(Plain::Exists)),
    Command::read("TTL", 2, |workspace, arguments| ttl(workspace, &arguments[1], Timing::EX))
        .doc("key", "Returns how long a key has to live, in seconds")
        .flags(KEYSPACE | FAST)
        .route(Route::Read),
    Command::read("TYPE", 2, type_name)
        .doc("key", "Returns the type of a value")
        .uses(KeyUse::Inspect)
        .flags(KEYSPACE | FAST)
        .route(Route::Read),
    Command::write("COPY", -3, Event::generic("copy_to"), copy)
        .doc("source destination [DB index] [REPLACE]", "Copies a value with its expiry")
        .across(TWO)
        .uses_each(KeyUse::Read, KeyUse::Overwrite)
        .flags(KEYSPACE | DENY_OOM)
        .route(Route::Node(Handler::Copy)),
    Command::write("DEL", -2, Event::DEL, delete)
        .doc("key [key ...]", "Deletes keys, at QUORUM unless a level is chosen")
        .on(ALL)
        .uses(KeyUse::Delete)
        .flags(KEYSPACE)
        .route(Route::Plain(Plain::Delete)),
    Command::write("EXPIRE", -3, Event::EXPIRY, |workspace, arguments| {
        expire(workspace, arguments, Timing::EX, "EXPIRE")
    })
    .doc("key seconds [NX | XX | GT | LT]", "Lets a key expire after a time")
    .uses(KeyUse::Update)
    .flags(KEYSPACE | FAST)
    .route(Route::Plain(Plain::Expire(Timing::EX))),
    Command::write("EXPIREAT", -3, Event::EXPIRY, |workspace, arguments| {
        expire(workspace, arguments, Timing::EXAT, "EXPIREAT")
    })
    .doc("key unix-time-seconds [NX | XX | GT | LT]", "Lets a key expire at an instant")
    .uses(KeyUse::Update)
    .flags(KEYSPACE | FAST | REPLAYABLE)
    .route(Route::Plain(Plain::Expire(Timing::EXAT))),
    Command::write("PERSIST", 2, Event::EXPIRY, persist)
        .doc("key", "Removes the expiry of a key")
        .uses(KeyUse::Update)
        .flags(KEYSPACE | FAST | REPLAYABLE)
        .route(Route::Plain(Plain::Persist)),
    Command::write("PEXPIRE", -3, Event::EXPIRY, |workspace, arguments| {
        expire(workspace, arguments, Timing::PX, "PEXPIRE")
    })
    .doc("key milliseconds [NX | XX | GT | LT]", "Lets a key expire after a time")
    .uses(KeyUse::Update)
    .flags(KEYSPACE | FAST)
    .route(Route::Plain(Plain::Expire(Timing::PX))),
    Command::write("PEXPIREAT", -3, Event::EXPIRY, |workspace, arguments| {
        expire(workspace, arguments, Timing::PXAT, "PEXPIREAT")
    })
    .doc("key unix-time-milliseconds [NX | XX | GT | LT]", "Lets a key expire at an instant")
    .uses(KeyUse::Update)
    .flags(KEYSPACE | FAST | REPLAYABLE)
    .route(Route::Plain(Plain::Expire(Timing::PXAT))),
    Command::write("RENAME", 3, RENAMED, |workspace, arguments| {
        rename(workspace, arguments, true).map(|_| Output::ok())
    })
    .doc("key newkey", "Moves a value to another key")
    .across(TWO)
    .uses_each(KeyUse::Take, KeyUse::Overwrite)
    .flags(KEYSPACE | MOVES),
    Command::write("RENAMENX", 3, RENAMED, |workspace, arguments| {
        rename(workspace, arguments, false).map(flag)
    })
    .doc("key newkey", "Moves a value to a key that does not exist")
    .on(TWO)
    .uses_each(KeyUse::Take, KeyUse::Create)
    .flags(KEYSPACE | FAST | MOVES),
    Command::write("UNLINK", -2, Event::DEL, delete)
        .doc("key [key ...]", "Deletes keys, as DEL does")
        .on(ALL)
        .uses(KeyUse::Delete)
        .flags(KEYSPACE | FAST)
        .route(Route::Plain(Plain::Delete)),
    Command::internal("SHOAL.MOVE", 3, MOVED, move_key).flags(MOVES | CROSSES_SLOTS),
    Command::node("MOVE", 3, Handler::Move)
        .doc("key db", "Moves a key to another database")
        .across(FIRST)
        .flags(KEYSPACE | WRITE | FAST),
    Command::node("SHOAL.EXPLAIN", 2, Handler::Explain)
        .doc("key", "Shows the copy of a key at every owner, and its hints")
        .on(FIRST)
        .uses(KeyUse::Read)
        .flags(KEYSPACE | READ_ONLY),
];

/// `EXISTS key...`: a key named twice counts twice.
fn exists(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    count(&arguments[1..], |key| Ok(workspace.item(key)?.is_some()))
}

/// `DEL key...`
fn delete(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    workspace.all_or_nothing(|workspace| count(&arguments[1..], |key| Ok(workspace.delete(key)?.is_some())))
}

fn count(
    keys: &[Bytes],
    mut counts: impl FnMut(&[u8]) -> Result<bool, ProgramError>,
) -> Result<Output, ProgramError> {
    keys.iter().map(|key| counts(key).map(i64::from)).sum::<Result<_, _>>().map(Output::Integer)
}

/// `TYPE key`
fn type_name(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    Ok(Output::Status(
        workspace.item(&arguments[1])?.map_or("none", |item| item.value.value_type().name()).into(),
    ))
}

fn ttl(workspace: &Workspace<'_>, key: &[u8], timing: Timing) -> Result<Output, ProgramError> {
    Ok(Output::Integer(workspace.item(key)?.map_or(-2, |item| timing.show(item.expires_at, workspace.now()))))
}

/// `EXPIRE key amount [NX | XX | GT | LT]`
fn expire(
    workspace: &mut Workspace<'_>,
    arguments: &[Bytes],
    timing: Timing,
    name: &'static str,
) -> Result<Output, ProgramError> {
    let (now, condition) = (workspace.now(), expiry_condition(words(&arguments[3..]))?);
    let expiry = timing.future(&arguments[2], now, name)?.unwrap_or(Expiry::At(now));
    expire_if(workspace, &arguments[1], expiry, condition.unwrap_or_default())
}

/// `PERSIST key`
fn persist(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    expire_if(workspace, &arguments[1], Expiry::Never, ExpiryCondition { exists: Some(true), later: None })
}

fn expire_if(
    workspace: &mut Workspace<'_>,
    key: &[u8],
    expiry: Expiry,
    condition: ExpiryCondition,
) -> Result<Output, ProgramError> {
    let expires_at = expiry.instant(workspace.now(), None);
    match workspace.item(key)?.filter(|item| condition.holds(item.expires_at, expires_at)).cloned() {
        Some(item) => workspace.set(key, Item { expires_at, ..item }).map(|()| flag(true)),
        None => Ok(flag(false)),
    }
}

/// `RENAME key newkey`. Returns whether the value has moved.
fn rename(workspace: &mut Workspace<'_>, arguments: &[Bytes], replaces: bool) -> Result<bool, ProgramError> {
    let (from, to) = (&arguments[1], &arguments[2]);
    workspace.item(from)?.ok_or(ProgramError::Invalid("no such key"))?;
    let moves = from != to && duplicate(workspace, from, to, replaces)?;
    if moves {
        workspace.delete(from)?;
    }
    Ok(moves)
}

/// `SHOAL.MOVE source destination`: Redis's `MOVE`, given the key in both databases.
fn move_key(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let copied = copy(workspace, arguments)?;
    if copied == flag(true) {
        workspace.delete(&arguments[1])?;
    }
    Ok(copied)
}

/// `COPY source destination [REPLACE]`. The frontend resolves `DB`, since a program knows no databases.
fn copy(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let replaces = match words(&arguments[3..]).find(|option| !is(option, "REPLACE")) {
        None => arguments.len() > 3,
        Some(option) if is(option, "DB") => {
            return Err(ProgramError::Invalid("a script stays in its database"));
        }
        Some(_) => return Err(ProgramError::Syntax),
    };
    if arguments[1] == arguments[2] {
        return Err(ProgramError::Invalid("source and destination objects are the same"));
    }
    duplicate(workspace, &arguments[1], &arguments[2], replaces).map(flag)
}

/// Copies a value with its expiry. Returns whether it did.
fn duplicate(
    workspace: &mut Workspace<'_>,
    from: &[u8],
    to: &[u8],
    replaces: bool,
) -> Result<bool, ProgramError> {
    let is_free = workspace.item(to)?.is_none() || replaces;
    match workspace.item(from)?.filter(|_| is_free).cloned() {
        Some(item) => workspace.set(to, item).map(|()| true),
        None => Ok(false),
    }
}
