//! How an import writes a collection that exceeds one argument: `SHOAL.RESTORE` stores one element, and `SHOAL.ADDPART` adds parts.

use crate::{Item, ProgramError, Workspace, limits, number::integer, rdb, stream::Stream, table::prelude::*};
use bytes::Bytes;
use shoal_proto::types::{Collection, Element, Output, ValueType};
use std::iter::once;

/// The command that adds a part.
pub const NAME: &str = "SHOAL.ADDPART";

pub(crate) const COMMANDS: &[Command] = &[Command::internal(NAME, 4, Event::NONE, extend)
    .doc("key length collection", "Adds a part to a collection of this length, unless it has the part")
    .flags(KEYSPACE | WRITE | ADMIN | DENY_OOM | DECODES)
    .route(Route::Atomic)];

const BAD_PART: ProgramError = ProgramError::Invalid("Bad data format");
const CHANGED: ProgramError = ProgramError::Invalid("the key has changed while it was imported");

/// `whole` in parts. The first has one element, and each leaves a valid collection.
pub fn parts(whole: &Collection) -> impl Iterator<Item = Collection> {
    let (all, value_type) = (whole.elements(), whole.value_type());
    // The key would end with its first field.
    let life = |(_, field): &(usize, Element<'_>)| field.score.map_or(u64::MAX, |at| at as u64);
    let longest_lived = all.iter().enumerate().filter(|_| value_type == ValueType::Hash).max_by_key(life);
    let first = longest_lived.map_or(0, |(place, _)| place);
    let mut rest: Box<dyn Iterator<Item = (Element<'_>, Option<Element<'_>>)> + Send> = match value_type {
        ValueType::Stream => Box::new(Stream::records_in_pairs(whole).skip(1)),
        _ => Box::new(all.range(0..first).chain(all.range(first + 1..all.len())).map(|it| (it, None))),
    };
    let further = std::iter::from_fn(move || {
        let (mut part, mut bytes) = (Vec::new(), 0);
        while bytes < limits::IMPORT_PART_BYTES
            && let Some((element, twin)) = rest.next()
        {
            part.extend(once(element).chain(twin));
            bytes += limits::ELEMENT_WORK_BYTES + element.name.len() + element.value.len();
        }
        (!part.is_empty()).then_some(part)
    });
    once(Vec::from_iter(all.get(first))).chain(further).map(move |part| Collection::of(value_type, part))
}

fn extend(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (key, length) = (&arguments[1], integer(&arguments[2])?.unsigned_abs() as usize);
    workspace.charge(arguments[3].len())?;
    let part = Collection::decode(&arguments[3]).ok_or(BAD_PART)?;
    workspace.charge_elements(part.elements().len())?;
    let Item { value, expires_at } = workspace.item(key)?.cloned().ok_or(CHANGED)?;
    let mut held =
        value.collection().filter(|it| it.value_type() == part.value_type()).ok_or(CHANGED)?.clone();
    match held.elements().len().checked_sub(length) {
        Some(0) => {}
        Some(added) if added == part.elements().len() => return Ok(Output::ok()),
        _ => return Err(CHANGED),
    }
    let elements = Vec::from_iter(part.elements().iter());
    match part.value_type() {
        ValueType::Stream => held = Stream(held).with_records(&elements).ok_or(BAD_PART)?.0,
        value_type if !rdb::fit_type(value_type, &elements) => return Err(BAD_PART),
        ValueType::List => held.splice_elements(length..length, elements),
        _ => elements.into_iter().for_each(|element| _ = held.put(element)),
    }
    workspace.set(key, Item { value: held.try_into()?, expires_at }).map(|()| Output::ok())
}
