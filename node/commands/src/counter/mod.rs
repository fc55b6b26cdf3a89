//! Counters: values that are numbers in decimal.

mod increx;

use crate::{
    ProgramError, Workspace, expiry::Expiry, float, number::integer, string::store, table::prelude::*,
};
use bytes::Bytes;
use shoal_proto::types::Output;

pub(crate) const COMMANDS: &[Command] = &[
    Command::write("DECR", 2, Event::string("incrby"), |workspace, arguments| {
        add(workspace, &arguments[1], -1)
    })
    .doc("key", "Subtracts 1 from an integer")
    .flags(STRING | DENY_OOM | FAST | BATCHABLE | REPLAYABLE),
    Command::write("DECRBY", 3, Event::string("incrby"), |workspace, arguments| {
        let amount = integer(&arguments[2])?.checked_neg();
        add(workspace, &arguments[1], amount.ok_or(ProgramError::Invalid("decrement would overflow"))?)
    })
    .doc("key decrement", "Subtracts from an integer")
    .flags(STRING | DENY_OOM | FAST | BATCHABLE | REPLAYABLE),
    Command::write("INCR", 2, Event::string("incrby"), |workspace, arguments| {
        add(workspace, &arguments[1], 1)
    })
    .doc("key", "Adds 1 to an integer")
    .flags(STRING | DENY_OOM | FAST | BATCHABLE | REPLAYABLE),
    Command::write("INCRBY", 3, Event::string("incrby"), |workspace, arguments| {
        add(workspace, &arguments[1], integer(&arguments[2])?)
    })
    .doc("key increment", "Adds to an integer")
    .flags(STRING | DENY_OOM | FAST | BATCHABLE | REPLAYABLE),
    Command::write("INCRBYFLOAT", 3, Event::string("incrbyfloat"), add_float)
        .doc("key increment", "Adds to a decimal number")
        .flags(STRING | DENY_OOM | FAST),
    Command::write("INCREX", -2, Event::string("incrby"), increx::run)
        .doc(increx::SYNTAX, "Adds to a number within bounds, and changes its expiry")
        .flags(STRING | DENY_OOM | FAST),
];

/// A missing key counts from 0. The expiry stays.
pub(crate) fn add(workspace: &mut Workspace<'_>, key: &[u8], amount: i64) -> Result<Output, ProgramError> {
    let count = workspace.get(key)?.map_or(Ok(0), |item| integer(item.value.as_bytes()))?;
    let count = count.checked_add(amount).ok_or(ProgramError::Overflow)?;
    store(
        workspace,
        key,
        Bytes::copy_from_slice(itoa::Buffer::new().format(count).as_bytes()),
        Expiry::Keep,
    )?;
    Ok(Output::Integer(count))
}

/// `INCRBYFLOAT key increment`
fn add_float(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let held = workspace.get(&arguments[1])?.map_or(&b"0"[..], |item| item.value.as_bytes());
    let sum = Bytes::from(float::sum(held, &arguments[2])?);
    store(workspace, &arguments[1], sum.clone(), Expiry::Keep)?;
    Ok(Output::Bulk(sum))
}
