//! Why a command of a program fails.

use shoal_proto::types::{CollectionTooLarge, Output, ValueTooLong};
use std::ops::RangeInclusive;

/// Redis's error for a command on a value of another type.
pub const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";
/// Redis's error for keys that one atomic operation cannot take, and the remedies.
pub const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot: give them one {tag}, or use a \
    single-slot database ('shoal database set N --single-slot')";
/// The error of a script that lists the keys of an ordinary database.
pub const NOT_ONE_SLOT: ProgramError = ProgramError::Invalid(
    "This command works on all hash slots, and a script on one: send it from the client, or use a single-slot database \
     ('shoal database set N --single-slot')",
);
/// The error of a script that its leader has stopped. Its coordinator may run it again.
pub const OUT_OF_TIME: &str = "ERR Script exceeded the limit of its time and changed nothing";
/// The error of a program that lists keys at a leader which lacks some. Its coordinator asks another owner.
pub const REBUILDING: &str = "TRYAGAIN the leader of this database is still rebuilding it";
/// Why a reply is refused. A client that left a longer one unread would lose its connection.
pub const TOO_MUCH: &str = "the values asked for at once exceed 120 MiB; ask for fewer";
const _: () = assert!(crate::limits::RESP_ANSWER_BYTES == 120 * 1024 * 1024, "the error names the limit");

/// A command has failed and changed nothing. The text is the error line of Redis, where Redis has one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProgramError {
    /// No program has such a command.
    #[error("ERR unknown command")]
    UnknownCommand,
    /// The command has too many or too few arguments.
    #[error("ERR wrong number of arguments for '{}' command", .0.to_ascii_lowercase())]
    Arity(&'static str),
    /// The options do not follow the command's grammar.
    #[error("ERR syntax error")]
    Syntax,
    /// The command has no such option.
    #[error("ERR Unsupported option {0}")]
    Option(String),
    /// The expiry given to this command is out of range.
    #[error("ERR invalid expire time in '{}' command", .0.to_ascii_lowercase())]
    Expire(&'static str),
    /// An argument or a value is wrong in a way that only this command knows.
    #[error("ERR {0}")]
    Invalid(&'static str),
    /// The program has copied or scanned too many bytes.
    #[error("ERR an atomic operation copies or scans at most {} MiB", crate::limits::PROGRAM_WORK_BYTES >> 20)]
    TooMuchWork,
    /// An argument or the value is no whole number of 64 bits.
    #[error("ERR value is not an integer or out of range")]
    NotInteger,
    /// A counter would leave its 64 bits.
    #[error("ERR increment or decrement would overflow")]
    Overflow,
    /// The result is too long to be a value.
    #[error("ERR string exceeds maximum allowed size (proto-max-bulk-len) of 8 MiB")]
    TooLong(#[from] ValueTooLong),
    /// The result is too large to be a value.
    #[error("ERR {0}")]
    TooLarge(#[from] CollectionTooLarge),
    /// The key's value has another type than the command works on.
    #[error("{WRONG_TYPE}")]
    WrongType,
    /// The same as [`ProgramError::Invalid`], where the text names an argument.
    #[error("ERR {0}")]
    Described(String),
    /// The same, with another code than `ERR`.
    #[error("{0}")]
    Coded(&'static str),
    /// The named argument is no number in this range.
    #[error("ERR {} must be a whole number from {} to {}", .0, .1.start(), .1.end())]
    NotWithin(&'static str, RangeInclusive<u64>),
    /// The key holds something else than the command keeps there.
    #[error("WRONGTYPE the key's value is not a {0}")]
    NotA(&'static str),
    /// A script cannot run or must end. The text begins with a code.
    #[error("{0}")]
    Script(String),
    /// The program has not declared the key, and it lies in another slot.
    #[error(
        "ERR Script attempted to access a key that it has not declared, in another hash slot: give all its keys one {{tag}}, \
         or use a single-slot database ('shoal database set N --single-slot')"
    )]
    UndeclaredKey,
}

impl From<ProgramError> for Output {
    fn from(error: ProgramError) -> Self {
        Self::Error(error.to_string())
    }
}
