//! Fetches the spared keys that this owner has declined for lack of room, once it has room again.
//!
//! A quorum holds them, so the node stays ready meanwhile. It takes no part in the passes of a vnode while pages of that vnode are on
//! their way: a pass could drop a tombstone that outranks one of their entries.

use super::{Base, CoOwner, Job, Rebuild, Source, co_owners};
use crate::{
    mutant,
    replica::{LocalReplica, Trust},
};
use shoal_membership::ClusterView;
use shoal_proto::types::{Tag, Vnode};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, sleep_until};

/// The time between two attempts.
const PAUSE: Duration = Duration::from_secs(1);

/// Whether the store is within its limit. The reserve beyond that is for clients that drain it.
pub(super) fn has_room(local: &LocalReplica) -> bool {
    let stats = local.store.stats();
    stats.bytes <= stats.max_bytes
}

impl Rebuild {
    /// Returns when it is time for the next attempt.
    pub(super) async fn await_declined(&self) {
        self.replicas.local.vnodes.declined.any().await;
        sleep_until(self.declined_tried + PAUSE).await;
    }

    /// Asks every co-owner once, and copies from those that are ready for as long as one step lasts.
    pub(super) async fn fetch_declined(&mut self, view: &ClusterView) {
        let (local, asked, held) = (self.replicas.local.clone(), Instant::now(), view.held_vnodes());
        let mut vnodes = local.vnodes.declined.waiting(|vnode| held.contains(vnode));
        vnodes.retain(|vnode| local.vnodes.trust(*vnode) == Trust::Ready && !view.is_changing(*vnode));
        if !vnodes.is_empty() && has_room(&local) && !mutant::active("forget_declined_keys") {
            let answers = self.ask_all(view, &vnodes).await;
            let job = |vnode: Vnode| {
                let settled = local.store.watermarks(vnode).settled;
                let sources = sources(&co_owners(view, vnode, &answers, None), settled)?;
                local.vnodes.declined.begin_fetch(vnode);
                Some(Job { vnode, base: Base::Declined, sources })
            };
            let jobs = Vec::from_iter(vnodes.into_iter().filter_map(job));
            let needed = BTreeMap::from_iter(jobs.iter().map(|job| (job.vnode, job.sources.len())));
            let mut copied = self.copy_some(view, jobs, asked.elapsed()).await;
            copied.retain(|it| it.complete.len() == needed[&it.vnode]);
            local.vnodes.declined.end_fetches(&Vec::from_iter(copied.iter().map(|it| it.vnode)));
        }
        self.declined_tried = Instant::now();
    }
}

/// The co-owners that have had every tombstone up to `settled`, which this node may have dropped. `None` unless they are a majority
/// with this node, so that one of them belongs to the quorum of each key.
fn sources(others: &[CoOwner], settled: Option<Tag>) -> Option<Vec<Source>> {
    let sources = Vec::from_iter(others.iter().filter_map(|other| {
        let (generation, state) = other.answer.as_ref()?;
        (state.ready && state.confirmed >= settled)
            .then(|| Source::beside_own((other.node.clone(), *generation)))
    }));
    (2 * sources.len() >= others.len()).then_some(sources)
}
