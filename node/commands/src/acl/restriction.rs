//! Holds programs to the permissions of a user. A script carries them to its leader, which checks every call and every key.

use super::{KeyAccess, Permissions, User, Violation, printable};
use crate::{
    ProgramError, Workspace,
    collections::EXPIRING,
    program,
    table::{self, prelude::*},
};
use bytes::Bytes;
use shoal_proto::types::{Key, Keyspace, Output, Program};
use std::sync::Arc;

const AS_USER: &str = "SHOAL.AS";

pub(crate) const COMMANDS: &[Command] =
    &[Command::internal(AS_USER, -4, Event::NONE, as_user).flags(SCRIPTING | COMPUTES)];

/// Stands for a command that only a later release has.
const UNKNOWN: &Command = &Command::unknown("");

/// The permissions of the running script.
#[derive(Debug)]
pub(crate) struct Restriction {
    user: String,
    pub(crate) permissions: Permissions,
    /// The script needs this for each key. In a transaction its workspace also has the keys of other commands.
    access: KeyAccess,
}

impl Restriction {
    pub(crate) fn check_call(&self, command: &Command, arguments: &[Bytes]) -> Result<(), ProgramError> {
        self.permissions.check(command, arguments, &mut std::iter::empty()).map_err(|it| self.refusal(&it))
    }

    pub(crate) fn check_key(&self, key: &Key) -> Result<(), ProgramError> {
        self.permissions
            .check_key(Keyspace::name_of(key.as_bytes()), self.access)
            .map_err(|it| self.refusal(&it))
    }

    pub(crate) fn check_write(&self, name: &[u8]) -> Result<(), ProgramError> {
        self.permissions.check_key(name, KeyAccess::Write).map_err(|it| self.refusal(&it))
    }

    pub(crate) fn may_read(&self, key: &Key) -> bool {
        self.permissions.check_key(Keyspace::name_of(key.as_bytes()), KeyUse::Read.into()).is_ok()
    }

    fn refusal(&self, violation: &Violation) -> ProgramError {
        ProgramError::Script(format!("NOPERM User {} {violation}", self.user))
    }
}

/// Makes a script run with these permissions.
pub fn restrict(script: &mut Program, user: &str, permissions: &Permissions) {
    script.arguments.splice(0..0, [AS_USER.into(), user.to_owned().into(), permissions.to_string().into()]);
}

/// The command without what [`restrict`] has put before it.
pub(crate) fn unrestricted(arguments: &[Bytes]) -> &[Bytes] {
    match arguments {
        [name, _, _, command @ ..] if name == AS_USER => command,
        command => command,
    }
}

/// `SHOAL.AS user rules command argument...`
fn as_user(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let script = table::find(&arguments[3..])
        .filter(|_| workspace.restriction.is_none())
        .ok_or(ProgramError::UnknownCommand)?;
    let permissions = User::from_rules(&String::from_utf8_lossy(&arguments[2])).permissions;
    let (user, access) = (printable(&arguments[1]), script.declared_use(0).into());
    workspace.restriction = Some(Arc::new(Restriction { user, permissions, access }));
    let result = program::run(script, workspace, &arguments[3..]);
    workspace.restriction = None;
    result
}

/// The commands whose ACL rules and quotas apply to a program.
pub fn checked_commands(arguments: &[Bytes]) -> impl Iterator<Item = &'static Command> + use<> {
    let at = |place: usize| arguments.get(place..).and_then(table::find).unwrap_or(UNKNOWN);
    let outer = at(0);
    let inner = [AS_USER, EXPIRING].contains(&outer.name).then(|| at(3));
    let stand_in = outer.checked_as.map(table::row);
    let itself = (inner.is_none() && stand_in.is_none()).then_some(outer);
    [inner, stand_in, itself].into_iter().flatten()
}
