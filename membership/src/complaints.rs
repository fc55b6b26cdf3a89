//! Pure: which members count as slow. Each gossips whom it finds slow, so that all nodes, the slow one too, choose the same leaders.

use crate::view::MemberView;
use shoal_proto::types::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64;

/// The most nodes that one complains of.
pub(crate) const MAX_COMPLAINTS: usize = 48;

/// The hashes of the names of the nodes that one node finds slow.
pub(crate) type Complaints = BTreeSet<u64>;

pub(crate) fn of(nodes: &BTreeSet<NodeId>) -> Complaints {
    nodes.iter().take(MAX_COMPLAINTS).map(hash).collect()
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
            judge(&members, &complainers.iter().map(|i| (node(*i), of(&[node(0)].into()))).collect())[0]
        };
        assert!(is_slow(3, 0, &[1]) && is_slow(5, 0, &[1, 2]) && is_slow(5, 2, &[1]));
        assert!(!is_slow(1, 0, &[]) && !is_slow(5, 0, &[1]) && !is_slow(3, 1, &[2]) && !is_slow(3, 0, &[7]));
    }
}
