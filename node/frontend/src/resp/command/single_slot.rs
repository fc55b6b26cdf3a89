//! Has the leader of a single-slot database run every command on its keys, so that each is atomic and all have one order.

use super::{
    Row, atomic,
    error::CommandError,
    slots::{is_cluster_client, is_strict},
};
use crate::{
    Command,
    resp::{
        RespFrontend,
        plan::{Commands, Plan, answer::Answer},
        session::Session,
        wire::request::Request,
    },
};
use shoal_commands::table::flags::LISTS;
use shoal_node_base::{limits, metrics::Operation, mutant};
use shoal_node_coordinator::RequestOptions;
use shoal_proto::types::{Consistency, Key, Program};
use smallvec::SmallVec;
use std::sync::Arc;

/// Makes an atomic operation of `plan`, whose keys are still those that the client names. Returns whether it has replaced it.
pub(super) fn lead(
    frontend: &RespFrontend,
    session: &Session,
    (row, request): (Row, &Request),
    options: &mut RequestOptions,
    plan: &mut Plan,
) -> Result<bool, CommandError> {
    if let Commands::One(Command::Perform(program, _)) = &mut plan.commands {
        if program.keys.is_empty() {
            anchor(Arc::make_mut(program))?;
        }
        return Ok(false);
    }
    if !row.runs_in_programs() || session.with_outcome {
        return Ok(false);
    }
    // A leader that has evicted values hands a listing back, so the news saves a round.
    let names_keys = plan.lists_keys();
    if (row.has(LISTS) && is_strict(frontend, session))
        || (names_keys && frontend.coordination().cluster_evicts())
    {
        return Ok(false);
    }
    let operations = operations(session, plan)?;
    let is_at_one = is_at_one(frontend, session, options, &operations);
    if !is_at_one && !wants_order(frontend, session, row, options, (plan, &operations)) {
        return Ok(false);
    }
    let arguments = request.to_vec();
    let places = row.keys.places(&arguments);
    let mut program = atomic::program(arguments, places)?;
    if program.keys.is_empty() {
        anchor(&mut program)?;
    }
    let key_bytes: usize =
        program.keys.iter().map(|it| it.name.len() + session.keyspace.prefix().len()).sum();
    // A larger command takes its keys one by one.
    let fits = program.keys.len() <= limits::ROUND_KEYS
        && key_bytes <= limits::ROUND_KEY_BYTES
        && program.bytes() <= limits::ATOMIC_BYTES - limits::ROUND_KEY_BYTES / 4;
    if fits {
        if !is_at_one {
            *options = options.editing_at_one(false);
        }

        let led = Plan::one(Command::Perform(Arc::new(program), None), Answer::performed);
        let plain = std::mem::replace(plan, led);
        // One string always fits an operation.
        if names_keys || matches!(plain.commands, Commands::Many(_) | Commands::One(Command::Query(_))) {
            plan.terms.plain = Some(Box::new(plain));
        }
    }
    Ok(fits)
}

/// A program finds its leader by its first key. Any will do.
fn anchor(program: &mut Program) -> Result<(), CommandError> {
    program.keys.push(Key::new("")?.into());
    Ok(())
}

/// What `plan` does to each of its keys.
fn operations(session: &Session, plan: &Plan) -> Result<SmallVec<[(Operation, Key); 1]>, CommandError> {
    let named =
        plan.commands().iter().flat_map(|it| it.keys().filter_map(|name| Some((it.operation()?, name))));
    let most = if mutant::active("level_of_first_key") { 1 } else { usize::MAX };
    named.take(most).map(|(operation, name)| Ok((operation, session.keyspace.key(name)?))).collect()
}

/// Whether the leader may run these `operations` in place, as a primary of Redis would.
fn is_at_one(
    frontend: &RespFrontend,
    session: &Session,
    options: &RequestOptions,
    operations: &[(Operation, Key)],
) -> bool {
    let is_strict_user = session
        .identity
        .as_ref()
        .and_then(|it| it.levels())
        .is_some_and(|it| it.read.max(it.write).max(it.delete) > Some(Consistency::One));
    !is_strict_user && frontend.coordination().are_at_one(operations, options)
}

/// A request keeps its plain path if it names another level than `LINEARIZABLE`, if none of its keys needs a quorum, or if one
/// needs more.
fn wants_order(
    frontend: &RespFrontend,
    session: &Session,
    row: Row,
    options: &RequestOptions,
    (plan, operations): (&Plan, &[(Operation, Key)]),
) -> bool {
    if let Some(level) = options.consistency {
        return level == Consistency::Linearizable;
    }
    if row.has(LISTS) {
        let counts_own_slots = matches!(plan.commands, Commands::One(Command::CountSlots(_)));
        return !is_cluster_client(frontend, session) && !counts_own_slots;
    }
    let levels =
        operations.iter().map(|(operation, key)| frontend.coordination().level_of(*operation, key, options));
    let mut above_one = levels.filter(|level| *level != Some(Consistency::One)).peekable();
    above_one.peek().is_some()
        && above_one.all(|it| matches!(it, Some(Consistency::Quorum | Consistency::Linearizable)))
}
