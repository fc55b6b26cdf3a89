//! Pure: which members count as slow. Each gossips whom it finds slow, so that all nodes, the slow one too, choose the same leaders.
//!
//! A node's complaints also tell whom it cannot dial. Those names are hashed with another seed, so older releases ignore them.

use crate::view::MemberView;
use shoal_proto::types::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The most nodes that one complains of.
pub(crate) const MAX_COMPLAINTS: usize = 48;

/// The hashes of the names of the nodes that one node finds slow, or cannot dial.
pub(crate) type Complaints = BTreeSet<u64>;

pub(crate) fn of(slow: &BTreeSet<NodeId>, undialled: &BTreeSet<NodeId>) -> Complaints {
    undialled.iter().map(undialled_hash).chain(slow.iter().map(hash)).take(MAX_COMPLAINTS).collect()
}

/// For each of the `members`, the living ones that cannot dial it.
pub(crate) fn undialled_by(members: &[MemberView], by_node: &BTreeMap<NodeId, Complaints>) -> Vec<Vec<u16>> {
    let living = (0..).zip(members).filter(|(_, member)| member.live);
    let heard = Vec::from_iter(living.filter_map(|(index, it)| Some((index, by_node.get(&it.node_id)?))));
    let callers = |member: &MemberView| {
        let hash = undialled_hash(&member.node_id);
        heard.iter().filter(|(_, complaints)| complaints.contains(&hash)).map(|(index, _)| *index).collect()
    };
    members.iter().map(callers).collect()
}

/// For each of the `members`, whether it is an end of a broken link. The ends take each other for dead, so a third owner has to lead.
/// A member that nobody can dial is no such end: the others agree on a leader without it.
pub(crate) fn with_broken_link(members: &[MemberView], by_node: &BTreeMap<NodeId, Complaints>) -> Vec<bool> {
    let (mut ends, living) = (vec![false; members.len()], members.iter().filter(|it| it.live).count());
    for (index, callers) in undialled_by(members, by_node).into_iter().enumerate() {
        if !callers.is_empty() && callers.len() < living - usize::from(members[index].live) {
            callers.into_iter().map(usize::from).chain([index]).for_each(|end| ends[end] = true);
        }
    }
    ends
}

/// For each of the `members`, whether it lives and at least half of the other living ones complain of it.
pub(crate) fn judge(members: &[MemberView], by_node: &BTreeMap<NodeId, Complaints>) -> Vec<bool> {
    let living = || members.iter().filter(|member| member.live);
    let (heard, voters) =
        (Vec::from_iter(living().filter_map(|it| by_node.get(&it.node_id))), living().count());
    let is_slow = |member: &MemberView| {
        let count = heard.iter().filter(|complaints| complaints.contains(&hash(&member.node_id))).count();
        member.live && count > 0 && 2 * count >= voters - 1
    };
    members.iter().map(is_slow).collect()
}

fn hash(node: &NodeId) -> u64 {
    xxh3_64(node.as_str().as_bytes())
}

fn undialled_hash(node: &NodeId) -> u64 {
    xxh3_64_with_seed(node.as_str().as_bytes(), 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_of_the_other_living_members_make_one_slow() {
        let node = |i: usize| NodeId::new(&format!("n{i}")).unwrap();
        let is_slow = |members: usize, dead: usize, complainers: &[usize]| {
            let members = Vec::from_iter((0..members).map(|i| MemberView {
                node_id: node(i),
                generation: 1,
                live: i < members - dead,
                peer_address: String::new(),
                left_behind: false,
            }));
            judge(
                &members,
                &complainers.iter().map(|i| (node(*i), of(&[node(0)].into(), &[].into()))).collect(),
            )[0]
        };
        assert!(is_slow(3, 0, &[1]) && is_slow(5, 0, &[1, 2]) && is_slow(5, 2, &[1]));
        assert!(!is_slow(1, 0, &[]) && !is_slow(5, 0, &[1]) && !is_slow(3, 1, &[2]) && !is_slow(3, 0, &[7]));
    }
}
