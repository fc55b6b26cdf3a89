//! The commands for writes, whichever of the three protocols asks for them.

use super::{parser::Data, request::Fault};
use crate::{Command, Reply};
use shoal_commands::memcached::{After, Change, Edit, Edited, Mode, flags};
use shoal_node_coordinator::{Expiry, LeaseCommand, LeaseReply};
use shoal_proto::types::{Key, LeaseToken, Tag};
use std::sync::Arc;

/// The key of a write. [`Edit`] explains the fields.
pub(super) struct Target {
    pub(super) key: Key,
    pub(super) token: Option<u64>,
    pub(super) tells_token: bool,
}

/// What a request to store comes to.
pub(super) enum Store {
    Run(Command),
    /// A plain write is too large. This deletes the old value, so that nobody takes it for the new one.
    Drop(Command),
}

impl Target {
    pub(super) fn store(self, mode: Mode, bits: u32, data: &Data, expiry: Expiry) -> Result<Store, Fault> {
        let value = match data {
            Data::Whole(data) => flags::attach(bits, data.clone()).ok(),
            Data::None | Data::TooLarge | Data::Unsaid => None,
        };
        let is_plain = mode == Mode::Set && self.token.is_none();
        match value {
            Some(value) if is_plain => Ok(Store::Run(Command::Set(self.key, value, expiry))),
            Some(value) => Ok(Store::Run(self.edit(Change::Store(mode, value, expiry)))),
            None if is_plain => Ok(Store::Drop(Command::Delete(self.key))),
            None => Err(Fault::TooLarge),
        }
    }

    pub(super) fn delete(self) -> Command {
        if self.token.is_some() { self.edit(Change::Delete) } else { Command::Delete(self.key) }
    }

    pub(super) fn edit(self, change: Change) -> Command {
        let Self { key, token, tells_token } = self;
        let lease = token.map(LeaseToken).filter(|token| token.is_well_formed());
        let fill = |key, token, value, expiry| {
            Command::Lease(key, Box::new(LeaseCommand::Fill(token, value, expiry)))
        };
        let change = match (lease, change) {
            (Some(token), Change::Store(Mode::Set, value, expiry)) => {
                return fill(key, token, Some(value), expiry);
            }
            (Some(token), Change::Delete) => return fill(key, token, None, Expiry::Never),
            (_, change) => change,
        };
        // memcached takes the token 0 for none in the changes that build on the old value.
        let builds = matches!(change, Change::Count { .. } | Change::Store(Mode::Append | Mode::Prepend, ..));
        let token = token.filter(|token| *token != 0 || !builds);
        Command::Perform(Arc::new(Edit { key, change, token, tells_token }.into()), None)
    }
}

/// What came of a write, plain or not.
pub(super) fn edited(reply: &Reply) -> Result<Edited, Fault> {
    match reply {
        Reply::Performed(output) => {
            Edited::of(output).ok_or(Fault::Unsupported("the leader's answer has an unknown form"))
        }
        Reply::Leased(reply) if **reply == LeaseReply::Lost => Ok(Edited::NotFound),
        Reply::Leased(reply) if reply.outcome().is_some_and(|it| it.superseded_by.is_some()) => {
            Ok(Edited::Exists)
        }
        Reply::Deleted(reply) | Reply::Touched(reply) if !reply.existed => Ok(Edited::NotFound),
        _ => {
            let token = reply.outcome().and_then(|outcome| outcome.revision).map_or(0, Tag::to_bits);
            Ok(Edited::Done(After { token, ..After::default() }))
        }
    }
}
