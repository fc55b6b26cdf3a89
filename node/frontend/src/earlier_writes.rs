//! Pure: when a connection waits for the owners of its earlier writes.
//!
//! A plain write is answered before all owners have it. A later command that tells other clients of it, such as a push onto a
//! queue, travels to other nodes and could arrive first.

use crate::Command;
use shoal_node_base::limits;
use shoal_node_coordinator::LeaseCommand;
use shoal_proto::types::Key;
use xxhash_rust::xxh3::xxh3_64;

/// The plain writes of a connection since it last waited for their owners.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Written {
    #[default]
    Nothing,
    Tombstones,
    /// One small value, by the hash of its key. A deletion of that key follows it on every link.
    Value(u64),
    Values,
    /// They travel on the bulk stream.
    LargeValues,
}

impl Written {
    /// A value that has so many bytes together with its key.
    #[inline]
    pub(crate) fn value(bytes: usize) -> Self {
        if bytes > limits::BULK_BYTES { Self::LargeValues } else { Self::Values }
    }

    /// Adds what `command` writes.
    #[inline]
    pub(crate) fn note(&mut self, command: &Command) {
        if matches!(command, Command::Delete(key) if self.is_value_of(key)) {
            *self = Self::Tombstones;
        }
        *self = (*self).max(match command {
            Command::Set(key, ..)
                if *self <= Self::Tombstones && Self::value(command.payload_bytes()) == Self::Values =>
            {
                Self::Value(xxh3_64(key.as_bytes()))
            }
            Command::Set(..) => Self::value(command.payload_bytes()),
            Command::Lease(_, lease) if matches!(**lease, LeaseCommand::Fill(..)) => {
                Self::value(command.payload_bytes())
            }
            Command::Expire(..) | Command::ExpireIf(..) | Command::GetAndExpire(..) => Self::Values,
            Command::Delete(_) => Self::Tombstones,
            _ => Self::Nothing,
        });
    }

    fn is_value_of(self, key: &Key) -> bool {
        matches!(self, Self::Value(hash) if hash == xxh3_64(key.as_bytes()))
    }

    /// Whether `command` must wait. Plain writes of one kind do not wait for each other: each would cost a round trip.
    #[inline]
    pub(crate) fn holds_back(self, command: &Command) -> bool {
        match command {
            Command::Set(..) => self > Self::value(command.payload_bytes()),
            Command::Expire(..) | Command::ExpireIf(..) | Command::GetAndExpire(..) => self > Self::Values,
            Command::Delete(key) => self > Self::Tombstones && !self.is_value_of(key),
            _ => self > Self::Nothing && !command.is_read(),
        }
    }
}
