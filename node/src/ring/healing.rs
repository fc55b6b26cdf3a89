//! Pure: what the cluster wishes by itself. Automation needs a majority, and never lowers the copies.

use super::plan::Wishes;
use crate::mutant;
use shoal_membership::{Wish, ring::change};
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
    living: &BTreeSet<NodeId>,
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

    // One that has only just gone may return with what the others lack, and a living one can hand its keys over later.
    let is_expendable = |node: &NodeId| absent.get(node) == Some(&Absent::Expendable);
    // A sole owner is its own quorum, so no lease would stop it.
    wishes.accepts_loss = record.quorum() > 1
        && owners().all(|it| living.contains(&it.node_id) || is_expendable(&it.node_id))
        && wishes.leaving.iter().all(|node| is_expendable(node) || record.index_of(node).is_none());
    wishes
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
    use crate::test_support::node_id;
    use Absent::{Expendable, Removable, Replaceable};

    fn verdicts(absent: &[(usize, Absent)]) -> Verdicts {
        absent.iter().map(|(node, verdict)| (node_id(*node), *verdict)).collect()
    }

    /// Among so many members in three zones.
    fn gathered(
        members: usize,
        others: &[(usize, Wish)],
        absent: &[(usize, Absent)],
        down: &[usize],
    ) -> Wishes {
        let others = Vec::from_iter(others.iter().map(|(node, wish)| (member(*node), wish.clone())));
        gather(&founded(members, 3), &situation(members, down).living, None, &others, &verdicts(absent))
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
        assert_eq!(gathered(6, &[(6, join.clone())], &dead, &[1, 4]).leaving, names([]));
        assert_eq!(gathered(6, &[(7, join.clone())], &dead, &[1, 4]).leaving.len(), 1);
        assert_eq!(
            gathered(6, &[(7, join.clone()), (10, join.clone())], &dead, &[1, 4]).leaving,
            names([1, 4])
        );
        assert_eq!(
            gathered(6, &[(1, join)], &[(4, Replaceable)], &[4]).leaving,
            names([]),
            "it is no newcomer"
        );
    }

    #[test]
    fn keys_keep_their_copies_and_the_dead_go_first() {
        let leaving = [0, 1, 2].map(|node| (node, Wish::Leave));
        assert_eq!(gathered(5, &leaving, &[(4, Removable)], &[4]).leaving, names([0, 4]));
        assert_eq!(gathered(3, &[], &[(2, Expendable)], &[2]).leaving, names([]));
    }

    #[test]
    fn members_are_cut_off_only_when_all_that_are_down_are_expendable() {
        let next = |absent: &[_], down: &[_]| {
            plan(&founded(7, 3), &gathered(7, &[], absent, down), &situation(7, down))
        };
        let cut = next(&[(0, Expendable), (1, Expendable)], &[0, 1]).unwrap().unwrap();
        assert_eq!((cut.members().len(), cut.handover()), (5, None));
        assert!(matches!(next(&[(0, Expendable), (1, Removable)], &[0, 1]), Err(Obstacle::OutOfReach(_))));
        assert!(matches!(
            next(&[(0, Expendable), (1, Expendable)], &[0, 1, 2]),
            Err(Obstacle::OutOfReach(_))
        ));
        assert!(
            next(&[(0, Expendable)], &[0]).unwrap().unwrap().handover().is_some(),
            "nothing has to be lost"
        );
    }
}
