//! Names the owners behind an error or a delay, by how they are now.

use crate::Coordinator;
use shoal_proto::types::Key;
use tokio::time::Instant;

impl Coordinator {
    /// The holders of `key`, or else all members, that are down or not ready.
    #[doc(hidden)]
    pub fn missing_members(&self, key: Option<&Key>) -> Vec<String> {
        let view = self.cluster.view();
        let holders = key.and_then(|key| view.vnode_of(key.as_bytes())).map(|vnode| view.holders(vnode));
        let meant = (0..)
            .zip(view.members())
            .filter(|(index, _)| holders.as_ref().is_none_or(|it| it.contains(index)));
        let missing = meant.filter(|(index, member)| !member.live || !view.is_ready(*index));
        missing.map(|(_, member)| member.node_id.to_string()).collect()
    }

    /// The owners of `key` that are missing or late. Without any, an operation that `has_leader` has waited for that one.
    #[doc(hidden)]
    pub fn suspects(&self, key: &Key, has_leader: bool) -> Vec<String> {
        let (view, now) = (self.cluster.view(), Instant::now());
        let Some(vnode) = view.vnode_of(key.as_bytes()) else { return Vec::new() };
        let links = self.replicas.peers.links_of(&view);
        let is_prompt = |owner| links.to(owner).is_some_and(|link| link.of(vnode).lateness(now).is_zero());
        let mut suspects =
            Vec::from_iter(view.co_owners(vnode).filter(|it| !is_prompt(*it) || !view.is_ready(*it)));
        if suspects.is_empty() && has_leader {
            suspects.extend(view.leader(vnode).filter(|it| Some(*it) != view.my_index()));
        }
        suspects.into_iter().map(|owner| view.member(owner).node_id.to_string()).collect()
    }
}
