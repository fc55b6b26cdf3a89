//! An `EXPIRE` of the key that was just `SET` counts as a part of that `SET`, so such pairs run side by side as `SET`s do.

use super::{Pipeline, keys::KeyHash, suits_quorum_batch};
use crate::{Command, resp::plan::Plan};

impl Pipeline<'_> {
    /// Notes the command that begins now, or an edit that has none.
    #[inline]
    pub(in crate::resp) fn note_last(&mut self, command: Option<&Command>) {
        self.last_set = match command {
            Some(Command::Set(key, ..)) => Some(KeyHash::of(key.as_bytes())),
            Some(Command::Expire(key, ..)) => self.last_set.filter(|it| *it == KeyHash::of(key.as_bytes())),
            _ => None,
        };
    }

    /// Whether `plan` is such an `EXPIRE`, and may join the batch.
    pub(super) fn joins_set(&self, plan: &Plan) -> bool {
        let [Command::Expire(key, ..)] = plan.commands() else { return false };
        self.last_set == Some(KeyHash::of(key.as_bytes()))
            && suits_quorum_batch(plan)
            && self.overlap.with_expiry(plan).is_some()
            && (self.keys.admits_write(key.as_bytes()) || self.is_setting(key))
    }
}
