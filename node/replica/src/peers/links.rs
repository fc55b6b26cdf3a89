//! The links to the members of one view, by their place in the owner table. A batch finds them without a lock or a name.

use super::{LinkSet, Peer, Peers};
use arc_swap::Guard;
use shoal_membership::ClusterView;
use shoal_node_base::cores::pauses::Pauses;
use shoal_proto::types::NodeId;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

pub struct Links {
    view: Arc<ClusterView>,
    members: Vec<Option<Arc<LinkSet>>>,
    /// Whether each member stands in this node's zone.
    near: Vec<bool>,
    pauses: Arc<Pauses>,
}

impl Links {
    pub(super) fn new(
        view: Arc<ClusterView>,
        peers: &BTreeMap<NodeId, Peer>,
        pauses: Arc<Pauses>,
    ) -> Arc<Self> {
        let members =
            view.members().iter().map(|member| Some(peers.get(&member.node_id)?.links.clone())).collect();
        let zones = || view.record().into_iter().flat_map(|record| record.members()).map(|it| &it.zone);
        let own = view.my_index().and_then(|me| zones().nth(me.into()));
        // A gateway is in no record.
        let own = own.or_else(|| view.nodes().get(view.me()).map(|me| &me.zone));
        let near = zones().map(|zone| Some(zone) == own).collect();
        Arc::new(Self { view, members, near, pauses })
    }

    /// The part of a peer's `silence` in which this node has run. After a pause of all nodes, each would otherwise give up the others.
    #[inline]
    pub fn witnessed(&self, silence: Duration) -> Duration {
        if silence.is_zero() { silence } else { silence.min(self.pauses.running_for()) }
    }

    /// Whether the member at `owner` stands in this node's zone. A leader does not know the zone of a gateway, and so waits for no
    /// owner there. A gateway's read that `follows_edit` must therefore prefer none.
    #[inline]
    pub fn is_near(&self, owner: u16, follows_edit: bool) -> bool {
        self.near[usize::from(owner)] && !(follows_edit && self.view.my_index().is_none())
    }

    #[inline]
    pub fn view(&self) -> &Arc<ClusterView> {
        &self.view
    }

    /// The links to the member at `owner`, if their streams stand.
    #[inline]
    pub fn to(&self, owner: u16) -> Option<&LinkSet> {
        self.members[usize::from(owner)].as_deref().filter(|links| links.is_up())
    }
}

impl Peers {
    /// The links to the members of `view`.
    #[doc(hidden)]
    #[inline]
    pub fn links_of(&self, view: &Arc<ClusterView>) -> Guard<Arc<Links>> {
        let known = self.by_owner.load();
        if Arc::ptr_eq(&known.view, view) {
            return known;
        }
        // Stored under the lock, so that it cannot replace what knows of newer links.
        let peers = self.peers.read();
        let links = Links::new(view.clone(), &peers, self.cores.pauses.clone());
        self.by_owner.store(links.clone());
        Guard::from_inner(links)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_membership::{Cluster, NodeInfo};
    use shoal_node_base::testing::{cluster_of, node_id};

    #[test]
    fn a_gateway_prefers_the_members_in_its_zone_unless_they_may_lack_its_edit() {
        let member = cluster_of(3, 3, 8);
        for (zone, is_near) in [(member.me().zone, true), ("far".into(), false)] {
            let gateway = Cluster::new(NodeInfo { node_id: node_id(3), zone, ..member.me() });
            gateway.publish_record(member.view().record().unwrap().clone());
            let links = Links::new(gateway.view(), &BTreeMap::new(), Arc::default());
            assert_eq!([links.is_near(0, false), links.is_near(0, true)], [is_near, false]);
        }
    }
}
