//! Pure: moves a plan to the keyspace that its connection has selected. Commands are translated as if there were only the first.

use super::{Commands, Plan};
use crate::Command;
use shoal_proto::types::{Database, Databases, Key, KeyTooLong, Keyspace};
use std::sync::Arc;

impl Plan {
    /// Makes its commands act on the keys of `keyspace`.
    pub(in crate::resp) fn relocate(&mut self, keyspace: Keyspace) -> Result<(), KeyTooLong> {
        self.move_keys(keyspace, |key| keyspace.key(key.as_bytes()))
    }

    /// Keeps a plan of a client of `selected` in its databases, which were swapped while it waited.
    pub(in crate::resp) fn follow_swap(
        &mut self,
        selected: Database,
        before: Databases,
        after: Databases,
    ) -> Result<(), KeyTooLong> {
        self.move_keys(after.keyspace(selected), |key| {
            let database = Database::all().find(|it| before.keyspace(*it) == Keyspace::of(key.as_bytes()));
            after.keyspace(database.unwrap_or(selected)).key(Keyspace::name_of(key.as_bytes()))
        })
    }

    fn move_keys(&mut self, to: Keyspace, moved: impl Fn(&Key) -> MovedKey) -> Result<(), KeyTooLong> {
        let plain = self.terms.plain.iter_mut().map(|plain| &mut plain.commands);
        plain.chain([&mut self.commands]).try_for_each(|commands| match commands {
            Commands::One(command) => relocate(command, to, &moved),
            Commands::Many(commands) => {
                commands.iter_mut().try_for_each(|command| relocate(command, to, &moved))
            }
        })
    }
}

type MovedKey = Result<Key, KeyTooLong>;

/// Replaces each key of `command`. A command on a whole keyspace gets `to`.
fn relocate(command: &mut Command, to: Keyspace, moved: impl Fn(&Key) -> MovedKey) -> Result<(), KeyTooLong> {
    match command {
        Command::Get(key)
        | Command::Set(key, ..)
        | Command::Delete(key)
        | Command::Expire(key, _)
        | Command::ExpireIf(key, ..)
        | Command::GetAndExpire(key, _)
        | Command::Lease(key, _)
        | Command::Explain(key)
        | Command::Usage(key) => *key = moved(key)?,
        // A script may use keys although it declares none.
        Command::Perform(program, _) if program.keys.is_empty() => {
            *command = Command::ListIn(to, Box::new(command.clone()));
        }
        Command::Perform(program, _) | Command::Query(program) => {
            for named in &mut Arc::make_mut(program).keys {
                named.key = moved(&named.key)?;
            }
        }
        Command::Scan(_)
        | Command::ScanSlots(..)
        | Command::Survey(_)
        | Command::CountSlots(_)
        | Command::Keys(_)
        | Command::RandomKey
        | Command::Slot { .. } => {
            *command = Command::ListIn(to, Box::new(command.clone()));
        }
        Command::FlushKeyspace { keyspace, .. } | Command::ListIn(keyspace, _) => *keyspace = to,
        Command::Flush { .. }
        | Command::SwapDatabases(..)
        | Command::SetNamespace(..)
        | Command::AddMember { .. }
        | Command::RemoveMember { .. }
        | Command::SetReplicas(_) => {}
    }
    Ok(())
}
