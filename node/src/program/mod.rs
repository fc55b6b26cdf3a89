//! Pure: the commands of atomic operations. Each is a function from arguments and a [`Workspace`] to an output.
//!
//! Only the leader of a round runs them, and owners store the result. So a command knows nothing of replication.

mod counter;
mod error;
mod number;
#[cfg(test)]
pub(crate) mod testing;
pub mod touch;
mod workspace;

pub use error::ProgramError;
pub use workspace::{Cell, Item, Workspace};

use bytes::Bytes;
use shoal_proto::types::{Output, Program};

/// Runs a command. The arguments begin with its name.
type Run = fn(&mut Workspace<'_>, &[Bytes]) -> Result<Output, ProgramError>;

/// A command of programs.
struct Command {
    name: &'static str,
    /// How many arguments it takes, its name included; negative for "at least".
    arity: i8,
    run: Run,
    /// It may compute for milliseconds, so it runs on a thread that serves no clients.
    is_slow: bool,
}

impl Command {
    const fn new(name: &'static str, arity: i8, run: Run) -> Self {
        Self { name, arity, run, is_slow: false }
    }

    fn takes(&self, arguments: usize) -> bool {
        let wanted = usize::from(self.arity.unsigned_abs());
        arguments == wanted || (self.arity < 0 && arguments > wanted)
    }
}

/// The commands of every file.
const FAMILIES: &[&[Command]] = &[counter::COMMANDS, touch::COMMANDS];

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
    workspace.all_or_nothing(|workspace| (command.run)(workspace, arguments))
}

/// Whether `program` may compute for milliseconds.
#[must_use]
pub fn is_slow(program: &Program) -> bool {
    find(&program.arguments).is_some_and(|command| command.is_slow)
}
