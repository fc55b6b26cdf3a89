//! Makes a command wait that would otherwise try once.

use super::{Prepared, Row, atomic::share_slot, error::CommandError};
use crate::resp::{
    RespFrontend,
    blocking::{Blocking, Kind},
    plan::{Plan, Terms},
    session::Session,
    transaction::Phase,
};
use bytes::Bytes;
use shoal_commands::{
    blocking::{self, Form},
    program::evaluate,
    table::flags::BLOCKING,
};
use shoal_node_base::limits;
use shoal_proto::types::{Program, UnixMillis};
use std::sync::Arc;

/// `None` unless `program`, which is that of `plan`, is a blocking command outside a transaction.
pub(super) fn prepare(
    frontend: &RespFrontend,
    session: &Session,
    row: Row,
    plan: &Plan,
    program: &Arc<Program>,
) -> Result<Option<Prepared>, CommandError> {
    let Some((form, wanted)) =
        blocking::describe(row, BLOCKING).filter(|_| session.transaction == Phase::None)
    else {
        return Ok(None);
    };
    check_keys(program.keys.len())?;
    let shares_slot = share_slot(frontend, &program.keys);
    let (each, whole) = match (program.keys.len() > 1).then(|| form.split(program)).flatten() {
        Some(each) => (each.into_iter().map(Arc::new).collect(), shares_slot.then(|| program.clone())),
        None if shares_slot => (vec![program.clone()], None),
        None => return Err(CommandError::CrossSlot),
    };
    // The first attempt may have to wait long, so the arguments are checked now.
    evaluate(row, program, None, UnixMillis::default())?;
    Ok(Some(Prepared::Blocking(Box::new(Blocking {
        sources: form.sources(program).map(|named| Bytes::copy_from_slice(&named.name)).collect(),
        each,
        whole,
        keyspace: session.keyspace,
        demand: (session.database, wanted),
        kind: if form == Form::Move { Kind::Move } else { Kind::Pop },
        timeout: form.timeout(program)?,
        terms: Terms { mute: session.is_mute(), protocol: session.protocol, ..plan.terms.clone() },
        permit: Default::default(),
    }))))
}

/// Refuses a blocking command with so many `keys`, if it cannot wait for all of them.
pub(super) fn check_keys(keys: usize) -> Result<(), CommandError> {
    let fits = keys <= limits::ATOMIC_KEYS;
    fits.then_some(()).ok_or(CommandError::NotOffered("a blocking command takes at most 256 keys"))
}
