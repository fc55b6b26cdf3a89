//! Finds the end of what Shoal has no type for. Records do not state their lengths.

use super::{
    RdbError, Unsupported,
    input::{Input, Result},
    kind,
};

pub(super) fn value(input: &mut Input<'_>, kind: u8) -> Result<Unsupported> {
    match kind {
        kind::MODULE => module(input).map(|()| Unsupported::Module),
        kind::CANDIDATE_MODULE => Err(RdbError::OpaqueModule),
        kind::ARRAY => array(input).map(|()| Unsupported::Array),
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

fn array(input: &mut Input<'_>) -> Result {
    let (len, has_cursor) = (input.number()?, input.number()? == 1);
    input.skip_numbers(has_cursor.into())?;
    (0..len).try_for_each(|_| match (input.number()?, input.number()?) {
        (_index, 0 | 3) => input.string().map(drop),
        (_index, 1 | 2) => input.skip(8),
        _ => Err(RdbError::Damaged("element of an array")),
    })
}
