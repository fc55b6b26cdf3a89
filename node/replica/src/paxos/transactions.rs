//! Pure: the last transaction of each vnode at this owner, until it is known to be finished.
//!
//! A *transaction* is a round in which an operation on several keys changes something. Owners *stage* it beside the store, and
//! *commit* it to the store once it is decided. It is *finished* when a quorum has committed it.
//!
//! With two or three owners, only the leader stages. Any other owner completes the quorum, so it commits at once.
//!
//! Every promise reports the owner's last round. If the newest is a transaction that may be unfinished, the leader fetches it and
//! proposes it again, under its own ballot and floor, before any operation runs. If a later round has reached an owner, the
//! transaction is dropped.
//!
//! Rebuilds and snapshots carry an owner's last round. Anti-entropy drops the transactions that it settles, since every owner
//! then holds what any has committed. A witness with an unfinished transaction refuses guesses. An owner without room refuses a
//! new transaction, but takes one that is being finished.

use prefetch_index::prefetch_index;
use shoal_membership::hooks::always;
use shoal_peer::round::TransactionState;
use shoal_proto::types::{Accept, Tag, Vnode};
use std::{collections::BTreeMap, sync::Arc};

/// Stands among the keys of a receipt that came with a commit. One such receipt proves that its operation has taken effect.
pub const COMMITTED_KEY: u64 = u64::MAX;

#[derive(Debug, Default)]
pub(super) struct Transactions {
    /// By vnode: see [`TransactionState::Cleared`]. It grows as needed.
    cleared: Vec<Option<Tag>>,
    /// At most one for each vnode, above `cleared`.
    unfinished: BTreeMap<Vnode, Unfinished>,
}

#[derive(Debug, Clone)]
pub(super) struct Unfinished {
    /// It has no patches. Once it is committed, the store has its entries, and the log its receipts.
    pub(super) accept: Arc<Accept>,
    pub(super) is_committed: bool,
}

impl Unfinished {
    fn progress(&self) -> (Tag, bool) {
        (self.accept.ballot.tag, self.is_committed)
    }
}

impl Transactions {
    #[inline]
    pub(super) fn prefetch(&self, vnode: Vnode) {
        prefetch_index(&self.cleared, usize::from(vnode.0));
    }

    pub(super) fn cleared(&self, vnode: Vnode) -> Option<Tag> {
        *self.cleared.get(usize::from(vnode.0))?
    }

    pub(super) fn unfinished(&self, vnode: Vnode) -> Option<&Unfinished> {
        self.unfinished.get(&vnode)
    }

    /// What a promise says of `vnode`.
    pub(super) fn last(&self, vnode: Vnode) -> (Tag, TransactionState) {
        always("no unfinished transaction is cleared", || {
            self.unfinished(vnode).is_none_or(|it| self.cleared(vnode) < Some(it.accept.ballot.tag))
        });
        match self.unfinished(vnode).map(Unfinished::progress) {
            Some((ballot, true)) => (ballot, TransactionState::Committed),
            Some((ballot, false)) => (ballot, TransactionState::Staged),
            None => (self.cleared(vnode).unwrap_or(Tag::FIRST), TransactionState::Cleared),
        }
    }

    /// Keeps a transaction, unless this owner is further.
    pub(super) fn keep(&mut self, new: Unfinished) {
        let vnode = new.accept.vnode;
        let is_behind = self.unfinished(vnode).is_some_and(|kept| kept.progress() > new.progress());
        if !is_behind && self.cleared(vnode) < Some(new.accept.ballot.tag) {
            self.unfinished.insert(vnode, new);
        }
    }

    /// Notes that every transaction up to `through` is finished, or will never take effect.
    pub(super) fn clear(&mut self, vnode: Vnode, through: Tag) {
        let number = usize::from(vnode.0);
        if self.cleared.len() <= number {
            self.cleared.resize(number + 1, None);
        }
        self.cleared[number] = self.cleared[number].max(Some(through));
        if self.unfinished(vnode).is_some_and(|it| it.accept.ballot.tag <= through) {
            self.forget(vnode);
        }
    }

    /// An edit of `ballot` exists, so its round has finished or ruled out an earlier transaction.
    pub(super) fn overtake(&mut self, vnode: Vnode, ballot: Tag) {
        let earlier = self.unfinished(vnode).map(|it| it.accept.ballot.tag).filter(|it| *it < ballot);
        earlier.into_iter().for_each(|through| self.clear(vnode, through));
    }

    pub(super) fn forget(&mut self, vnode: Vnode) {
        self.unfinished.remove(&vnode);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::EditBallot;

    #[test]
    fn a_late_message_never_takes_an_owner_back() {
        let (vnode, tag) = (Vnode(1), |bits| Tag::from_bits(bits).unwrap());
        let mut transactions = Transactions::default();
        let steps = [
            (5, TransactionState::Staged, (5, TransactionState::Staged)),
            (4, TransactionState::Committed, (5, TransactionState::Staged)),
            (4, TransactionState::Cleared, (5, TransactionState::Staged)),
            (5, TransactionState::Committed, (5, TransactionState::Committed)),
            (5, TransactionState::Staged, (5, TransactionState::Committed)),
            (6, TransactionState::Cleared, (6, TransactionState::Cleared)),
            (6, TransactionState::Staged, (6, TransactionState::Cleared)),
            (5, TransactionState::Cleared, (6, TransactionState::Cleared)),
        ];
        for (ballot, step, (last, state)) in steps {
            let (ballot, entries, patches) = (EditBallot { tag: tag(ballot), floor: None }, vec![], vec![]);
            let accept =
                Arc::new(Accept { vnode, ballot, entries, patches, receipts: vec![], horizon: None });
            match step {
                TransactionState::Cleared => transactions.clear(vnode, ballot.tag),
                _ => transactions
                    .keep(Unfinished { accept, is_committed: step == TransactionState::Committed }),
            }
            assert_eq!(transactions.last(vnode), (tag(last), state));
        }
    }
}
