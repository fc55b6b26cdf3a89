//! Requests that run the code of their row.

use super::{Context, Row, error::CommandError, find};
use crate::{
    Command,
    resp::{
        RespFrontend,
        plan::{Plan, answer::Answer},
        wire::request::Request,
    },
};
use bytes::Bytes;
use shoal_commands::program::{evaluate, finds_keys};
use shoal_proto::types::{Key, NamedKey, Program};
use std::{collections::BTreeSet, sync::Arc};

/// Runs the request as an atomic operation on the keys that its row names.
pub(super) fn perform(row: Row, request: &Request) -> Result<Plan, CommandError> {
    Ok(Plan::one(Command::Perform(Arc::new(program_of(row, request)?), None), Answer::performed))
}

/// Runs the request on the values that plain reads of its keys find. Only a leader finds undeclared keys.
pub(in crate::resp) fn query(row: Row, request: &Request) -> Result<Plan, CommandError> {
    let program = Arc::new(program_of(row, request)?);
    let needs_leader = finds_keys(row, &program.arguments);
    let command = if needs_leader { Command::Perform(program, None) } else { Command::Query(program) };
    Ok(Plan::standard(command))
}

/// Runs a request that has no key.
pub(super) fn keyless(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let program = Program { keys: Vec::new(), arguments: request.to_vec() };
    Answer::Output(evaluate(find(request)?, &program, None, context.frontend.backend.now())?)
        .write(&mut context.writer);
    Ok(())
}

/// The request as a program on the keys that its row names.
pub(in crate::resp) fn program_of(row: Row, request: &Request) -> Result<Program, CommandError> {
    let arguments = request.to_vec();
    let places = row.keys.places(&arguments);
    program(arguments, places)
}

/// The program whose keys are the arguments at `places`.
pub(super) fn program(
    arguments: Vec<Bytes>,
    places: impl Iterator<Item = usize>,
) -> Result<Program, CommandError> {
    let (mut seen, is_alone) = (BTreeSet::new(), places.size_hint().1 == Some(1));
    let distinct = places.map(|at| &arguments[at]).filter(|name| is_alone || seen.insert(*name));
    let keys = distinct.map(|name| Key::new(name.clone()).map(NamedKey::from)).collect::<Result<_, _>>()?;
    Ok(Program { keys, arguments })
}

/// Whether one atomic operation can take all `keys`.
pub(super) fn share_slot(frontend: &RespFrontend, keys: &[NamedKey]) -> bool {
    let slot = |named: &NamedKey| frontend.slot_of(named.key.as_bytes());
    keys.windows(2).all(|pair| slot(&pair[0]) == slot(&pair[1]))
}
