//! Keeps the [tails](super::tails) of this leader from spreading, and takes them back when a successor has gone on without them.
//!
//! Hints, repairs and copies for regions travel key by key. With an unconfirmed edit they would merge two histories.

use super::{Acceptor, Sent, Unconfirmed};
use shoal_node_base::{limits, mutant};
use shoal_proto::types::{Entry, Key, Listed, NodeId, Receipt, Tag, UnixMillis, Version, Vnode};
use shoal_store::Found;
use std::{collections::BTreeSet, ops::RangeInclusive, sync::Arc};

impl Acceptor<'_> {
    /// The first and the last ballot of the unconfirmed edits of `vnode`.
    pub fn tail(&self, vnode: Vnode) -> Option<RangeInclusive<Tag>> {
        self.lanes.promises(vnode).tails.ballots(vnode)
    }

    /// The receipts of those edits.
    pub fn receipts_of_tail(&self, vnode: Vnode) -> Vec<Arc<Receipt>> {
        self.lanes.promises(vnode).tails.edits(vnode).filter_map(|it| it.receipt.clone()).collect()
    }

    /// The vnodes with unconfirmed or refused edits.
    pub fn vnodes_with_tails(&self) -> Vec<Vnode> {
        self.lanes.all_promises().flat_map(|it| Vec::from_iter(it.tails.vnodes())).collect()
    }

    /// Those that need a round.
    pub fn stuck_vnodes(&self) -> Vec<Vnode> {
        let (mut vnodes, now) = (self.vnodes_with_tails(), self.local.now());
        vnodes.retain(|vnode| self.lanes.promises(*vnode).tails.is_stuck(*vnode, now));
        vnodes
    }

    /// Takes out the edits of each vnode up to its ballot, and returns those that are `needed`. Vnodes of one lane share a lock.
    pub fn take_tails(
        &self,
        confirmed: &[(Vnode, Tag)],
        needed: impl Fn(&Unconfirmed) -> bool,
    ) -> Vec<Unconfirmed> {
        let mut taken = Vec::new();
        let of_one_lane = confirmed.chunk_by(|a, b| self.lanes.of(a.0) == self.lanes.of(b.0));
        for some in of_one_lane.flat_map(|all| all.chunks(limits::PREFETCHED)) {
            let tails = &mut self.lanes.promises(some[0].0).tails;
            some.iter().for_each(|(vnode, _)| tails.prefetch(*vnode));
            for &(vnode, through) in some {
                while let Some(edit) = tails.pop(vnode, through) {
                    if needed(&edit) {
                        taken.push(edit);
                    }
                }
            }
        }
        taken
    }

    /// Notes that `owner` lacks the edits of `ballot`. False if they have left the tail.
    pub fn note_missed(&self, vnode: Vnode, ballot: Tag, sent: Sent<'_>, owner: &NodeId) -> bool {
        self.lanes.promises(vnode).tails.note_missed(vnode, ballot, sent, owner)
    }

    /// Notes that an owner has refused an edit of `key`.
    pub fn note_refused_edit(&self, vnode: Vnode, key: &Key) {
        self.lanes.promises(vnode).tails.note_refused(vnode, key);
    }

    /// Whether `vnode` has unconfirmed or refused edits.
    #[inline]
    pub fn needs_sync(&self, vnode: Vnode) -> bool {
        !self.lanes.promises(vnode).tails.is_clear(vnode)
    }

    /// The keys of those edits.
    pub fn take_keys_to_sync(&self, vnode: Vnode, now: UnixMillis) -> BTreeSet<Key> {
        let mut promises = self.lanes.promises(vnode);
        let mut keys = promises.tails.close(vnode);
        keys.extend(promises.tails.edits(vnode).map(|it| it.key.clone()));
        drop(promises);
        // A plain write that has replaced an edit reaches the owners by itself.
        keys.retain(|key| self.version(vnode, key, now).is_some_and(|it| it.local_ballot().is_some()));
        keys
    }

    /// Whether a `version` that the store has held is no edit that may yet be taken back, or just was.
    pub(crate) fn is_confirmed(&self, vnode: Vnode, version: &Version) -> bool {
        let Some(ballot) = version.local_ballot() else { return true };
        let _agreeing = self.lanes.agreeing(vnode);
        let mut promises = self.lanes.promises(vnode);
        let ranges = [promises.tails.ballots(vnode), promises.tails.discarded(vnode).clone()];
        !ranges.iter().flatten().any(|it| it.contains(&ballot))
    }

    /// What another node may copy of a key under which the store has `held` this entry.
    pub fn confirmed(&self, vnode: Vnode, key: &Key, held: Entry) -> Option<Entry> {
        let Some(ballot) = held.rank().local_ballot() else { return Some(held) };
        let _agreeing = self.lanes.agreeing(vnode);
        let mut promises = self.lanes.promises(vnode);
        if promises.tails.discarded(vnode).as_ref().is_some_and(|it| it.contains(&ballot)) {
            // It was read just before it was taken back.
            drop(promises);
            return self.store.peek(vnode, key, self.local.now());
        }
        if !promises.tails.ballots(vnode).is_some_and(|it| it.contains(&ballot)) {
            return Some(held);
        }
        let before = promises.tails.edits(vnode).filter(|it| it.key == *key && it.ballot <= ballot);
        match last_confirmed(before)? {
            Found::Held(entry) => Some(entry.clone()),
            Found::Ghost(_) | Found::Nothing => None,
        }
    }

    /// Whether another node may hear of a `listed` version. If it then finds nothing to copy, it takes the key for evicted.
    pub(crate) fn may_list(&self, vnode: Vnode, listed: &Listed) -> bool {
        if self.is_confirmed(vnode, &listed.version) {
            return true;
        }
        let promises = self.lanes.promises(vnode);
        let its = promises.tails.edits(vnode).filter(|it| self.store.hash(&it.key) == listed.hash);
        // Without any, they have left the tail just now.
        !listed.ghost && matches!(last_confirmed(its), None | Some(Found::Held(_)))
    }

    /// Takes back all unconfirmed edits of `vnode`, and ends the term in which they were made.
    pub fn discard_tail(&self, vnode: Vnode) {
        let _agreeing = self.lanes.agreeing(vnode);
        self.lanes.promises(vnode).tails.close(vnode);
        let Some(ballots) = self.tail(vnode) else { return };
        let (view, now) = (self.local.cluster.view(), self.local.now());
        let mut edits = self.take_tails(&[(vnode, *ballots.end())], |_| true);
        self.lanes.promises(vnode).note_rival(vnode, *ballots.end());
        *self.lanes.promises(vnode).tails.discarded(vnode) = Some(ballots.clone());
        self.local.vnodes.losses.note_discarded(now);
        tracing::debug!(vnode = vnode.0, edits = edits.len(), "unconfirmed edits discarded");
        edits.sort_by(|one, other| one.key.cmp(&other.key));
        for of_key in edits.chunk_by(|one, other| one.key == other.key) {
            let key = &of_key[0].key;
            let is_unconfirmed = |it: &Version| it.local_ballot().is_some_and(|it| ballots.contains(&it));
            let is_flushed = |it: &Entry| self.local.is_gone(&view, key.as_bytes(), it.rank().tag);
            if let Some(held) = self.version(vnode, key, now).filter(is_unconfirmed)
                && !mutant::active("keep_deposed_edits")
            {
                let before = last_confirmed(of_key.iter())
                    .filter(|it| !matches!(it, Found::Held(it) if is_flushed(it)));
                self.store.revert(vnode, key, held.tag, before.unwrap_or(&Found::Nothing), now);
            }
        }
    }

    fn version(&self, vnode: Vnode, key: &Key, now: UnixMillis) -> Option<Version> {
        match self.store.try_look(vnode, key, now) {
            Ok(Found::Held(entry)) => Some(entry.rank()),
            Ok(Found::Ghost(version)) => Some(version),
            Ok(Found::Nothing) => None,
            Err(stub) => Some(stub.rank()),
        }
    }
}

/// What a key would hold without these unconfirmed `edits`. Plain writes may have come between them.
fn last_confirmed<'a>(mut edits: impl Iterator<Item = &'a Unconfirmed>) -> Option<&'a Found> {
    let first = edits.next()?;
    let follows_write = |it: &&Unconfirmed| match &it.replaced {
        Found::Held(entry) => entry.rank().local_ballot().is_none(),
        Found::Ghost(version) => version.local_ballot().is_none(),
        Found::Nothing => true,
    };
    Some(&edits.filter(follows_write).last().unwrap_or(first).replaced)
}
