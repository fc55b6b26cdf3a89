//! The plain reads and writes of strings.

use super::{Row, atomic, error::CommandError};
use crate::{
    Command,
    resp::{
        plan::{Plan, answer::Answer},
        wire::request::Request,
    },
};
use bytes::Bytes;
use shoal_commands::options::{self, SetOptions, getex_expiry};
use shoal_node_coordinator::Expiry;
use shoal_proto::types::{Key, Output, UnixMillis, Value};
use std::collections::BTreeSet;

/// `GET key`
pub(super) fn get(request: &Request) -> Result<Plan, CommandError> {
    Ok(Plan::standard(Command::Get(Key::new(request.shared(1))?)))
}

/// `GETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST]`: a read, and then a change of the expiry of what was read.
pub(super) fn getex(request: &Request, now: UnixMillis) -> Result<Plan, CommandError> {
    let key = Key::new(request.shared(1))?;
    let command = match getex_expiry(request.arguments().skip(2), now)? {
        Ok(Expiry::Keep) => Command::Get(key),
        Ok(expiry) => Command::GetAndExpire(key, expiry),
        Err(error) => {
            let refusal = Answer::Output(error.into());
            let answer = move |reply, _| {
                Answer::of_string(reply, |value| value.map_or(Answer::NULL, |_| refusal.clone()))
            };
            return Ok(Plan::capturing(Command::Get(key), answer));
        }
    };
    Ok(Plan::standard(command))
}

/// `MGET key...`
pub(super) fn mget(request: &Request) -> Result<Plan, CommandError> {
    let commands = (1..request.len()).map(|at| Ok(Command::Get(Key::new(request.shared(at))?)));
    Ok(Plan::many(commands.collect::<Result<_, CommandError>>()?, Answer::string_or_null))
}

/// `SET key value [option...]`: an atomic operation if it depends on the old value.
pub(super) fn set(row: Row, request: &Request, now: UnixMillis) -> Result<Plan, CommandError> {
    if request.len() == 3 {
        return store(request, 2, Expiry::Never);
    }
    match SetOptions::parse((3..request.len()).map(|at| request.argument(at)), now)? {
        SetOptions { condition: None, gets: false, expiry } => store(request, 2, expiry),
        _ => atomic::perform(row, request),
    }
}

/// `MSET key value...`
pub(super) fn mset(request: &Request) -> Result<Plan, CommandError> {
    if request.len().is_multiple_of(2) {
        return Err(CommandError::Arity("MSET"));
    }
    let pairs = (1..request.len()).step_by(2).map(|at| [request.shared(at), request.shared(at + 1)]);
    Ok(Plan::many(store_each(pairs, Expiry::Never)?, Answer::ok))
}

/// `MSETEX numkeys key value... [option...]`: an atomic operation if it has a condition.
pub(super) fn msetex(row: Row, request: &Request, now: UnixMillis) -> Result<Plan, CommandError> {
    match options::msetex(&request.to_vec()[1..], now)? {
        (pairs, SetOptions { condition: None, expiry, .. }) => {
            Ok(Plan::many(store_each(pairs.iter().cloned(), expiry)?, |_, _| {
                Answer::Output(Output::Integer(1))
            }))
        }
        _ => atomic::perform(row, request),
    }
}

/// Keys are written side by side, so of a repeated key only the last value is.
fn store_each(
    pairs: impl DoubleEndedIterator<Item = [Bytes; 2]>,
    expiry: Expiry,
) -> Result<Vec<Command>, CommandError> {
    let mut seen = BTreeSet::new();
    let last = pairs.rev().filter(|[key, _]| seen.insert(key.clone()));
    let store = |[key, value]: [Bytes; 2]| Ok(Command::Set(Key::new(key)?, Value::new(value)?, expiry));
    let mut commands = last.map(store).collect::<Result<Vec<_>, CommandError>>()?;
    commands.reverse();
    Ok(commands)
}

/// Stores the argument at `value` under the first key.
pub(super) fn store(request: &Request, value: usize, expiry: Expiry) -> Result<Plan, CommandError> {
    let (key, value) = (Key::new(request.shared(1))?, Value::new(request.shared(value))?);
    Ok(Plan::standard(Command::Set(key, value, expiry)))
}
