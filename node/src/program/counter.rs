//! Counters: values that are numbers in decimal.

use super::{Command, Item, ProgramError, Workspace, number::integer};
use shoal_proto::types::{Output, Value};

pub(super) const COMMANDS: &[Command] = &[Command::new("INCRBY", 3, |workspace, arguments| {
    add(workspace, &arguments[1], integer(&arguments[2])?)
})];

/// A missing key counts from 0. The expiry stays.
fn add(workspace: &mut Workspace<'_>, key: &[u8], amount: i64) -> Result<Output, ProgramError> {
    let held = workspace.get(key)?;
    let count = held.map_or(Ok(0), |item| integer(item.value.as_bytes()))?;
    let count = count.checked_add(amount).ok_or(ProgramError::Overflow)?;
    let expires_at = held.and_then(|item| item.expires_at);
    workspace.set(key, Item { value: Value::new(count.to_string())?, expires_at })?;
    Ok(Output::Integer(count))
}
