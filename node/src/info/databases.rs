//! Describes the single-slot databases. Their leaders tell their sizes.

use super::NodeFacts;
use futures::future::join_all;
use shoal_membership::ring;
use shoal_node_base::admin::SingleSlotDatabase;
use shoal_node_replica::Replicas;
use shoal_peer::message::CountKeys;
use shoal_proto::types::{Database, Keyspace, NodeId};
use std::time::Duration;

/// How long a leader has to answer.
const TIMEOUT: Duration = Duration::from_secs(1);

impl NodeFacts {
    pub(super) async fn databases(&self) -> Vec<SingleSlotDatabase> {
        let view = self.parts.cluster.view();
        let described = Database::all().filter_map(|database| {
            let (record, view) = (view.record()?, &view);
            let keyspace = record.settings().databases().keyspace(database);
            let slot = view.single_slot(keyspace)?;
            let mut owners = view.owners(ring::vnode_of_slot(slot, record.table().vnodes())).to_vec();
            owners.sort_by_key(|owner| (!view.member(*owner).live, view.leads_last(*owner)));
            let owners = Vec::from_iter(owners.into_iter().map(|owner| view.member(owner).node_id.clone()));
            let leader = owners.first()?.clone();
            Some(async move {
                SingleSlotDatabase::new(database, slot, owners, self.keys_at(&leader, keyspace).await)
            })
        });
        join_all(described).await
    }

    async fn keys_at(&self, node: &NodeId, keyspace: Keyspace) -> Option<u64> {
        let replicas = Replicas { local: self.parts.local.clone(), peers: self.parts.peers.clone() };
        replicas.ask(node, CountKeys, TIMEOUT).await.ok()?.get(keyspace.index()).copied()
    }
}
