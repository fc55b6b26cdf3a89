//! This node's copy where it is the only one: what an edit in place reads and stores.

use super::{Acceptor, acceptor::oversized_last};
use crate::{limits, replica::local::has_sole_owner, store::Sight};
use shoal_membership::ClusterView;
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
}

impl Acceptor<'_> {
    /// The vnode of `key`, if this node holds all of it and no other node owns it or is about to.
    #[inline]
    pub(crate) fn owned_alone(&self, view: &ClusterView, key: &Key) -> Option<Vnode> {
        let vnode = view.vnode_of(key.as_bytes())?;
        let is_alone = has_sole_owner(view, vnode)
            && view.owners(vnode).first().copied() == view.my_index()
            && self.local.vnodes.trust(vnode) == Trust::Ready
            && self.local.time.is_trusted();
        is_alone.then(|| self.local.share_seed(view)).map(|()| vnode)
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
        let (mut entry, mut is_short) = (None, true);
        self.store.see(vnode, key.as_bytes(), now, |sight| {
            match sight {
                Sight::Held(seen) if seen.value_len() > limits::IN_PLACE_STRING_BYTES => is_short = false,
                Sight::Stub(_) => is_short = false,
                Sight::Held(seen) => entry = Some(seen.to_entry()),
                Sight::Evicted(version) => entry = Entry::from_parts(version.expired(), None),
                Sight::Nothing => {}
            }
            is_short
        });
        let flushed = entry.take_if(|entry| self.local.is_gone(view, key.as_bytes(), entry.rank().tag));
        is_short.then(|| Base { entry, flushed: flushed.map(|entry| entry.rank().stamp()) })
    }

    /// Promises `ballot` and stores its edits, which decides them. `None` if the view or the promise has changed since the bases
    /// were read; nothing has happened then.
    ///
    /// A new owner and a rival leader both begin with a request that waits for `agreeing`, and only under a newer view. So they
    /// find all of the edits, or none is stored.
    pub(crate) fn accept_alone(
        &self,
        view: &Arc<ClusterView>,
        vnode: Vnode,
        ballot: EditBallot,
        edits: &[(Key, Entry)],
        receipt: Option<Arc<Receipt>>,
        now: UnixMillis,
    ) -> Option<Result<(), Decision>> {
        let full = |maybe| Some(Err(Decision::Failed { why: Setback::Full, maybe }));
        let _agreeing = self.lanes.agreeing(vnode);
        if !Arc::ptr_eq(view, &self.local.cluster.glance()) {
            return None;
        }
        let mut promises = self.raised_promises(vnode);
        // The owner before it may have left a transaction, which only a round finishes.
        promises.transactions.unfinished(vnode).is_none().then(|| promises.promise(vnode, ballot).ok())??;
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
            self.lanes
                .keep_receipts(&Accept { vnode, ballot, entries, patches, receipts, horizon: None }, |_| ());
        }
        Some(Ok(()))
    }
}
