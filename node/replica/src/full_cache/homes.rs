//! Pure: which owners keep a key when memory is short.
//!
//! A key's *home* is its first owner that is alive and ready. That one keeps it however cold it is. The *partner* of an owner keeps
//! the keys that are popular on that owner. The home's partner also keeps those that were last changed through a quorum. In a change of
//! members, the *heir* of an owner is to keep what it may hold alone.

use crate::read_order::is_near;
use shoal_membership::ClusterView;
use shoal_proto::types::{Owners, Phase, Vnode};
use shoal_store::Role;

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
pub fn home(view: &ClusterView, vnode: Vnode) -> Option<u16> {
    keepers(view, serving(view, vnode)).next()
}

/// The owners of `vnode` that are neither its home nor the home's partner.
pub(crate) fn without_cold_keys(view: &ClusterView, vnode: Vnode) -> Owners {
    let keepers = Owners::from_iter(keepers(view, serving(view, vnode)));
    view.owners(vnode).iter().copied().filter(|owner| !keepers.contains(owner)).collect()
}

/// The role of `member` in `vnode`. It prepares for its role while it rebuilds, and before a change of members ends. It stands
/// in for no owner that is `unknown`: right after a start gossip believes no other member.
pub(crate) fn role(view: &ClusterView, vnode: Vnode, member: u16, unknown: &[u16]) -> Role {
    // It stands in for nobody while it is not ready. It would fill up with their cold keys in the place of its own.
    let counts = |it: &u16| !serves(view, member) || will_serve(view, vnode, *it) || unknown.contains(it);
    role_among(view, vnode, member, counts)
}

/// The [`role`] of `member` once no owner is absent.
pub(crate) fn lasting_role(view: &ClusterView, vnode: Vnode, member: u16) -> Role {
    role_among(view, vnode, member, |_| true)
}

fn role_among(view: &ClusterView, vnode: Vnode, member: u16, counts: impl Fn(&u16) -> bool) -> Role {
    let handover = view.record().and_then(|record| record.handover());
    let rows = std::iter::once(view.owners(vnode)).chain(handover.map(|it| it.table.row(vnode)));
    let roles = rows.filter_map(|row| {
        let candidates = row.iter().copied().filter(&counts);
        keepers(view, candidates).zip([Role::Home, Role::Partner]).find(|(keeper, _)| *keeper == member)
    });
    roles.map(|(_, role)| role).min().unwrap_or(Role::Other)
}

/// The owners of `vnode` after the change of members, while the old ones are read.
fn next_owners(view: &ClusterView, vnode: Vnode) -> Option<&[u16]> {
    let record = view.record().filter(|record| record.phase() == Phase::WriteBothReadOld)?;
    Some(record.handover()?.table.row(vnode))
}

/// The home among the [`next_owners`].
pub(crate) fn next_home(view: &ClusterView, vnode: Vnode) -> Option<u16> {
    home_by_gossip(view, vnode, next_owners(view, vnode)?)
}

/// The home in a `row` of `vnode`. One that only this node cannot reach is still the home for all others.
fn home_by_gossip(view: &ClusterView, vnode: Vnode, row: &[u16]) -> Option<u16> {
    row.iter().copied().find(|owner| {
        Some(*owner) == view.my_index()
            || !view.owners(vnode).contains(owner)
            || (view.is_gossiping(&view.member(*owner).node_id) && view.is_ready(*owner))
    })
}

/// The heir of this node, an owner of `vnode`, while the old owners are read.
///
/// Any owner may be alone with a value, so a new home inherits from all, and one that stays the home from those that go.
pub(crate) fn heir(view: &ClusterView, vnode: Vnode) -> Option<u16> {
    let (row, me) = (next_owners(view, vnode)?, view.my_index()?);
    let home = home_by_gossip(view, vnode, view.owners(vnode));
    next_home(view, vnode).filter(|next| *next != me && (home != Some(*next) || !row.contains(&me)))
}

/// Whether this node is the home of `vnode` both before and after a change of its owners.
pub(crate) fn stays_home(view: &ClusterView, vnode: Vnode) -> bool {
    view.is_changing(vnode) && [next_home(view, vnode), home(view, vnode)] == [view.my_index(); 2]
}

/// The partner that the present change of members gives this node as the home of `vnode`, unless that keeps its values already.
///
/// It goes by the tables alone. A newcomer may not yet know who is alive, and it gets no second chance to note this.
pub(crate) fn new_partner(view: &ClusterView, vnode: Vnode) -> Option<u16> {
    let (read, other) = (view.owners(vnode), view.record()?.handover()?.table.row(vnode));
    let (old, new) = if next_owners(view, vnode).is_some() { (read, other) } else { (other, read) };
    let [old, new] = [old, new].map(|row| Owners::from_iter(keepers(view, row.iter().copied())));
    let [home, partner] = new[..] else { return None };
    (Some(home) == view.my_index() && !old.contains(&partner)).then_some(partner)
}

/// The partner of this node.
pub(crate) fn own_partner(view: &ClusterView, vnode: Vnode) -> Option<u16> {
    partner_among(view, others_serving(view, vnode), view.my_index()?)
}

/// The owners of `vnode` beside this node that serve reads, in the order of its preference list.
pub(crate) fn others_serving(view: &ClusterView, vnode: Vnode) -> impl Iterator<Item = u16> {
    serving(view, vnode).filter(|owner| Some(*owner) != view.my_index())
}

/// The first of `others` that is in another zone than `holder`, or else the first.
fn partner_among(view: &ClusterView, others: impl Iterator<Item = u16>, holder: u16) -> Option<u16> {
    others.min_by_key(|owner| is_near(view, Some(holder), *owner))
}

#[inline]
fn serving(view: &ClusterView, vnode: Vnode) -> impl Iterator<Item = u16> {
    view.owners(vnode).iter().copied().filter(|owner| serves(view, *owner))
}

/// A new owner counts before it is ready, because the change waits for it. A stand-in would take its keys for nothing.
fn will_serve(view: &ClusterView, vnode: Vnode, owner: u16) -> bool {
    serves(view, owner) || !view.owners(vnode).contains(&owner)
}

#[inline]
fn serves(view: &ClusterView, owner: u16) -> bool {
    view.member(owner).live && view.is_ready(owner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_membership::{Cluster, NodeInfo};
    use shoal_node_base::testing::{cluster_of, node_id};
    use shoal_proto::types::{Handover, OwnerTable, RingRecord};

    /// Of five members, whose only vnode is on its way from the `old` owners to the `new` ones.
    fn changing(old: &[u16], new: &[u16]) -> Cluster {
        let cluster = cluster_of(5, 5, 1);
        let record = (**cluster.view().record().unwrap()).clone();
        let table = |owners: &[u16]| OwnerTable::new(owners.len(), owners.to_vec()).unwrap();
        let (members, settings) = (record.members().to_vec(), record.settings().clone());
        let record = RingRecord::new(7, 2, Phase::WriteBothReadOld, members, table(old), settings).unwrap();
        cluster
            .publish_record(record.with_handover(Handover { began: 2, table: table(new) }).unwrap().into());
        cluster.set_ready(true);
        cluster
    }

    #[test]
    fn the_new_home_inherits_from_all_and_the_old_one_from_those_that_go() {
        for (old, new, expected) in [
            (&[0, 1, 2][..], &[0, 1, 2][..], None),
            (&[0, 1, 2], &[2, 0, 1], Some(2)),
            (&[1, 2, 0], &[3, 0, 2], Some(3)),
            (&[1, 2, 0], &[1, 3, 0], None),
            (&[1, 2, 0], &[1, 2], Some(1)),
            (&[1, 0, 2], &[1, 2], Some(1)),
            (&[1, 0, 2], &[0, 1, 2], None),
            (&[1, 0, 2], &[1, 3, 0], None),
        ] {
            let cluster = changing(old, new);
            for unreached in 1..5 {
                assert_eq!(heir(&cluster.view(), Vnode(0)), expected, "{old:?} to {new:?}");
                cluster.observe_reachable(&node_id(unreached), false);
            }
        }
    }

    #[test]
    fn only_the_next_home_serves_a_partner_that_has_kept_no_values_so_far() {
        for (old, new, expected) in [
            (&[0, 1, 2][..], &[0, 1, 3][..], None),
            (&[0, 1, 2], &[0, 2, 3], Some(2)),
            (&[1, 2, 3], &[0, 3, 1], Some(3)),
            (&[1, 2, 3], &[0, 1, 3], None),
            (&[1, 0, 2], &[1, 2, 0], None),
        ] {
            let cluster = changing(old, new);
            for unreached in 1..4 {
                assert_eq!(new_partner(&cluster.view(), Vnode(0)), expected, "{old:?} to {new:?}");
                cluster.observe_reachable(&node_id(unreached), false);
            }
        }
    }

    #[test]
    fn an_owner_prepares_to_become_the_home_but_not_to_stand_in_for_a_new_owner() {
        assert_eq!(role(&changing(&[1, 2, 0], &[0, 1, 2]).view(), Vnode(0), 0, &[]), Role::Home);
        let cluster = changing(&[1, 2, 0], &[3, 0, 2]);
        cluster.observe_reachable(&node_id(3), false);
        assert_eq!(role(&cluster.view(), Vnode(0), 0, &[]), Role::Partner);
    }

    #[test]
    fn a_newcomer_stands_in_for_no_owner_that_gossip_has_yet_to_believe() {
        let cluster = changing(&[1, 2, 3], &[1, 2, 0]);
        [1, 2].into_iter().for_each(|owner| cluster.observe_reachable(&node_id(owner), false));
        let roles = [&[][..], &[2], &[1, 2]].map(|unknown| role(&cluster.view(), Vnode(0), 0, unknown));
        assert_eq!(roles, [Role::Home, Role::Partner, Role::Other]);
    }

    #[test]
    fn the_stand_in_for_a_dead_home_hands_over_to_the_next_one() {
        let cluster = changing(&[1, 0, 2], &[1, 2, 3]);
        let nodes = cluster.view().nodes().clone().into_values();
        cluster.observe_nodes(nodes.map(|it| NodeInfo { live: it.node_id != node_id(1), ..it }));
        assert_eq!(heir(&cluster.view(), Vnode(0)), Some(2));
    }

    #[test]
    fn the_next_owners_stand_in_for_one_that_does_not_serve_while_that_prepares_for_its_role() {
        let cluster = cluster_of(5, 3, 4);
        let roles = || [0, 1, 2].map(|member| role(&cluster.view(), Vnode(0), member, &[]));
        cluster.set_ready(true);
        assert_eq!(roles(), [Role::Home, Role::Partner, Role::Other]);
        assert_eq!(without_cold_keys(&cluster.view(), Vnode(0))[..], [2]);
        cluster.set_ready(false);
        assert_eq!(roles(), [Role::Home, Role::Home, Role::Partner]);
        cluster.observe_reachable(&node_id(1), false);
        assert_eq!(home(&cluster.view(), Vnode(0)), Some(2));
        assert_eq!(role(&cluster.view(), Vnode(0), 1, &[]), Role::Partner, "it does not serve either");
    }
}
