//! `FCALL` and `FUNCTION`.

use super::{Context, error::CommandError, is, script, transaction::ask};
use crate::{
    frontend::resp::{
        RespFrontend, answer::Answer, plan::Plan, request::Request, scripts::Library, writer::Writer,
    },
    operations::Glob,
};
use bytes::Bytes;
use shoal_proto::types::Program;

/// `FCALL function numkeys key... argument...`, and `FCALL_RO`
pub(super) fn call(frontend: &RespFrontend, request: &Request) -> Result<Plan, CommandError> {
    let name = request.argument(1).to_ascii_lowercase();
    let source = frontend.scripts.libraries.lock().owner(&name).map(|library| library.source.clone());
    let source = source.ok_or(CommandError::NotOffered("Function not found"))?;
    script::plan(request, [request.shared(0), source, request.shared(1)])
}

/// `FUNCTION LOAD | LIST | DELETE | FLUSH | KILL`
pub(super) fn function(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let libraries = &context.frontend.scripts.libraries;
    match (request.subcommand(), request.len()) {
        ("LOAD", 3) => load(context, script::source(request, 2)?, false),
        ("LOAD", 4) if is(request.argument(2), "REPLACE") => load(context, script::source(request, 3)?, true),
        ("LOAD", 4) => return Err(CommandError::unrecognized(request.argument(2))),
        ("LIST", _) => list(context, request)?,
        ("DELETE", 3) => {
            libraries
                .lock()
                .0
                .remove(request.argument(2))
                .ok_or(CommandError::NotOffered("Library not found"))?;
            context.writer.ok();
        }
        ("FLUSH", _) if script::is_flush(request) => {
            libraries.lock().0.clear();
            context.writer.ok();
        }
        ("FLUSH", _) => {
            return Err(CommandError::NotOffered("FUNCTION FLUSH only supports SYNC|ASYNC option"));
        }
        ("KILL", 2) => return Err(CommandError::NotBusy),
        _ => return Err(CommandError::arity(request)),
    }
    Ok(())
}

fn load(context: &mut Context<'_>, source: Bytes, may_replace: bool) {
    let check = Program { keys: Vec::new(), arguments: vec!["SHOAL.LIBRARY".into(), source.clone()] };
    ask(context, "FUNCTION", check, move |context, answer| {
        let Context { frontend, writer, .. } = context;
        let library = if let Answer::Output(output) = &answer { Library::of(&source, output) } else { None };
        let Some(library) = library else { return answer.write(writer) };
        let name = library.name.clone();
        match frontend.scripts.libraries.lock().insert(library, may_replace) {
            Ok(()) => writer.bulk(&name),
            Err(conflict) => writer.error(&conflict.to_string()),
        }
    });
}

fn list(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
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
    let (pattern, libraries) = (Glob::new(pattern), context.frontend.scripts.libraries.lock());
    let chosen: Vec<_> = libraries.0.values().filter(|library| pattern.is_match(&library.name)).collect();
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
        writer.map(function.len());
        for (field, value) in ["name", "description", "flags"].into_iter().zip(function) {
            writer.bulk(field.as_bytes());
            Answer::Output(value.clone()).write(writer);
        }
    }
    if with_code {
        writer.bulk(b"library_code");
        writer.bulk(&library.source);
    }
}
