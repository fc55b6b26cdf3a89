//! One step of a command on several slots: a compare-and-set of a value of any type.

use crate::{Item, ProgramError, Workspace, flag, number::integer, table::prelude::*, typed::decimal};
use bytes::Bytes;
use shoal_proto::types::{Collection, Key, Output, Program, Tag, UnixMillis, Value};

/// The name of the step.
pub const NAME: &str = "SHOAL.REPLACE";

pub(crate) const COMMANDS: &[Command] = &[
    // The coordinator of the whole command raises its events.
    Command::internal(NAME, -3, Event::NONE, replace),
];

/// Stores `item`, or deletes the key, if the key still has `revision`. It answers 1 if it did. A full node refuses it if
/// it `needs_room`.
pub fn program(key: Key, revision: Option<Tag>, item: Option<&Item>, needs_room: bool) -> Program {
    let item = item.map(|Item { value, expires_at }| {
        let bytes = value.collection().map_or_else(|| value.to_bytes(), |it| it.encode().into());
        let value_type = value.value_type() as i8;
        [
            decimal(if needs_room { -value_type } else { value_type }),
            bytes,
            decimal(expires_at.map_or(0, |at| at.0)),
        ]
    });
    let revision = decimal(revision.map_or(0, Tag::to_bits).cast_signed());
    Program::on(key, NAME, [revision].into_iter().chain(item.into_iter().flatten()))
}

/// `SHOAL.REPLACE key revision [type value expiry]`. A collection needs room if its type is negative, which older leaders ignore.
/// A string needs room unless it is empty: no other string moves between slots.
fn replace(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let key = &arguments[1];
    if !workspace.has_revision(key, Tag::from_bits(integer(&arguments[2])?.cast_unsigned()))? {
        return Ok(flag(false));
    }
    let [value_type, bytes, expiry] = &arguments[3..] else {
        return workspace.delete(key).map(|_| flag(true));
    };
    let value_type = integer(value_type)?;
    if value_type < 0 || (value_type == 0 && !bytes.is_empty()) {
        workspace.demand.require_room();
    }
    let value = match value_type {
        0 => Value::new(bytes.clone())?,
        _ => Collection::decode(bytes).ok_or(ProgramError::Syntax)?.try_into()?,
    };
    let expires_at = Some(UnixMillis(integer(expiry)?.unsigned_abs())).filter(|at| at.0 != 0);
    workspace.set(key, Item { value, expires_at }).map(|()| flag(true))
}
