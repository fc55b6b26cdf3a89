//! `EVAL`, `EVALSHA` and `SCRIPT`.

use super::{Context, atomic, error::CommandError, is, number::integer, transaction::ask};
use crate::{
    frontend::{
        Command,
        resp::{RespFrontend, answer::Answer, plan::Plan, request::Request},
    },
    limits,
};
use bytes::Bytes;
use shoal_commands::table::flags::READ_ONLY;
use shoal_proto::types::{Output, Program};
use std::{ops::Range, sync::Arc};

/// `EVAL script numkeys key... argument...`, and `EVAL_RO`
pub(super) fn eval(frontend: &RespFrontend, request: &Request) -> Result<Plan, CommandError> {
    let source = source(request, 1)?;
    frontend.scripts.evaluated.insert(&source);
    plan(request, [request.shared(0), source])
}

/// `EVALSHA sha1 numkeys key... argument...`, and `EVALSHA_RO`
pub(super) fn eval_sha(frontend: &RespFrontend, request: &Request) -> Result<Plan, CommandError> {
    key_places(request)?;
    let source = frontend.scripts.source(request.argument(1)).ok_or(CommandError::NoScript)?;
    let name = if request.has(READ_ONLY) { "EVAL_RO" } else { "EVAL" };
    plan(request, [name.into(), source])
}

/// Runs the request with `head` in place of what precedes `numkeys`.
pub(super) fn plan(request: &Request, head: impl IntoIterator<Item = Bytes>) -> Result<Plan, CommandError> {
    let mut program = atomic::program(request.to_vec(), key_places(request)?)?;
    program.arguments.splice(..2, head);
    Ok(Plan::one(Command::Perform(Arc::new(program), None), Answer::performed))
}

/// Which arguments are keys.
fn key_places(request: &Request) -> Result<Range<usize>, CommandError> {
    match usize::try_from(integer(request.argument(2))?) {
        Ok(count) if count <= request.len() - 3 => Ok(3..3 + count),
        Ok(_) => Err(CommandError::NotOffered("Number of keys can't be greater than number of args")),
        Err(_) => Err(CommandError::NotOffered("Number of keys can't be negative")),
    }
}

/// The argument at `place`, if it is short enough for a script or a library.
pub(super) fn source(request: &Request, place: usize) -> Result<Bytes, CommandError> {
    let source = Some(request.shared(place)).filter(|source| source.len() <= limits::SCRIPT_BYTES);
    source.ok_or(CommandError::NotOffered("a script or a library takes at most 64 KiB"))
}

/// `SCRIPT LOAD | EXISTS | FLUSH | KILL`
pub(super) fn script(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let Context { frontend, writer, .. } = context;
    match (request.subcommand(), request.len()) {
        ("LOAD", 3) => load(context, source(request, 2)?),
        ("EXISTS", 3..) => {
            writer.array(request.len() - 2);
            for digest in request.arguments().skip(2) {
                writer.integer(frontend.scripts.source(digest).is_some().into());
            }
        }
        ("FLUSH", _) if is_flush(request) => {
            frontend.scripts.loaded.clear();
            frontend.scripts.evaluated.clear();
            writer.ok();
        }
        ("FLUSH", _) => {
            return Err(CommandError::NotOffered("SCRIPT FLUSH only support SYNC|ASYNC option"));
        }
        ("KILL", 2) => return Err(CommandError::NotBusy),
        _ => return Err(CommandError::arity(request)),
    }
    Ok(())
}

/// Whether at most `ASYNC` or `SYNC` follows `FLUSH`.
pub(super) fn is_flush(request: &Request) -> bool {
    request.len() <= 3 && request.arguments().skip(2).all(|mode| is(mode, "ASYNC") || is(mode, "SYNC"))
}

/// A program compiles the script, since that may take too long for a thread that serves clients.
fn load(context: &mut Context<'_>, source: Bytes) {
    let check = Program { keys: Vec::new(), arguments: vec!["SHOAL.COMPILE".into(), source.clone()] };
    ask(context, "SCRIPT", check, move |context, answer| {
        if matches!(answer, Answer::Output(Output::Bulk(_))) {
            context.frontend.scripts.loaded.insert(&source);
        }
        answer.write(&mut context.writer);
    });
}
