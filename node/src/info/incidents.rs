//! Pure: restarts and losses of data. They are over before an operator asks, so a node remembers them. Times are its uptime.

use shoal_membership::ClusterView;
use shoal_proto::types::NodeId;
use std::{collections::BTreeMap, time::Duration};

/// For how long each is remembered.
const RESTARTS: Duration = Duration::from_secs(5 * 60);
const LOSSES: Duration = Duration::from_secs(60 * 60);

#[derive(Default)]
pub(super) struct Incidents {
    /// The generation of each node in gossip, and when that has changed.
    starts: BTreeMap<NodeId, (u64, Vec<Duration>)>,
    lost_vnodes: u64,
    /// The vnodes of the recent losses, and the time of the last.
    loss: Option<(u64, Duration)>,
}

impl Incidents {
    /// Takes a sample. `lost_vnodes` counts from the node's start.
    pub(super) fn observe(&mut self, view: &ClusterView, lost_vnodes: u64, now: Duration) {
        self.starts.retain(|node, _| view.nodes().contains_key(node));
        for (id, node) in view.nodes() {
            let (known, times) = self.starts.entry(id.clone()).or_insert((node.generation, Vec::new()));
            times.retain(|at| now < *at + RESTARTS);
            times.extend((std::mem::replace(known, node.generation) < node.generation).then_some(now));
        }
        self.loss.take_if(|(_, at)| now >= *at + LOSSES);
        if let more @ 1.. = lost_vnodes - std::mem::replace(&mut self.lost_vnodes, lost_vnodes) {
            self.loss = Some((more + self.loss.map_or(0, |(vnodes, _)| vnodes), now));
        }
    }

    pub(super) fn restarts(&self) -> Vec<(NodeId, u64)> {
        let counts = self.starts.iter().map(|(node, (_, times))| (node.clone(), times.len() as u64));
        counts.filter(|(_, count)| *count > 0).collect()
    }

    /// The vnodes that were lost, and how long ago.
    pub(super) fn loss(&self, now: Duration) -> Option<(u64, Duration)> {
        self.loss.map(|(vnodes, at)| (vnodes, now.saturating_sub(at)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_membership::NodeInfo;
    use shoal_node_base::testing::{cluster_of, node_id};

    #[test]
    fn restarts_and_losses_add_up_and_are_forgotten() {
        let (cluster, mut incidents) = (cluster_of(2, 2, 8), Incidents::default());
        for (generation, lost_vnodes) in [(1, 0), (2, 5), (2, 5), (3, 8)] {
            cluster.observe_nodes([NodeInfo { node_id: node_id(1), generation, ..cluster.me() }]);
            incidents.observe(&cluster.view(), lost_vnodes, Duration::ZERO);
        }
        assert_eq!(incidents.restarts(), [(node_id(1), 2)]);
        for (now, loss) in [(RESTARTS, Some((8, RESTARTS))), (LOSSES, None)] {
            incidents.observe(&cluster.view(), 8, now);
            assert_eq!((incidents.restarts(), incidents.loss(now)), (vec![], loss));
        }
    }
}
