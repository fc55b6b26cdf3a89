//! One step of a command on several slots: a compare-and-set of a value of any type.

use crate::{Item, ProgramError, Workspace, flag, number::integer, table::prelude::*, typed::decimal};
use bytes::{Buf as _, BufMut as _, Bytes};
use shoal_proto::types::{Collection, Key, Output, Program, Splice, Tag, UnixMillis, Value};

/// The name of the step.
pub const NAME: &str = "SHOAL.REPLACE";

const PATCH: &[u8] = b"patch";
/// A full node refuses this one.
const GROWING_PATCH: &[u8] = b"growth";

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

/// The same with only the difference from `base`, the value of that revision. `None` unless `item` is a long collection that has kept
/// most of it. An older leader answers with an error.
pub fn patch(key: Key, (revision, base): (Tag, &Value), item: &Item, needs_room: bool) -> Option<Program> {
    let (old, new) =
        base.collection().zip(item.value.long()).filter(|(old, new)| new.shares_most_with(old))?;
    let mut packed = Vec::new();
    for Splice { by_score, place, removed, inserted } in new.difference_from(old) {
        [by_score.into(), place, removed, inserted.len() as u32]
            .into_iter()
            .for_each(|it| packed.put_u32(it));
        packed.put(inserted);
    }
    let form = Bytes::from_static(if needs_room { GROWING_PATCH } else { PATCH });
    let expiry = decimal(item.expires_at.map_or(0, |at| at.0));
    Some(Program::on(key, NAME, [decimal(revision.to_bits().cast_signed()), form, packed.into(), expiry]))
}

fn unpack(mut packed: Bytes) -> Option<Vec<Splice>> {
    let mut splices = Vec::new();
    while packed.has_remaining() {
        let mut number = || packed.try_get_u32().ok();
        let (by_score, place, removed, len) = (number()? != 0, number()?, number()?, number()? as usize);
        let inserted = (len <= packed.len()).then(|| packed.split_to(len))?;
        splices.push(Splice { by_score, place, removed, inserted });
    }
    Some(splices)
}

/// `SHOAL.REPLACE key revision [type value expiry]`, or with the form and the splices of a patch as type and value. A collection
/// needs room if its type is negative, which older leaders ignore. A string needs room unless it is empty: no other string moves
/// between slots.
fn replace(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let key = &arguments[1];
    if !workspace.has_revision(key, Tag::from_bits(integer(&arguments[2])?.cast_unsigned()))? {
        return Ok(flag(false));
    }
    let [value_type, bytes, expiry] = &arguments[3..] else {
        return workspace.delete(key).map(|_| flag(true));
    };
    let (value, needs_room) = match &value_type[..] {
        form @ (PATCH | GROWING_PATCH) => {
            let base = workspace.item(key)?.and_then(|item| item.value.collection());
            let patched = base.zip(unpack(bytes.clone())).and_then(|(base, splices)| base.patched(&splices));
            (patched.ok_or(ProgramError::Syntax)?.try_into()?, form == GROWING_PATCH)
        }
        number => match integer(number)? {
            0 => (Value::new(bytes.clone())?, !bytes.is_empty()),
            number => (Collection::decode(bytes).ok_or(ProgramError::Syntax)?.try_into()?, number < 0),
        },
    };
    if needs_room {
        workspace.demand.require_room();
    }
    let expires_at = Some(UnixMillis(integer(expiry)?.unsigned_abs())).filter(|at| at.0 != 0);
    workspace.set(key, Item { value, expires_at }).map(|()| flag(true))
}
