//! Makes a command wait that would otherwise try once.

use super::{Prepared, atomic::share_slot, error::CommandError};
use crate::{
    frontend::resp::{
        RespFrontend,
        blocking::Blocking,
        plan::{Plan, Terms},
        session::Session,
        transaction::Phase,
    },
    limits,
    program::blocking::{self, Form},
};
use shoal_proto::types::Program;
use std::sync::Arc;

/// `None` unless `program`, which is that of `plan`, is a blocking command outside a transaction.
pub(super) fn prepare(
    frontend: &RespFrontend,
    session: &Session,
    plan: &Plan,
    program: &Arc<Program>,
) -> Result<Option<Prepared>, CommandError> {
    let Some((form, wanted)) = blocking::of(program).filter(|_| session.transaction == Phase::None) else {
        return Ok(None);
    };
    if program.keys.len() > limits::ATOMIC_KEYS {
        return Err(CommandError::NotOffered("a blocking command takes at most 256 keys"));
    }
    let attempts = match share_slot(frontend, &program.keys) {
        true => vec![program.clone()],
        false => form.split(program).ok_or(CommandError::CrossSlot)?.into_iter().map(Arc::new).collect(),
    };
    Ok(Some(Prepared::Blocking(Box::new(Blocking {
        attempts,
        sources: form.sources(program).map(|named| named.key.to_bytes()).collect(),
        wanted,
        is_move: form == Form::Move,
        timeout: form.timeout(program)?,
        terms: Terms { mute: session.is_mute(), protocol: session.protocol, ..plan.terms.clone() },
    }))))
}
