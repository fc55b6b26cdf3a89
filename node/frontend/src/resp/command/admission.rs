//! Holds requests to the permissions of their user and to the quotas of their keys.

use super::{Prepared, Row, client::line, error::CommandError};
use crate::{
    Command,
    resp::{
        RespFrontend,
        plan::{Commands, Plan, TranslateReply},
        session::Session,
        transaction::Phase,
        wire::request::Request,
    },
};
use shoal_commands::{acl, program, table::flags::NO_AUTH};
use shoal_node_base::auth::{Identity, Permissions, Violation};
use smallvec::SmallVec;
use std::sync::Arc;

/// Checks the command, the keys and the channels of a request.
pub(super) fn check(permissions: &Permissions, row: Row, request: &Request) -> Result<(), Violation> {
    if row.has(NO_AUTH) {
        return Ok(());
    }
    permissions
        .check_request(row, &SmallVec::<[_; 8]>::from_iter((0..request.len()).map(|at| request.shared(at))))
}

/// Restricts what the arguments of a request do not show: the calls of a script, the patterns of `SORT`, the keys in a listing, and the keys of a
/// command whose row names none.
pub(super) fn confine(identity: &Identity, row: Row, plan: &mut Plan) -> Result<(), Violation> {
    let Some(permissions) = identity.restrictions() else { return Ok(()) };
    match &mut plan.commands {
        Commands::One(Command::Perform(script, _)) if program::finds_keys(row, &script.arguments) => {
            acl::restrict(Arc::make_mut(script), identity.name(), permissions);
        }
        _ if row.keys.is_none() => {
            let mut keys = plan.commands().iter().flat_map(Command::keys);
            keys.try_for_each(|key| permissions.check_key(key, row.declared_use(0).into()))?;
            drop(keys);
            let (identity, translate) = (identity.clone(), plan.terms.translate.clone());
            plan.terms.translate = TranslateReply::Capturing(Arc::new(move |reply, context| {
                translate.answer(reply.visible_to(&identity), context)
            }));
        }
        _ => {}
    }
    Ok(())
}

/// Counts and logs a violation.
pub(super) fn deny(
    frontend: &RespFrontend,
    session: &Session,
    identity: &Identity,
    violation: Violation,
) -> CommandError {
    frontend.gate.deny(identity, violation, origin(frontend, session)).into()
}

/// The context and the client of an entry of `ACL LOG`.
pub(super) fn origin(frontend: &RespFrontend, session: &Session) -> (&'static str, String) {
    let context = if session.transaction == Phase::None { "toplevel" } else { "multi" };
    (context, line::of_session(frontend, session))
}

/// Counts a request against quotas, which may refuse it. A transaction pays while it queues, so that no quota stops it half-way.
#[inline]
pub(in crate::resp) fn charge(frontend: &RespFrontend, session: &Session, prepared: &mut Prepared) {
    if session.identity.as_ref().is_none_or(Identity::is_unchecked) || session.transaction == Phase::Running {
        return;
    }
    let charge_all = |commands: &[Command]| frontend.gate.charge(&SmallVec::<[_; 4]>::from_iter(commands));
    let charged = match &*prepared {
        Prepared::Plan(plan) => charge_all(plan.commands()),
        Prepared::Blocking(blocking) => charge_all(&Vec::from_iter(
            blocking.attempts().iter().map(|it| Command::Perform(it.clone(), None)),
        )),
        Prepared::Async(_, request) => {
            let arguments = request.to_vec();
            frontend.gate.charge_keys(request.command().into_iter().flat_map(|row| row.keys_in(&arguments)))
        }
        _ => return,
    };
    if let Err(denial) = charged {
        *prepared = Prepared::Refused(denial.into());
    }
}
