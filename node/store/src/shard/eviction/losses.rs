//! Tells the policy of the keys that it has [lost](crate::eviction::losses) by rejecting them.

use crate::{limits::HITS_WAITING, shard::*};

impl Shard {
    /// Notes a read that has found no entry. Only the home watches, because the other owners miss many keys that the cluster holds.
    #[inline]
    pub(in crate::shard) fn watch_miss(&mut self, Place { vnode, hash, .. }: Place<'_>) {
        if self.policy.has_rejected_unread(hash) && self.agreement.roles.of(vnode) == Role::Home {
            self.losses.watch((vnode, hash), self.entries.in_memory().count);
        }
    }

    /// Notes that a user has given the policy a new value.
    #[inline]
    pub(super) fn look_for_loss(&mut self, hash: u64) {
        let Some(key) = self.losses.note_write(hash) else { return };
        match self.copies.as_mut().and_then(|copies| copies.unreported.as_mut()) {
            Some(hits) if hits.missed.len() < HITS_WAITING => hits.missed.push(key),
            Some(_) => {}
            None => self.note_loss(),
        }
    }

    /// See [`Store::note_loss`](crate::Store::note_loss).
    pub(crate) fn note_loss(&mut self) {
        self.policy.note_loss();
    }
}
