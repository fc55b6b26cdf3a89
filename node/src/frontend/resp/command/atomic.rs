//! Requests that run the code of their row.

use super::{Context, Row, error::CommandError, find};
use crate::{
    coordinator::GetReply,
    frontend::{
        Command, Reply,
        resp::{
            RespFrontend,
            plan::{Plan, answer::Answer},
            wire::request::Request,
        },
    },
};
use bytes::Bytes;
use shoal_commands::{
    Item,
    program::{evaluate, finds_keys},
};
use shoal_proto::types::{Key, NamedKey, Output, Program};
use std::{collections::BTreeSet, sync::Arc};

/// Runs the request as an atomic operation on the keys that its row names.
pub(super) fn perform(row: Row, request: &Request) -> Result<Plan, CommandError> {
    Ok(Plan::one(Command::Perform(Arc::new(of_request(row, request)?), None), Answer::performed))
}

/// Runs the request on the values that plain reads of its keys find. Only a leader finds undeclared keys.
pub(super) fn query(row: Row, request: &Request) -> Result<Plan, CommandError> {
    let program = Arc::new(of_request(row, request)?);
    let needs_leader = finds_keys(row, &program.arguments);
    let command = if needs_leader { Command::Perform(program, None) } else { Command::Query(program) };
    Ok(Plan::standard(command))
}

/// Runs the request on the value and the expiry that a plain read of its key finds: for a backend that is no dispatcher, whose
/// queries need not see an expiry.
pub(super) fn read(row: Row, request: &Request) -> Result<Plan, CommandError> {
    let program = of_request(row, request)?;
    let key = program.keys.first().ok_or(CommandError::Arity(row.name))?.key.clone();
    Ok(Plan::capturing(Command::Get(key), move |reply, context| {
        let item = match reply {
            Reply::Value(GetReply { value: Some(value), outcome }) => {
                Some(Item { value, expires_at: outcome.expires_at })
            }
            _ => None,
        };
        Answer::Output(evaluate(row, &program, item, context.now).unwrap_or_else(Output::from))
    }))
}

/// Runs a request that has no key.
pub(super) fn keyless(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let program = Program { keys: Vec::new(), arguments: request.to_vec() };
    Answer::Output(evaluate(find(request)?, &program, None, context.frontend.backend.now())?)
        .write(&mut context.writer);
    Ok(())
}

fn of_request(row: Row, request: &Request) -> Result<Program, CommandError> {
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
