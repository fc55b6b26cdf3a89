//! Locks that expire. A held lock is the value `lock:<fencing token>`.
//!
//! The token comes from the round's ballot, not from the value, so it grows even after an expiry or a flush. These commands
//! mark the value, and the store evicts no marked one. They also accept a lock without the mark, which a backup does not keep.

use crate::{
    Item, ProgramError, Typed, Workspace, flag, limits,
    table::prelude::*,
    typed::{decimal, number, within},
};
use bytes::Bytes;
use shoal_proto::types::{Key, Output, Program, Value};
use std::time::Duration;

const ACQUIRE: &str = "SHOAL.LOCK";
const RENEW: &str = "SHOAL.RENEW";
const RELEASE: &str = "SHOAL.UNLOCK";
const PREFIX: &str = Value::LOCK_PREFIX;

pub(crate) const COMMANDS: &[Command] = &[
    Command::write(ACQUIRE, 3, Event::SET, run_acquire)
        .doc("key milliseconds", "Takes a lock and returns its fencing token")
        .flags(STRING | DENY_OOM),
    Command::write(RENEW, 4, Event::EXPIRY, run_renew)
        .doc("key token milliseconds", "Changes when a held lock expires")
        .flags(STRING),
    Command::write(RELEASE, 3, Event::DEL, run_release).doc("key token", "Frees a held lock").flags(STRING),
];

/// Takes the lock for `ttl_ms`. Answers its fencing token, or `None` while it is held.
#[must_use]
pub fn acquire(key: Key, ttl_ms: u64) -> Typed<Option<u64>> {
    Typed::new(Program::on(key, ACQUIRE, [decimal(ttl_ms)]), |output| match output {
        Output::Nil => Some(None),
        token => Some(Some(number(token)?.cast_unsigned())),
    })
}

/// Lets the lock expire `ttl_ms` from now. Answers whether `token` held it.
#[must_use]
pub fn renew(key: Key, token: u64, ttl_ms: u64) -> Typed<bool> {
    Typed::new(Program::on(key, RENEW, [token, ttl_ms].map(decimal)), was_held)
}

/// Frees the lock. Answers whether `token` held it.
#[must_use]
pub fn release(key: Key, token: u64) -> Typed<bool> {
    Typed::new(Program::on(key, RELEASE, [decimal(token)]), was_held)
}

fn was_held(output: &Output) -> Option<bool> {
    Some(number(output)? == 1)
}

/// `SHOAL.LOCK key ttl`
fn run_acquire(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (key, token) = (&arguments[1], workspace.ballot().ticks());
    let lease = lease(workspace, token, &arguments[2])?;
    if holder(workspace, key)?.is_some() {
        return Ok(Output::Nil);
    }
    workspace.set(key, lease)?;
    // Makes the value final: a second acquisition in this round would get the same token.
    workspace.revision(key)?;
    Ok(Output::Integer(token.cast_signed()))
}

/// `SHOAL.RENEW key token ttl`
fn run_renew(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (key, token) = (&arguments[1], token(&arguments[2])?);
    let lease = lease(workspace, token, &arguments[3])?;
    let is_held = holder(workspace, key)? == Some(token);
    if is_held {
        workspace.set(key, lease)?;
    }
    Ok(flag(is_held))
}

/// `SHOAL.UNLOCK key token`
fn run_release(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (key, token) = (&arguments[1], token(&arguments[2])?);
    let is_held = holder(workspace, key)? == Some(token);
    if is_held {
        workspace.delete(key)?;
    }
    Ok(flag(is_held))
}

fn token(text: &[u8]) -> Result<u64, ProgramError> {
    within(text, "the token", 1..=i64::MAX as u64)
}

fn lease(workspace: &Workspace<'_>, token: u64, ttl_ms: &[u8]) -> Result<Item, ProgramError> {
    let ttl = Duration::from_millis(within(ttl_ms, "the TTL in milliseconds", 1..=limits::LOCK_MS)?);
    let expires_at = Some(workspace.now().saturating_add(ttl));
    Ok(Item { value: Value::new(format!("{PREFIX}{token}"))?.into_lock(), expires_at })
}

fn holder(workspace: &mut Workspace<'_>, key: &[u8]) -> Result<Option<u64>, ProgramError> {
    workspace.require_quorum();
    let read = |item: &Item| token(item.value.as_bytes().strip_prefix(PREFIX.as_bytes())?).ok();
    workspace.get(key)?.map(|item| read(item).ok_or(ProgramError::NotA("lock"))).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cell, increment, program::call, testing::Keyspace};
    use shoal_proto::types::{Tag, UnixMillis};

    fn key() -> Key {
        Key::new("k").unwrap()
    }

    #[test]
    fn a_lock_has_one_holder_until_it_expires_or_is_released() {
        let keyspace = &mut Keyspace::default();
        let first = acquire(key(), 10).run(keyspace).unwrap().unwrap();
        assert_eq!(renew(key(), first, 20).run(keyspace), Ok(true));
        keyspace.now.0 += 19;
        assert_eq!(acquire(key(), 10).run(keyspace), Ok(None));
        keyspace.now.0 += 1;
        assert_eq!(renew(key(), first, 20).run(keyspace), Ok(false));
        let second = acquire(key(), 10).run(keyspace).unwrap().unwrap();
        assert_eq!(renew(key(), first, 20).run(keyspace), Ok(false));
        assert_eq!(release(key(), first).run(keyspace), Ok(false));
        assert_eq!(release(key(), second).run(keyspace), Ok(true));
        let third = acquire(key(), 10).run(keyspace).unwrap().unwrap();
        assert!(first < second && second < third);
    }

    #[test]
    fn an_acquisition_is_the_last_change_of_its_key_in_a_round() {
        let program = acquire(key(), 10).program;
        let mut workspace = Workspace::new(&program.keys, UnixMillis(1), Tag::FIRST, |_| Cell::default());
        call(&mut workspace, &program.arguments).unwrap();
        assert!(workspace.cells().all(|(_, cell)| cell.is_final));
    }

    #[test]
    fn bad_times_and_other_values_are_refused() {
        let keyspace = &mut Keyspace::default();
        for ttl_ms in [0, limits::LOCK_MS + 1, u64::MAX] {
            assert!(acquire(key(), ttl_ms).run(keyspace).unwrap_err().starts_with("the TTL"));
        }
        assert_eq!(increment::by(key(), 7, 0).run(keyspace), Ok(7));
        assert_eq!(release(key(), 7).run(keyspace), Err("the key's value is not a lock".into()));
    }
}
