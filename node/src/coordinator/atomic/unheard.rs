//! Leaves a [doubt](crate::doubts) for the owners without which a round takes a key for missing.
//!
//! The round's edit outranks all settled values. A later value leaves eviction records, on which the edit builds, but a busy cache drops
//! those. The unheard owner's copy of such a value would then undo the edit. Until the doubt arrives, the owners that hold the edit
//! take no repair with that value (`store/src/shard/doubts.rs`).
//!
//! **Rejected:** giving the edit a larger tag. If it stayed undecided on one owner, it would outrank the decided edits that follow.

use super::{evidence::Evidence, leader::Leader};
use shoal_membership::ClusterView;
use shoal_peer::message::{Doubt, TagRange};
use shoal_proto::types::Vnode;
use std::sync::atomic::Ordering::Relaxed;

impl Leader {
    pub(super) fn doubt_unheard_owners(&self, view: &ClusterView, vnode: Vnode, evidence: &Evidence) {
        if evidence.unheard().next().is_none()
            || !(0..evidence.keys.len()).any(|place| evidence.may_be_elsewhere(place))
        {
            return;
        }
        let (local, above) = (&self.replicas.local, evidence.ballot.floor);
        local.vnodes.doubts.unheard_rounds.fetch_add(1, Relaxed);
        if let Some(through) = local.store.newest_dropped(vnode).filter(|dropped| Some(*dropped) > above) {
            for owner in evidence.unheard() {
                let vnodes = vec![(vnode, TagRange { above, through })];
                local.keep_doubt(Doubt { owner: view.member(owner).node_id.clone(), keys: None, vnodes });
            }
        }
    }
}
