//! `redis.call`: runs a command for a script.

use super::{
    Access, convert,
    meter::{self, BYTES_PER_STEP, VALUE_STEPS},
    refusal,
};
use crate::{
    NOT_ONE_SLOT, ProgramError, REBUILDING, Workspace, flag, program,
    stream::read,
    table::{
        self, Command,
        flags::{LISTS, NO_SCRIPT, PUBSUB, SCRIPT_CODE},
    },
    undeclared,
};
use bytes::Bytes;
use mlua::{Lua, Table, Value};
use shoal_proto::types::Output;

/// Steps for a command, beside those for its arguments, its work and its reply.
const COMMAND_STEPS: usize = 100;

/// The commands of one script.
pub(super) struct Bridge<'a, 'keys> {
    pub(super) workspace: &'a mut Workspace<'keys>,
    pub(super) access: Access,
    /// The script has asked for a command or a key that Redis may offer it, and Shoal does not.
    pub(super) has_met_unknown: bool,
}

impl Bridge<'_, '_> {
    /// Runs the command in the first `count` places of `list`. Fails when `redis.pcall` must not hide the error.
    pub(super) fn call(
        &mut self,
        lua: &Lua,
        list: &Table,
        count: usize,
        is_resp3: bool,
    ) -> mlua::Result<Output> {
        let arguments = match arguments(lua, list, count)? {
            Ok(arguments) => arguments,
            Err(why) => return Ok(why.into()),
        };
        let command = table::find(&arguments);
        if let Some(Command { name, .. }) = command.filter(|it| it.spans_keyspace() && !it.has(LISTS)) {
            let why = "works on all hash slots, and a script on one: send it from the client";
            return Err(meter::stop(lua, refusal(format!("'{name}' {why}"))));
        }
        let result = self.run(command, &arguments);
        meter::charge(lua, std::mem::take(&mut self.workspace.work) / BYTES_PER_STEP)?;
        match result {
            Err(ProgramError::UndeclaredKey) => Err(self.refuse_other_slot()),
            Err(why)
                if [undeclared::TOO_MANY, NOT_ONE_SLOT, ProgramError::Coded(REBUILDING)].contains(&why) =>
            {
                Err(meter::stop(lua, why))
            }
            Ok(output) if is_resp3 && command.is_some_and(read::is_read) => Ok(read::in_resp3(output)),
            result => Ok(result.unwrap_or_else(Output::from)),
        }
    }

    /// `redis.acl_check_cmd`: whether the script's user may run the command in `list`, as 1 or 0.
    pub(super) fn check(&self, lua: &Lua, list: &Table, count: usize) -> mlua::Result<Output> {
        let checked = arguments(lua, list, count)?.and_then(|arguments| {
            let command = table::find(&arguments).filter(|command| command.is_offered());
            let command =
                command.ok_or_else(|| refusal("Invalid command passed to redis.acl_check_cmd()"))?;
            if !command.takes(arguments.len()) {
                return Err(refusal("Wrong number of args for redis.acl_check_cmd()"));
            }
            let restriction = self.workspace.restriction.as_ref();
            Ok(restriction.is_none_or(|it| it.permissions.check_request(command, &arguments).is_ok()))
        });
        Ok(checked.map_or_else(Output::from, flag))
    }

    /// Lua's own `pcall` may catch this error: scripts for Redis Cluster so leave the keys of other slots to their client.
    fn refuse_other_slot(&mut self) -> mlua::Error {
        self.has_met_unknown = true;
        mlua::Error::runtime(ProgramError::UndeclaredKey.to_string().trim_start_matches("ERR "))
    }

    /// Leaves a key of another slot to the command, which may first find that the argument is no key.
    fn reach_keys(&mut self, command: &Command, arguments: &[Bytes]) -> Result<(), ProgramError> {
        let mut names = command.keys_in(arguments).filter(|_| !command.has(PUBSUB));
        names.try_for_each(|name| match self.workspace.reach(name) {
            Err(ProgramError::UndeclaredKey) => Ok(()),
            reached => reached,
        })
    }

    fn run(&mut self, command: Option<&Command>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
        let Some(command) = command.filter(|it| it.code.is_some() || it.has(NO_SCRIPT)) else {
            self.has_met_unknown = true;
            let is_subcommand =
                command.is_some_and(|it| !it.subcommand.is_empty() || !it.subcommands.is_empty());
            let name =
                convert::line(&arguments[..arguments.len().min(1 + usize::from(is_subcommand))].join(&b' '));
            return Err(refusal(format!(
                "Unknown Redis command called from script: Shoal has no '{name}' for scripts"
            )));
        };
        if command.has(NO_SCRIPT) {
            Err(refusal("This Redis command is not allowed from script"))
        } else if !command.takes(arguments.len()) {
            Err(refusal("Wrong number of args calling Redis command from script"))
        } else if command.may_write() && self.access == Access::Read {
            Err(refusal("Write commands are not allowed from read-only scripts."))
        } else {
            self.reach_keys(command, arguments)?;
            let result = program::run(command, self.workspace, arguments);
            self.has_met_unknown |= result.is_err() && command.has(SCRIPT_CODE);
            result
        }
    }
}

/// At least one argument, or the error that the script gets for them.
fn arguments(lua: &Lua, list: &Table, count: usize) -> mlua::Result<Result<Vec<Bytes>, ProgramError>> {
    let (mut arguments, mut bytes) = (Vec::with_capacity(count), 0);
    for at in 1..=count {
        let argument = match list.raw_get(at)? {
            Value::String(text) => Bytes::copy_from_slice(&text.as_bytes()),
            Value::Integer(number) => convert::decimal(number as f64),
            Value::Number(number) => convert::decimal(number),
            _ => break,
        };
        bytes += argument.len();
        meter::check_size(lua, bytes)?;
        arguments.push(argument);
    }
    meter::charge(lua, COMMAND_STEPS + count * VALUE_STEPS + bytes / BYTES_PER_STEP)?;
    Ok(match count {
        0 => Err(refusal("Please specify at least one argument for this redis lib call")),
        _ if arguments.len() < count => {
            Err(refusal("Lua redis lib command arguments must be strings or integers"))
        }
        _ => Ok(arguments),
    })
}
