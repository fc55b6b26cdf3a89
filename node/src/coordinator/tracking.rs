//! What the tracking of clients' copies needs to know about keys.

use super::{Coordinator, Job, RequestOptions};
use shoal_proto::types::{Consistency, Key, NodeId, Version};

impl Coordinator {
    /// The hash that [`Self::hears_of`] would tell if this node owned `key`.
    pub(crate) fn tracking_hash(&self, key: &Key) -> u64 {
        self.replicas.local.hash(&self.cluster.view(), key)
    }

    /// As [`Self::hears_of`], but `None` also if this owner may have evicted the value, or has yet to copy it. Its store reports no
    /// expiry then.
    pub(crate) fn hears_every_change(&self, key: &Key) -> Option<u64> {
        let (hash, local, view) = (self.hears_of(key)?, &self.replicas.local, self.cluster.glance());
        let vnode = view.vnode_of(key.as_bytes())?;
        let gets_every_version = local.store.is_whole() && local.is_current(vnode, self.now());
        (gets_every_version || view.owners(vnode).len() == 1 || local.store.holds(vnode, hash))
            .then_some(hash)
    }

    /// The other owners that may answer a read of `key`.
    pub(crate) fn answering_owners(&self, key: &Key) -> Vec<NodeId> {
        let view = self.cluster.view();
        let owners = view.vnode_of(key.as_bytes()).into_iter().flat_map(|vnode| view.owners(vnode));
        let others = owners.filter(|owner| Some(**owner) != view.my_index());
        let answering =
            others.filter(|owner| view.member(**owner).live || self.replicas.can_ask(&view, **owner));
        answering.map(|owner| view.member(*owner).node_id.clone()).collect()
    }

    /// The newest version of `key` among a quorum; `None` without one.
    pub(crate) async fn newest_version(&self, key: Key) -> Option<Version> {
        let options = RequestOptions { consistency: Some(Consistency::Quorum), ..RequestOptions::default() };
        self.run(key, Job::Version, &options).await.found(0).ok()?.version
    }
}
