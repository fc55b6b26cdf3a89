//! Pure: whom to ask for a key, in which order, and how many must answer.
//!
//! The coordinator asks as many owners as the level needs; `batch/hedges.rs` says which. One owner sends the value, or runs the
//! query on it, and the others send versions. The largest version wins. If the versions of a query differ, the key's leader runs it,
//! or the coordinator does after a read.

use super::Goal;
use crate::CoordinatorError;
use shoal_membership::ClusterView;
use shoal_node_base::mutant;
use shoal_node_replica::read_order::{Prospect, rank};
use shoal_proto::types::{Consistency, Fence, Key, Owners, Vnode};
use std::time::Duration;

/// The owners of one key as a request at one level sees them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// The key's vnode.
    pub vnode: Vnode,
    /// What every replica request of this plan carries.
    pub stamp: Fence,
    /// The level asked for.
    pub level: Consistency,
    /// How many owners must answer.
    pub required: usize,
    /// Indices into the view's members, best asked first: this node, then the living in preference order, then the rest.
    pub owners: Owners,
    /// The second of the [owner sets](Self::owner_sets).
    pub counterparts: Option<Owners>,
}

impl Plan {
    /// Plans a request for `key` at `level`.
    ///
    /// # Errors
    /// Before there is a ring, and when the level needs more owners than the key has.
    pub fn new(view: &ClusterView, key: &Key, level: Consistency) -> Result<Self, CoordinatorError> {
        Self::of(view, key.as_bytes(), level)
    }

    /// The same for a key that lies elsewhere.
    ///
    /// # Errors
    /// As [`Plan::new`].
    pub fn of(view: &ClusterView, key: &[u8], level: Consistency) -> Result<Self, CoordinatorError> {
        Self::of_vnode(view, view.vnode_of(key).ok_or(CoordinatorError::NotReady)?, level)
    }

    /// The same for any key of `vnode`.
    pub(crate) fn of_vnode(
        view: &ClusterView,
        vnode: Vnode,
        level: Consistency,
    ) -> Result<Self, CoordinatorError> {
        let stamp = view.stamp(vnode).ok_or(CoordinatorError::NotReady)?;
        let mut owners = Owners::from_slice(view.owners(vnode));
        let required = level.required(owners.len());
        if required > owners.len() {
            return Err(Self::too_few(level, owners.len()));
        }
        // A stable sort keeps the preference order within each class.
        owners
            .sort_by_key(|owner| (Some(*owner) != view.my_index(), rank(view, *owner, Prospect::default())));
        let counterparts = view.owner_sets(vnode).nth(1).map(Owners::from_slice);
        let counterparts = counterparts.filter(|_| !mutant::active("one_quorum_while_owners_change"));
        Ok(Self { vnode, stamp, level, required, owners, counterparts })
    }

    /// The error for a level that needs more owners than keys have.
    pub(super) fn too_few(level: Consistency, replicas: usize) -> CoordinatorError {
        let required = level.required(replicas);
        CoordinatorError::Invalid(format!("{level} needs {required} owners, keys have {replicas}"))
    }

    /// The sets of owners that a write must reach. Reads ask the first.
    pub fn owner_sets(&self) -> impl Iterator<Item = &Owners> {
        std::iter::once(&self.owners).chain(&self.counterparts)
    }

    /// What a write needs: as many owners as the level says, in every owner set.
    #[must_use]
    pub fn write_goal(&self) -> Goal {
        let mut goal = Goal::default();
        for set in self.owner_sets() {
            goal.require(set, self.level.required(set.len()).min(set.len()));
        }
        goal
    }

    /// What it takes until a version that `holders` have, and `lagging` not, is where every later read at QUORUM meets it;
    /// `None` if it is there already. While owners change that is a quorum before the change and one after it: otherwise who
    /// reads the new owners next might miss what the old ones have told.
    #[must_use]
    pub fn spread_goal(&self, holders: &[u16], lagging: &[u16]) -> Option<Goal> {
        let held_by = |owners: &Owners| holders.iter().filter(|holder| owners.contains(holder)).count();
        let quorum = |owners: &Owners| Consistency::Quorum.required(owners.len());
        let missing = self.required.max(quorum(&self.owners)).saturating_sub(held_by(&self.owners));
        let mut goal = Goal::default();
        goal.require(lagging, missing);
        // The read has not asked the other sets, so any of their owners may lag.
        for set in self.owner_sets().skip(1).filter(|set| held_by(set) < quorum(set)) {
            let unasked: Owners = set.iter().copied().filter(|owner| !holders.contains(owner)).collect();
            goal.require(&unasked, quorum(set) - held_by(set));
        }
        (goal.required() > 0).then_some(goal)
    }

    /// How many owners the key has.
    #[must_use]
    pub fn replicas(&self) -> usize {
        self.owners.len()
    }

    /// The error for a request that no owner has answered within `waited`.
    pub(crate) fn timed_out(&self, waited: Duration, maybe: bool) -> CoordinatorError {
        let (level, required, waited_ms) = (self.level, self.required, waited.as_millis() as u64);
        CoordinatorError::Timeout { level, required, answered: 0, waited_ms, maybe }
    }

    /// The error for a level out of reach.
    #[must_use]
    pub fn unavailable(&self, available: usize, maybe: bool) -> CoordinatorError {
        CoordinatorError::Unavailable {
            level: self.level,
            required: self.required,
            available,
            replicas: self.replicas(),
            maybe,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use shoal_node_base::testing::{cluster_of, handing_over, node_id, view_of};

    fn key(text: &str) -> Key {
        Key::new(text.to_owned()).unwrap()
    }

    proptest! {
        #[test]
        fn every_owner_is_planned_once_and_quorums_overlap(nodes in 1usize..8, replicas in 1usize..6, text in ".{0,12}") {
            let replicas = replicas.min(nodes);
            let view = view_of(nodes, replicas, 16);
            let plan = Plan::new(&view, &key(&text), Consistency::Quorum).unwrap();
            let mut planned = plan.owners.to_vec();
            planned.sort();
            let mut owners = view.owners(plan.vnode).to_vec();
            owners.sort();
            prop_assert_eq!(planned, owners);
            prop_assert!(2 * plan.required > replicas);
        }
    }

    #[test]
    fn while_owners_change_a_write_and_what_a_read_found_must_reach_both() {
        let view = handing_over();
        let plan = Plan::new(&view, &key("k"), Consistency::Quorum).unwrap();
        let (old, new) = (Owners::from_slice(&[0, 1, 2]), Owners::from_slice(&[0, 1, 3]));
        assert_eq!(plan.owner_sets().collect::<Vec<_>>(), [&old, &new]);
        assert_eq!(plan.stamp.generations.len(), 4);
        let goal = plan.write_goal();
        assert_eq!((&goal.targets[..], &goal.quorums[..]), (&[0, 1, 2, 3][..], &[(old, 2), (new, 2)][..]));
        // On two that stay it is safe, on one of them and the one that goes it is not.
        assert_eq!(plan.spread_goal(&[0, 1], &[]), None);
        let goal = plan.spread_goal(&[0, 2], &[]).unwrap();
        assert_eq!((&goal.targets[..], goal.required()), (&[1, 3][..], 1));
    }

    #[test]
    fn this_node_is_asked_first_and_the_dead_last() {
        let cluster = cluster_of(3, 3, 16);
        cluster.observe_reachable(&node_id(1), false);
        let view = cluster.view();
        for text in ["a", "b", "c", "d"] {
            let plan = Plan::new(&view, &key(text), Consistency::One).unwrap();
            assert_eq!(plan.owners.as_slice(), [0, 2, 1]);
        }
    }

    #[test]
    fn a_level_above_the_number_of_owners_and_a_missing_ring_are_named() {
        let view = view_of(2, 2, 16);
        let error = Plan::new(&view, &key("k"), Consistency::Three).unwrap_err();
        assert_eq!(error.to_string(), "THREE needs 3 owners, keys have 2");
        let lonely = shoal_membership::Cluster::new(cluster_of(1, 1, 1).me()).view();
        assert_eq!(Plan::new(&lonely, &key("k"), Consistency::One), Err(CoordinatorError::NotReady));
    }
}
