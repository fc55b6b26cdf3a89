//! Pure: what the cluster wishes by itself. Automation needs a majority, and never lowers the copies.
//!
//! Each voter judges how long it has not reached a member, and a verdict needs a majority of them. If some
//! vnode has lost a quorum, no change can end, and the cluster waits. With `accept_loss` it waits only until all members that are down
//! have outlasted `dead_node_grace` (10 s at least). Then one record *cuts them off*: it fills only their places, and the new owners
//! rebuild from what is left.
//!
//! - A member that is down gains no vnodes. Shares are evened out once all members have been ready for 10 s.
//! - A change is refused, with the missing bytes, if a node would have no room for the keys that its policy spares.
//! - If a new owner is gone for `rebuild_patience`, its vnodes stay where they were. If one runs out of room all the same, the
//!   change is undone, and that node gets no further vnodes for 30 s, unless its limit rises.

use super::plan::Wishes;
use shoal_membership::{Wish, ring::change};
use shoal_node_base::mutant;
use shoal_peer::message::Absent;
use shoal_proto::types::{Member, NodeId, RingRecord};
use std::collections::{BTreeMap, BTreeSet};

/// How absent members count.
pub(super) type Verdicts = BTreeMap<NodeId, Absent>;

/// The severest verdict on each member that a majority of so many `voters` shares.
pub(super) fn agreed(votes: impl IntoIterator<Item = Verdicts>, voters: usize) -> Verdicts {
    let mut by_member: BTreeMap<NodeId, Vec<Absent>> = BTreeMap::new();
    for (member, verdict) in votes.into_iter().flatten() {
        by_member.entry(member).or_default().push(verdict);
    }
    let shared = by_member.into_iter().filter_map(|(member, mut verdicts)| {
        verdicts.sort();
        Some((member, *verdicts.iter().rev().nth(voters / 2)?))
    });
    shared.collect()
}

/// The wishes of `own` and of the `others`, with the removal of those absent members whose time is up or whose place a newcomer takes.
/// Of those who are to leave, only as many do as keys keep their copies: `own` first, then the dead.
pub(super) fn gather(
    record: &RingRecord,
    own: Option<&(Member, Wish)>,
    others: &[(Member, Wish)],
    absent: &Verdicts,
) -> Wishes {
    let members = || record.members().iter();
    let verdict = |member: &Member| absent.get(&member.node_id).copied();
    let (mut wishes, nodes) = (Wishes::default(), || own.into_iter().chain(others));
    for (node, wish) in nodes() {
        let Wish::Join(replaces) = wish else { continue };
        let is_vacant = |it: &&Member| {
            it.zone == node.zone && !wishes.leaving.contains(&it.node_id) && verdict(it).is_some()
        };
        let vacancy = members().filter(is_vacant).max_by_key(|it| verdict(it)).map(|it| it.node_id.clone());
        let is_new = record.index_of(&node.node_id).is_none();
        wishes.leaving.extend(replaces.clone().or(vacancy.filter(|_| is_new)));
        wishes.joining.insert(node.node_id.clone(), node.clone());
    }
    let leaver = |(node, wish): &(Member, Wish)| (*wish == Wish::Leave).then(|| node.node_id.clone());
    wishes.leaving.extend(own.and_then(leaver));

    let dropped = BTreeSet::from_iter(change::non_owners(record));
    let owners = || members().filter(|it| !dropped.contains(&it.node_id));
    let staying = owners().map(|it| &it.node_id).chain(wishes.joining.keys());
    let spare = BTreeSet::from_iter(staying.filter(|it| !wishes.leaving.contains(it))).len();
    let dead = owners().filter(|it| verdict(it) >= Some(Absent::Removable)).map(|it| it.node_id.clone());
    let more = dead.chain(others.iter().filter_map(leaver));
    let more = more.filter(|node| record.index_of(node).is_some() && !wishes.leaving.contains(node));
    let copies = if mutant::active("automation_lowers_copies") { 1 } else { record.table().replicas() };
    wishes.accepts_fewer_copies = copies < record.table().replicas();
    let more = Vec::from_iter(more.take(spare.saturating_sub(copies)));
    wishes.leaving.extend(more);
    wishes.absent = wishes.leaving.iter().filter(|node| absent.contains_key(node)).cloned().collect();
    wishes
}

/// The members that have to be cut off for `wishes`, if some vnode has lost its quorum. All that are down must be expendable: one that
/// has only just gone may return with what the others lack. So must all that leave: a living one can hand its keys over later.
pub(super) fn to_cut_off(
    record: &RingRecord,
    living: &BTreeSet<NodeId>,
    wishes: &Wishes,
) -> Option<Vec<NodeId>> {
    let reached = living.iter().filter_map(|node| record.index_of(node)).collect();
    let dropped = BTreeSet::from_iter(change::non_owners(record));
    let members = record.members().iter().map(|it| &it.node_id);
    let gone =
        members.filter(|it| wishes.leaving.contains(it) || !(living.contains(it) || dropped.contains(it)));
    // A sole owner is its own quorum, so no lease would stop it.
    let is_due =
        record.quorum() > 1 && !wishes.leaving.is_empty() && change::out_of_reach(record, &reached) > 0;
    is_due.then(|| gone.cloned().collect())
}

#[cfg(test)]
mod tests {
    use super::{
        super::plan::{
            Obstacle, plan,
            tests::{founded, member, names, situation},
        },
        *,
    };
    use Absent::{Expendable, Removable, Replaceable};
    use shoal_node_base::testing::node_id;

    fn verdicts(absent: &[(usize, Absent)]) -> Verdicts {
        absent.iter().map(|(node, verdict)| (node_id(*node), *verdict)).collect()
    }

    /// Among so many members in three zones.
    fn gathered(members: usize, others: &[(usize, Wish)], absent: &[(usize, Absent)]) -> Wishes {
        let others = Vec::from_iter(others.iter().map(|(node, wish)| (member(*node), wish.clone())));
        gather(&founded(members, 3), None, &others, &verdicts(absent))
    }

    #[test]
    fn a_verdict_needs_a_majority() {
        let votes =
            [&[(0, Expendable), (1, Expendable)][..], &[(0, Removable), (1, Removable)], &[(0, Replaceable)]];
        assert_eq!(agreed(votes.map(verdicts), 5), verdicts(&[(0, Replaceable)]));
        assert_eq!(agreed(votes.map(verdicts), 3), verdicts(&[(0, Removable), (1, Removable)]));
    }

    #[test]
    fn a_newcomer_takes_the_place_of_one_dead_member_of_its_zone() {
        let (join, dead) = (Wish::Join(None), [(1, Replaceable), (4, Replaceable)]);
        assert_eq!(gathered(6, &[(6, join.clone())], &dead).leaving, names([]));
        assert_eq!(gathered(6, &[(7, join.clone())], &dead).leaving.len(), 1);
        assert_eq!(gathered(6, &[(7, join.clone()), (10, join.clone())], &dead).leaving, names([1, 4]));
        assert_eq!(gathered(6, &[(1, join)], &[(4, Replaceable)]).leaving, names([]), "it is no newcomer");
    }

    #[test]
    fn keys_keep_their_copies_and_the_dead_go_first() {
        let leaving = [0, 1, 2].map(|node| (node, Wish::Leave));
        assert_eq!(gathered(5, &leaving, &[(4, Removable)]).leaving, names([0, 4]));
        assert_eq!(gathered(5, &leaving, &[(4, Removable)]).absent, names([4]));
        assert_eq!(gathered(3, &[], &[(2, Expendable)]).leaving, names([]));
    }

    #[test]
    fn all_that_are_down_have_to_be_expendable_once_a_vnode_has_lost_its_quorum() {
        let gone = |absent: &[_], down: &[_]| {
            to_cut_off(&founded(7, 3), &situation(7, down).living, &gathered(7, &[], absent))
        };
        let dead = [(0, Removable), (1, Removable)];
        assert_eq!(gone(&dead, &[0, 1, 2]), Some([0, 1, 2].map(node_id).into()));
        assert_eq!(gone(&dead[..1], &[0]), None, "nothing has to be lost");
        assert_eq!(gone(&[], &[0, 1]), None, "nobody's time is up");

        let next = |accepts_loss| {
            plan(&founded(7, 3), &Wishes { accepts_loss, ..gathered(7, &[], &dead) }, &situation(7, &[0, 1]))
        };
        let cut = next(true).unwrap().unwrap();
        assert_eq!((cut.members().len(), cut.handover()), (5, None));
        assert!(matches!(next(false), Err(Obstacle::OutOfReach(_))));
    }
}
