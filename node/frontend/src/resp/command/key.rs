//! The plain reads and writes of keys, whatever their values.

use super::error::CommandError;
use crate::{
    Command, Reply,
    resp::{
        plan::{Plan, answer::Answer, explanation},
        wire::request::Request,
    },
};
use shoal_commands::{expiry::Timing, options::expiry_condition};
use shoal_node_coordinator::{Expiry, ExpiryCondition};
use shoal_proto::types::{Key, UnixMillis};
use std::collections::BTreeSet;

/// `DEL key...`
pub(super) fn delete(request: &Request) -> Result<Plan, CommandError> {
    if request.len() == 2 {
        return Ok(Plan::standard(Command::Delete(Key::new(request.shared(1))?)));
    }
    // A key named twice is deleted once, and counted once.
    let mut seen = BTreeSet::new();
    let distinct = (1..request.len()).filter(|at| seen.insert(request.argument(*at)));
    let commands = distinct.map(|at| Ok(Command::Delete(Key::new(request.shared(at))?)));
    Ok(Plan::many(commands.collect::<Result<_, CommandError>>()?, Answer::existed))
}

/// `EXISTS key...`: a key named twice counts twice.
pub(super) fn exists(request: &Request) -> Result<Plan, CommandError> {
    let get = |at| Ok(Command::Get(Key::new(request.shared(at))?));
    if request.len() == 2 {
        return Ok(Plan::exists(Key::new(request.shared(1))?));
    }
    Ok(Plan::many((1..request.len()).map(get).collect::<Result<_, CommandError>>()?, Answer::existed))
}

/// `PERSIST key`
pub(super) fn persist(request: &Request) -> Result<Plan, CommandError> {
    let expires = ExpiryCondition { exists: Some(true), later: None };
    let key = Key::new(request.shared(1))?;
    Ok(Plan::standard(Command::ExpireIf(key, Expiry::Never, expires)))
}

/// `SHOAL.EXPLAIN key`
pub(super) fn explain(request: &Request) -> Result<Plan, CommandError> {
    Ok(Plan::one(Command::Explain(Key::new(request.shared(1))?), |reply, context| match reply {
        Reply::Explained(copies) => Answer::written(context, |writer| explanation::write(&copies, writer)),
        _ => Answer::NULL,
    }))
}

/// `EXPIRE` and its variants. A key that is to expire no later than now is deleted. Under a condition it expires at once instead: that ends the
/// very version that was looked at, and none that was written since.
pub(super) fn expire(
    request: &Request,
    timing: Timing,
    now: UnixMillis,
    name: &'static str,
) -> Result<Plan, CommandError> {
    let condition = expiry_condition(request.arguments().skip(3))?;
    let expiry = timing.future(request.argument(2), now, name)?;
    let key = Key::new(request.shared(1))?;
    let command = match (expiry, condition) {
        // Not `now`: the leader's clock may be behind this node's.
        (expiry, Some(condition)) => {
            Command::ExpireIf(key, expiry.unwrap_or(Expiry::At(UnixMillis(1))), condition)
        }
        (Some(expiry), None) => Command::Expire(key, expiry),
        (None, None) => Command::Delete(key),
    };
    Ok(Plan::standard(command))
}
