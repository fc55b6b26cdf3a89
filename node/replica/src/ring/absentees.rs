//! Pure: a voter's word on absent members. It never lets a member be cut off under a lease that it has renewed.

use shoal_node_base::mutant;
use shoal_peer::message::Absent;
use shoal_proto::types::NodeId;
use std::{collections::BTreeMap, ops::Add, time::Duration};

/// What this node thinks of the members that it cannot reach, and what it has promised about leases.
#[derive(Debug)]
pub(crate) struct Absentees<Instant> {
    pub(crate) verdicts: BTreeMap<NodeId, Absent>,
    /// When the leases end that it has renewed.
    renewed: BTreeMap<NodeId, Instant>,
    /// Until when it renews none for these members.
    revoked: BTreeMap<NodeId, Instant>,
}

impl<Instant> Default for Absentees<Instant> {
    fn default() -> Self {
        Self { verdicts: BTreeMap::new(), renewed: BTreeMap::new(), revoked: BTreeMap::new() }
    }
}

impl<Instant: Copy + Ord + Add<Duration, Output = Instant>> Absentees<Instant> {
    /// Whether `node` gets a lease. One that can call but cannot be called gets none, or it could never be cut off.
    pub(crate) fn renew(&mut self, node: NodeId, length: Duration, now: Instant) -> bool {
        self.expire(now);
        let is_granted = !self.verdicts.contains_key(&node) && !self.revoked.contains_key(&node);
        if is_granted {
            extend(&mut self.renewed, node, now + length);
        }
        is_granted
    }

    /// Whether `members` may be cut off within `window`. They get no lease meanwhile.
    pub(crate) fn revoke(&mut self, members: &[NodeId], window: Duration, now: Instant) -> bool {
        self.expire(now);
        let is_leased = |member| self.renewed.contains_key(member) && !mutant::active("cut_off_under_lease");
        let is_expendable = |member| self.verdicts.get(member) == Some(&Absent::Expendable);
        let agrees = members.iter().all(|member| is_expendable(member) && !is_leased(member));
        if agrees {
            members.iter().for_each(|member| extend(&mut self.revoked, member.clone(), now + window));
        }
        agrees
    }

    fn expire(&mut self, now: Instant) {
        for ends in [&mut self.renewed, &mut self.revoked] {
            ends.retain(|_, end| *end > now);
        }
    }
}

fn extend<Instant: Copy + Ord>(ends: &mut BTreeMap<NodeId, Instant>, node: NodeId, end: Instant) {
    ends.entry(node).and_modify(|known| *known = end.max(*known)).or_insert(end);
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::node_id;

    const TIME: Duration = Duration::from_secs(10);

    #[test]
    fn a_member_is_either_leased_or_cut_off() {
        let (mut voter, start) = (Absentees::default(), Duration::ZERO);
        assert!(!voter.revoke(&[node_id(1)], TIME, start), "it is not absent");
        assert!(voter.renew(node_id(1), TIME, start));

        voter.verdicts.insert(node_id(1), Absent::Expendable);
        assert!(!voter.renew(node_id(1), TIME, start + TIME / 2), "it calls, but cannot be called");
        assert!(!voter.revoke(&[node_id(1)], TIME, start + TIME / 2), "its lease lasts");
        assert!(voter.revoke(&[node_id(1)], TIME, start + TIME));

        voter.verdicts.clear();
        assert!(!voter.renew(node_id(1), TIME, start + TIME), "the election may be under way");
        assert!(voter.renew(node_id(1), TIME, start + 2 * TIME));
    }
}
