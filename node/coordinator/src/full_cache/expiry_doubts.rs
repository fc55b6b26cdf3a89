//! Lets a change of expiry take a key for missing while half of its owners are absent. The others can run no round, but may go on as a
//! listing does: they keep a [doubt](shoal_node_replica::full_cache::doubts) about that key.

use crate::{
    expire::Expire,
    quorum::batch::{Driver, Found},
};
use shoal_membership::ClusterView;
use shoal_node_replica::Replicas;
use shoal_proto::types::{Key, Owners, Tag, Vnode};

impl Driver<'_, '_> {
    /// The owners that have answered and those that this node cannot ask, if they are as many.
    pub(crate) fn halves(&self, found: &Found) -> Option<(Owners, Owners)> {
        let (replicas, view) = (&self.batch.coordinator.replicas, self.view());
        let (heard, unheard): (Owners, Owners) = (view.owners(self.request.vnode).iter().copied())
            .partition(|it| replicas.lives(view, *it) && replicas.can_ask(view, *it));
        (heard.len() == unheard.len() && heard.len() == usize::from(found.answered))
            .then_some((heard, unheard))
    }

    /// Goes on with a miss once the owners that were heard keep its doubt. Otherwise a round has to tell, and fails without a quorum.
    #[cold]
    pub(crate) fn miss_without(&mut self, (heard, unheard): (Owners, Owners), expire: Expire, found: Found) {
        let (replicas, view, key) = (&self.batch.coordinator.replicas, self.view().clone(), self.owned_key());
        let Ok(through) = self.new_stamp(&key) else { return self.decide_expiry(expire, found, true) };
        let (vnode, deadline) = (self.request.vnode, self.deadline());
        let kept = async move {
            let left = deadline.saturating_duration_since(tokio::time::Instant::now());
            let doubt = doubt(replicas, &view, &heard, &unheard, (vnode, &key, through));
            Ok(tokio::time::timeout(left, doubt).await == Ok(true))
        };
        self.hand_over(kept, move |driver, is_kept| driver.decide_expiry(expire, found, !is_kept));
    }
}

/// Whether the owners that were `heard` see the others absent too, and keep the doubt.
async fn doubt(
    replicas: &Replicas,
    view: &ClusterView,
    heard: &[u16],
    unheard: &[u16],
    missed: (Vnode, &Key, Tag),
) -> bool {
    for owner in unheard {
        if replicas.who_reaches(view, heard, *owner).await != Ok(None)
            || !replicas.leave_miss(view, heard, *owner, missed).await
        {
            return false;
        }
    }
    true
}
