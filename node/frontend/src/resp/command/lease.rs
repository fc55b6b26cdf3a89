//! Leases: one caller loads a missing value.

use super::{error::CommandError, is, number::integer};
use crate::{
    Command, Reply,
    resp::{
        plan::{Plan, answer::Answer},
        wire::request::Request,
    },
};
use shoal_commands::{ProgramError, WRONG_TYPE, options::timing};
use shoal_node_coordinator::{
    CoordinatorError, Expiry, GetReply, LeaseCommand, LeaseReply, LeaseState, LeaseTerms,
};
use shoal_proto::types::{Key, LeaseToken, Output, UnixMillis, Value};

/// `SHOAL.EXTEND key token milliseconds`
pub(super) fn extend(request: &Request) -> Result<Plan, CommandError> {
    plan(request, LeaseCommand::Extend(token(request)?, millis(request.argument(3))?))
}

/// `SHOAL.RELEASE key token`
pub(super) fn release(request: &Request) -> Result<Plan, CommandError> {
    plan(request, LeaseCommand::Release(token(request)?))
}

/// `SHOAL.LEASE key [option...]`
pub(super) fn acquire(request: &Request) -> Result<Plan, CommandError> {
    let (mut terms, mut words) = (LeaseTerms::default(), request.arguments().skip(2));
    while let Some(word) = words.next() {
        let time = match word {
            _ if is(word, "FOR") => &mut terms.for_ms,
            _ if is(word, "EARLY") => &mut terms.early_ms,
            _ if is(word, "WAIT") => &mut terms.wait_ms,
            _ => return Err(CommandError::Syntax),
        };
        *time = millis(words.next().ok_or(CommandError::Syntax)?)?;
    }
    plan(request, LeaseCommand::Acquire(terms))
}

/// `SHOAL.FILL key token value [expiry]`
pub(super) fn fill(request: &Request, now: UnixMillis) -> Result<Plan, CommandError> {
    let expiry = match request.len() {
        4 => Expiry::Never,
        6 => timing(request.argument(4))?.positive(request.argument(5), now, "SHOAL.FILL")?,
        _ => return Err(CommandError::Syntax),
    };
    plan(request, LeaseCommand::Fill(token(request)?, Some(Value::new(request.shared(3))?), expiry))
}

fn token(request: &Request) -> Result<LeaseToken, ProgramError> {
    let token = integer(request.argument(2)).map(|number| LeaseToken(number.cast_unsigned()));
    token.or(Err(ProgramError::Invalid("the token must be the number that SHOAL.LEASE returned")))
}

fn millis(text: &[u8]) -> Result<u64, ProgramError> {
    integer(text)?.try_into().or(Err(ProgramError::Invalid("a time must not be negative")))
}

fn plan(request: &Request, command: LeaseCommand) -> Result<Plan, CommandError> {
    Ok(Plan::one(Command::Lease(Key::new(request.shared(1))?, Box::new(command)), |reply, _| {
        let Reply::Leased(reply) = reply else { return Answer::NULL };
        match *reply {
            LeaseReply::Read { found, state, .. } => read(found, state),
            LeaseReply::Filled(outcome) => Answer::Integer(outcome.superseded_by.is_none().into()),
            LeaseReply::Done => Answer::Ok,
            LeaseReply::Lost => Answer::Error(CoordinatorError::Invalid(LeaseReply::LOST.into())),
            _ => Answer::NULL,
        }
    }))
}

/// The value, the token, what `PTTL` would say, and the state.
fn read(GetReply { value, outcome }: GetReply, state: LeaseState) -> Answer {
    let (value, ttl) = match value {
        Some(value) if value.collection().is_some() => return Answer::Untold(WRONG_TYPE),
        Some(value) => {
            (Output::Bulk(value.into_bytes()), outcome.ttl.map_or(-1, |ttl| ttl.as_millis() as i64))
        }
        None => (Output::Nil, -2),
    };
    let token = state.token().map_or(Output::Nil, |token| Output::Integer(token.cast_signed()));
    Answer::Output(Output::Array(vec![value, token, Output::Integer(ttl), Output::Bulk(state.name().into())]))
}
