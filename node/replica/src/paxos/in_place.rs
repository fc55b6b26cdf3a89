//! What an edit in place reads and stores at its leader, and how the other owners store its result.

use super::{
    Acceptor, Term, Unconfirmed,
    acceptor::{keys, oversized_last},
    promises::Promises,
};
use crate::local::{has_sole_owner, owns};
use parking_lot::MutexGuard;
use shoal_membership::{ClusterView, hooks::always};
use shoal_node_base::limits;
use shoal_peer::batch::Edits;
use shoal_proto::types::{
    Accept, Decision, EditBallot, Entry, Key, Receipt, Refusal, Setback, Tag, Trust, UnixMillis, Vnode,
};
use shoal_store::{Found, Sight};
use smallvec::SmallVec;
use std::sync::Arc;

/// The version of a key that an edit builds on.
#[derive(Default)]
pub struct Base {
    /// An expired or evicted value is a tombstone here.
    pub entry: Option<Entry>,
    /// The change tag of a version that a flush hides.
    pub flushed: Option<Tag>,
    /// The store holds a value or a tombstone. Otherwise another owner may have what this one has evicted.
    pub is_held: bool,
}

impl Base {
    /// What the store has for it.
    #[inline]
    pub fn found(&self) -> Found {
        match &self.entry {
            Some(entry) if self.is_held => Found::Held(entry.clone()),
            Some(entry) => Found::Ghost(entry.rank()),
            None => Found::Nothing,
        }
    }
}

/// Why this node may edit a vnode in place.
#[derive(Clone, Copy)]
pub struct Authority {
    pub vnode: Vnode,
    /// `None` for a sole owner, which needs no lease.
    pub term: Option<Term>,
    /// The floor of its ballots.
    pub floor: Option<Tag>,
    /// See [`Edits::previous`].
    pub previous: Option<Tag>,
    /// See [`Edits::follows`].
    pub follows: Option<Tag>,
}

impl Authority {
    /// Whether `entry` may be an undecided edit. All owners hold one that is settled.
    pub fn doubts(&self, entry: &Entry) -> bool {
        let edit = self.term.zip(entry.rank().local_ballot());
        edit.is_some_and(|(term, ballot)| ballot <= term.doubted && Some(ballot) > self.floor)
    }
}

impl Acceptor<'_> {
    /// This node may edit a vnode that it holds in full: as its sole owner, or under its leader lease if the edit `is_at_one`.
    #[inline]
    pub fn authority(
        &self,
        view: &ClusterView,
        vnode: Vnode,
        is_at_one: bool,
        now: UnixMillis,
    ) -> Option<Authority> {
        (view.is_owner(vnode)
            && self.local.vnodes.trust(vnode) == Trust::Ready
            && self.local.time.is_trusted())
        .then_some(())?;
        self.local.share_seed(view);
        let floor = self.store.edit_floor(vnode);
        if has_sole_owner(view, vnode) {
            return Some(Authority { vnode, term: None, floor, previous: None, follows: None });
        }
        (is_at_one && !view.is_changing(vnode) && !self.local.vnodes.is_stopping()).then_some(())?;
        let mut promises = self.lanes.promises(vnode);
        (promises.transactions.unfinished(vnode).is_none() && !promises.tails.is_stuck(vnode, now))
            .then_some(())?;
        let follows = promises.tails.ballots(vnode).map(|it| *it.end());
        let (term, floor) = (Some(promises.term(vnode, now)?), floor.max(promises.promised(vnode)?.floor));
        Some(Authority { vnode, term, floor, previous: *promises.in_place_receipt(vnode), follows })
    }

    /// Whether the value of `key` is the result of an atomic operation.
    pub fn holds_edit(&self, vnode: Vnode, key: &Key, now: UnixMillis) -> bool {
        let mut is_edit = false;
        self.store.see(vnode, key.as_bytes(), now, |sight| {
            is_edit = match sight {
                Sight::Held(seen) => seen.is_live() && seen.rank().ballot().is_some(),
                Sight::Stub(stub) => stub.rank().ballot().is_some(),
                Sight::Evicted(_) | Sight::Nothing => false,
            };
            false
        });
        is_edit
    }

    /// Reads a key for an edit. `None` for a long string, which the operations of a round copy once between them,
    /// and for one on flash, which a round waits for.
    pub fn base(&self, view: &ClusterView, vnode: Vnode, key: &Key, now: UnixMillis) -> Option<Base> {
        let (mut entry, mut is_short, mut is_held) = (None, true, false);
        self.store.see(vnode, key.as_bytes(), now, |sight| {
            match sight {
                Sight::Held(seen) if seen.value_len() > limits::IN_PLACE_STRING_BYTES => is_short = false,
                Sight::Stub(_) => is_short = false,
                Sight::Held(seen) => (entry, is_held) = (Some(seen.to_entry()), true),
                Sight::Evicted(version) => entry = Entry::from_parts(version.expired(), None),
                Sight::Nothing => {}
            }
            is_short
        });
        let flushed = entry.take_if(|entry| self.local.is_gone(view, key.as_bytes(), entry.rank().tag));
        is_short.then(|| Base { entry, is_held, flushed: flushed.map(|entry| entry.rank().stamp()) })
    }

    /// Promises `ballot` and stores its edits. With other owners, they join the tail together with what they have `replaced`. `None`
    /// if that is full, or the view or the promise has changed since the bases were read; nothing has happened then.
    ///
    /// A new owner and a rival leader both begin with a request that waits for `agreeing`. So they find all of the edits, or
    /// none is stored.
    pub fn accept_alone(
        &self,
        view: &Arc<ClusterView>,
        Authority { vnode, term, .. }: Authority,
        ballot: EditBallot,
        (edits, replaced): (&[(Key, Entry)], SmallVec<[Found; 1]>),
        receipt: Option<Arc<Receipt>>,
        now: UnixMillis,
    ) -> Option<Result<(), Decision>> {
        let full = |maybe| Some(Err(Decision::Failed { why: Setback::Full, maybe }));
        let (mut tail, mut kept) = (SmallVec::<[_; 1]>::new(), receipt.clone());
        for (edit, replaced) in edits.iter().zip(replaced) {
            tail.push(Unconfirmed::new(ballot.tag, edit, replaced, kept.take()));
        }
        if self.store.has_regions() {
            tail.iter_mut().zip(edits).for_each(|(it, (_, edit))| _ = it.owe(edit.clone()));
        }
        always("an edit in place has the ballot that is promised for it", || {
            edits.iter().all(|(_, edit)| edit.rank().ballot() == Some(ballot.tag))
        });
        always("a leader can take back each edit, and a sole owner keeps no tail", || {
            tail.len() == if term.is_some() { edits.len() } else { 0 }
        });
        let _agreeing = self.lanes.agreeing(vnode);
        if !self.local.cluster.is_newest(view) {
            return None;
        }
        let mut promises = self.raised_promises(vnode);
        if term.is_some() {
            promises.term(vnode, ballot.tag.millis()).filter(|_| promises.tails.has_room_for(&tail))?;
        }
        // The owner before it may have left a transaction, which only a round finishes.
        promises.transactions.unfinished(vnode).is_none().then(|| promises.promise(vnode, ballot).ok())??;
        if let Some(term) = term {
            always("an edit in place follows the claim of its term", || term.claim < ballot.tag);
            promises.transactions.clear(vnode, ballot.tag);
        }
        drop(promises);
        if !self.store.takes_edits(vnode, edits.iter())
            || (edits.len() > 1 && !self.store.can_hold(edits.iter()))
        {
            return full(false);
        }
        for (place, (key, entry)) in oversized_last(edits.iter()).enumerate() {
            match self.store_admitted(view, vnode, key, entry, true, now) {
                Ok(()) => {}
                Err(Refusal::Starting | Refusal::Sealed { .. }) if place == 0 => return None,
                Err(_) => {
                    for ((key, edit), Unconfirmed { replaced, .. }) in
                        edits.iter().zip(&tail).filter(|_| place > 0)
                    {
                        self.store.revert(vnode, key, edit.rank().tag, replaced, now);
                    }
                    return full(place > 0);
                }
            }
        }
        if !tail.is_empty() {
            let mut promises = self.lanes.promises(vnode);
            tail.into_iter().for_each(|edit| promises.tails.push(vnode, edit));
        }
        if let Some(receipt) = receipt {
            let (entries, patches, receipts) = (Vec::new(), Vec::new(), vec![receipt]);
            self.keep_in_place_receipt(&Accept { vnode, ballot, entries, patches, receipts, horizon: None });
        }
        Some(Ok(()))
    }

    /// Stores all that the leader has made in place, or nothing. Returns whether it has.
    ///
    /// It leaves no gap among the unconfirmed edits, so a successor goes on from one point of their order.
    pub(crate) fn store_edits(
        &self,
        view: &Arc<ClusterView>,
        Edits { accept, previous, follows }: &Edits,
        now: UnixMillis,
    ) -> bool {
        let Accept { vnode, ballot, .. } = *accept;
        let is_its = |key: &Key| view.vnode_of(key.as_bytes()) == Some(vnode);
        if keys(accept).next().is_none() || !keys(accept).all(is_its) || !owns(view, vnode) {
            return false;
        }
        let _agreeing = self.lanes.agreeing(vnode);
        let mut promises = self.lanes.promises(vnode);
        if promises.has_served_since(vnode, ballot.tag) {
            self.local.vnodes.lag.suspect(vnode, now);
            return false;
        }
        let followed = *promises.followed(vnode);
        self.note_receipts(promises, accept, *previous);
        // Under a lower floor, an edit could bring back a key whose tombstone this owner has dropped.
        let patched = self.patched(accept, now).ok().filter(|_| ballot.floor >= self.store.edit_floor(vnode));
        let is_stored = patched.is_some_and(|patched| {
            let edits = accept.entries.iter().chain(&patched);
            followed >= *follows
                && self.store.takes_edits(vnode, edits.clone())
                && (edits.clone().count() == 1 || self.store.can_hold(edits.clone()))
                && oversized_last(edits)
                    .all(|(key, entry)| self.store_admitted(view, vnode, key, entry, true, now).is_ok())
        });
        if is_stored {
            *self.lanes.promises(vnode).followed(vnode) = followed.max(Some(ballot.tag));
        } else {
            self.local.vnodes.lag.suspect(vnode, now);
        }
        self.local.vnodes.lag.advance(vnode, ballot.tag);
        is_stored
    }

    /// Keeps the receipts of an edit in place. Later edits build on it, so this owner must know if it lacks any.
    fn note_receipts(&self, mut promises: MutexGuard<'_, Promises>, accept: &Accept, previous: Option<Tag>) {
        let (vnode, ballot) = (accept.vnode, accept.ballot.tag);
        let (last, has_receipts) = (*promises.in_place_receipt(vnode), !accept.receipts.is_empty());
        let is_late = has_receipts && promises.last_accepted(vnode) > Some(ballot);
        promises
            .lose_receipts(vnode, if is_late { Some(ballot) } else { previous.filter(|_| last < previous) });
        promises.transactions.clear(vnode, ballot);
        drop(promises);
        if has_receipts {
            self.keep_in_place_receipt(accept);
        }
    }

    fn keep_in_place_receipt(&self, accept: &Accept) {
        self.lanes.keep_receipts(accept, |promises| {
            *promises.in_place_receipt(accept.vnode) = Some(accept.ballot.tag)
        });
    }
}
