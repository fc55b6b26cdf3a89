//! Commands about keys, whatever their values.

use super::{error::CommandError, reading};
use crate::{
    coordinator::{Expiry, ExpiryCondition, GetReply},
    frontend::{
        Command, Reply,
        resp::{answer::Answer, explanation, plan::Plan, request::Request},
    },
    program::{expiry::Timing, options::expiry_condition},
};
use shoal_proto::types::{Key, UnixMillis};
use std::collections::BTreeSet;

/// `DEL key...`
pub(super) fn delete(request: &Request, _: UnixMillis) -> Result<Plan, CommandError> {
    if request.len() == 2 {
        return Ok(Plan::one(Command::Delete(Key::new(request.shared(1))?), Answer::existed));
    }
    // A key named twice is deleted once, and counted once.
    let mut seen = BTreeSet::new();
    let distinct = (1..request.len()).filter(|at| seen.insert(request.argument(*at)));
    let commands = distinct.map(|at| Ok(Command::Delete(Key::new(request.shared(at))?)));
    Ok(Plan::many(commands.collect::<Result<_, CommandError>>()?, Answer::existed))
}

/// `EXISTS key...`: a key named twice counts twice.
pub(super) fn exists(request: &Request, _: UnixMillis) -> Result<Plan, CommandError> {
    let get = |at| Ok(Command::Get(Key::new(request.shared(at))?));
    if request.len() == 2 {
        return Ok(Plan::one(get(1)?, Answer::existed));
    }
    Ok(Plan::many((1..request.len()).map(get).collect::<Result<_, CommandError>>()?, Answer::existed))
}

/// `TYPE key`
pub(super) fn type_name(request: &Request, _: UnixMillis) -> Result<Plan, CommandError> {
    reading(request, |reply, _| {
        Answer::Text(reply.into_value().map_or("none", |value| value.value_type().name()))
    })
}

/// `TTL key`
pub(super) fn ttl(request: &Request, _: UnixMillis) -> Result<Plan, CommandError> {
    reading(request, |reply, context| expiry(&reply, Timing::EX, context.now))
}

/// `PTTL key`
pub(super) fn pttl(request: &Request, _: UnixMillis) -> Result<Plan, CommandError> {
    reading(request, |reply, context| expiry(&reply, Timing::PX, context.now))
}

/// `EXPIRETIME key`
pub(super) fn expire_time(request: &Request, _: UnixMillis) -> Result<Plan, CommandError> {
    reading(request, |reply, context| expiry(&reply, Timing::EXAT, context.now))
}

/// `PEXPIRETIME key`
pub(super) fn pexpire_time(request: &Request, _: UnixMillis) -> Result<Plan, CommandError> {
    reading(request, |reply, context| expiry(&reply, Timing::PXAT, context.now))
}

/// `EXPIRE key seconds`
pub(super) fn expire(request: &Request, now: UnixMillis) -> Result<Plan, CommandError> {
    change_expiry(request, Timing::EX, now, "EXPIRE")
}

/// `PEXPIRE key milliseconds`
pub(super) fn pexpire(request: &Request, now: UnixMillis) -> Result<Plan, CommandError> {
    change_expiry(request, Timing::PX, now, "PEXPIRE")
}

/// `EXPIREAT key unix-seconds`
pub(super) fn expire_at(request: &Request, now: UnixMillis) -> Result<Plan, CommandError> {
    change_expiry(request, Timing::EXAT, now, "EXPIREAT")
}

/// `PEXPIREAT key unix-milliseconds`
pub(super) fn pexpire_at(request: &Request, now: UnixMillis) -> Result<Plan, CommandError> {
    change_expiry(request, Timing::PXAT, now, "PEXPIREAT")
}

/// `PERSIST key`
pub(super) fn persist(request: &Request, _: UnixMillis) -> Result<Plan, CommandError> {
    let expires = ExpiryCondition { exists: Some(true), later: None };
    let key = Key::new(request.shared(1))?;
    Ok(Plan::one(Command::ExpireIf(key, Expiry::Never, expires), Answer::existed))
}

/// `SHOAL.EXPLAIN key`
pub(super) fn explain(request: &Request, _: UnixMillis) -> Result<Plan, CommandError> {
    Ok(Plan::one(Command::Explain(Key::new(request.shared(1))?), |reply, context| match reply {
        Reply::Explained(copies) => Answer::written(context, |writer| explanation::write(&copies, writer)),
        _ => Answer::NULL,
    }))
}

/// When a key expires; -2 without a value.
fn expiry(reply: &Reply, timing: Timing, now: UnixMillis) -> Answer {
    Answer::Integer(match reply {
        Reply::Value(GetReply { value: Some(_), outcome }) => timing.show(outcome.expires_at, now),
        _ => -2,
    })
}

/// A key that is to expire no later than now is deleted. Under a condition it expires at once instead: that ends the
/// very version that was looked at, and none that was written since.
fn change_expiry(
    request: &Request,
    timing: Timing,
    now: UnixMillis,
    name: &'static str,
) -> Result<Plan, CommandError> {
    let condition = expiry_condition(request.arguments().skip(3))?;
    let expiry = timing.future(request.argument(2), now, name)?;
    let key = Key::new(request.shared(1))?;
    let command = match (expiry, condition) {
        (expiry, Some(condition)) => Command::ExpireIf(key, expiry.unwrap_or(Expiry::At(now)), condition),
        (Some(expiry), None) => Command::Expire(key, expiry),
        (None, None) => Command::Delete(key),
    };
    Ok(Plan::one(command, Answer::existed))
}
