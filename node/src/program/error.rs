//! Why a command of a program fails.

use shoal_proto::types::{Output, ValueTooLong};

/// A command has failed and changed nothing. The text is the error line of Redis, where Redis has one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProgramError {
    /// No program has such a command.
    #[error("ERR unknown command")]
    UnknownCommand,
    /// The command has too many or too few arguments.
    #[error("ERR wrong number of arguments for '{}' command", .0.to_ascii_lowercase())]
    Arity(&'static str),
    /// An argument or the value is no whole number of 64 bits.
    #[error("ERR value is not an integer or out of range")]
    NotInteger,
    /// A counter would leave its 64 bits.
    #[error("ERR increment or decrement would overflow")]
    Overflow,
    /// The result is too long to be a value.
    #[error("ERR string exceeds maximum allowed size (proto-max-bulk-len)")]
    TooLong(#[from] ValueTooLong),
    /// The program has not declared the key.
    #[error("ERR Script attempted to access a key that it has not declared: pass every key in KEYS")]
    UndeclaredKey,
}

impl From<ProgramError> for Output {
    fn from(error: ProgramError) -> Self {
        Self::Error(error.to_string())
    }
}
