//! Takes the values that another owner [hands over](super::heirs).

use super::heirs::TIMEOUT;
use crate::{Replicas, full_cache::homes};
use futures::future::{OptionFuture, join_all};
use shoal_membership::ClusterView;
use shoal_peer::message::{HandOverValues, HashedKey, PeerError};
use shoal_proto::types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

impl Replicas {
    /// Answers [`HandOverValues`], whose keys come with their fences. The caller waits, which bounds the work.
    pub(crate) async fn inherit(&self, source: &NodeId, keys: Vec<(HashedKey, u64)>) -> bool {
        let mut fences = Vec::from_iter(keys.iter().map(|((vnode, _), fence)| (*vnode, *fence)));
        fences.dedup();
        let takes_part = || fences.iter().all(|(vnode, fence)| self.local.refetches_under(*vnode, *fence));
        if !takes_part() {
            return false;
        }
        // The source may have further keys for this home.
        self.local.vnodes.misses.doubt();
        let (view, store) = (self.local.cluster.view(), &self.local.store);
        let kept =
            BTreeSet::from_iter(fences.iter().map(|it| it.0).filter(|it| homes::stays_home(&view, *it)));
        let is_wanted = |((vnode, hash), _): &(HashedKey, u64)| {
            !store.holds(*vnode, *hash) && (!kept.contains(vnode) || store.has_room_at(*hash))
        };
        // Before it fetches any, so that it fetches none for a home that is not ready.
        if !self.pass_on(&view, source, &keys).await {
            return false;
        }
        let wanted = Vec::from_iter(keys.into_iter().filter(is_wanted));
        let lacking = Vec::from_iter(wanted.iter().map(|(key, _)| *key));
        // A new owner keeps no doubts from before the change.
        let vnodes =
            BTreeSet::from_iter(lacking.iter().map(|it| it.0).filter(|vnode| !view.is_owner(*vnode)));
        let forwarded =
            Vec::from_iter(vnodes.into_iter().map(|vnode| self.forward_all_doubts(source, vnode)));
        if join_all(forwarded).await.contains(&None) {
            return false;
        }
        let mut done = 0;
        while done < lacking.len()
            && let Some(page) = self.refetch(source, &lacking[done..]).await.filter(|page| !page.may_repeat)
            && self.pass_on(&view, source, &wanted[done..][..page.answered]).await
        {
            done += page.answered;
        }
        done == lacking.len() && takes_part()
    }

    /// Hands over those `keys` whose next home is a third node, which the `source` may not reach. Returns whether all are taken.
    async fn pass_on(&self, view: &ClusterView, source: &NodeId, keys: &[(HashedKey, u64)]) -> bool {
        let mut due = BTreeMap::<u16, Vec<_>>::new();
        for keys in keys.chunk_by(|(one, _), (other, _)| one.0 == other.0) {
            let ((vnode, _), _) = keys[0];
            let is_third = |it: &u16| ![view.me(), source].contains(&&view.member(*it).node_id);
            if let Some(home) = homes::next_home(view, vnode).filter(is_third) {
                due.entry(home).or_default().extend_from_slice(keys);
            }
        }
        for (home, keys) in due {
            let node = &view.member(home).node_id;
            let reply =
                self.can_ask(view, home).then(|| self.peers.ask(node, HandOverValues { keys }, TIMEOUT));
            // A node of 0.1.5 inherits nothing.
            if !matches!(OptionFuture::from(reply).await, Some(Ok(true) | Err(PeerError::UnknownCall))) {
                return false;
            }
        }
        true
    }
}
