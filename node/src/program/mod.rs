//! Pure: the commands of atomic operations. Each is a function from arguments and a [`Workspace`] to an output.
//!
//! Only the leader of a round runs them, and owners store the result. So a command knows nothing of replication.

mod bitfield;
mod bitmap;
pub mod compare;
mod counter;
mod digest;
mod error;
pub(crate) mod expiry;
mod float;
pub mod increment;
mod key;
mod keyless;
pub mod lock;
pub mod memcached;
pub(crate) mod number;
pub(crate) mod options;
pub mod rate_limit;
#[cfg(not(madsim))]
mod script;
pub(crate) mod string;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
pub mod touch;
pub(crate) mod transaction;
mod typed;
mod workspace;

pub use digest::digest;
pub use error::ProgramError;
pub use typed::Typed;
pub use workspace::{Cell, Item, TimeLimit, Workspace};

use bytes::Bytes;
use shoal_proto::types::{Output, Program, Tag, UnixMillis, Value};

/// Runs a command. The arguments begin with its name.
type Run = fn(&mut Workspace<'_>, &[Bytes]) -> Result<Output, ProgramError>;

/// A command of programs.
struct Command {
    name: &'static str,
    /// How many arguments it takes, its name included; negative for "at least".
    arity: i8,
    run: Run,
    access: Access,
    /// It may compute for milliseconds, so it runs on a thread that serves no clients.
    is_slow: bool,
}

/// What a command does, for those that call it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Access {
    /// A command of Redis that changes nothing.
    Read,
    /// A command of Redis that may change keys. It changes none if it fails.
    Write,
    /// Only the node calls it, never a script. [`call`] undoes its changes if it fails.
    Internal,
}

impl Command {
    const fn new(name: &'static str, arity: i8, run: Run) -> Self {
        Self { name, arity, run, access: Access::Internal, is_slow: false }
    }

    const fn read(name: &'static str, arity: i8, run: Run) -> Self {
        Self { access: Access::Read, ..Self::new(name, arity, run) }
    }

    const fn write(name: &'static str, arity: i8, run: Run) -> Self {
        Self { access: Access::Write, ..Self::new(name, arity, run) }
    }

    fn takes(&self, arguments: usize) -> bool {
        let wanted = usize::from(self.arity.unsigned_abs());
        arguments == wanted || (self.arity < 0 && arguments > wanted)
    }
}

/// The commands of every file.
const FAMILIES: &[&[Command]] = &[
    counter::COMMANDS,
    string::COMMANDS,
    key::COMMANDS,
    bitmap::COMMANDS,
    bitfield::COMMANDS,
    keyless::COMMANDS,
    #[cfg(not(madsim))]
    script::COMMANDS,
    compare::COMMANDS,
    increment::COMMANDS,
    lock::COMMANDS,
    memcached::COMMANDS,
    rate_limit::COMMANDS,
    touch::COMMANDS,
    transaction::COMMANDS,
];

fn find(arguments: &[Bytes]) -> Option<&'static Command> {
    let name = arguments.first()?;
    FAMILIES.iter().copied().flatten().find(|command| name.eq_ignore_ascii_case(command.name.as_bytes()))
}

/// Runs one command.
///
/// # Errors
/// That of the command, which has then changed nothing.
pub fn call(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let command = find(arguments).ok_or(ProgramError::UnknownCommand)?;
    if !command.takes(arguments.len()) {
        return Err(ProgramError::Arity(command.name));
    }
    match command.access {
        // A snapshot would share the value, so that each `APPEND` of a transaction would copy it.
        Access::Read | Access::Write => (command.run)(workspace, arguments),
        Access::Internal => workspace.all_or_nothing(|workspace| (command.run)(workspace, arguments)),
    }
}

/// Runs a program that only looks at the bytes of one key, on a value that a plain read has found.
pub(crate) fn inspect(program: &Program, value: Option<Value>) -> Output {
    let cell = Cell { item: value.map(|value| Item { value, expires_at: None }), ..Cell::default() };
    let mut workspace = Workspace::new(&program.keys, UnixMillis::default(), Tag::FIRST, |_| cell.clone());
    call(&mut workspace, &program.arguments).unwrap_or_else(Output::from)
}

/// Whether `program` may compute for milliseconds.
#[must_use]
pub fn is_slow(program: &Program) -> bool {
    program.arguments.len() > crate::limits::QUICK_ARGUMENTS
        || commands(program).any(|command| command.is_slow)
}

/// Whether a client may keep copies of what `program` answers: it runs a read or a script.
pub(crate) fn may_read(program: &Program) -> bool {
    commands(program).any(|command| {
        command.access == Access::Read || (command.access == Access::Internal && command.is_slow)
    })
}

/// Whether programs run this command of Redis.
pub(crate) fn is_public(arguments: &[Bytes]) -> bool {
    find(arguments).is_some_and(|command| command.access != Access::Internal)
}

/// The command of `program`, and those within it.
fn commands(program: &Program) -> impl Iterator<Item = &'static Command> {
    [&program.arguments[..]].into_iter().chain(transaction::nested(&program.arguments)).filter_map(find)
}

/// Whether an argument is this word, in any case.
pub(crate) fn is(argument: &[u8], word: &str) -> bool {
    argument.eq_ignore_ascii_case(word.as_bytes())
}

/// What an argument means that must be one of several words.
fn keyword<T: Copy>(argument: &[u8], meanings: &[(&str, T)]) -> Result<T, ProgramError> {
    meanings
        .iter()
        .find(|(word, _)| is(argument, word))
        .map(|(_, meaning)| *meaning)
        .ok_or(ProgramError::Syntax)
}

fn words(arguments: &[Bytes]) -> impl Iterator<Item = &[u8]> {
    arguments.iter().map(|argument| &argument[..])
}

/// 1 or 0.
fn flag(is_true: bool) -> Output {
    Output::Integer(is_true.into())
}
