//! An increment that gives a new counter its TTL in the same step.

use crate::{
    Item, ProgramError, Typed, Workspace, counter,
    number::integer,
    table::prelude::*,
    typed::{decimal, expiry, number},
};
use bytes::Bytes;
use shoal_proto::types::{Key, Output, Program, Value};

const NAME: &str = "SHOAL.INCR";

pub(crate) const COMMANDS: &[Command] =
    &[Command::internal(NAME, 4, Event::string("incrby"), increment).checked_as("INCRBY").flags(DENY_OOM)];

/// Adds `amount` and answers the sum. A new counter starts from 0 and lives for `ttl_ms` (0: without expiry).
#[must_use]
pub fn by(key: Key, amount: i64, ttl_ms: u64) -> Typed<i64> {
    Typed::new(Program::on(key, NAME, [decimal(amount), decimal(ttl_ms)]), number)
}

/// `SHOAL.INCR key amount ttl`
fn increment(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (key, expires_at) = (&arguments[1], expiry(&arguments[3], workspace.now())?);
    if workspace.get(key)?.is_none() {
        workspace.set(key, Item { value: Value::new("0")?, expires_at })?;
    }
    counter::add(workspace, key, integer(&arguments[2])?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Keyspace;

    #[test]
    fn only_the_first_increment_sets_the_ttl() {
        let mut keyspace = Keyspace::default();
        let overflow = Err("increment or decrement would overflow".to_owned());
        for (pause, amount, sum) in [(0, 5, Ok(5)), (0, i64::MAX, overflow), (9, -7, Ok(-2)), (1, 1, Ok(1))] {
            keyspace.now.0 += pause;
            assert_eq!(by(Key::new("k").unwrap(), amount, 10).run(&mut keyspace), sum);
        }
    }
}
