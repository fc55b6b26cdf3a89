//! Runs edits. The arguments of each begin with the key, the token (empty for none), and whether to return the new one.
//!
//! Reads miss a collection, and edits do the same. But its key is not free: only a plain `set` or a delete ends it.

use super::{After, Edited, Mode, flags};
use crate::{Item, ProgramError, Workspace, expiry::Expiry, table::prelude::*, typed::decimal};
use bytes::Bytes;
use shoal_proto::types::{Output, Tag, UnixMillis, Value};
use std::time::Duration;

pub(super) const STORE: &str = "SHOAL.MC.STORE";
pub(super) const DELETE: &str = "SHOAL.MC.DELETE";
pub(super) const INCREMENT: &str = "SHOAL.MC.INCR";
pub(super) const DECREMENT: &str = "SHOAL.MC.DECR";

pub(crate) const COMMANDS: &[Command] = &[
    Command::internal(STORE, 7, Event::SET, store).checked_as("SET").flags(DENY_OOM),
    // It may leave a stale value in place of a tombstone.
    Command::internal(DELETE, 4, Event::SET, delete).checked_as("DEL"),
    Command::internal(INCREMENT, 8, Event::string("incrby"), |w, a| count(w, a, u64::wrapping_add))
        .checked_as("INCRBY")
        .flags(DENY_OOM),
    Command::internal(DECREMENT, 8, Event::string("incrby"), |w, a| count(w, a, u64::saturating_sub))
        .checked_as("DECRBY")
        .flags(DENY_OOM),
];

/// `... mode value expiry`
fn store(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let mode = Mode::of(&arguments[4]).ok_or(ProgramError::Syntax)?;
    let (held, is_collection) = string(workspace, &arguments[1])?;
    let item = match (mode, held) {
        (Mode::Set | Mode::Replace, None) if !arguments[2].is_empty() => return Ok(Edited::NotFound.output()),
        (Mode::Add, None) if is_collection => None,
        (Mode::Add, Some(_)) | (Mode::Replace | Mode::Append | Mode::Prepend, None) => None,
        (_, Some(_)) if is_stale(workspace, arguments)? => return Ok(Edited::Exists.output()),
        (Mode::Append | Mode::Prepend, Some(held)) => {
            let ((bits, old), (_, new)) =
                (flags::detach(held.value.as_bytes()), flags::detach(&arguments[5]));
            workspace.charge(old.len() + new.len())?;
            let parts = if mode == Mode::Append { [old, new] } else { [new, old] };
            flags::attach(bits, parts.concat().into()).ok().map(|value| Item { value, ..held })
        }
        _ => {
            let expires_at = expiry(&arguments[6])?.instant(workspace.now(), None);
            Some(Item { value: Value::new(arguments[5].clone())?, expires_at })
        }
    };
    let Some(item) = item else { return Ok(Edited::NotStored.output()) };
    let size = flags::detach(item.value.as_bytes()).1.len();
    write(workspace, arguments, item, size as u64)
}

fn delete(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    if workspace.item(&arguments[1])?.is_some() && is_stale(workspace, arguments)? {
        return Ok(Edited::Exists.output());
    }
    Ok(workspace.delete(&arguments[1])?.map_or(Edited::NotFound, |_| Edited::Done(After::default())).output())
}

/// `... delta initial first-expiry expiry`
fn count(
    workspace: &mut Workspace<'_>,
    arguments: &[Bytes],
    step: fn(u64, u64) -> u64,
) -> Result<Output, ProgramError> {
    let now = workspace.now();
    let (held, is_collection) = string(workspace, &arguments[1])?;
    let (bits, count, expires_at) = match held {
        None if is_collection => return Ok(Edited::NotNumeric.output()),
        None if arguments[5].is_empty() => return Ok(Edited::NotFound.output()),
        None => (0, unsigned(&arguments[5])?, expiry(&arguments[6])?.instant(now, None)),
        Some(_) if is_stale(workspace, arguments)? => return Ok(Edited::Exists.output()),
        Some(held) => {
            let (bits, data) = flags::detach(held.value.as_bytes());
            workspace.charge(data.len())?;
            let Ok(count) = unsigned(data.trim_ascii()) else { return Ok(Edited::NotNumeric.output()) };
            (bits, step(count, unsigned(&arguments[4])?), held.expires_at)
        }
    };
    let expires_at = expiry(&arguments[7])?.instant(now, expires_at);
    write(workspace, arguments, Item { value: flags::attach(bits, decimal(count))?, expires_at }, count)
}

/// The string under a key, and whether a collection is there instead.
fn string(workspace: &Workspace<'_>, key: &[u8]) -> Result<(Option<Item>, bool), ProgramError> {
    match workspace.get(key) {
        Err(ProgramError::WrongType) => Ok((None, true)),
        held => Ok((held?.cloned(), false)),
    }
}

fn write(
    workspace: &mut Workspace<'_>,
    arguments: &[Bytes],
    item: Item,
    number: u64,
) -> Result<Output, ProgramError> {
    let (key, ttl) = (&arguments[1], item.expires_at.map(|at| at.saturating_since(workspace.now())));
    workspace.set(key, item)?;
    let revision = if arguments[3] == "1" { workspace.revision(key)? } else { None };
    Ok(Edited::Done(After { token: revision.map_or(0, Tag::to_bits), number, ttl }).output())
}

/// Whether the edit has a token, and the key's value another revision.
fn is_stale(workspace: &Workspace<'_>, arguments: &[Bytes]) -> Result<bool, ProgramError> {
    let (key, token) = (&arguments[1], &arguments[2]);
    Ok(!token.is_empty() && !workspace.has_revision(key, Tag::from_bits(unsigned(token)?))?)
}

fn expiry(text: &[u8]) -> Result<Expiry, ProgramError> {
    match text {
        b"never" => Ok(Expiry::Never),
        b"keep" => Ok(Expiry::Keep),
        [b'+', ttl @ ..] => Ok(Expiry::After(Duration::from_millis(unsigned(ttl)?))),
        [b'@', at @ ..] => Ok(Expiry::At(UnixMillis(unsigned(at)?))),
        _ => Err(ProgramError::Syntax),
    }
}

fn unsigned(text: &[u8]) -> Result<u64, ProgramError> {
    str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or(ProgramError::NotInteger)
}
