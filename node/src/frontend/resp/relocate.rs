//! Moves a plan to the keyspace that its connection has selected. Commands are translated as if there were only the first.

use super::plan::{Commands, Plan};
use crate::frontend::Command;
use shoal_proto::types::{KeyTooLong, Keyspace};
use std::sync::Arc;

impl Plan {
    /// Makes its commands act on the keys of `keyspace`.
    pub(super) fn relocate(&mut self, keyspace: Keyspace) -> Result<(), KeyTooLong> {
        match &mut self.commands {
            Commands::One(command) => relocate(command, keyspace),
            Commands::Many(commands) => {
                commands.iter_mut().try_for_each(|command| relocate(command, keyspace))
            }
        }
    }
}

fn relocate(command: &mut Command, to: Keyspace) -> Result<(), KeyTooLong> {
    match command {
        Command::Get(key)
        | Command::Set(key, ..)
        | Command::Delete(key)
        | Command::Expire(key, _)
        | Command::ExpireIf(key, ..)
        | Command::GetAndExpire(key, _)
        | Command::Lease(key, _)
        | Command::Explain(key)
        | Command::Usage(key) => *key = to.key(key.as_bytes())?,
        Command::Perform(program, _) | Command::Query(program) => {
            for named in &mut Arc::make_mut(program).keys {
                named.key = to.key(named.key.as_bytes())?;
            }
        }
        Command::Scan(_)
        | Command::ScanSlots(..)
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
