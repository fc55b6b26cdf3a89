//! The two phases of a round: this owner promises ballots and accepts edits.

use super::{Acceptor, Promises};
use crate::local::{batch::admits, flush::last_flush};
use arc_swap::Guard;
use parking_lot::MutexGuard;
use shoal_membership::{
    ClusterView,
    hooks::{buggify, sometimes},
};
use shoal_node_base::{limits, mutant};
use shoal_peer::round::{AcceptKind, Intent, Promise};
use shoal_proto::types::{
    Accept, Cause, EditBallot, Entry, Fence, Key, KeyCopy, OperationNumber, Prepare, Refusal, Tag, Trust,
    UnixMillis, Value, Version, Vnode,
};
use shoal_store::{Found, Loads, Purpose, Sight};
use std::sync::Arc;

/// How an owner checks that the leader of a round knows the same owners of the vnode.
#[derive(Debug, Clone, Copy)]
pub enum FenceCheck<'a> {
    /// By the whole fence. The owner adopts what is newer in it, and a refusal tells the leader what is newer here.
    Stamp(Option<&'a Fence>),
    /// By the [hash](shoal_peer::batch::fence) of the fence. Neither side learns from it.
    Hash(u64),
}

impl Acceptor<'_> {
    /// Promises a ballot, and tells what this owner knows of the round's keys and operations. Without operations it is an
    /// [inquiry](Self::inquire), and promises nothing. It is refused unless `loads` have the values that it needs.
    pub fn prepare(
        &self,
        check: FenceCheck<'_>,
        prepare: &Prepare,
        now: UnixMillis,
        loads: &mut Loads,
    ) -> Result<Promise, Refusal> {
        let Prepare { vnode, ballot, ref keys, ref operations, .. } = *prepare;
        let _agreeing = self.lanes.agreeing(vnode);
        if operations.is_empty() {
            return self.check_fence(check, vnode).map(|_| self.inquire(vnode));
        }
        let view = self.admit_round(check, vnode, ballot, keys.iter().map(|(key, _)| key))?;
        if self.lanes.promises(vnode).is_leased(vnode, ballot.tag, ballot.tag.millis()) {
            return Err(Refusal::Outbid(ballot));
        }
        if self.lanes.promises(vnode).hides_tail(vnode, ballot.tag) {
            return Err(Refusal::Starting);
        }
        let votes = self.local.votes(vnode);
        let copies = self.copies(&view, prepare, now, loads)?;
        let completeness = Some(self.local.completeness(vnode));
        let is_full = self.store.is_full_for(keys.iter().map(|(key, _)| key));
        let (lanes, promise) =
            (self.lanes, Promise { votes, copies, completeness, is_full, ..Promise::default() });
        Ok(lanes.promises(vnode).with_receipts(prepare, promise, |ballot, it| lanes.with_output(ballot, it)))
    }

    /// Stores the entries of a round. One that a newer plain write supersedes counts as stored: it took effect just before.
    pub fn accept(
        &self,
        check: FenceCheck<'_>,
        accept: &Accept,
        intent: Intent,
        now: UnixMillis,
    ) -> Result<(), Refusal> {
        let _agreeing = self.lanes.agreeing(accept.vnode);
        let view = self.admit_round(check, accept.vnode, accept.ballot, keys(accept)).inspect_err(|_| {
            self.keep_missed(accept, now);
            // The other owners may decide it all the same, as when its leader's next claim has overtaken it.
            if self.local.cluster.glance().has_edits_at_one() {
                self.local.vnodes.lag.suspect(accept.vnode, now);
                self.lanes.promises(accept.vnode).note_refused(accept.vnode, accept.ballot.tag);
            }
        })?;
        let stored = self.store_round(&view, accept, intent, now);
        if stored == Err(Refusal::Full) {
            self.local.vnodes.losses.note_refused(now);
        }
        stored
    }

    /// Stores, stages or commits the entries of a round that is [admitted](Self::admit_round).
    pub(super) fn store_round(
        &self,
        view: &Arc<ClusterView>,
        accept: &Accept,
        Intent { kind, is_finishing, is_at_one }: Intent,
        now: UnixMillis,
    ) -> Result<(), Refusal> {
        let Accept { vnode, ballot, .. } = *accept;
        let patched = self.patched(accept, now).inspect_err(|_| self.keep_missed(accept, now))?;
        if kind != AcceptKind::Store && !is_finishing {
            // Otherwise a quorum may have agreed to it, and a refusal would stop all edits of the vnode.
            self.admit_transaction(accept, &patched)?;
        }
        if kind == AcceptKind::Stage {
            self.stage(accept, patched);
            return Ok(());
        }
        if kind == AcceptKind::Commit {
            self.commit(view, accept, &patched, is_at_one, now)?;
            let is_lost = buggify("answer to a commit lost", view.me().as_str());
            return if is_lost { Err(Refusal::Starting) } else { Ok(()) };
        }
        let edits = accept.entries.iter().chain(&patched);
        let is_finishing = is_finishing && self.store.can_finish(edits.clone());
        if !is_finishing && !self.store.takes_edits(vnode, edits) {
            return Err(Refusal::Full);
        }
        for (place, (key, entry)) in accept.entries.iter().chain(&patched).enumerate() {
            match self.store_admitted(view, vnode, key, entry, is_at_one, now) {
                Ok(()) => {}
                Err(Refusal::Full) if is_finishing && entry.value().is_some() => {
                    self.store.put_decided(vnode, key, entry, now)
                }
                Err(refusal) => {
                    if place > 0 || refusal != Refusal::Full {
                        // Some entries stand without the round.
                        self.lanes.promises(vnode).copy(vnode, ballot.tag);
                    }
                    return Err(refusal);
                }
            }
        }
        // A transaction may follow its bases under the same ballot.
        let is_edit = |(_, entry): &(Key, Entry)| cause(entry) == Cause::User;
        let has_edits = !accept.receipts.is_empty() || accept.entries.iter().chain(&patched).any(is_edit);
        self.lanes.keep_receipts(accept, |promises| {
            if has_edits {
                promises.transactions.clear(vnode, ballot.tag);
            }
        });
        Ok(())
    }

    /// Stores one entry of an admitted round, even if the view has changed since. A rebuild or a new owner begins with a request
    /// that waits for `agreeing`, so it finds the entry. A refusal would leave an edit without its receipts.
    pub(super) fn store_admitted(
        &self,
        view: &Arc<ClusterView>,
        vnode: Vnode,
        key: &Key,
        entry: &Entry,
        is_at_one: bool,
        now: UnixMillis,
    ) -> Result<(), Refusal> {
        let written = match cause(entry) {
            Cause::User => self.local.write_for_user(view, vnode, key, entry, !is_at_one, now),
            cause => self.local.write_copy(view, vnode, key, entry, cause, now),
        };
        match written {
            Ok(_) | Err(Refusal::StaleStamp { .. } | Refusal::Behind { .. } | Refusal::NotOwner) => Ok(()),
            Err(refusal) => Err(refusal),
        }
    }

    /// Keeps the patch of a refused round, to catch up by it. Among several keys, its base may be that of another.
    fn keep_missed(&self, accept: &Accept, now: UnixMillis) {
        if let ([patch], []) = (&accept.patches[..], &accept.entries[..]) {
            self.store.keep_missed(accept.vnode, accept.ballot.tag, patch, now);
        }
    }

    /// The edits that the patches of a round stand for.
    pub(super) fn patched(&self, accept: &Accept, now: UnixMillis) -> Result<Vec<(Key, Entry)>, Refusal> {
        let mut edits = Vec::with_capacity(accept.patches.len());
        for patch in &accept.patches {
            // Among several keys, only the hash tells whose base it is.
            let told = (accept.entries.len() + accept.patches.len() == 1).then_some(patch.base);
            let is_base = |key, held: &Entry| {
                patch.builds_on(key, version_of(held, told)) || mutant::active("patch_any_base")
            };
            let base_at = |key| self.store.peek(accept.vnode, key, now).filter(|held| is_base(key, held));
            // The value may have been renamed.
            let base =
                base_at(&patch.key).or_else(|| keys(accept).filter(|it| **it != patch.key).find_map(base_at));
            let Some(edit) = base.and_then(|base| patch.apply_to(base.into_value()?, accept.ballot.tag))
            else {
                sometimes("patch without its base");
                return Err(Refusal::LacksBase);
            };
            edits.push((patch.key.clone(), edit));
        }
        Ok(edits)
    }

    /// Checks the leader's fence and promises the ballot. The caller holds `agreeing`, so no watermark rises and no rebuild begins
    /// meanwhile.
    pub(super) fn admit_round<'a>(
        &self,
        check: FenceCheck<'_>,
        vnode: Vnode,
        ballot: EditBallot,
        mut keys: impl Iterator<Item = &'a Key> + Clone,
    ) -> Result<Guard<Arc<ClusterView>>, Refusal> {
        let view = self.check_fence(check, vnode)?;
        let is_foreign = |key: &Key| view.vnode_of(key.as_bytes()) != Some(vnode);
        if keys.clone().count() > limits::ROUND_KEYS || keys.any(is_foreign) {
            let most = limits::ROUND_KEYS;
            return Err(Refusal::Invalid(format!("a round has at most {most} keys, all of its vnode")));
        }
        if self.local.vnodes.trust(vnode) == Trust::Starting {
            return Err(Refusal::Starting);
        }
        self.local.clock.observe(ballot.tag);
        let mut promises = self.raised_promises(vnode);
        promises.promise(vnode, ballot).map_err(Refusal::Outbid)?;
        if !promises.is_leased(vnode, ballot.tag, ballot.tag.millis()) {
            promises.serve(vnode, ballot.tag);
        }
        Ok(view)
    }

    fn check_fence(&self, check: FenceCheck<'_>, vnode: Vnode) -> Result<Guard<Arc<ClusterView>>, Refusal> {
        match (check, self.local.cluster.glance()) {
            (FenceCheck::Stamp(stamp), view) => {
                self.local.admit_vnode(Guard::into_inner(view), vnode, stamp).map(Guard::from_inner)
            }
            (FenceCheck::Hash(_), _) if !self.local.time.is_trusted() => Err(Refusal::Starting),
            (FenceCheck::Hash(fence), view) if admits(&view, vnode, fence) => {
                self.local.share_seed(&view);
                Ok(view)
            }
            (FenceCheck::Hash(_), _) => Err(Refusal::Behind { epoch: 0, phase: 0 }),
        }
    }

    /// What this owner holds under the keys of a round. Values come along as far as a promise has room. A long collection
    /// needs none, since a reference travels.
    pub(super) fn copies(
        &self,
        view: &ClusterView,
        prepare: &Prepare,
        now: UnixMillis,
        loads: &mut Loads,
    ) -> Result<Vec<Option<KeyCopy>>, Refusal> {
        let mut room = limits::ATOMIC_BYTES;
        let copy = |(key, known): &(Key, Option<Version>)| {
            let mut takes = |version, bytes| {
                let is_taken = Some(version) > *known && bytes <= room;
                room -= if is_taken { bytes } else { 0 };
                is_taken
            };
            let found = self.store.try_read_for(Purpose::Compare, prepare.vnode, key, now);
            let (version, value, is_evicted) = match self.local.unless_gone(view, key, found) {
                Ok(Found::Held(entry)) => {
                    let version = version_of(&entry, *known);
                    let bytes = |value: &Value| if value.long().is_some() { 0 } else { value.size() };
                    (version, entry.into_value().filter(|value| takes(version, bytes(value))), false)
                }
                Err(stub) if takes(stub.version(), stub.value_len()) => {
                    (stub.version(), self.store.read_loaded(&stub, loads, now), false)
                }
                Err(stub) => (stub.version(), None, false),
                Ok(Found::Ghost(version)) => (version, None, true),
                Ok(Found::Nothing) => return None,
            };
            Some(KeyCopy {
                version,
                value,
                is_evicted,
                is_accepted: self.has_accepted(prepare.vnode, &version),
            })
        };
        let copies = Vec::from_iter(prepare.keys.iter().map(copy));
        let mut missing =
            prepare.keys.iter().zip(&copies).filter(|(_, it)| it.as_ref().is_none_or(|it| it.is_evicted));
        if !missing.all(|((key, _), _)| self.store.vouch_for_miss(key, prepare.ballot.tag)) {
            // An owner that has already answered may be refetching the key. The next round asks it again.
            return Err(Refusal::Outbid(prepare.ballot));
        }
        if loads.is_complete() { Ok(copies) } else { Err(Refusal::Overloaded) }
    }

    /// The newest change in `vnode` of which a promise shows no trace: it was dropped, or a flush hides it under one of `keys`.
    pub fn newest_dropped(&self, view: &ClusterView, vnode: Vnode, keys: &[Key]) -> Option<Tag> {
        let unswept = if self.local.swept() < last_flush(view) { keys } else { &[] };
        let hidden = unswept.iter().filter_map(|key| {
            let version = match self.store.look(vnode, key, self.local.now()) {
                Found::Held(entry) => entry.rank(),
                Found::Ghost(version) => version,
                Found::Nothing => return None,
            };
            self.local.is_gone(view, key.as_bytes(), version.tag).then(|| version.stamp())
        });
        // In this order, because the sweep may drop a key in between.
        hidden.max().max(self.store.newest_dropped(vnode))
    }

    /// This owner's promise for `vnode`, once it is [raised](Self::raised_promises).
    pub fn ballot_to_beat(&self, vnode: Vnode) -> Option<EditBallot> {
        self.raised_promises(vnode).promised(vnode)
    }

    /// Raises this owner's promise to its watermarks: it takes no edit that is sealed, or ranks under a dropped tombstone.
    pub(super) fn raised_promises(&self, vnode: Vnode) -> MutexGuard<'_, Promises> {
        let (floor, marks) = (self.store.edit_floor(vnode), self.store.watermarks(vnode));
        let mut promises = self.lanes.promises(vnode);
        if let Some(tag) = marks.sealed {
            promises.raise(vnode, EditBallot { tag, floor });
        }
        promises
    }

    /// Learns the promise of an owner that refused a ballot.
    pub fn learn_promise(&self, vnode: Vnode, promised: EditBallot) {
        self.local.clock.observe(promised.tag);
        self.lanes.promises(vnode).raise(vnode, promised);
    }

    /// Takes over a promise that this node may have made before it started. Its edits and receipts up to there prove nothing.
    pub(crate) fn inherit_promise(&self, vnode: Vnode, promised: EditBallot) {
        if mutant::active("inherit_no_promises") {
            return;
        }
        self.learn_promise(vnode, promised);
        let mut promises = self.lanes.promises(vnode);
        promises.copy(vnode, promised.tag);
        promises.serve(vnode, promised.tag);
    }

    /// This owner's promise for `vnode`. `None` if it knows of no round there.
    pub fn promised(&self, vnode: Vnode) -> Option<EditBallot> {
        self.lanes.promises(vnode).promised(vnode)
    }

    /// Answers [`shoal_peer::message::HasRival`].
    pub(crate) fn has_rival(&self, vnode: Vnode, ballot: Tag) -> bool {
        self.lanes.promises(vnode).has_rival(vnode, ballot)
    }

    /// Whether this owner's receipts prove that it has accepted no edit of the operation.
    pub fn rules_out(&self, vnode: Vnode, number: OperationNumber) -> bool {
        self.lanes.promises(vnode).rules_out(vnode, number)
    }

    /// Whether `version` is an edit that this owner has accepted. Ask after reading the version.
    pub(crate) fn has_accepted(&self, vnode: Vnode, version: &Version) -> bool {
        version.ballot().is_some_and(|ballot| self.lanes.promises(vnode).has_accepted(vnode, ballot))
    }

    /// Equal copies of an edit prove that it is decided only if their owners have accepted it.
    #[inline]
    pub(crate) fn vouches_for(&self, vnode: Vnode, version: &Version) -> bool {
        version.local_ballot().is_none() || self.has_accepted(vnode, version)
    }

    /// Whether `version` is the edit of a round that this owner has lately refused, and thus no edit in place.
    pub(crate) fn has_refused(&self, vnode: Vnode, version: &Version) -> bool {
        version.local_ballot().is_some_and(|ballot| self.lanes.promises(vnode).has_refused(vnode, ballot))
    }

    /// [Notes a copy](Self::note_copy) of `key`, unless it changes nothing. Each note may leave the repeat of an operation in doubt.
    pub(crate) fn note_newer_copy(&self, vnode: Vnode, key: &Key, version: &Version) {
        let mut is_newer = version.local_ballot().is_some();
        if is_newer {
            let covers = |held: Version| held >= *version && held.local_ballot() >= version.local_ballot();
            self.store.see(vnode, key.as_bytes(), self.local.now(), |sight| {
                is_newer = !matches!(sight, Sight::Held(seen) if covers(seen.rank()));
                false
            });
        }
        if is_newer {
            self.note_copy(vnode, version);
        }
    }

    /// Call before storing a version that comes by another way than an `Accept`.
    pub(crate) fn note_copy(&self, vnode: Vnode, version: &Version) {
        if let Some(ballot) = version.local_ballot() {
            let mut promises = self.lanes.promises(vnode);
            promises.copy(vnode, ballot);
            promises.transactions.overtake(vnode, ballot);
        }
    }
}

/// The keys that a round stores.
pub fn keys(accept: &Accept) -> impl Iterator<Item = &Key> + Clone {
    accept.entries.iter().map(|(key, _)| key).chain(accept.patches.iter().map(|patch| &patch.key))
}

/// `edits` with the oversized collections last. A renamed one needs the room of its old key.
pub(super) fn oversized_last<'a>(
    edits: impl Iterator<Item = &'a (Key, Entry)> + Clone,
) -> impl Iterator<Item = &'a (Key, Entry)> {
    let is_oversized = |(_, entry): &&(Key, Entry)| entry.value().is_some_and(Value::is_oversized);
    edits.clone().filter(move |edit| !is_oversized(edit)).chain(edits.filter(is_oversized))
}

/// Why a round stores `entry`: it is one of its edits, or a base.
fn cause(entry: &Entry) -> Cause {
    if entry.rank().local_ballot().is_some() { Cause::User } else { Cause::Repair }
}

/// The version of `held`. A ballot has one edit of a key, so only the leader that has `told` of it reads a long string for its hash.
fn version_of(held: &Entry, told: Option<Version>) -> Version {
    let is_held =
        |told: &Version| told.local_ballot().is_some() && held.rank() == Version { value_hash: 0, ..*told };
    told.filter(is_held).unwrap_or_else(|| held.version())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_hash_of_the_same_edit_is_taken_on_trust() {
        let (tag, value) =
            (|number: u64| Tag::from_bits(number << 12 | 1).unwrap(), Value::new("v").unwrap());
        let edit = |ballot| Entry::edit(tag(1), tag(ballot), Some((value.clone(), None)));
        let told = |entry: &Entry| Version { value_hash: 7, ..entry.version() };
        assert_eq!(version_of(&edit(2), Some(told(&edit(2)))), told(&edit(2)));
        assert_eq!(version_of(&edit(2), Some(told(&edit(3)))), edit(2).version());
        let plain = Entry::live(tag(1), 0, None, value.clone());
        assert_eq!(version_of(&plain, Some(told(&plain))), plain.version());
    }
}
