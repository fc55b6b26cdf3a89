//! This node's part in [transactions](super::transactions): it stages and commits them, and hands unfinished ones over.
//!
//! An undecided edit of one key may stand in a store: a later round builds on it or outranks it. Edits of several keys would meet
//! these fates one by one, so they wait beside the store until they are decided.
//!
//! **Rejected:** staging every edit. Each would need a further message, every read at QUORUM a look at what is staged, and an
//! upgrade a switch between two protocols.
//!
//! **Cost:** a second round trip for such an operation, and a third with four or more owners.

use super::{
    Acceptor,
    acceptor::{keys, oversized_last},
    outputs::{bare, is_large_output},
    transactions::Unfinished,
};
use bytes::Bytes;
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_node_base::{limits, mutant};
use shoal_peer::round::Promise;
use shoal_proto::types::{Accept, Entry, Key, Receipt, Refusal, Tag, UnixMillis, Vnode};
use shoal_store::Found;
use std::sync::Arc;

impl Acceptor<'_> {
    /// Keeps a transaction beside the store. `patched` has the edits that its patches stand for.
    pub(super) fn stage(&self, accept: &Accept, patched: Vec<(Key, Entry)>) {
        let entries = accept.entries.iter().cloned().chain(patched).collect();
        let receipts = accept.receipts.clone();
        let accept = Arc::new(Accept { entries, patches: Vec::new(), receipts, ..*accept });
        self.lanes.promises(accept.vnode).transactions.keep(Unfinished { accept, is_committed: false });
    }

    /// Stores all entries of a transaction, or none.
    pub(super) fn commit(
        &self,
        view: &Arc<ClusterView>,
        accept: &Accept,
        patched: &[(Key, Entry)],
        is_at_one: bool,
        now: UnixMillis,
    ) -> Result<(), Refusal> {
        let mut result = Ok(());
        for (key, entry) in oversized_last(accept.entries.iter().chain(patched)) {
            match self.store_admitted(view, accept.vnode, key, entry, is_at_one, now) {
                Ok(()) => {}
                // Only a transaction that is being finished gets here.
                Err(Refusal::Full | Refusal::Invalid(_)) => {
                    self.store.put_decided(accept.vnode, key, entry, now);
                }
                Err(refusal) => result = Err(refusal),
            }
        }
        // A key shares the memory of its message.
        let keys = keys(accept).flat_map(|key| Key::new(Bytes::copy_from_slice(key.as_bytes())));
        let entries = keys.map(|key| (key, nothing())).collect();
        let kept = Arc::new(Accept { entries, patches: Vec::new(), receipts: Vec::new(), ..*accept });
        let committed = Unfinished { accept: kept, is_committed: true };
        self.lanes.keep_receipts(accept, |promises| promises.transactions.keep(committed));
        result
    }

    /// Checks for room, unless this owner has staged the transaction.
    pub(super) fn admit_transaction(&self, accept: &Accept, patched: &[(Key, Entry)]) -> Result<(), Refusal> {
        let entries = accept.entries.iter().chain(patched);
        let is_admitted = self.lanes.promises(accept.vnode).transactions.last(accept.vnode).0
            == accept.ballot.tag
            || (self.store.takes_edits(accept.vnode, entries.clone()) && self.store.can_hold(entries));
        if is_admitted { Ok(()) } else { Err(Refusal::Full) }
    }

    /// The answer to a `Prepare` without operations: the last transaction, with its contents if it is unfinished.
    pub(super) fn inquire(&self, vnode: Vnode) -> Promise {
        self.hand_over(vnode, |receipt| receipt)
    }

    /// The last transaction as a snapshot keeps it: without large outputs. Its pages have no room for them, and no coordinator
    /// waits through a restart.
    pub(crate) fn save_transaction(&self, vnode: Vnode) -> Promise {
        let _agreeing = self.lanes.agreeing(vnode);
        self.hand_over(
            vnode,
            |it| if it.output.as_ref().is_some_and(is_large_output) { bare(&it) } else { it },
        )
    }

    fn hand_over(&self, vnode: Vnode, sent: impl Fn(Arc<Receipt>) -> Arc<Receipt>) -> Promise {
        let promises = self.lanes.promises(vnode);
        let (ballot, state) = promises.transactions.last(vnode);
        let unfinished =
            promises.transactions.unfinished(vnode).map(|Unfinished { accept, is_committed }| {
                let (receipts, horizon) = if *is_committed {
                    let (receipts, horizon) = promises.of_round(vnode, ballot);
                    (receipts.map(|it| self.lanes.with_output(ballot, it)).collect(), horizon)
                } else {
                    (accept.receipts.clone(), None)
                };
                (accept.clone(), receipts, horizon)
            });
        drop(promises);
        let unfinished = unfinished.map(|(accept, receipts, horizon)| {
            let (receipts, horizon) = (receipts.into_iter().map(sent).collect(), horizon.max(accept.horizon));
            Arc::new(Accept { receipts, horizon, ..self.as_it_stands(&accept) })
        });
        Promise { transaction: Some((ballot, state)), unfinished, ..Promise::default() }
    }

    /// `accept` without the entries that a write or a flush has replaced since. They must not return when a later round raises them
    /// to its floor.
    fn as_it_stands(&self, accept: &Accept) -> Accept {
        let (view, now, mut room) = (self.local.cluster.view(), self.local.now(), limits::SENT_RECEIPT_BYTES);
        let mut newest = |key: &Key, entry: &Entry| {
            let held = match self.store.try_look(accept.vnode, key, now) {
                Ok(Found::Held(held)) => Some(held),
                Ok(Found::Ghost(version)) => Entry::from_parts(version.expired(), None),
                Ok(Found::Nothing) => None,
                // A newer plain write stays out, as where there is no room for it.
                Err(stub) if stub.rank() > entry.rank() && stub.rank().local_ballot().is_none() => {
                    return None;
                }
                // A ballot has one value of a key.
                Err(stub) => Entry::from_parts(stub.version(), entry.value().cloned())
                    .filter(|_| stub.rank().ballot() == Some(accept.ballot.tag)),
            };
            let Some(held) = held.filter(|held| held.rank() > entry.rank()) else {
                return Some(entry.clone());
            };
            match held.rank().local_ballot() {
                // The edit of another round travels only with its receipts.
                Some(ballot) => Some(if ballot == accept.ballot.tag { held } else { entry.clone() }),
                // A plain write reaches the other owners by itself, too.
                None => room.checked_sub(held.value_size()).map(|left| room = left).map(|()| held),
            }
        };
        let entries = accept.entries.iter().map(|(key, entry)| {
            let newest =
                newest(key, entry).filter(|it| !self.local.is_gone(&view, key.as_bytes(), it.rank().tag));
            (key.clone(), newest.unwrap_or_else(nothing))
        });
        Accept { entries: entries.collect(), ..accept.clone() }
    }

    /// Takes over an answer to an [inquiry](Self::inquire). A snapshot may have none.
    pub(crate) fn inherit_transaction(&self, vnode: Vnode, told: Option<&Promise>) {
        if mutant::active("inherit_no_transaction") {
            return;
        }
        let mut promises = self.lanes.promises(vnode);
        if let Some(accept) = told.and_then(|it| it.unfinished.clone()).filter(|accept| accept.vnode == vnode)
        {
            sometimes("unfinished transaction inherited");
            promises.raise(vnode, accept.ballot);
            return promises.transactions.keep(Unfinished { accept, is_committed: false });
        }
        let cleared = told.and_then(|it| it.transaction).map(|(ballot, _)| ballot);
        if let Some(through) = cleared.or(promises.promised(vnode).map(|promised| promised.tag)) {
            promises.transactions.clear(vnode, through);
        }
    }

    /// Call before settling `through`. By then all owners hold what any has committed up to there, and none will commit more. A
    /// newer transaction takes the tombstones along that the store is about to drop.
    pub(crate) fn settle_transactions(&self, vnode: Vnode, through: Tag) {
        let mut promises = self.lanes.promises(vnode);
        promises.transactions.clear(vnode, through);
        let staged = promises.transactions.unfinished(vnode).filter(|it| !it.is_committed).cloned();
        drop(promises);
        if let Some(Unfinished { accept, is_committed }) =
            staged.filter(|_| !mutant::active("stage_without_tombstones"))
        {
            let accept = Arc::new(self.as_it_stands(&accept));
            self.lanes.promises(vnode).transactions.keep(Unfinished { accept, is_committed });
        }
    }

    /// Notes that every transaction up to `through` is finished, or will never take effect.
    pub fn clear_transactions(&self, vnode: Vnode, through: Tag) {
        self.lanes.promises(vnode).transactions.clear(vnode, through);
    }

    /// This node no longer owns `vnode`.
    pub(crate) fn forget_transaction(&self, vnode: Vnode) {
        self.lanes.promises(vnode).transactions.forget(vnode);
    }
}

/// Keeps the place of an entry. It ranks under every version.
fn nothing() -> Entry {
    Entry::tombstone(Tag::FIRST)
}
