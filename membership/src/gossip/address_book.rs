//! Where the members gossip. It is kept in the state directory, so that they find each other when their seeds are gone.

use crate::{
    env::{StateFile, on_disk},
    view::{Cluster, ClusterView},
};
use parking_lot::Mutex;
use shoal_proto::types::NodeId;
use std::{collections::BTreeMap, convert::Infallible, net::SocketAddr, sync::Arc};
use tracing::warn;

pub(super) struct AddressBook {
    file: Arc<dyn StateFile>,
    // Read and replaced, never across an await.
    known: Mutex<BTreeMap<NodeId, SocketAddr>>,
}

impl AddressBook {
    pub(super) fn open(file: Arc<dyn StateFile>) -> Self {
        Self { known: Mutex::new(file.load_addresses()), file }
    }

    /// The last addresses of the other members.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.known.lock().values().copied().collect()
    }

    /// Follows the members and saves each change, until dropped.
    pub(super) async fn run(&self, cluster: &Cluster) -> Infallible {
        let mut views = cluster.subscribe();
        loop {
            let view = views.borrow_and_update().clone();
            if let Some(addresses) = self.update(&view) {
                let file = self.file.clone();
                if let Err(error) = on_disk(move || file.save_addresses(&addresses)).await {
                    warn!(%error, "after a restart this node will find the members only through its seeds");
                }
            }
            if views.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Returns all addresses if `view` changes one. A member that is out of sight keeps its last.
    fn update(&self, view: &ClusterView) -> Option<BTreeMap<NodeId, SocketAddr>> {
        let mut known = self.known.lock();
        let others = view.record()?.members().iter().map(|it| &it.node_id).filter(|node| *node != view.me());
        let addresses = BTreeMap::from_iter(others.filter_map(|node| {
            let gossiped = view.nodes().get(node).and_then(|info| info.addresses.gossip.parse().ok());
            Some((node.clone(), gossiped.or_else(|| known.get(node).copied())?))
        }));
        (addresses != *known).then(|| known.clone_from(&addresses)).map(|()| addresses)
    }
}
