//! Programs for frontends that answer in types of their own, not in those of Redis.

use crate::{ProgramError, number::integer};
use bytes::Bytes;
use shoal_proto::types::{Output, Program, UnixMillis};
use std::{ops::RangeInclusive, sync::Arc, time::Duration};

/// A program whose output means a `T`.
#[derive(Debug)]
pub struct Typed<T> {
    /// The program to perform.
    pub program: Arc<Program>,
    decode: fn(&Output) -> Option<T>,
}

impl<T> Typed<T> {
    pub(crate) fn new(program: Program, decode: fn(&Output) -> Option<T>) -> Self {
        Self { program: Arc::new(program), decode }
    }

    /// Reads the program's output.
    ///
    /// # Errors
    /// Why the program has refused its arguments or the key's value. It has changed nothing then.
    pub fn read(&self, output: &Output) -> Result<T, String> {
        match output {
            Output::Error(line) => Err(line.split_once(' ').map_or(&line[..], |(_code, why)| why).to_owned()),
            output => {
                (self.decode)(output).ok_or_else(|| "the leader's answer has an unknown form".to_owned())
            }
        }
    }
}

/// Whether the leader has refused a program for lack of memory, and not for its arguments or its key's value.
#[must_use]
pub fn is_out_of_memory(output: &Output) -> bool {
    matches!(output, Output::Error(line) if line.starts_with("OOM "))
}

/// A number as an argument.
pub(crate) fn decimal(number: impl ToString) -> Bytes {
    number.to_string().into()
}

/// The argument called `name`, which must be a number in `range`.
pub(crate) fn within(
    text: &[u8],
    name: &'static str,
    range: RangeInclusive<u64>,
) -> Result<u64, ProgramError> {
    let number = integer(text).ok().and_then(|number| u64::try_from(number).ok());
    number.filter(|number| range.contains(number)).ok_or(ProgramError::NotWithin(name, range))
}

/// The expiry by a TTL in milliseconds; 0 means none. An instant would differ between the attempts at an operation.
pub(crate) fn expiry(ttl_ms: &[u8], now: UnixMillis) -> Result<Option<UnixMillis>, ProgramError> {
    let ttl_ms = within(ttl_ms, "the TTL in milliseconds", 0..=i64::MAX as u64)?;
    Ok((ttl_ms > 0).then(|| now.saturating_add(Duration::from_millis(ttl_ms))))
}

/// An output of several numbers.
pub(crate) fn pack<const N: usize>(numbers: [u64; N]) -> Output {
    Output::Array(numbers.map(|number| Output::Integer(number.cast_signed())).into())
}

/// The reverse of [`pack`].
pub(crate) fn unpack<const N: usize>(output: &Output) -> Option<[u64; N]> {
    let Output::Array(parts) = output else { return None };
    let numbers = parts.iter().map(|part| number(part).map(i64::cast_unsigned));
    numbers.collect::<Option<Vec<_>>>()?.try_into().ok()
}

/// An output that is one number.
pub(crate) fn number(output: &Output) -> Option<i64> {
    if let Output::Integer(number) = output { Some(*number) } else { None }
}

#[cfg(test)]
impl<T> Typed<T> {
    pub(crate) fn run(&self, keyspace: &mut super::testing::Keyspace) -> Result<T, String> {
        self.read(&keyspace.run(&self.program))
    }
}
