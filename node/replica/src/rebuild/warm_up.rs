//! Copies the most used entries ahead of the rest. A rebuilding owner answers reads at ONE with the values that it has.

use super::{
    Job, Rebuild, copy,
    source::{Source, Sources},
};
use crate::Recency;
use futures::future::join_all;
use shoal_membership::ClusterView;
use shoal_proto::types::{NodeId, Vnode};
use std::collections::BTreeMap;

/// How many pages it asks of one source at once. Pages are short, so a single walk would mostly wait for round trips.
const WALKS: usize = 8;

impl Rebuild {
    /// Asks each source once, about the vnodes whose reads prefer it: it counts only those that it has served. The full copy makes
    /// up for any failure.
    pub(super) async fn warm_up(&mut self, view: &ClusterView, jobs: &[Job]) {
        let mut shared: BTreeMap<&NodeId, (&Source, Vec<Vnode>)> = BTreeMap::new();
        // Nobody reads from a new owner before it has everything.
        for job in jobs.iter().filter(|job| view.is_owner(job.vnode)) {
            let source_at = |owner| job.sources.iter().find(|it| it.node == view.member(owner).node_id);
            let preferred = view.co_owners(job.vnode).find_map(source_at);
            if let Some(source) = preferred.filter(|source| !self.warmed.contains(&source.node)) {
                shared.entry(&source.node).or_insert((source, Vec::new())).1.push(job.vnode);
            }
        }
        let cores = &self.replicas.peers.cores;
        let mut each = Vec::new();
        for (source, vnodes) in shared.values() {
            let walks = vnodes.chunks(vnodes.len().div_ceil(WALKS));
            each.extend(walks.map(|vnodes| cores.in_background(self.warm_up_from(source, vnodes))));
        }
        let answered = join_all(each).await;
        self.warmed.extend(answered.into_iter().flatten());
    }

    /// Returns the source if it has answered at all.
    async fn warm_up_from(&self, source: &Source, vnodes: &[Vnode]) -> Option<NodeId> {
        let (local, mut after) = (&self.replicas.local, None);
        loop {
            let _admitted = self.window.admit(&self.replicas.peers, &source.node).await;
            let Some(page) = Sources(&self.replicas).popular(source, vnodes, after).await else {
                return after.map(|_| source.node.clone());
            };
            self.metrics.rebuild_warm_entries.inc_by(page.entries.len() as u64);
            self.window.count(copy::bytes_of(&page.entries));
            local.store.await_flash().await;
            after = page.next;
            // A source that keeps no counts has no most used keys.
            let has_counts = page.uses.len() == page.entries.len();
            // They count as new: as a sample of the times of last use they would mislead the store.
            let recencies =
                Vec::from_iter(page.uses.iter().map(|uses| Recency { uses: *uses, last_use: None }));
            if !has_counts
                || local.repair_target().take_over_page(&page.entries, &recencies) > 0
                || after.is_none()
            {
                return Some(source.node.clone());
            }
        }
    }
}
