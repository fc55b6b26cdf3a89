//! Pure: which owners keep a key when memory is short.
//!
//! Its *home* is its first owner that is alive and ready. That one keeps it however cold it is, and reads ask it before they miss.
//! The *partner* of an owner keeps the keys that are popular on that owner.

use crate::mutant;
use shoal_membership::ClusterView;
use shoal_proto::types::Vnode;

/// Whether this node's copies of `vnode` are extra. It prepares to be the home while it rebuilds, and before a change of members ends.
pub(super) fn has_other_home(view: &ClusterView, vnode: Vnode) -> bool {
    // With misses at ONE, a read does not go on to the home, so no copy is extra.
    let has_misses_at_one = view.record().is_none_or(|record| record.settings().has_misses_at_one());
    let is_preceded = |owners: &[u16]| {
        owners.iter().take_while(|owner| Some(**owner) != view.my_index()).any(|owner| serves(view, *owner))
    };
    !has_misses_at_one && view.owner_sets(vnode).all(is_preceded)
}

/// The other owners of `vnode` that serve reads, in the order of its preference list.
pub(super) fn serving(view: &ClusterView, vnode: Vnode) -> impl Iterator<Item = u16> {
    view.co_owners(vnode).filter(|owner| serves(view, *owner))
}

/// The first serving owner beside `holder` that is in another zone, or else the first.
pub(super) fn partner(view: &ClusterView, vnode: Vnode, holder: u16) -> Option<u16> {
    let members = view.record().filter(|_| !mutant::active("keep_hits_to_itself"))?.members();
    let zone = |member: u16| &members[usize::from(member)].zone;
    serving(view, vnode).filter(|owner| *owner != holder).min_by_key(|owner| zone(*owner) == zone(holder))
}

fn serves(view: &ClusterView, owner: u16) -> bool {
    view.member(owner).live && view.is_ready(owner)
}
