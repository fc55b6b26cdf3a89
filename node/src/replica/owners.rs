//! Pure: which owners keep a key when memory is short, and in which order requests ask them.
//!
//! A key's *home* is its first owner that is alive and ready. That one keeps it however cold it is. The *partner* of an owner keeps
//! the keys that are popular on that owner. The home's partner also keeps those that were last changed through a quorum.

use crate::store::Role;
use shoal_membership::ClusterView;
use shoal_proto::types::{Owners, Vnode};
use std::time::Duration;

/// What a request knows of an owner beside its view of the cluster.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Prospect {
    pub(crate) lateness: Duration,
    /// It is among those that [keep no cold keys](without_cold_keys), and the request needs several copies.
    pub(crate) may_lack_key: bool,
    /// It stands in the coordinator's zone.
    pub(crate) is_near: bool,
}

/// The smallest is asked first, and of equals the first in the preference list.
#[inline]
pub(crate) fn rank(
    view: &ClusterView,
    owner: u16,
    Prospect { lateness, may_lack_key, is_near }: Prospect,
) -> impl Ord + use<> {
    (!view.member(owner).live, !view.is_ready(owner), view.is_slow(owner), lateness, may_lack_key, !is_near)
}

/// The home and its partner among `candidates`, which are in the order of a preference list.
#[inline]
pub(crate) fn keepers(
    view: &ClusterView,
    mut candidates: impl Iterator<Item = u16>,
) -> impl Iterator<Item = u16> {
    let home = candidates.next();
    // Most callers need only the home, and zones compare by their names.
    let partner = std::iter::once_with(move || partner_among(view, candidates, home?));
    home.into_iter().chain(partner.flatten())
}

#[inline]
pub(crate) fn home(view: &ClusterView, vnode: Vnode) -> Option<u16> {
    keepers(view, serving(view, vnode)).next()
}

/// The owners of `vnode` that are neither its home nor the home's partner.
pub(crate) fn without_cold_keys(view: &ClusterView, vnode: Vnode) -> Owners {
    let keepers = Owners::from_iter(keepers(view, serving(view, vnode)));
    view.owners(vnode).iter().copied().filter(|owner| !keepers.contains(owner)).collect()
}

/// The role of `member` in `vnode`. It prepares for its role while it rebuilds, and before a change of members ends.
///
/// It stands in for nobody while it is not ready. Right after a start gossip believes no other member, and the node would fill up with
/// their cold keys in the place of its own.
pub(crate) fn role(view: &ClusterView, vnode: Vnode, member: u16) -> Role {
    let roles = view.owner_sets(vnode).filter(|owners| owners.contains(&member)).filter_map(|owners| {
        let candidates = owners.iter().copied().filter(|owner| !serves(view, member) || serves(view, *owner));
        keepers(view, candidates).zip([Role::Home, Role::Partner]).find(|(keeper, _)| *keeper == member)
    });
    roles.map(|(_, role)| role).min().unwrap_or(Role::Other)
}

/// The partner of this node.
pub(crate) fn own_partner(view: &ClusterView, vnode: Vnode) -> Option<u16> {
    partner_among(view, others_serving(view, vnode), view.my_index()?)
}

/// The owners of `vnode` beside this node that serve reads, in the order of its preference list.
pub(crate) fn others_serving(view: &ClusterView, vnode: Vnode) -> impl Iterator<Item = u16> {
    serving(view, vnode).filter(|owner| Some(*owner) != view.my_index())
}

/// Whether `owner` stands in the zone of `member`. A gateway is no member.
pub(crate) fn is_near(view: &ClusterView, member: Option<u16>, owner: u16) -> bool {
    let zone = |index: u16| view.record().map(|record| &record.members()[usize::from(index)].zone);
    member.and_then(zone) == zone(owner)
}

/// The first of `others` that is in another zone than `holder`, or else the first.
fn partner_among(view: &ClusterView, others: impl Iterator<Item = u16>, holder: u16) -> Option<u16> {
    others.min_by_key(|owner| is_near(view, Some(holder), *owner))
}

#[inline]
fn serving(view: &ClusterView, vnode: Vnode) -> impl Iterator<Item = u16> {
    view.owners(vnode).iter().copied().filter(|owner| serves(view, *owner))
}

#[inline]
fn serves(view: &ClusterView, owner: u16) -> bool {
    view.member(owner).live && view.is_ready(owner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{cluster_of, node_id};

    #[test]
    fn the_next_owners_stand_in_for_one_that_does_not_serve_while_that_prepares_for_its_role() {
        let cluster = cluster_of(5, 3, 4);
        let roles = || [0, 1, 2].map(|member| role(&cluster.view(), Vnode(0), member));
        cluster.set_ready(true);
        assert_eq!(roles(), [Role::Home, Role::Partner, Role::Other]);
        assert_eq!(without_cold_keys(&cluster.view(), Vnode(0))[..], [2]);
        cluster.set_ready(false);
        assert_eq!(roles(), [Role::Home, Role::Home, Role::Partner]);
        cluster.observe_reachable(&node_id(1), false);
        assert_eq!(home(&cluster.view(), Vnode(0)), Some(2));
        assert_eq!(role(&cluster.view(), Vnode(0), 1), Role::Partner, "it does not serve either");
    }
}
