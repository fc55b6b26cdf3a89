//! Gathers the facts of a diagnosis. Other nodes are asked only when an operator asks this one.

use super::{NodeFacts, Parts, checks::keys_without_quorum_among, survey::call_each};
use futures::future::join3;
use shoal_node_base::{
    admin::{ClusterInfo as _, NodeStatus},
    diagnosis::{Details, Diagnosis, Facts, FewCopies, Node, WeakSpot},
    metrics::Family,
};
use shoal_peer::message::{GetSymptoms, GetTroubles, GetVitals, Symptoms};
use shoal_proto::types::NodeId;

/// Fewer throttled requests are a short burst.
const NOTABLE_THROTTLING: u64 = 5_000;

/// What a node says that has `throttled` most of its recent `requests`.
fn overload(throttled: u64, requests: u64) -> Option<String> {
    (throttled > NOTABLE_THROTTLING.max(requests / 2))
        .then(|| "is overloaded, and slows its clients down; `shoal top` names the busiest".into())
}

impl NodeFacts {
    /// The counts of [`Symptoms`] since the start, and the throttled requests.
    pub(super) fn counts(&self) -> [u64; 6] {
        let Parts { metrics, local, gossip, .. } = &self.parts;
        let gossip = gossip.snapshot();
        [
            metrics.requests.total(),
            metrics.requests.failed(),
            local.store.stats().refused.full,
            gossip.refused_bad_seal + gossip.refused_unsealed,
            gossip.refused_other_cluster,
            metrics.throttled_requests.get(),
        ]
    }

    pub(super) fn own_symptoms(&self) -> Symptoms {
        let (counts, unsaved, notice) =
            (self.counts(), self.parts.local.ring.save_error(), self.inner_notice());
        let [requests, failed_requests, refused_writes, other_secret, other_cluster, throttled] =
            self.pulse.lock().recent.growth(counts);
        let notice = notice.or_else(|| overload(throttled, requests));
        Symptoms { unsaved, notice, requests, failed_requests, refused_writes, other_secret, other_cluster }
    }

    pub(super) async fn diagnose(&self) -> Diagnosis {
        let peers = &self.parts.peers;
        let mut unheard = self.linked_without_gossip();
        let asked = [self.living_others(|_| true), unheard.clone()].concat();
        let (mut symptoms, vitals, troubles) = join3(
            self.symptoms.answers(call_each(peers.clone(), asked.clone(), GetSymptoms)),
            self.vitals.answers(call_each(peers.clone(), asked.clone(), GetVitals)),
            self.troubles.answers(call_each(peers.clone(), asked, GetTroubles)),
        )
        .await;
        // The stream to a frozen member stands for a while, too.
        unheard.retain(|member| symptoms.iter().any(|(node, _)| node == member));
        symptoms.push((self.parts.cluster.me().node_id, self.own_symptoms()));
        let mut details = self.own_details();
        details.vitals.extend(vitals.into_iter().map(|(node, it)| (node.to_string(), it)));
        details.troubles.extend(troubles.into_iter().map(|(node, it)| (node.to_string(), it)));
        details.unheard = unheard.iter().map(NodeId::to_string).collect();
        Diagnosis::with_details(&self.facts(&symptoms, &unheard), &details)
    }

    fn own_details(&self) -> Details {
        let view = self.parts.cluster.view();
        Details {
            vitals: [(view.me().to_string(), self.own_vitals())].into(),
            troubles: [(view.me().to_string(), self.own_troubles())].into(),
            unheard: Vec::new(),
            few_copies: FewCopies::of(&view, self.parts.replicas),
            weak_spot: WeakSpot::of(&view),
        }
    }

    /// The causes that this node finds without asking another. Prometheus asks each node.
    pub(super) fn troubles_family(&self) -> Family {
        let facts = self.facts(&[(self.parts.cluster.me().node_id, self.own_symptoms())], &[]);
        let help =
            "The causes of shoal status that this node finds by itself, and how many nodes each concerns";
        let counts = Diagnosis::counts(&facts, &self.own_details());
        counts.into_iter().fold(Family::gauge("troubles", help), |family, (kind, degrades, count)| {
            let effect = if degrades { "degrades" } else { "warns" };
            family.labelled(vec![("kind", kind.into()), ("effect", effect.into())], count)
        })
    }

    /// The members that count as down, although streams to them stand.
    fn linked_without_gossip(&self) -> Vec<NodeId> {
        let (view, down) = (self.parts.cluster.view(), self.pulse.lock().down_since.clone());
        let is_unheard = |member: &NodeId| view.nodes().get(member).is_none_or(|it| !it.live);
        down.into_iter()
            .map(|(member, _)| member)
            .filter(|it| is_unheard(it) && self.parts.peers.is_up(it))
            .collect()
    }

    /// The `unheard` members have answered, so requests reach them.
    fn facts(&self, told: &[(NodeId, Symptoms)], unheard: &[NodeId]) -> Facts {
        let Parts { cluster, peers, .. } = &self.parts;
        let (view, down_since) = (cluster.view(), self.pulse.lock().down_since.clone());
        let node = |NodeStatus { info, member, live, owned_vnodes }| {
            let id = &info.node_id;
            let index = view.record().and_then(|record| record.index_of(id));
            let since = down_since.iter().find(|(node, _)| node == id);
            let undialled_by = index.and_then(|index| view.undialled_by(index));
            Node {
                id: id.to_string(),
                is_member: member,
                is_voter: owned_vnodes > 0,
                is_live: live || unheard.contains(id),
                is_ready: info.ready,
                is_slow: index.is_some_and(|index| view.is_slow(index)),
                down_for: since.map(|(_, since)| self.started.elapsed().saturating_sub(*since)),
                dial_error: peers.dial_error(id),
                undialled_by: undialled_by.map(|by| view.member(by).node_id.to_string()),
                symptoms: told
                    .iter()
                    .find(|(node, _)| node == id)
                    .map(|(_, it)| it.clone())
                    .unwrap_or_default(),
            }
        };
        let mut reached = view.living();
        reached.extend(unheard.iter().filter_map(|node| view.record()?.index_of(node)));
        Facts {
            nodes: self.status().nodes.into_iter().map(node).collect(),
            keys_without_quorum: keys_without_quorum_among(&view, reached),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_no_overload() {
        let counts = [(900, 1_000), (60_000, 1_000_000), (60_000, 100_000)];
        assert_eq!(counts.map(|(throttled, all)| overload(throttled, all).is_some()), [false, false, true]);
    }
}
