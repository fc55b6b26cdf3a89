//! A Lua state that runs one script after another. `sandbox.lua` lets none of them leave anything for the next.

use super::{
    Access, LOG_TARGET,
    bridge::Bridge,
    convert,
    header::{self, Kind},
    library,
    meter::{self, Tab},
    refusal,
};
use crate::{ProgramError, Workspace, digest, limits};
use bytes::Bytes;
use mlua::{Function, Lua, LuaOptions, StdLib, Table, Value};
use shoal_proto::types::Output;
use std::{cell::Cell, collections::BTreeMap, rc::Rc};

thread_local! {
    /// Making a state costs as much as many runs of a small script, and a state cannot move between threads.
    static IDLE: Cell<Option<Interpreter>> = const { Cell::new(None) };
}

/// Once the memory in use has doubled, the collector finishes its cycle at once. In small steps it would lag behind a script that
/// joins long strings.
const COLLECTOR_PAUSE: i32 = 200;
const COLLECTOR_SPEED: i32 = 10_000_000;

pub(super) struct Interpreter {
    globals: Table,
    run: Function,
    load: Function,
    /// Each source's code and digest.
    compiled: BTreeMap<(Kind, Bytes), (Function, Rc<str>)>,
    /// The memory in use after the last collection.
    live_bytes: usize,
    /// Separates the random numbers of scripts that share a ballot, unless they have seeds of their own.
    runs: usize,
    lua: Lua,
}

/// One run of a script or a function.
pub(super) struct Call<'a> {
    pub(super) kind: Kind,
    /// The digest of the script, or the name of the function.
    pub(super) name: &'a str,
    pub(super) function: Function,
    pub(super) keys: &'a [Bytes],
    pub(super) arguments: &'a [Bytes],
    pub(super) access: Access,
}

/// The arguments of a command, their number, whether the script has chosen RESP3, and whether it only asks if it may run them.
type Request = (Table, usize, bool, bool);

/// Whether the script returned, its result or error, the line of the error, and whether it chose RESP3.
type Ending = (bool, Value, Option<usize>, bool);

impl Interpreter {
    /// Does `work` within the limits of one script.
    pub(super) fn with(
        workspace: &mut Workspace<'_>,
        work: impl FnOnce(&mut Self, &mut Workspace<'_>) -> Result<Output, ProgramError>,
    ) -> Result<Output, ProgramError> {
        meter::check_steps(workspace.script_steps)?;
        let mut interpreter = IDLE.take().map_or_else(Self::new, Ok)?;
        meter::start(&interpreter.lua, workspace)?;
        interpreter.runs += 1;
        let salt = if workspace.search().is_some() { 0 } else { interpreter.runs };
        library::seed(&interpreter.lua, workspace.draw(usize::MAX) ^ salt);
        let result = work(&mut interpreter, workspace);
        let meter = meter::finish(&interpreter.lua);
        (workspace.script_steps, workspace.spared_steps) = (meter.steps, meter.spared);
        if meter.is_long {
            tracing::debug!(target: LOG_TARGET, steps = meter.steps, "a long script ends");
            workspace.end_round();
        }
        IDLE.set(interpreter.tidied());
        meter.stopped.map_or(result, Err)
    }

    fn new() -> mlua::Result<Self> {
        let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::default())?;
        lua.gc_inc(COLLECTOR_PAUSE, COLLECTOR_SPEED, 0);
        lua.gc_stop();
        // mlua keeps handles on a stack, and ends the process if that cannot grow. So it grows before there is a limit.
        drop((0..limits::SCRIPT_HANDLES).map(|_| lua.create_string("")).collect::<mlua::Result<Vec<_>>>()?);
        let sandbox = lua.load(include_str!("sandbox.lua")).set_name("@sandbox");
        let (globals, run, load) = sandbox.call(library::natives(&lua)?)?;
        Ok(Self {
            globals,
            run,
            load,
            compiled: BTreeMap::new(),
            live_bytes: lua.used_memory(),
            runs: 0,
            lua,
        })
    }

    /// Ready for the next script, unless it holds too much.
    fn tidied(mut self) -> Option<Self> {
        if self.lua.used_memory() > limits::SCRIPT_IDLE_BYTES
            || self.compiled.len() >= limits::SCRIPTS_COMPILED
        {
            return None;
        }
        if self.lua.used_memory() > 2 * self.live_bytes {
            self.lua.expire_registry_values();
            self.lua.gc_collect().ok()?;
            self.lua.gc_stop();
            self.live_bytes = self.lua.used_memory();
        }
        Some(self)
    }

    /// The code of `source`, and its digest.
    pub(super) fn compile(
        &mut self,
        source: &Bytes,
        kind: Kind,
    ) -> Result<(Function, Rc<str>), ProgramError> {
        if let Some(compiled) = self.compiled.get(&(kind, source.clone())) {
            // A script has the same steps left on every node.
            meter::spare(&self.lua, source.len());
            return Ok(compiled.clone());
        }
        meter::charge(&self.lua, source.len())?;
        let ((_, code), before) = (header::split(source), self.lua.used_memory());
        let function =
            library::compile(&self.lua, code, kind.file(), self.globals.clone()).map_err(|why| {
                let what = if kind == Kind::Script { "script (new function)" } else { "function" };
                refusal(format!("Error compiling {what}: {why}"))
            })?;
        meter::overlook_growth(&self.lua, before);
        let place = self.compiled.entry((kind, Bytes::copy_from_slice(source)));
        Ok(place.or_insert((function, digest(source).into())).clone())
    }

    /// Runs a library, and returns its functions: in order, and under `by_name` by their names in lower case.
    pub(super) fn load(&mut self, source: &Bytes) -> Result<Table, ProgramError> {
        let (code, _) = self.compile(source, Kind::Library)?;
        match self.load.call::<Ending>(code)? {
            (true, Value::Table(functions), ..) => Ok(functions),
            (_, error, line, _) => {
                let why = self.error_text(error, Kind::Library, line)?;
                Err(refusal(format!("Error registering functions: {why}")))
            }
        }
    }

    /// The name, description and flags of each function that [`Self::load`] has returned.
    pub(super) fn list(&self, functions: &Table) -> Result<Output, ProgramError> {
        let list = convert::to_output(&self.lua, &Value::Table(functions.clone()), false)?;
        if list.bytes() > limits::SCRIPT_BYTES {
            return Err(refusal("The names and descriptions of a library's functions take at most 64 KiB"));
        }
        Ok(list)
    }

    /// A script that raises an error keeps its changes, as in Redis, unless a missing command or key may be the cause.
    pub(super) fn run(&self, workspace: &mut Workspace<'_>, call: Call<'_>) -> Result<Output, ProgramError> {
        let Call { kind, name, function, keys, arguments, access } = call;
        let mut bridge = Bridge { workspace, access, has_met_unknown: false };
        let (has_returned, value, line, is_resp3): Ending = self.lua.scope(|scope| {
            let command = |lua: &Lua, (list, count, is_resp3, only_checks): Request| {
                meter::self_limited(lua, || {
                    let output = if only_checks {
                        bridge.check(lua, &list, count)
                    } else {
                        bridge.call(lua, &list, count, is_resp3)
                    }?;
                    let reply = convert::to_lua(&mut Tab::new(lua), &output, is_resp3)?;
                    Ok((reply, matches!(output, Output::Error(_))))
                })
            };
            let (command, keys, arguments) = meter::self_limited(&self.lua, || {
                Ok((scope.create_function_mut(command)?, self.strings(keys)?, self.strings(arguments)?))
            })?;
            self.run.call((command, function, keys, arguments, kind == Kind::Script))
        })?;
        meter::charge(&self.lua, 0)?;
        if has_returned {
            return Ok(match convert::to_output(&self.lua, &value, is_resp3)? {
                // A coordinator runs a script again after these errors, which say that it has changed nothing.
                Output::Error(why) if why == crate::OUT_OF_TIME || why == crate::REBUILDING => {
                    Output::Error(format!("{why} script: {name}"))
                }
                output => output,
            });
        }
        let why = self.error_text(value, kind, line)?;
        let text = format!("{why} script: {name}, on @{}.", library::place(kind.file(), line));
        if bridge.has_met_unknown { Err(ProgramError::Script(text)) } else { Ok(Output::Error(text)) }
    }

    fn strings(&self, strings: &[Bytes]) -> mlua::Result<Table> {
        let table = self.lua.create_table_with_capacity(strings.len(), 0)?;
        for string in strings {
            table.raw_push(self.lua.create_string(string)?)?;
            meter::charge(&self.lua, meter::VALUE_STEPS)?;
        }
        Ok(table)
    }

    fn error_text(&self, error: Value, kind: Kind, line: Option<usize>) -> mlua::Result<String> {
        let (code, text) = match library::caught(&self.lua, error, || library::place(kind.file(), line))? {
            Value::Table(table) => ("", table.raw_get("err")?),
            other => ("ERR ", other),
        };
        Ok(match self.lua.coerce_string(text)? {
            Some(text) => format!("{code}{}", convert::line(&text.as_bytes())),
            None => "ERR unknown error".into(),
        })
    }
}
