//! Pure: the silent members that the cluster has to wait for, and the command that ends the wait.
//!
//! Silence does not tell a dead member from one that is partitioned. Where silent members are a quorum of some vnode, they may hold
//! acknowledged writes that nobody else has, and may still acknowledge more. Only an operator gives those up, or `accept_loss`.

use super::RingLedger;
use shoal_membership::ring::change::meets_every_quorum;
use shoal_proto::types::{NodeId, RingRecord};
use std::{collections::BTreeSet, fmt};

/// Vnodes of which too few owners live for others to take over everything.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutOfReach {
    vnodes: usize,
    /// Their owners that are down.
    silent: Vec<NodeId>,
    /// The living can elect a record.
    pub(super) has_majority: bool,
}

impl OutOfReach {
    /// `None` if the `living` members hold all that was acknowledged at QUORUM.
    pub fn of(record: &RingRecord, living: &BTreeSet<u16>) -> Option<Self> {
        if record.members().len() - living.len() < record.quorum() {
            return None;
        }
        let rows = Vec::from_iter(record.table().rows().filter(|owners| !meets_every_quorum(owners, living)));
        let silent = BTreeSet::from_iter(rows.iter().copied().flatten().filter(|it| !living.contains(it)));
        let silent =
            silent.into_iter().map(|it| record.members()[usize::from(*it)].node_id.clone()).collect();
        let voters = RingLedger::voter_ids(record);
        let lives = |voter: &&NodeId| record.index_of(voter).is_some_and(|it| living.contains(&it));
        let has_majority = 2 * voters.iter().filter(lives).count() > voters.len();
        (!rows.is_empty()).then_some(Self { vnodes: rows.len(), silent, has_majority })
    }
}

impl fmt::Display for OutOfReach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Vec::from_iter(self.silent.iter().map(NodeId::as_str));
        write!(
            f,
            "too few owners of {} vnodes live, and only {} may hold their last writes: wait for them, or accept the loss with ",
            self.vnodes,
            names.join(", ")
        )?;
        match self.has_majority {
            true => write!(f, "`shoal plan --leave {} --accept-loss --apply`", names.join(",")),
            false => write!(f, "`shoal recover`"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::plan::tests::founded, *};

    #[test]
    fn the_wait_names_the_silent_owners_and_the_command_that_ends_it() {
        let wait = |living: &[u16]| OutOfReach::of(&founded(5, 3), &living.iter().copied().collect());
        assert_eq!(wait(&[0, 1, 2, 3]), None);
        assert_eq!(wait(&[1, 2, 4]), None, "the two are in one zone");
        let minority = wait(&[2, 3, 4]).unwrap().to_string();
        assert!(minority.ends_with("`shoal plan --leave n0,n1 --accept-loss --apply`"), "{minority}");
        assert!(wait(&[3, 4]).unwrap().to_string().ends_with("`shoal recover`"));
    }
}
