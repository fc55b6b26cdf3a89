//! Commands that [`program`](crate::program) runs.

use super::{error::CommandError, find};
use crate::frontend::{
    Command,
    resp::{RespFrontend, answer::Answer, plan::Plan, request::Request},
};
use bytes::Bytes;
use shoal_proto::types::{Key, NamedKey, Program, UnixMillis};
use std::{collections::BTreeSet, sync::Arc};

/// Runs the request as an atomic operation on the keys that its row names.
pub(super) fn perform(request: &Request, _: UnixMillis) -> Result<Plan, CommandError> {
    Ok(Plan::one(Command::Perform(of_request(request)?, None), Answer::performed))
}

/// Runs the request on the values that plain reads of its keys find.
pub(super) fn query(request: &Request, _: UnixMillis) -> Result<Plan, CommandError> {
    Ok(Plan::one(Command::Query(of_request(request)?), Answer::performed))
}

fn of_request(request: &Request) -> Result<Arc<Program>, CommandError> {
    let arguments = request.to_vec();
    let places = find(request)?.keys.places(&arguments);
    program(arguments, places).map(Arc::new)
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
    let slot = |named: &NamedKey| frontend.info.key_slot(named.key.as_bytes());
    keys.windows(2).all(|pair| slot(&pair[0]) == slot(&pair[1]))
}
