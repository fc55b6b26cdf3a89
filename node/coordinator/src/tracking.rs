//! What the tracking of clients' copies needs to know about keys.

use crate::{Coordinator, Job, RequestOptions};
use shoal_membership::{ClusterView, hooks::mutant};
use shoal_proto::types::{Consistency, Key, NodeId, Settings, Version};

impl Coordinator {
    /// The hash that [`Self::hears_of`] would tell if this node owned `key`.
    #[doc(hidden)]
    pub fn tracking_hash(&self, key: &Key) -> u64 {
        self.replicas.local.hash(&self.cluster.view(), key)
    }

    /// As [`Self::hears_of`], but `None` also if this owner may have evicted the value, or has yet to copy it. Its store reports no
    /// expiry then.
    #[doc(hidden)]
    pub fn hears_every_change(&self, key: &Key) -> Option<u64> {
        let (hash, local, view) = (self.hears_of(key)?, &self.replicas.local, self.cluster.glance());
        let vnode = view.vnode_of(key.as_bytes())?;
        let gets_every_version =
            local.store.is_whole() && (local.is_current(vnode, self.now()) || mutant::track_in_empty_store());
        (gets_every_version || view.owners(vnode).len() == 1 || local.store.holds(vnode, hash))
            .then_some(hash)
    }

    /// Changes with each flush that may remove a value which a client has read, and which this owner has never received.
    #[doc(hidden)]
    pub fn unreported_flushes(&self) -> Option<Settings> {
        let view = self.cluster.view();
        let settings = view.record().filter(|_| !self.has_sole_owners())?.settings();
        settings.last_flush().map(|_| settings.shared())
    }

    /// The other owners of `key`: those that may answer a read now, and those that are down.
    #[doc(hidden)]
    pub fn other_owners(&self, key: &Key) -> (Vec<NodeId>, Vec<NodeId>) {
        let (view, mut answering, mut absent) = (self.cluster.view(), Vec::new(), Vec::new());
        let owners = view.vnode_of(key.as_bytes()).into_iter().flat_map(|vnode| view.owners(vnode));
        for &owner in owners.filter(|owner| Some(**owner) != view.my_index()) {
            let list = if self.may_answer(&view, owner) { &mut answering } else { &mut absent };
            list.push(view.member(owner).node_id.clone());
        }
        (answering, absent)
    }

    /// Whether the member `node` may answer a read now.
    #[doc(hidden)]
    pub fn is_back(&self, node: &NodeId) -> bool {
        let view = self.cluster.view();
        let index = view.members().iter().position(|member| member.node_id == *node);
        index.is_some_and(|index| self.may_answer(&view, index as u16))
    }

    fn may_answer(&self, view: &ClusterView, owner: u16) -> bool {
        view.member(owner).live || self.replicas.can_ask(view, owner)
    }

    /// The newest version of `key` among a quorum; `None` without one.
    #[doc(hidden)]
    pub async fn newest_version(&self, key: Key) -> Option<Version> {
        let options = RequestOptions { consistency: Some(Consistency::Quorum), ..RequestOptions::default() };
        self.run(key, Job::Version, &options).await.found(0).ok()?.version
    }
}
