//! Commands that store and read values.

use crate::{
    Item, ProgramError, Workspace,
    condition::{Comparison, Condition, digest},
    expiry::{Expiry, Timing},
    flag, is,
    number::integer,
    options::{self, SetOptions, getex_expiry},
    table::prelude::*,
    words,
};
use bytes::Bytes;
use shoal_proto::types::{Output, Value};
use std::ops::Range;

const GETEX_SYNTAX: &str =
    "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]";

const MSETEX_SYNTAX: &str = "numkeys key value [key value ...] [NX | XX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | \
     PXAT unix-time-milliseconds | KEEPTTL]";

const SET_SYNTAX: &str = "key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET] \
     [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]";

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("DIGEST", 2, |workspace, arguments| {
        Ok(digest(workspace, &arguments[1])?.map_or(Output::Nil, |digest| Output::Bulk(digest.into())))
    })
    .doc("key", "Returns the hash of a value, for IFDEQ and IFDNE")
    .flags(STRING | FAST),
    Command::read("GET", 2, |workspace, arguments| Ok(bulk(workspace.get(&arguments[1])?)))
        .doc("key", "Reads a value")
        .flags(STRING | FAST)
        .route(Route::Plain(Plain::Get)),
    Command::read("GETRANGE", 4, getrange)
        .doc("key start end", "Reads a part of a value")
        .flags(STRING)
        .route(Route::Read),
    Command::read("MGET", -2, mget)
        .doc("key [key ...]", "Reads many values")
        .on(ALL)
        .flags(STRING | FAST)
        .route(Route::Plain(Plain::GetMany)),
    Command::read("STRLEN", 2, |workspace, arguments| strlen(workspace, &arguments[1]))
        .doc("key", "Returns the length of a value")
        .uses(KeyUse::Inspect)
        .flags(STRING | FAST)
        .route(Route::Read),
    Command::read("SUBSTR", 4, getrange)
        .doc("key start end", "Reads a part of a value, as GETRANGE does")
        .flags(STRING)
        .route(Route::Read),
    Command::write("APPEND", 3, Event::string("append"), append)
        .doc("key value", "Appends to a value")
        .uses(KeyUse::Insert)
        .flags(STRING | DENY_OOM | FAST | BATCHABLE | REPLAYABLE),
    Command::write("DELEX", -2, Event::DEL, delex)
        .doc(
            "key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]",
            "Deletes a key if its value meets a condition",
        )
        .uses(KeyUse::Trim)
        .uses_by_options(delex_use)
        .flags(STRING | FAST),
    Command::write("DELIFEQ", 3, Event::DEL, |workspace, arguments| {
        delete_if(workspace, &arguments[1], Comparison::EQUAL, &arguments[2])
    })
    .doc("key value", "Deletes a key if it has this value")
    .uses(KeyUse::Take)
    .flags(STRING | FAST),
    Command::write("GETDEL", 2, Event::DEL, getdel)
        .doc("key", "Reads a value and deletes it")
        .uses(KeyUse::Take)
        .flags(STRING | FAST),
    Command::write("GETEX", -2, Event::EXPIRY, getex)
        .doc(GETEX_SYNTAX, "Reads a value, and then changes when it expires")
        .flags(STRING | FAST)
        .route(Route::Plain(Plain::GetEx)),
    Command::write("GETSET", 3, Event::SET, getset)
        .doc("key value", "Stores a value and returns the old one")
        .flags(STRING | DENY_OOM | FAST),
    Command::write("MSET", -3, Event::SET, mset)
        .doc("key value [key value ...]", "Stores many values")
        .on(PAIRS)
        .uses(KeyUse::Overwrite)
        .flags(STRING | DENY_OOM)
        .route(Route::Plain(Plain::SetMany)),
    Command::write("MSETEX", -4, Event::SET, msetex)
        .doc(MSETEX_SYNTAX, "Stores many values with an expiry")
        .on(COUNTED_PAIRS)
        .uses(KeyUse::Overwrite)
        .flags(STRING | DENY_OOM)
        .route(Route::Plain(Plain::SetManyEx)),
    Command::write("MSETNX", -3, Event::SET, msetnx)
        .doc("key value [key value ...]", "Stores many values if none of the keys exists")
        .on(PAIRS)
        .uses(KeyUse::Create)
        .flags(STRING | DENY_OOM),
    Command::write("PSETEX", 4, Event::SET, |workspace, arguments| {
        setex(workspace, arguments, Timing::PX, "PSETEX")
    })
    .doc("key milliseconds value", "Stores a value that expires after a time")
    .uses(KeyUse::Overwrite)
    .flags(STRING | DENY_OOM)
    .route(Route::Plain(Plain::SetEx(Timing::PX))),
    Command::write("SET", -3, Event::SET, set)
        .doc(SET_SYNTAX, "Stores a value")
        .uses_by_options(set_use)
        .flags(STRING | DENY_OOM)
        .route(Route::Plain(Plain::Set)),
    Command::write("SETEX", 4, Event::SET, |workspace, arguments| {
        setex(workspace, arguments, Timing::EX, "SETEX")
    })
    .doc("key seconds value", "Stores a value that expires after a time")
    .uses(KeyUse::Overwrite)
    .flags(STRING | DENY_OOM)
    .route(Route::Plain(Plain::SetEx(Timing::EX))),
    Command::write("SETNX", 3, Event::SET, msetnx)
        .doc("key value", "Stores a value unless the key exists")
        .uses(KeyUse::Create)
        .flags(STRING | DENY_OOM | FAST),
    Command::write("SETRANGE", 4, Event::string("setrange"), setrange)
        .doc("key offset value", "Overwrites a part of a value")
        .uses(KeyUse::Update)
        .flags(STRING | DENY_OOM | REPLAYABLE),
];

/// A comparison reveals the value as `GET` does, so it needs read access, too.
fn set_use(options: &[Bytes]) -> KeyUse {
    let reads = words(options).skip(1).any(|option| is(option, "GET") || Comparison::named(option).is_some());
    if reads { KeyUse::Edit } else { KeyUse::Overwrite }
}

fn delex_use(options: &[Bytes]) -> KeyUse {
    if options.is_empty() { KeyUse::Delete } else { KeyUse::Take }
}

/// The places from `start` to `end` among `len`. Both ends are included, and count from the last place when negative.
pub(crate) fn range(len: usize, start: i64, end: i64) -> Range<usize> {
    if start < 0 && end < start { 0..0 } else { clamped(len, start, end) }
}

/// The same, but two ends before the first place name that place in either order.
pub(crate) fn clamped(len: usize, start: i64, end: i64) -> Range<usize> {
    let len = len as i64;
    let place = |at: i64| if at < 0 { (at + len).max(0) } else { at };
    let (start, end) = (place(start), place(end).min(len - 1));
    if start > end { 0..0 } else { start as usize..end as usize + 1 }
}

/// Nil unless it is a string.
fn bulk(item: Option<&Item>) -> Output {
    item.filter(|item| item.value.collection().is_none())
        .map_or(Output::Nil, |item| Output::Bulk(item.value.to_bytes()))
}

fn strlen(workspace: &Workspace<'_>, key: &[u8]) -> Result<Output, ProgramError> {
    Ok(Output::Integer(workspace.string(key)?.size() as i64))
}

/// `MGET key...`
fn mget(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let values = arguments[1..].iter().map(|key| workspace.item(key).map(bulk));
    values.collect::<Result<_, _>>().map(Output::Array)
}

/// `GETRANGE key start end`. It copies the part, which would otherwise keep the whole value alive.
fn getrange(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (start, end) = (integer(&arguments[2])?, integer(&arguments[3])?);
    let value = workspace.string(&arguments[1])?;
    let part = range(value.size(), start, end);
    workspace.charge(part.len())?;
    Ok(Output::Bulk(value.read(part).into()))
}

/// `GETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST]`
fn getex(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (key, expiry) = (&arguments[1], getex_expiry(words(&arguments[2..]), workspace.now())?);
    let Some(item) = workspace.get(key)?.cloned() else { return Ok(Output::Nil) };
    let expiry = expiry?;
    if expiry.is_timed() || (expiry == Expiry::Never && item.expires_at.is_some()) {
        let expires_at = expiry.instant(workspace.now(), item.expires_at);
        workspace.set(key, Item { expires_at, ..item.clone() })?;
    }
    Ok(bulk(Some(&item)))
}

/// `SET key value [NX | XX | comparison] [GET] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]`
fn set(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let SetOptions { condition, gets, expiry } = SetOptions::parse(words(&arguments[3..]), workspace.now())?;
    let held = if gets { workspace.get(&arguments[1])?.cloned() } else { None };
    let stores = condition.map_or(Ok(true), |condition| condition.holds(workspace, &arguments[1]))?;
    if stores {
        store(workspace, &arguments[1], arguments[2].clone(), expiry)?;
        report_expiry(workspace, &arguments[1], expiry)?;
    }
    Ok(match (gets, stores) {
        (true, _) => bulk(held.as_ref()),
        (false, true) => Output::ok(),
        (false, false) => Output::Nil,
    })
}

/// `SETEX key amount value`
fn setex(
    workspace: &mut Workspace<'_>,
    arguments: &[Bytes],
    timing: Timing,
    name: &'static str,
) -> Result<Output, ProgramError> {
    let expiry = timing.positive(&arguments[2], workspace.now(), name)?;
    store(workspace, &arguments[1], arguments[3].clone(), expiry)?;
    report_expiry(workspace, &arguments[1], expiry).map(|()| Output::ok())
}

/// An expiry is an event even if it equals the old one.
fn report_expiry(workspace: &mut Workspace<'_>, key: &[u8], expiry: Expiry) -> Result<(), ProgramError> {
    if expiry.is_timed() && workspace.item(key)?.is_some() {
        workspace.report(key, &["set", "expire"]);
    }
    Ok(())
}

/// `GETDEL key`
fn getdel(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let held = bulk(workspace.get(&arguments[1])?);
    workspace.delete(&arguments[1]).map(|_| held)
}

/// `GETSET key value`
fn getset(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let held = bulk(workspace.get(&arguments[1])?);
    store(workspace, &arguments[1], arguments[2].clone(), Expiry::Never).map(|()| held)
}

/// `MSET key value...`
fn mset(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (pairs, []) = arguments[1..].as_chunks() else { return Err(ProgramError::Arity("MSET")) };
    store_all(workspace, pairs, None, Expiry::Never).map(|_| Output::ok())
}

/// `MSETEX numkeys key value... [NX | XX] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]`
fn msetex(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (pairs, SetOptions { condition, expiry, .. }) = options::msetex(&arguments[1..], workspace.now())?;
    store_all(workspace, pairs, condition, expiry)
}

/// `MSETNX key value...`
fn msetnx(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (pairs, []) = arguments[1..].as_chunks() else { return Err(ProgramError::Arity("MSETNX")) };
    store_all(workspace, pairs, Some(Condition::Missing), Expiry::Never)
}

/// Stores all values if the condition holds of every key, and answers whether it did.
fn store_all(
    workspace: &mut Workspace<'_>,
    pairs: &[[Bytes; 2]],
    condition: Option<Condition<'_>>,
    expiry: Expiry,
) -> Result<Output, ProgramError> {
    for [key, _] in pairs {
        if !condition.map_or(Ok(true), |condition| condition.holds(workspace, key))? {
            return Ok(flag(false));
        }
    }
    workspace.all_or_nothing(|workspace| {
        for [key, value] in pairs {
            store(workspace, key, value.clone(), expiry)?;
            report_expiry(workspace, key, expiry)?;
        }
        Ok(flag(true))
    })
}

/// `DELEX key [comparison]`
fn delex(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (key, word, text) = match arguments {
        [_, key] => return Ok(flag(workspace.delete(key)?.is_some())),
        [_, key, word, text] => (key, word, text),
        _ => return Err(ProgramError::Arity("DELEX")),
    };
    match (workspace.item(key)?, Comparison::named(word)) {
        (None, _) => Ok(flag(false)),
        (Some(item), _) if item.value.collection().is_some() => {
            Err(ProgramError::Invalid("Key should be of string type if conditions are specified"))
        }
        (_, None) => Err(ProgramError::Invalid("Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")),
        (_, Some(comparison)) => delete_if(workspace, key, comparison, text),
    }
}

fn delete_if(
    workspace: &mut Workspace<'_>,
    key: &[u8],
    comparison: Comparison,
    text: &[u8],
) -> Result<Output, ProgramError> {
    Ok(flag(comparison.holds(workspace, key, text)? && workspace.delete(key)?.is_some()))
}

/// `APPEND key value`
fn append(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let end = workspace.string(&arguments[1])?.size();
    overwrite(workspace, &arguments[1], end, &arguments[2])
}

/// `SETRANGE key offset value`
fn setrange(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (key, part) = (&arguments[1], &arguments[3]);
    let offset =
        usize::try_from(integer(&arguments[2])?).or(Err(ProgramError::Invalid("offset is out of range")))?;
    if part.is_empty() { strlen(workspace, key) } else { overwrite(workspace, key, offset, part) }
}

fn overwrite(
    workspace: &mut Workspace<'_>,
    key: &[u8],
    offset: usize,
    part: &[u8],
) -> Result<Output, ProgramError> {
    workspace.write(key, offset, part)?;
    strlen(workspace, key)
}

pub(crate) fn store(
    workspace: &mut Workspace<'_>,
    key: &[u8],
    value: impl Into<Bytes>,
    expiry: Expiry,
) -> Result<(), ProgramError> {
    let expires_at = expiry.instant(workspace.now(), workspace.item(key)?.and_then(|item| item.expires_at));
    workspace.set(key, Item { value: Value::new(value)?, expires_at })
}
