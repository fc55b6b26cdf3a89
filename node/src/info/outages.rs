//! Logs which members are down or slow, and how many keys that leaves without a quorum.

use super::checks::{keys_without_quorum, share_without_quorum};
use shoal_membership::ClusterView;
use shoal_proto::types::NodeId;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// A node that has just started has not heard of the living members yet.
const FIRST_GOSSIP: Duration = Duration::from_secs(5);

/// What the log has told so far.
#[derive(Default)]
pub(super) struct Outages {
    members: BTreeMap<NodeId, Seen>,
    slow: BTreeSet<NodeId>,
    share: f64,
    /// All keys have had a quorum since this node started.
    was_whole: bool,
}

#[derive(Clone, Copy)]
enum Seen {
    Up { generation: u64 },
    Down { since: Duration },
}

/// See [`shoal_node_base::admin::ClusterInfo::slow_members`].
pub(super) fn slow_members(view: &ClusterView) -> impl Iterator<Item = &NodeId> {
    view.members().iter().zip(0..).filter(|(_, index)| view.is_slow(*index)).map(|(it, _)| &it.node_id)
}

impl Outages {
    /// Logs what has changed since the last view.
    pub(super) fn observe(&mut self, view: &ClusterView, uptime: Duration) {
        let were_slow = std::mem::replace(&mut self.slow, slow_members(view).cloned().collect());
        self.slow.difference(&were_slow).for_each(|member| tracing::warn!(%member, "member is slow"));
        were_slow
            .difference(&self.slow)
            .for_each(|member| tracing::info!(%member, "member is no longer slow"));
        let before = std::mem::take(&mut self.members);
        for it in view.members().iter().filter(|member| member.node_id != *view.me()) {
            let (member, up) = (&it.node_id, Seen::Up { generation: it.generation });
            let seen = match (before.get(member).copied(), it.live) {
                (None, false) if uptime < FIRST_GOSSIP => continue,
                (Some(down @ Seen::Down { .. }), false) => down,
                (_, false) => {
                    tracing::warn!(%member, "member is down");
                    Seen::Down { since: uptime }
                }
                (Some(Seen::Down { since }), true) => {
                    tracing::info!(%member, down_seconds = (uptime - since).as_secs(), "member is up");
                    up
                }
                (Some(Seen::Up { generation }), true) if generation != it.generation => {
                    tracing::info!(%member, "member is up after a restart");
                    up
                }
                (_, true) => up,
            };
            self.members.insert(member.clone(), seen);
        }
        let members_down = self.members.values().filter(|seen| matches!(seen, Seen::Down { .. })).count();
        let share = self.outage(view, members_down);
        if std::mem::replace(&mut self.share, share) == share {
            return;
        }
        if share > 0.0 {
            tracing::error!(percent = (1_000.0 * share).ceil() / 10.0, members_down, "keys have no quorum");
        } else {
            tracing::info!("all keys have a quorum again");
        }
    }

    /// The members that are down, each with this node's uptime when it noticed.
    pub(super) fn down_since(&self) -> Vec<(NodeId, Duration)> {
        let since = |(member, seen): (&NodeId, &Seen)| match seen {
            Seen::Down { since } => Some((member.clone(), *since)),
            Seen::Up { .. } => None,
        };
        self.members.iter().filter_map(since).collect()
    }

    /// The share of the keys that an outage leaves without a quorum. The members of a new cluster are not ready either, which is none.
    fn outage(&mut self, view: &ClusterView, members_down: usize) -> f64 {
        let may_be_out = members_down > 0 || self.share > 0.0;
        if self.was_whole && !may_be_out {
            return 0.0;
        }
        let share = keys_without_quorum(view);
        self.was_whole |= view.record().is_some() && share == 0.0;
        match (may_be_out, self.was_whole) {
            (false, _) => 0.0,
            (true, false) => share_without_quorum(view, &view.living()),
            (true, true) => share,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::{cluster_of, node_id};
    use shoal_proto::types::OwnerTable;

    #[test]
    fn founders_that_are_not_ready_yet_are_no_outage() {
        let (cluster, mut outages) = (cluster_of(3, 3, 8), Outages::default());
        cluster.observe_reachable(&node_id(2), false);
        let shares = [false, true, false].map(|is_ready| {
            cluster.set_ready(is_ready);
            outages.outage(&cluster.view(), 1)
        });
        assert_eq!(shares, [0.0, 0.0, 1.0]);
    }

    #[test]
    fn a_vnode_counts_once_half_of_its_owners_are_away() {
        let table = OwnerTable::new(3, vec![0, 1, 2, 1, 2, 3, 2, 3, 4, 3, 4, 0]).unwrap();
        let share = |away: &[u16]| {
            shoal_node_base::admin::share_without_quorum(&table, |owner| !away.contains(&owner))
        };
        assert_eq!([share(&[2]), share(&[0, 1]), share(&[2, 3]), share(&[0, 2, 3])], [0.0, 0.25, 0.5, 1.0]);
    }
}
