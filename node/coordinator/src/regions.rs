//! What requests have to do with other regions.

use crate::{Coordinator, CoordinatorError, Job, RequestOptions, quorum::Found};
use futures::future::BoxFuture;
use shoal_membership::ClusterView;
use shoal_node_replica::region::{ReadsQuorum, Regions};
use shoal_proto::types::{Consistency, Entry, Key, WriterId};
use std::sync::Arc;
use tokio::time::Instant;

impl Coordinator {
    /// Copies writes to `regions` from now on.
    #[doc(hidden)]
    pub fn link_regions(&self, regions: Arc<Regions>) {
        self.leader.regions.get_or_init(|| regions);
    }

    #[inline]
    pub(crate) fn regions(&self) -> Option<&Arc<Regions>> {
        self.leader.regions.get()
    }

    /// Waits until a quorum in every other region has `entry`.
    pub(crate) async fn write_regions(
        &self,
        key: &Key,
        entry: &Entry,
        deadline: Instant,
    ) -> Result<(), CoordinatorError> {
        let Some(regions) = self.regions() else { return Ok(()) };
        regions.write(key, entry, deadline).await.map_err(|why| self.region_failed(&why, true))
    }

    /// The newest of what this region's quorum has `found` and what those of the others hold.
    pub(crate) async fn read_regions(
        &self,
        key: &Key,
        found: Found,
        deadline: Instant,
    ) -> Result<Found, CoordinatorError> {
        let Some(regions) = self.regions() else { return Ok(found) };
        let remote = regions.read(key, deadline).await.map_err(|why| self.region_failed(&why, false))?;
        let (view, now) = (self.cluster.view(), self.now());
        let remote = remote.into_iter().filter(|entry| !view.flushes(key.as_bytes(), entry.rank().tag));
        // Of equal versions the last one counts, which has this region's revision.
        let all = remote.chain(found.entry()).map(|entry| entry.as_of(now));
        let entry = all.max_by_key(|entry| entry.version().exported());
        entry.iter().for_each(|entry| self.replicas.local.clock.observe(entry.rank().stamp()));
        Ok(found.holding(entry))
    }

    fn region_failed(&self, why: &str, maybe: bool) -> CoordinatorError {
        self.metrics.unavailable.inc(Consistency::EachQuorum);
        let effect = if maybe { "; the write may still take effect" } else { "" };
        CoordinatorError::Unfinished { why: format!("EACH_QUORUM needs {why}{effect}"), maybe }
    }
}

/// The writer id of a member's tags and ballots.
#[inline]
pub(crate) fn writer(view: &ClusterView, member: u16, regions: Option<&Arc<Regions>>) -> Option<WriterId> {
    let writer = view.record()?.members()[usize::from(member)].writer_id;
    Some(regions.map_or(writer, |regions| regions.writer(writer)))
}

impl ReadsQuorum for Coordinator {
    fn read_quorum<'a>(&'a self, key: &'a Key) -> BoxFuture<'a, Result<Option<Entry>, String>> {
        Box::pin(async move {
            let options =
                RequestOptions { consistency: Some(Consistency::Quorum), ..RequestOptions::default() };
            let found = self.run(key.clone(), Job::Entry, &options).await.found(0);
            found.map(|found| found.entry()).map_err(|error| error.to_string())
        })
    }
}
