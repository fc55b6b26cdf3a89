//! Finds the end of what Shoal has no type for. Records do not state their lengths.

use super::{
    RdbError, Unsupported,
    input::{Input, Result},
    kind,
};

const STREAM_ID_BYTES: u64 = 16;
const TIME_BYTES: u64 = 8;

pub(super) fn value(input: &mut Input<'_>, kind: u8) -> Result<Unsupported> {
    match (kind, kind::STREAMS.iter().position(|stream| *stream == kind)) {
        (_, Some(place)) => stream(input, place + 1).map(|()| Unsupported::Stream),
        (kind::MODULE, _) => module(input).map(|()| Unsupported::Module),
        (kind::CANDIDATE_MODULE, _) => Err(RdbError::OpaqueModule),
        (kind::ARRAY, _) => array(input).map(|()| Unsupported::Array),
        _ => Err(RdbError::Unknown(kind)),
    }
}

/// The id of a module, and its data.
pub(super) fn module(input: &mut Input<'_>) -> Result {
    input.number().and_then(|_| module_data(input))
}

/// Its name, its engine, perhaps a description, and its code.
pub(super) fn candidate_library(input: &mut Input<'_>) -> Result {
    input.string()?;
    input.string()?;
    if input.number()? != 0 {
        input.string()?;
    }
    input.string().map(drop)
}

/// The metadata that modules attach to a key.
pub(super) fn key_metadata(input: &mut Input<'_>) -> Result {
    input.each(|input| input.skip(4).and_then(|()| module_data(input)))
}

fn module_data(input: &mut Input<'_>) -> Result {
    loop {
        match input.number()? {
            0 => return Ok(()),
            1 | 2 => input.skip_numbers(1)?,
            3 => input.skip(4)?,
            4 => input.skip(8)?,
            5 => drop(input.string()?),
            _ => return Err(RdbError::Damaged("data of a module")),
        }
    }
}

fn stream(input: &mut Input<'_>, revision: usize) -> Result {
    input.each(|node| node.string().and_then(|_| node.string()).map(drop))?;
    // Its length and last id; later also its first and last deleted id, and a count of additions.
    input.skip_numbers(if revision >= 2 { 8 } else { 3 })?;
    input.each(|input| consumer_group(input, revision))?;
    if revision >= 4 {
        // Two settings, the ids that each idempotent producer has used, and two counters.
        input.skip_numbers(2)?;
        input.each(|producer| {
            producer.string()?;
            producer.each(|id| id.string().and_then(|_| id.skip_numbers(2)))
        })?;
        input.skip_numbers(2)?;
    }
    Ok(())
}

fn consumer_group(input: &mut Input<'_>, revision: usize) -> Result {
    let ids = |input: &mut Input<'_>| input.each(|id| id.skip(STREAM_ID_BYTES));
    input.string()?;
    input.skip_numbers(if revision >= 2 { 3 } else { 2 })?;
    input
        .each(|pending| pending.skip(STREAM_ID_BYTES + TIME_BYTES).and_then(|()| pending.skip_numbers(1)))?;
    input.each(|consumer| {
        consumer.string()?;
        consumer.skip(if revision >= 3 { 2 * TIME_BYTES } else { TIME_BYTES })?;
        ids(consumer)
    })?;
    if revision >= 5 { ids(input) } else { Ok(()) }
}

fn array(input: &mut Input<'_>) -> Result {
    let (len, has_cursor) = (input.number()?, input.number()? == 1);
    input.skip_numbers(has_cursor.into())?;
    (0..len).try_for_each(|_| match (input.number()?, input.number()?) {
        (_index, 0 | 3) => input.string().map(drop),
        (_index, 1 | 2) => input.skip(8),
        _ => Err(RdbError::Damaged("element of an array")),
    })
}
