//! `redis.call`: runs a command for a script.

use super::{
    convert,
    meter::{self, BYTES_PER_STEP, VALUE_STEPS},
    refusal,
};
use crate::program::{self, Access, ProgramError, Workspace, derived};
use bytes::Bytes;
use mlua::{Lua, Table, Value};
use shoal_proto::types::Output;

/// Steps for a command, beside those for its arguments and values.
const COMMAND_STEPS: usize = 100;
/// Commands on the keys of all slots.
const GLOBAL: [&str; 6] = ["DBSIZE", "FLUSHALL", "FLUSHDB", "KEYS", "RANDOMKEY", "SCAN"];

/// The commands of one script.
pub(super) struct Bridge<'a, 'keys> {
    pub(super) workspace: &'a mut Workspace<'keys>,
    pub(super) access: Access,
    /// The script has asked for a command or a key that Redis may offer it, and Shoal does not.
    pub(super) has_met_unknown: bool,
}

impl Bridge<'_, '_> {
    /// Runs the command in the first `count` places of `list`. Fails when `redis.pcall` must not hide the error.
    pub(super) fn call(&mut self, lua: &Lua, list: &Table, count: usize) -> mlua::Result<Output> {
        meter::charge(lua, COMMAND_STEPS + count * VALUE_STEPS)?;
        let Some(arguments) = arguments(lua, list, count)? else {
            return Ok(refusal("Lua redis lib command arguments must be strings or integers").into());
        };
        let Some(name) = arguments.first() else {
            return Ok(refusal("Please specify at least one argument for this redis lib call").into());
        };
        if let Some(name) = GLOBAL.iter().find(|global| name.eq_ignore_ascii_case(global.as_bytes())) {
            let why = "works on all hash slots, and a script only on the keys that it declares: send it from the client";
            return Err(meter::stop(lua, refusal(format!("'{name}' {why}"))));
        }
        let before = self.bytes(&arguments);
        meter::charge(lua, before / BYTES_PER_STEP)?;
        let result = self.run(&arguments);
        meter::charge(lua, self.bytes(&arguments).saturating_sub(before) / BYTES_PER_STEP)?;
        match result {
            Err(ProgramError::UndeclaredKey) => Err(self.refuse_undeclared(lua, &arguments)),
            result => Ok(result.unwrap_or_else(Output::from)),
        }
    }

    /// Lua's own `pcall` may catch this error: scripts for Redis Cluster so leave the keys of other slots to their client.
    fn refuse_undeclared(&mut self, lua: &Lua, arguments: &[Bytes]) -> mlua::Error {
        self.has_met_unknown = true;
        let is_declared = |name: &[u8]| self.workspace.item(name).is_ok();
        match arguments
            .iter()
            .find(|name| derived::origin(name).is_some_and(is_declared) && !is_declared(name))
        {
            Some(name) => {
                meter::stop(lua, ProgramError::Script([derived::MISSING, &hex::encode(name)].concat()))
            }
            None => mlua::Error::runtime(ProgramError::UndeclaredKey.to_string().trim_start_matches("ERR ")),
        }
    }

    fn run(&mut self, arguments: &[Bytes]) -> Result<Output, ProgramError> {
        let Some(command) = program::find(arguments) else {
            self.has_met_unknown = true;
            let name = convert::line(&arguments[0]);
            return Err(refusal(format!(
                "Unknown Redis command called from script: Shoal has no '{name}' for scripts"
            )));
        };
        if command.access == Access::Internal {
            Err(refusal("This Redis command is not allowed from script"))
        } else if !command.takes(arguments.len()) {
            Err(refusal("Wrong number of args calling Redis command from script"))
        } else if command.access == Access::Write && self.access == Access::Read {
            Err(refusal("Write commands are not allowed from read-only scripts."))
        } else {
            program::call(self.workspace, arguments)
        }
    }

    /// The bytes of the arguments and of the values that they name: a command may copy all of them.
    fn bytes(&self, arguments: &[Bytes]) -> usize {
        let held =
            |name| self.workspace.get(name).ok().flatten().map_or(0, |item| item.value.as_bytes().len());
        arguments.iter().map(|argument| argument.len() + held(argument)).sum()
    }
}

/// `None` if one is neither a string nor a number.
fn arguments(lua: &Lua, list: &Table, count: usize) -> mlua::Result<Option<Vec<Bytes>>> {
    let (mut arguments, mut bytes) = (Vec::with_capacity(count), 0);
    for at in 1..=count {
        let argument = match list.raw_get(at)? {
            Value::String(text) => Bytes::copy_from_slice(&text.as_bytes()),
            Value::Integer(number) => number.to_string().into(),
            Value::Number(number) => convert::decimal(number),
            _ => return meter::charge(lua, bytes / BYTES_PER_STEP).map(|()| None),
        };
        bytes += argument.len();
        meter::check_size(lua, bytes)?;
        arguments.push(argument);
    }
    Ok(Some(arguments))
}
