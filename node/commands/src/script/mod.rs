//! Scripts and functions in Lua 5.1, as Redis runs them. A program carries its source, so a leader needs no cache of scripts.
//!
//! ```text
//! source -> header -> interpreter (sandbox.lua, library, meter) -> convert -> output
//!                          `-> redis.call -> bridge -> the table of commands
//! ```
//!
//! The limits admit what Redis runs in 50 ms; `benches/scripts.py` tries 48 such scripts. A script that needs more than a fifth
//! of its time is stopped and runs once more with all of it, and so does its whole transaction. That second run may fail while
//! other clients edit keys of its vnode. A script delays only atomic operations on its vnode, and a node runs four at once.
//!
//! The scripts of an atomic transaction share their steps. A command also takes a step per 64 bytes that it copies or scans. Time
//! is checked every 100 instructions, which take long if they compare megabytes.

mod bridge;
mod convert;
mod header;
mod interpreter;
mod library;
mod meter;
#[cfg(test)]
mod tests;

use crate::{ProgramError, Workspace, demand::Exemption, number::integer, table::prelude::*};
use bytes::Bytes;
use header::{Header, Kind};
use interpreter::{Call, Interpreter};
use mlua::Table;
use shoal_proto::types::Output;

/// Operators read `redis.log` with the filter `shoal_node=debug`.
const LOG_TARGET: &str = "shoal_node::program::script";

const BY_SOURCE: &str = "script numkeys [key [key ...]] [arg [arg ...]]";
const BY_DIGEST: &str = "sha1 numkeys [key [key ...]] [arg [arg ...]]";
const BY_NAME: &str = "function numkeys [key [key ...]] [arg [arg ...]]";

/// The frontend puts the source into the program, so `EVALSHA` reaches a leader as `EVAL`.
pub(crate) const COMMANDS: &[Command] = &[
    script("EVAL", Handler::Eval, Access::Write)
        .doc(BY_SOURCE, "Runs a Lua script on keys of one slot")
        .code(|w, a| eval(w, a, Access::Write)),
    script("EVAL_RO", Handler::Eval, Access::Read)
        .doc(BY_SOURCE, "Runs a Lua script that only reads")
        .code(|w, a| eval(w, a, Access::Read)),
    script("EVALSHA", Handler::EvalSha, Access::Write).doc(BY_DIGEST, "Runs a script by its SHA-1"),
    script("EVALSHA_RO", Handler::EvalSha, Access::Read)
        .doc(BY_DIGEST, "Runs a script that only reads, by its SHA-1"),
    script("FCALL", Handler::FCall, Access::Write)
        .doc(BY_NAME, "Runs a function by its name")
        .code(|w, a| fcall(w, a, Access::Write)),
    script("FCALL_RO", Handler::FCall, Access::Read)
        .doc(BY_NAME, "Runs a function that only reads")
        .code(|w, a| fcall(w, a, Access::Read)),
    Command::internal("SHOAL.COMPILE", 2, Event::NONE, compile).flags(COMPUTES),
    Command::internal("SHOAL.LIBRARY", 2, Event::NONE, describe_library).flags(COMPUTES),
];

/// Whether a script may call commands that write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Access {
    Read,
    Write,
}

const fn script(name: &'static str, handler: Handler, access: Access) -> Command {
    let row = Command::node(name, -3, handler)
        .on(COUNTED_BY_SECOND)
        .flags(SCRIPTING | NO_SCRIPT | STALE | SKIP_MONITOR | NO_MANDATORY_KEYS | COMPUTES);
    match access {
        Access::Read => row.uses(KeyUse::Read).flags(READ_ONLY),
        Access::Write => row.flags(MAY_WRITE),
    }
}

/// `EVAL source numkeys key... argument...`
fn eval(workspace: &mut Workspace<'_>, arguments: &[Bytes], access: Access) -> Result<Output, ProgramError> {
    let source = &arguments[1];
    let (access, exemption) = match Header::of(source, Kind::Script)? {
        Some(header) => (narrowed(access, header.no_writes)?, Exemption::by_flag(header.allows_oom)),
        None => (access, Exemption::AfterWrite),
    };
    workspace.demand.begin_script(exemption);
    let (keys, arguments) = split_keys(&arguments[2..])?;
    Interpreter::with(workspace, |interpreter, workspace| {
        let (function, name) = interpreter.compile(source, Kind::Script)?;
        interpreter
            .run(workspace, Call { kind: Kind::Script, name: &name, function, keys, arguments, access })
    })
}

/// `FCALL source function numkeys key... argument...`. The library loads anew for each call, so its variables keep nothing.
fn fcall(workspace: &mut Workspace<'_>, arguments: &[Bytes], access: Access) -> Result<Output, ProgramError> {
    let (source, name) = (&arguments[1], &String::from_utf8_lossy(&arguments[2]));
    let (keys, arguments) = split_keys(&arguments[3..])?;
    Interpreter::with(workspace, |interpreter, workspace| {
        let found: Option<Table> =
            interpreter.load(source)?.raw_get::<Table>("by_name")?.raw_get(name.to_ascii_lowercase())?;
        let found = found.ok_or_else(|| refusal("Function not found"))?;
        let (function, access) = (found.raw_get("callback")?, narrowed(access, found.raw_get("no_writes")?)?);
        let flags: Vec<String> = found.raw_get(3)?;
        workspace.demand.begin_script(Exemption::by_flag(flags.iter().any(|flag| flag == header::ALLOW_OOM)));
        interpreter.run(workspace, Call { kind: Kind::Library, name, function, keys, arguments, access })
    })
}

/// `SHOAL.COMPILE source` checks a script, and answers its digest.
fn compile(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    Header::of(&arguments[1], Kind::Script)?;
    Interpreter::with(workspace, |interpreter, _| {
        let (_, digest) = interpreter.compile(&arguments[1], Kind::Script)?;
        Ok(Output::Bulk(digest.to_string().into()))
    })
}

/// `SHOAL.LIBRARY source` checks a library, and answers `[name, [[function, description, [flag...]]...]]`.
fn describe_library(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let header =
        Header::of(&arguments[1], Kind::Library)?.ok_or_else(|| refusal("Missing library metadata"))?;
    let name = header.name.ok_or_else(|| refusal("Library name was not given"))?;
    Interpreter::with(workspace, |interpreter, _| {
        let functions = interpreter.load(&arguments[1])?;
        if functions.raw_len() == 0 {
            return Err(refusal("No functions registered"));
        }
        Ok(Output::Array(vec![Output::Bulk(name.into()), interpreter.list(&functions)?]))
    })
}

/// The access of a script that declares flags.
fn narrowed(access: Access, no_writes: bool) -> Result<Access, ProgramError> {
    match access {
        _ if no_writes => Ok(Access::Read),
        Access::Read => Err(refusal("Can not execute a script with write flag using *_ro command.")),
        access => Ok(access),
    }
}

/// The keys and the other arguments of `numkeys key... argument...`.
fn split_keys(arguments: &[Bytes]) -> Result<(&[Bytes], &[Bytes]), ProgramError> {
    let (count, rest) = arguments.split_first().ok_or(ProgramError::Syntax)?;
    let count = usize::try_from(integer(count)?).ok();
    count.and_then(|count| rest.split_at_checked(count)).ok_or(ProgramError::NotInteger)
}

fn refusal(why: impl std::fmt::Display) -> ProgramError {
    ProgramError::Script(convert::line(format!("ERR {why}").as_bytes()))
}

impl From<mlua::Error> for ProgramError {
    fn from(error: mlua::Error) -> Self {
        match library::message(&error) {
            message if message == meter::NO_MEMORY => meter::out_of_memory(),
            message => refusal(message),
        }
    }
}
