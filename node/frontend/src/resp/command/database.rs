//! Commands about numbered databases.

use super::{Context, error::CommandError, is, number::integer};
use crate::{
    Command,
    resp::{
        RespFrontend,
        plan::{Plan, answer::Answer},
        session::Session,
        wire::request::Request,
    },
};
use bytes::Bytes;
use shoal_proto::types::{Database, Key, Program};
use std::sync::Arc;

/// `SELECT index`
pub(super) fn select(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    switch(context.frontend, context.session, request)?;
    context.writer.ok();
    Ok(())
}

/// The effect of `SELECT` on the session.
pub(super) fn switch(
    frontend: &RespFrontend,
    session: &mut Session,
    request: &Request,
) -> Result<(), CommandError> {
    session.select(
        numbered(integer(request.argument(1))?)?,
        frontend.backend.databases(),
        &*frontend.backend,
    );
    Ok(())
}

/// `SWAPDB index1 index2`
pub(super) fn swap(request: &Request) -> Result<Plan, CommandError> {
    let index = |at, invalid| integer(request.argument(at)).map_err(|_| CommandError::NotOffered(invalid));
    let (a, b) = (index(1, "invalid first DB index")?, index(2, "invalid second DB index")?);
    Ok(Plan::one(Command::SwapDatabases(numbered(a)?, numbered(b)?), Answer::ok))
}

/// `MOVE key db`
pub(super) fn move_key(
    frontend: &RespFrontend,
    session: &Session,
    request: &Request,
) -> Result<Plan, CommandError> {
    let (name, to) = (request.argument(1), numbered(integer(request.argument(2))?)?);
    transfer(frontend, "SHOAL.MOVE", [(session.database, name), (to, name)], None)
}

/// `COPY source destination [DB index] [REPLACE]`
pub(super) fn copy(
    frontend: &RespFrontend,
    session: &Session,
    request: &Request,
) -> Result<Plan, CommandError> {
    let (mut options, mut to, mut replace) = (request.arguments().skip(3), session.database, None);
    while let Some(option) = options.next() {
        if is(option, "REPLACE") {
            replace = Some("REPLACE".into());
        } else {
            to =
                numbered(integer(options.next().filter(|_| is(option, "DB")).ok_or(CommandError::Syntax)?)?)?;
        }
    }
    transfer(frontend, "COPY", [(session.database, request.argument(1)), (to, request.argument(2))], replace)
}

/// Runs `command source destination [option]`. The program calls both keys as owners do, because their names may be equal.
fn transfer(
    frontend: &RespFrontend,
    command: &'static str,
    keys: [(Database, &[u8]); 2],
    option: Option<Bytes>,
) -> Result<Plan, CommandError> {
    let databases = frontend.backend.databases();
    let [from, to] = keys.map(|(database, name)| databases.keyspace(database).key(name));
    let (from, to): (Key, Key) = (from?, to?);
    let mut program = Program::on(from, command, [to.to_bytes()].into_iter().chain(option));
    program.keys.push(to.into());
    Ok(Plan::one(Command::Perform(Arc::new(program), None), Answer::performed))
}

fn numbered(index: i64) -> Result<Database, CommandError> {
    Database::new(index).ok_or(CommandError::Database)
}
