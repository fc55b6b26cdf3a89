//! `EVAL`, `EVALSHA` and `SCRIPT`.

use super::{atomic, error::CommandError, is, number::integer};
use crate::{
    Command, Reply,
    resp::{
        RespFrontend,
        plan::{Plan, answer::Answer},
        wire::request::Request,
    },
};
use bytes::Bytes;
use shoal_commands::table::flags::READ_ONLY;
use shoal_node_base::limits;
use shoal_node_coordinator::RequestOptions;
use shoal_peer::message::{FlushScripts, KeepScript};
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
pub(super) async fn script(frontend: &RespFrontend, request: Request) -> Result<Answer, CommandError> {
    match (request.subcommand(), request.len()) {
        ("LOAD", 3) => {
            let source = source(&request, 2)?;
            let answer = check(frontend, "SHOAL.COMPILE", &source).await;
            if matches!(answer, Answer::Output(Output::Bulk(_))) {
                frontend.ask_all(KeepScript { source }).await;
            }
            Ok(answer)
        }
        ("EXISTS", 3..) => {
            frontend.fetch_scripts(request.to_vec().split_off(2)).await;
            let exists = |digest| Output::Integer(frontend.scripts.source(digest).is_some().into());
            Ok(Answer::Output(Output::Array(request.arguments().skip(2).map(exists).collect())))
        }
        ("FLUSH", _) if is_flush(&request) => {
            frontend.ask_all(FlushScripts).await;
            Ok(Answer::Ok)
        }
        ("FLUSH", _) => Err(CommandError::NotOffered("SCRIPT FLUSH only support SYNC|ASYNC option")),
        ("KILL", 2) => Err(CommandError::NotBusy),
        _ => Err(CommandError::arity(&request)),
    }
}

/// Whether at most `ASYNC` or `SYNC` follows `FLUSH`.
pub(super) fn is_flush(request: &Request) -> bool {
    request.len() <= 3 && request.arguments().skip(2).all(|mode| is(mode, "ASYNC") || is(mode, "SYNC"))
}

/// Has the program `command` compile `source`, since that may take too long for a thread that serves clients.
pub(super) async fn check(frontend: &RespFrontend, command: &'static str, source: &Bytes) -> Answer {
    let program = Arc::new(Program { keys: Vec::new(), arguments: vec![command.into(), source.clone()] });
    match frontend.backend.execute(Command::Perform(program, None), RequestOptions::default()).await {
        Ok(Reply::Performed(output)) => Answer::Output(output),
        Ok(_) => Answer::NULL,
        Err(error) => Answer::Error(error),
    }
}
