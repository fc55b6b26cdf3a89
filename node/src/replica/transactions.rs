//! Pure: the last transaction of each vnode at this owner, until it is known to be finished.
//!
//! A *transaction* is a round in which an operation on several keys changes something. Owners *stage* it beside the store, and
//! *commit* it to the store once it is decided. It is *finished* when a quorum has committed it.

use super::Mark;
use shoal_proto::types::{Accept, Promise, Tag, Vnode};
use std::{collections::BTreeMap, sync::Arc};

#[derive(Debug, Default)]
pub(super) struct Transactions {
    /// By vnode: see [`Mark::Cleared`]. It grows as needed.
    cleared: Vec<Option<Tag>>,
    /// At most one for each vnode, above `cleared`.
    unfinished: BTreeMap<Vnode, Unfinished>,
}

#[derive(Debug, Clone)]
pub(super) struct Unfinished {
    /// It has no patches and no marks. Once it is committed, the store has its entries, and the log its receipts.
    pub(super) accept: Arc<Accept>,
    pub(super) is_committed: bool,
}

impl Unfinished {
    fn progress(&self) -> (Tag, bool) {
        (self.accept.ballot.tag, self.is_committed)
    }
}

impl Transactions {
    pub(super) fn cleared(&self, vnode: Vnode) -> Option<Tag> {
        *self.cleared.get(usize::from(vnode.0))?
    }

    pub(super) fn unfinished(&self, vnode: Vnode) -> Option<&Unfinished> {
        self.unfinished.get(&vnode)
    }

    /// What a promise says of `vnode`.
    pub(super) fn mark(&self, vnode: Vnode) -> (Tag, Mark) {
        match self.unfinished(vnode).map(Unfinished::progress) {
            Some((ballot, true)) => (ballot, Mark::Committed),
            Some((ballot, false)) => (ballot, Mark::Staged),
            None => (self.cleared(vnode).unwrap_or(Tag::FIRST), Mark::Cleared),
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

/// What `promise` says of the transactions of its vnode.
pub(crate) fn last_transaction(promise: &Promise) -> Option<(Tag, Mark)> {
    let is_about_them = |mark: &Mark| matches!(mark, Mark::Cleared | Mark::Staged | Mark::Committed);
    promise
        .receipts
        .iter()
        .rev()
        .find_map(|(ballot, it)| Some((*ballot, Mark::of(it).filter(is_about_them)?)))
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
            (5, Mark::Staged, (5, Mark::Staged)),
            (4, Mark::Committed, (5, Mark::Staged)),
            (4, Mark::Cleared, (5, Mark::Staged)),
            (5, Mark::Committed, (5, Mark::Committed)),
            (5, Mark::Staged, (5, Mark::Committed)),
            (6, Mark::Cleared, (6, Mark::Cleared)),
            (6, Mark::Staged, (6, Mark::Cleared)),
            (5, Mark::Cleared, (6, Mark::Cleared)),
        ];
        for (ballot, step, (last, mark)) in steps {
            let (ballot, entries, patches) = (EditBallot { tag: tag(ballot), floor: None }, vec![], vec![]);
            let accept =
                Arc::new(Accept { vnode, ballot, entries, patches, receipts: vec![], horizon: None });
            match step {
                Mark::Cleared => transactions.clear(vnode, ballot.tag),
                _ => transactions.keep(Unfinished { accept, is_committed: step == Mark::Committed }),
            }
            assert_eq!(transactions.mark(vnode), (tag(last), mark));
        }
    }
}
