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
    complainers(members, by_node, undialled_hash)
}

/// For each of the `members`, the living ones whose complaints have this `hash` of its name.
fn complainers(
    members: &[MemberView],
    by_node: &BTreeMap<NodeId, Complaints>,
    hash: fn(&NodeId) -> u64,
) -> Vec<Vec<u16>> {
    let mut by_hash = BTreeMap::<u64, Vec<u16>>::new();
    for (index, member) in (0..).zip(members).filter(|(_, member)| member.live) {
        for named in by_node.get(&member.node_id).into_iter().flatten() {
            by_hash.entry(*named).or_default().push(index);
        }
    }
    members.iter().map(|member| by_hash.remove(&hash(&member.node_id)).unwrap_or_default()).collect()
}

/// For each of the `members`, whether it is an end of a broken link. The ends take each other for dead, so a third owner has to lead.
/// A member that nobody can dial is no such end: the others agree on a leader without it.
pub(crate) fn with_broken_link(members: &[MemberView], undialled_by: &[Vec<u16>]) -> Vec<bool> {
    let (mut ends, living) = (vec![false; members.len()], members.iter().filter(|it| it.live).count());
    for (index, callers) in undialled_by.iter().enumerate() {
        if !callers.is_empty() && callers.len() < living - usize::from(members[index].live) {
            callers.iter().copied().map(usize::from).chain([index]).for_each(|end| ends[end] = true);
        }
    }
    ends
}

/// For each of the `members`, whether it lives and at least half of the other living ones complain of it.
pub(crate) fn judge(members: &[MemberView], by_node: &BTreeMap<NodeId, Complaints>) -> Vec<bool> {
    let voters = members.iter().filter(|member| member.live).count();
    let counts = complainers(members, by_node, hash).into_iter().map(|it| it.len());
    members
        .iter()
        .zip(counts)
        .map(|(member, count)| member.live && count > 0 && 2 * count >= voters - 1)
        .collect()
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
