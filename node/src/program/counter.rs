//! Counters: values that are numbers in decimal.

use super::{Command, ProgramError, Workspace, expiry::Expiry, float, number::integer, string::store};
use bytes::Bytes;
use shoal_proto::types::Output;

pub(super) const COMMANDS: &[Command] = &[
    Command::write("DECR", 2, |workspace, arguments| add(workspace, &arguments[1], -1)),
    Command::write("DECRBY", 3, |workspace, arguments| {
        let amount = integer(&arguments[2])?.checked_neg();
        add(workspace, &arguments[1], amount.ok_or(ProgramError::Invalid("decrement would overflow"))?)
    }),
    Command::write("INCR", 2, |workspace, arguments| add(workspace, &arguments[1], 1)),
    Command::write("INCRBY", 3, |workspace, arguments| {
        add(workspace, &arguments[1], integer(&arguments[2])?)
    }),
    Command::write("INCRBYFLOAT", 3, add_float),
];

/// A missing key counts from 0. The expiry stays.
pub(super) fn add(workspace: &mut Workspace<'_>, key: &[u8], amount: i64) -> Result<Output, ProgramError> {
    let count = workspace.get(key)?.map_or(Ok(0), |item| integer(item.value.as_bytes()))?;
    let count = count.checked_add(amount).ok_or(ProgramError::Overflow)?;
    store(workspace, key, count.to_string(), Expiry::Keep)?;
    Ok(Output::Integer(count))
}

/// `INCRBYFLOAT key increment`
fn add_float(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let held = workspace.get(&arguments[1])?.map_or(&b"0"[..], |item| item.value.as_bytes());
    let sum = Bytes::from(float::sum(held, &arguments[2])?);
    store(workspace, &arguments[1], sum.clone(), Expiry::Keep)?;
    Ok(Output::Bulk(sum))
}
