//! `FCALL` and `FUNCTION`.
//!
//! A node accepts once more what another has changed, because cluster clients send it to all.

use super::{Context, error::CommandError, is, script};
use crate::resp::{
    RespFrontend,
    plan::{Plan, answer::Answer},
    scripts::libraries::{Conflict, Library},
    wire::{request::Request, writer::Writer},
};
use bytes::Bytes;
use shoal_node_coordinator::operations::Glob;
use shoal_proto::types::Output;

/// `FCALL function numkeys key... argument...`, and `FCALL_RO`
pub(super) fn call(frontend: &RespFrontend, request: &Request) -> Result<Plan, CommandError> {
    let name = request.argument(1).to_ascii_lowercase();
    let source = frontend.libraries.lock().owner(&name).map(|library| library.source.clone());
    let source = source.ok_or(CommandError::NotOffered("Function not found"))?;
    script::plan(request, [request.shared(0), source, request.shared(1)])
}

/// `FUNCTION LOAD | DELETE | FLUSH | KILL`
pub(super) async fn function(frontend: &RespFrontend, request: Request) -> Result<Answer, CommandError> {
    let done = |changed: Result<(), _>| changed.map_or_else(Answer::Error, |()| Answer::Ok);
    Ok(match (request.subcommand(), request.len()) {
        ("LOAD", 3) => load(frontend, script::source(&request, 2)?, false).await,
        ("LOAD", 4) if is(request.argument(2), "REPLACE") => {
            load(frontend, script::source(&request, 3)?, true).await
        }
        ("LOAD", 4) => return Err(CommandError::unrecognized(request.argument(2))),
        ("DELETE", 3) => {
            let checked = frontend.libraries.lock().check_delete(request.argument(2));
            match checked {
                Ok(()) => done(frontend.change_library(Some(request.shared(2)), None).await),
                Err(conflict) => refusal(&conflict),
            }
        }
        ("FLUSH", _) if script::is_flush(&request) => done(frontend.change_library(None, None).await),
        ("FLUSH", _) => {
            return Err(CommandError::NotOffered("FUNCTION FLUSH only supports SYNC|ASYNC option"));
        }
        ("KILL", 2) => return Err(CommandError::NotBusy),
        _ => return Err(CommandError::arity(&request)),
    })
}

async fn load(frontend: &RespFrontend, source: Bytes, may_replace: bool) -> Answer {
    let answer = script::check(frontend, "SHOAL.LIBRARY", &source).await;
    let library = if let Answer::Output(output) = &answer { Library::of(&source, output) } else { None };
    let Some(library) = library else { return answer };
    if let Err(conflict) = frontend.libraries.lock().check_load(&library, may_replace) {
        return refusal(&conflict);
    }
    let name = library.name.clone();
    let changed = frontend.change_library(Some(name.clone()), Some(library)).await;
    changed.map_or_else(Answer::Error, |()| Answer::Output(Output::Bulk(name)))
}

fn refusal(conflict: &Conflict) -> Answer {
    Answer::Output(Output::Error(conflict.to_string()))
}

/// `FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE]`
pub(super) fn list(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let (mut pattern, mut with_code, mut options) = (&b"*"[..], false, request.arguments().skip(2));
    while let Some(option) = options.next() {
        if is(option, "LIBRARYNAME") {
            pattern =
                options.next().ok_or(CommandError::NotOffered("library name argument was not given"))?;
        } else if is(option, "WITHCODE") {
            with_code = true;
        } else {
            return Err(CommandError::unrecognized(option));
        }
    }
    let (pattern, libraries) = (Glob::new(pattern), context.frontend.libraries.lock());
    let chosen: Vec<_> =
        libraries.by_name.values().filter(|library| pattern.is_match(&library.name)).collect();
    context.writer.array(chosen.len());
    chosen.iter().for_each(|library| describe(library, with_code, &mut context.writer));
    Ok(())
}

fn describe(library: &Library, with_code: bool, writer: &mut Writer<'_>) {
    writer.map(3 + usize::from(with_code));
    for text in [&b"library_name"[..], &library.name, b"engine", b"LUA", b"functions"] {
        writer.bulk(text);
    }
    writer.array(library.functions.len());
    for function in library.functions.values() {
        writer.map(3);
        for (field, value) in ["name", "description", "flags"].into_iter().zip(function.fields()) {
            writer.bulk(field.as_bytes());
            Answer::Output(value).write(writer);
        }
    }
    if with_code {
        writer.bulk(b"library_code");
        writer.bulk(&library.source);
    }
}
