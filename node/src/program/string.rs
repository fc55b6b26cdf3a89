//! Commands that store and read values.

use super::{
    Command, Item, ProgramError, Workspace,
    expiry::{Expiry, Timing},
    flag,
    number::integer,
    options::{Condition, SetOptions, getex_expiry},
    words,
};
use bytes::Bytes;
use shoal_proto::types::{Output, Value};
use std::ops::Range;

pub(super) const COMMANDS: &[Command] = &[
    Command::read("GET", 2, |workspace, arguments| Ok(bulk(workspace.get(&arguments[1])?))),
    Command::read("GETRANGE", 4, getrange),
    Command::read("MGET", -2, mget),
    Command::read("STRLEN", 2, |workspace, arguments| strlen(workspace, &arguments[1])),
    Command::read("SUBSTR", 4, getrange),
    Command::write("APPEND", 3, append),
    Command::write("DELIFEQ", 3, delifeq),
    Command::write("GETDEL", 2, getdel),
    Command::write("GETEX", -2, getex),
    Command::write("GETSET", 3, getset),
    Command::write("MSET", -3, mset),
    Command::write("MSETNX", -3, msetnx),
    Command::write("PSETEX", 4, |workspace, arguments| setex(workspace, arguments, Timing::PX, "PSETEX")),
    Command::write("SET", -3, set),
    Command::write("SETEX", 4, |workspace, arguments| setex(workspace, arguments, Timing::EX, "SETEX")),
    Command::write("SETNX", 3, msetnx),
    Command::write("SETRANGE", 4, setrange),
];

/// The places from `start` to `end` among `len`. Both ends are included, and count from the last place when negative.
pub(crate) fn range(len: usize, start: i64, end: i64) -> Range<usize> {
    if start < 0 && end < start { 0..0 } else { clamped(len, start, end) }
}

/// The same, but two ends before the first place name that place in either order.
pub(super) fn clamped(len: usize, start: i64, end: i64) -> Range<usize> {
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
    Ok(Output::Integer(workspace.bytes(key)?.len() as i64))
}

/// `MGET key...`
fn mget(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let values = arguments[1..].iter().map(|key| workspace.item(key).map(bulk));
    values.collect::<Result<_, _>>().map(Output::Array)
}

/// `GETRANGE key start end`. It copies the part, which would otherwise keep the whole value alive.
fn getrange(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let value = workspace.bytes(&arguments[1])?;
    let part = range(value.len(), integer(&arguments[2])?, integer(&arguments[3])?);
    workspace.charge(part.len())?;
    Ok(Output::Bulk(Bytes::copy_from_slice(&value[part])))
}

/// `GETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST]`
fn getex(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (key, expiry) = (&arguments[1], getex_expiry(words(&arguments[2..]), workspace.now())?);
    let held = workspace.get(key)?.cloned();
    if let Some(item) = held.as_ref().filter(|_| expiry != Expiry::Keep) {
        store(workspace, key, item.value.to_bytes(), expiry)?;
    }
    Ok(bulk(held.as_ref()))
}

/// `SET key value [NX | XX | IFEQ value] [GET] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]`
fn set(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let SetOptions { condition, gets, expiry } = SetOptions::parse(words(&arguments[3..]), workspace.now())?;
    let reads = gets || matches!(condition, Some(Condition::Equals(_)));
    let held = if reads { workspace.get(&arguments[1]) } else { workspace.item(&arguments[1]) }?.cloned();
    let stores = condition.is_none_or(|condition| condition.holds(held.as_ref()));
    if stores {
        store(workspace, &arguments[1], arguments[2].clone(), expiry)?;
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
    store(workspace, &arguments[1], arguments[3].clone(), expiry).map(|()| Output::ok())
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
    workspace.all_or_nothing(|workspace| {
        pairs.iter().try_for_each(|[key, value]| store(workspace, key, value.clone(), Expiry::Never))
    })?;
    Ok(Output::ok())
}

/// `MSETNX key value...`
fn msetnx(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (pairs, []) = arguments[1..].as_chunks() else { return Err(ProgramError::Arity("MSETNX")) };
    for [key, _] in pairs {
        if workspace.item(key)?.is_some() {
            return Ok(flag(false));
        }
    }
    mset(workspace, arguments).map(|_| flag(true))
}

/// `DELIFEQ key value`
fn delifeq(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let is_equal = Condition::Equals(&arguments[2]).holds(workspace.get(&arguments[1])?);
    if is_equal {
        workspace.delete(&arguments[1])?;
    }
    Ok(flag(is_equal))
}

/// `APPEND key value`
fn append(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let end = workspace.bytes(&arguments[1])?.len();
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
    let end = offset.saturating_add(part.len());
    workspace.edit(key, end, |bytes| bytes[offset..end].copy_from_slice(part))?;
    strlen(workspace, key)
}

pub(super) fn store(
    workspace: &mut Workspace<'_>,
    key: &[u8],
    value: impl Into<Bytes>,
    expiry: Expiry,
) -> Result<(), ProgramError> {
    let expires_at = expiry.instant(workspace.now(), workspace.item(key)?.and_then(|item| item.expires_at));
    workspace.set(key, Item { value: Value::new(value)?, expires_at })
}
