//! Leaves a [doubt](shoal_node_replica::full_cache::doubts) for the owners without which a round takes a key for missing.
//!
//! The round's edit outranks all settled values. A later value leaves eviction records, on which the edit builds, but a busy cache drops
//! those. The unheard owner's copy of such a value would then undo the edit. Until the doubt arrives, the owners that hold the edit
//! take no repair with that value (`node/store/src/shard/eviction/doubts.rs`).
//!
//! **Rejected:** giving the edit a larger tag. If it stayed undecided on one owner, it would outrank the decided edits that follow.

use crate::atomic::{evidence::Evidence, leader::Leader};
use shoal_membership::ClusterView;
use shoal_node_base::limits;
use shoal_peer::{
    message::{Doubt, DoubtPage, KeepDoubtPage, TagRange},
    round::Promise,
};
use shoal_proto::types::{Key, KeyCopy, Vnode};
use std::sync::atomic::Ordering::Relaxed;

impl Leader {
    pub(crate) fn doubt_unheard_owners(&self, view: &ClusterView, vnode: Vnode, evidence: &Evidence) {
        let missing = (0..).zip(&evidence.keys).filter(|(place, _)| evidence.may_be_elsewhere(*place));
        if evidence.unheard().next().is_none() || missing.clone().next().is_none() {
            return;
        }
        let (local, above) = (&self.replicas.local, evidence.ballot.floor);
        local.vnodes.doubts.unheard_rounds.fetch_add(1, Relaxed);
        let Some(through) = local.store.newest_dropped(vnode).filter(|dropped| Some(*dropped) > above) else {
            return;
        };
        let missed = missing.map(|(_, key)| ((vnode, local.hash(view, key)), through)).collect();
        let page = DoubtPage { missed, ..DoubtPage::default() };
        for owner in evidence.unheard().map(|owner| &view.member(owner).node_id) {
            if !local.keep_doubts(owner, page.clone()) {
                // The alternative is to refuse every edit of a missing key until the owner is back, although a quorum answers.
                let vnodes = vec![(vnode, TagRange { above, through })];
                local.keep_doubts(owner, Doubt { owner: owner.clone(), keys: None, vnodes }.into());
            }
            // The doubt has to outlive this leader, as its edit does. The call leaves before that edit.
            for (other, _) in evidence.promises.iter().filter(|(it, _)| Some(*it) != view.my_index()) {
                let call = KeepDoubtPage { owner: owner.clone(), page: page.clone() };
                drop(self.replicas.peers.ask(&view.member(*other).node_id, call, limits::ROUND_ANSWER));
            }
        }
    }

    /// Whether `owner` has made its promise about these `keys` before it got a doubt about one of its values.
    pub(crate) fn is_in_doubt(
        &self,
        view: &ClusterView,
        (vnode, keys): (Vnode, &[Key]),
        owner: u16,
        promise: &Promise,
    ) -> bool {
        let is_doubted = |key, copy| self.doubts_copy(view, (vnode, key), owner, copy);
        keys.iter()
            .zip(&promise.copies)
            .any(|(key, copy)| copy.as_ref().is_some_and(|copy| is_doubted(key, copy)))
    }

    /// Whether this node keeps a doubt about the `copy` that `owner` has of a key.
    pub(super) fn doubts_copy(
        &self,
        view: &ClusterView,
        key: (Vnode, &Key),
        owner: u16,
        copy: &KeyCopy,
    ) -> bool {
        !copy.is_evicted
            && self.replicas.local.doubts_value(|it| *it == view.member(owner).node_id, key, &copy.version)
    }
}
