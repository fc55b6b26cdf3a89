//! What an edit in place reads and stores at its leader, and how the other owners store its result.

use super::{
    Acceptor, Term,
    acceptor::{keys, oversized_last},
};
use crate::{
    limits,
    replica::local::{has_sole_owner, owns},
    store::Sight,
};
use shoal_membership::ClusterView;
use shoal_peer::batch::Edits;
use shoal_proto::types::{
    Accept, Decision, EditBallot, Entry, Key, Receipt, Refusal, Setback, Tag, Trust, UnixMillis, Vnode,
};
use std::sync::Arc;

/// The version of a key that an edit builds on.
#[derive(Default)]
pub(crate) struct Base {
    /// An expired or evicted value is a tombstone here.
    pub(crate) entry: Option<Entry>,
    /// The change tag of a version that a flush hides.
    pub(crate) flushed: Option<Tag>,
    /// The store holds a value or a tombstone. Otherwise another owner may have what this one has evicted.
    pub(crate) is_held: bool,
}

/// Why this node may edit a vnode in place.
#[derive(Clone, Copy)]
pub(crate) struct Authority {
    pub(crate) vnode: Vnode,
    /// `None` for a sole owner, which needs no lease.
    pub(crate) term: Option<Term>,
    /// The floor of its ballots.
    pub(crate) floor: Option<Tag>,
    /// See [`Edits::previous`].
    pub(crate) previous: Option<Tag>,
}

impl Authority {
    /// Whether `entry` may be an undecided edit. All owners hold one that is settled.
    pub(crate) fn doubts(&self, entry: &Entry) -> bool {
        let edit = self.term.zip(entry.rank().local_ballot());
        edit.is_some_and(|(term, ballot)| ballot <= term.doubted && Some(ballot) > self.floor)
    }
}

impl Acceptor<'_> {
    /// This node may edit a vnode that it holds in full: as its sole owner, or under its leader lease if the edit `is_at_one`.
    #[inline]
    pub(crate) fn authority(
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
            return Some(Authority { vnode, term: None, floor, previous: None });
        }
        (is_at_one && !view.is_changing(vnode) && !self.local.vnodes.is_stopping()).then_some(())?;
        let mut promises = self.lanes.promises(vnode);
        promises.transactions.unfinished(vnode).is_none().then_some(())?;
        let (term, floor) = (Some(promises.term(vnode, now)?), floor.max(promises.promised(vnode)?.floor));
        Some(Authority { vnode, term, floor, previous: *promises.in_place_receipt(vnode) })
    }

    /// Whether the value of `key` is the result of an atomic operation.
    pub(crate) fn holds_edit(&self, vnode: Vnode, key: &Key, now: UnixMillis) -> bool {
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
    pub(crate) fn base(&self, view: &ClusterView, vnode: Vnode, key: &Key, now: UnixMillis) -> Option<Base> {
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

    /// Promises `ballot` and stores its edits, which decides them. `None` if the view or the promise has changed since the bases
    /// were read; nothing has happened then.
    ///
    /// A new owner and a rival leader both begin with a request that waits for `agreeing`. So they find all of the edits, or
    /// none is stored.
    pub(crate) fn accept_alone(
        &self,
        view: &Arc<ClusterView>,
        Authority { vnode, term, .. }: Authority,
        ballot: EditBallot,
        edits: &[(Key, Entry)],
        receipt: Option<Arc<Receipt>>,
        now: UnixMillis,
    ) -> Option<Result<(), Decision>> {
        let full = |maybe| Some(Err(Decision::Failed { why: Setback::Full, maybe }));
        let _agreeing = self.lanes.agreeing(vnode);
        if !self.local.cluster.is_newest(view) {
            return None;
        }
        let mut promises = self.raised_promises(vnode);
        if term.is_some() {
            promises.term(vnode, ballot.tag.millis())?;
        }
        // The owner before it may have left a transaction, which only a round finishes.
        promises.transactions.unfinished(vnode).is_none().then(|| promises.promise(vnode, ballot).ok())??;
        if term.is_some() {
            promises.transactions.clear(vnode, ballot.tag);
        }
        drop(promises);
        if !self.store.takes_edits(vnode, edits.iter())
            || (edits.len() > 1 && !self.store.can_hold(edits.iter()))
        {
            return full(false);
        }
        for (place, (key, entry)) in oversized_last(edits.iter()).enumerate() {
            match self.store_admitted(view, vnode, key, entry, now) {
                Ok(()) => {}
                Err(Refusal::Starting | Refusal::Sealed { .. }) if place == 0 => return None,
                Err(_) => return full(place > 0),
            }
        }
        if let Some(receipt) = receipt {
            let (entries, patches, receipts) = (Vec::new(), Vec::new(), vec![receipt]);
            self.keep_in_place_receipt(&Accept { vnode, ballot, entries, patches, receipts, horizon: None });
        }
        Some(Ok(()))
    }

    /// Stores all that the leader has made in place, or nothing. Returns whether it has.
    ///
    /// No level counts this owner's answer, so it checks neither the fence nor its promise.
    pub(in crate::replica) fn store_edits(
        &self,
        view: &Arc<ClusterView>,
        Edits { accept, previous }: &Edits,
        now: UnixMillis,
    ) -> bool {
        let Accept { vnode, ballot, .. } = *accept;
        let is_its = |key: &Key| view.vnode_of(key.as_bytes()) == Some(vnode);
        if keys(accept).next().is_none() || !keys(accept).all(is_its) || !owns(view, vnode) {
            return false;
        }
        let _agreeing = self.lanes.agreeing(vnode);
        self.note_receipts(accept, *previous);
        // Under a lower floor, an edit could bring back a key whose tombstone this owner has dropped.
        let patched = self.patched(accept, now).ok().filter(|_| ballot.floor >= self.store.edit_floor(vnode));
        let is_stored = patched.is_some_and(|patched| {
            let edits = accept.entries.iter().chain(&patched);
            self.store.takes_edits(vnode, edits.clone())
                && oversized_last(edits)
                    .all(|(key, entry)| self.store_admitted(view, vnode, key, entry, now).is_ok())
        });
        if !is_stored {
            self.local.vnodes.lag.suspect(vnode, now);
        }
        self.local.vnodes.lag.advance(vnode, ballot.tag);
        is_stored
    }

    /// Keeps the receipts of an edit in place. Later edits build on it, so this owner must know if it lacks any.
    fn note_receipts(&self, accept: &Accept, previous: Option<Tag>) {
        let (vnode, ballot) = (accept.vnode, accept.ballot.tag);
        let mut promises = self.lanes.promises(vnode);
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
