//! Commands that [`program`] runs.

use super::{error::CommandError, find};
use crate::{
    frontend::{
        Command, Reply,
        resp::{RespDoor, answer::Answer, plan::Plan, request::Request},
    },
    limits, program,
};
use shoal_proto::types::{Key, NamedKey, Program, UnixMillis};
use std::{collections::BTreeSet, sync::Arc};

/// Runs the request as an atomic operation on the keys that its row names.
pub(super) fn perform(request: &Request, _: UnixMillis) -> Result<Plan, CommandError> {
    let program = program(request, find(request)?.keys.places(request.len()))?;
    Ok(Plan::one(Command::Perform(Arc::new(program), None), Answer::performed))
}

/// Reads the first key as `GET` does, and runs the request on that value.
pub(super) fn inspect(request: &Request, now: UnixMillis) -> Result<Plan, CommandError> {
    // The pipeline counts the bytes of a program, but not those that a closure keeps.
    if request.held_bytes() > limits::RESP_SHARED_BYTES {
        return perform(request, now);
    }
    let program = program(request, 1..2)?;
    let answer = move |reply: Reply, _| Answer::Output(program::inspect(&program, reply.into_value()));
    Ok(Plan::capturing(Command::Get(Key::new(request.shared(1))?), answer))
}

/// The request as a program whose keys are the arguments at `places`.
pub(super) fn program(
    request: &Request,
    places: impl Iterator<Item = usize>,
) -> Result<Program, CommandError> {
    let mut seen = BTreeSet::new();
    let distinct = places.filter(|at| seen.insert(request.argument(*at)));
    let keys =
        distinct.map(|at| Key::new(request.shared(at)).map(NamedKey::from)).collect::<Result<_, _>>()?;
    Ok(Program { keys, arguments: request.to_vec() })
}

/// Whether one atomic operation can take all `keys`.
pub(super) fn share_slot(door: &RespDoor, keys: &[NamedKey]) -> bool {
    let slot = |named: &NamedKey| door.info.key_slot(named.key.as_bytes());
    keys.windows(2).all(|pair| slot(&pair[0]) == slot(&pair[1]))
}
