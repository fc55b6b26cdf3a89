//! The commands of memcached that read and write in one step.

pub mod flags;
mod run;

pub(crate) use run::COMMANDS;

use crate::{
    expiry::Expiry,
    typed::{decimal, pack, unpack},
};
use bytes::Bytes;
use shoal_proto::types::{Key, Output, Program, Value};
use std::time::Duration;

/// A change of one key, in any of memcached's three protocols.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Edit {
    /// The key.
    pub key: Key,
    /// The change.
    pub change: Change,
    /// The revision that the key's value must have.
    pub token: Option<u64>,
    /// The client wants the new revision. Later changes of the key then wait for the next round.
    pub tells_token: bool,
}

/// The change that an [`Edit`] makes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Stores a value that carries its flags.
    Store(Mode, Value, Expiry),
    /// Deletes the key.
    Delete,
    /// Changes an unsigned counter of 64 bits.
    Count {
        /// Subtracts down to 0. Otherwise it adds, and wraps around.
        is_down: bool,
        /// By how much.
        delta: u64,
        /// The count and the expiry that a missing key gets; without it the key stays missing.
        initial: Option<(u64, Expiry)>,
        /// The expiry afterwards.
        expiry: Expiry,
    },
}

/// How a value is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Whatever the key holds.
    Set,
    /// Only if it has no value.
    Add,
    /// Only if it has one.
    Replace,
    /// After its value, whose flags and expiry stay.
    Append,
    /// Before it, likewise.
    Prepend,
}

impl Mode {
    /// The mode with this letter in the meta protocol.
    #[must_use]
    pub fn of(letter: &[u8]) -> Option<Self> {
        let all = [Self::Set, Self::Add, Self::Replace, Self::Append, Self::Prepend];
        all.into_iter().find(|mode| letter.eq_ignore_ascii_case(mode.letter().as_bytes()))
    }

    fn letter(self) -> &'static str {
        match self {
            Self::Set => "S",
            Self::Add => "E",
            Self::Replace => "R",
            Self::Append => "A",
            Self::Prepend => "P",
        }
    }
}

impl From<Edit> for Program {
    fn from(Edit { key, change, token, tells_token }: Edit) -> Self {
        let optional = |number: Option<u64>| number.map(decimal).unwrap_or_default();
        let (name, rest) = match change {
            Change::Store(mode, value, expiry) => {
                (run::STORE, vec![mode.letter().into(), value.into_bytes(), spell(expiry)])
            }
            Change::Delete => (run::DELETE, Vec::new()),
            Change::Count { is_down, delta, initial, expiry } => {
                let (initial, first_expiry) = initial.unzip();
                let first_expiry = spell(first_expiry.unwrap_or(Expiry::Never));
                let name = if is_down { run::DECREMENT } else { run::INCREMENT };
                (name, vec![decimal(delta), optional(initial), first_expiry, spell(expiry)])
            }
        };
        Self::on(key, name, [optional(token), decimal(u8::from(tells_token))].into_iter().chain(rest))
    }
}

fn spell(expiry: Expiry) -> Bytes {
    match expiry {
        Expiry::Never => "never".into(),
        Expiry::Keep => "keep".into(),
        Expiry::After(ttl) => format!("+{}", ttl.as_millis()).into(),
        Expiry::At(at) => format!("@{}", at.0).into(),
    }
}

/// The result of an [`Edit`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Edited {
    /// It has happened.
    Done(After),
    /// The mode forbids it, or the result is too large.
    NotStored,
    /// The value has another revision.
    Exists,
    /// The key has no value.
    NotFound,
    /// The value is no counter.
    NotNumeric,
}

/// The value after an [`Edit`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct After {
    /// Its revision; 0 unless the client wants it.
    pub token: u64,
    /// The counter, or the bytes of data that are stored.
    pub number: u64,
    /// The time until it expires.
    pub ttl: Option<Duration>,
}

impl Edited {
    /// Reads the output of an [`Edit`].
    #[must_use]
    pub fn of(output: &Output) -> Option<Self> {
        if let Some([token, number, ttl_ms]) = unpack(output) {
            let ttl = (ttl_ms != u64::MAX).then(|| Duration::from_millis(ttl_ms));
            return Some(Self::Done(After { token, number, ttl }));
        }
        let refusals = [Self::NotStored, Self::Exists, Self::NotFound, Self::NotNumeric];
        refusals.into_iter().find(|refusal| refusal.output() == *output)
    }

    fn output(self) -> Output {
        match self {
            Self::Done(After { token, number, ttl }) => {
                pack([token, number, ttl.map_or(u64::MAX, |ttl| ttl.as_millis() as u64)])
            }
            Self::NotStored => Output::Integer(1),
            Self::Exists => Output::Integer(2),
            Self::NotFound => Output::Integer(3),
            Self::NotNumeric => Output::Integer(4),
        }
    }
}
