//! Pure: the nodes that take clients, and the one that a client is sent to.

use shoal_proto::types::{Database, NodeId};
use std::{collections::BTreeMap, fmt};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Where this node would send clients now.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Roster {
    /// The nodes that answer, are ready, reach the others and do not stop.
    pub targets: Vec<Target>,
    /// The owners of each single-slot database, in order of preference.
    pub owners: BTreeMap<Database, Vec<NodeId>>,
    pub reach: Reach,
}

/// A node that takes clients, with its addresses. Each is empty if the node lacks the port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    pub node: NodeId,
    pub resp: String,
    pub standalone: String,
    pub sentinel: String,
}

/// How many members a node hears from, itself included.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Reach {
    pub(crate) reached: usize,
    pub members: usize,
}

impl Reach {
    pub fn is_majority(self) -> bool {
        2 * self.reached > self.members
    }

    /// Whether the others may have a majority. With exactly half, clients would be no better off there.
    pub fn is_cut_off(self) -> bool {
        2 * self.reached < self.members
    }
}

impl fmt::Display for Reach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "reaches {} of {} members", self.reached, self.members)
    }
}

impl Roster {
    /// The target among the `eligible` for a client of `database`: its leader, or else one that depends on `client` alone. So all
    /// nodes give a client the same answer, and it changes only when that target comes or goes.
    pub fn choose(
        &self,
        database: Database,
        client: &str,
        eligible: impl Fn(&Target) -> bool,
    ) -> Option<&Target> {
        let targets = || self.targets.iter().filter(|target| eligible(target));
        let mut owners = self.owners.get(&database).into_iter().flatten();
        let leader = owners.find_map(|owner| targets().find(|target| target.node == *owner));
        let seed = xxh3_64(client.as_bytes());
        leader.or_else(|| targets().max_by_key(|it| xxh3_64_with_seed(it.node.as_str().as_bytes(), seed)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::node_id;

    fn chosen(numbers: &[usize], database: u8, client: &str) -> Option<NodeId> {
        let roster = Roster::of(numbers);
        roster.choose(Database::new(database).unwrap(), client, |_| true).map(|target| target.node.clone())
    }

    #[test]
    fn a_single_slot_database_has_its_clients_at_the_first_owner_that_takes_any() {
        assert_eq!(chosen(&[0, 1, 2], 1, "a"), Some(node_id(2)));
        assert_eq!(chosen(&[0, 1], 1, "a"), Some(node_id(1)));
        assert_eq!(chosen(&[7], 1, "a"), Some(node_id(7)), "any node serves it");
        assert_eq!(chosen(&[], 1, "a"), None);
    }

    #[test]
    fn other_clients_spread_and_only_those_of_a_lost_node_move() {
        let mut counts = BTreeMap::<_, usize>::new();
        for client in (0..300).map(|number| format!("10.1.0.{number}")) {
            let (before, after) = (chosen(&[0, 1, 2], 0, &client), chosen(&[0, 1], 0, &client));
            assert!(before == after || before == Some(node_id(2)));
            *counts.entry(before).or_default() += 1;
        }
        assert!(counts.len() == 3 && counts.values().all(|count| *count > 70), "{counts:?}");
    }

    #[test]
    fn half_of_the_members_are_no_majority_and_not_cut_off() {
        let judge = |reached, members| {
            let reach = Reach { reached, members };
            (reach.is_majority(), reach.is_cut_off())
        };
        assert_eq!([judge(1, 1), judge(2, 3)], [(true, false); 2]);
        assert_eq!([judge(0, 0), judge(1, 2), judge(2, 4)], [(false, false); 3]);
        assert_eq!([judge(1, 3), judge(2, 5), judge(0, 1)], [(false, true); 3]);
    }
}
