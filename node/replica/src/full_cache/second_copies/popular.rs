//! Keeps the keys that another owner reports as popular, and has those [refetched](super::refetch) that this node lacks.
//! `reports` sends such reports.

use super::{refetch::Page, sole_hits::SoleHits};
use crate::{
    LocalReplica, Replicas,
    full_cache::homes::{home, without_cold_keys},
    local::owns,
};
use parking_lot::Mutex;
use shoal_membership::ClusterView;
use shoal_node_base::limits;
use shoal_peer::message::{HashedKey, PopularKey, ReportHits};
use shoal_proto::types::{NodeId, Owners, TierStats, Vnode};
use std::{
    cmp::Reverse,
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{sync::Semaphore, time::Instant};

/// Refetches may spend the budget of this time at once.
const BURST: Duration = Duration::from_millis(250);

/// This node's part in keeping popular keys on two owners.
#[derive(Debug)]
pub struct Popularity {
    cluster_evicts: AtomicBool,
    /// The reports whose keys are being refetched.
    refetching: Arc<Semaphore>,
    /// Until when refetches have spent their budget.
    spent_until: Mutex<Option<Instant>>,
    pub(super) refetched: AtomicU64,
    pub(super) refetched_bytes: AtomicU64,
    pub(crate) sole_hits: Mutex<SoleHits>,
    /// The keys that are popular in another region, and that this node lacks as their home.
    wanted: Mutex<BTreeSet<HashedKey>>,
}

impl Popularity {
    pub(crate) fn new() -> Self {
        let (cluster_evicts, spent_until, refetched, refetched_bytes, sole_hits, wanted) = Default::default();
        let refetching = Arc::new(Semaphore::new(limits::REFETCHES));
        Self { cluster_evicts, refetching, spent_until, refetched, refetched_bytes, sole_hits, wanted }
    }

    pub fn note_eviction(&self) {
        // A load leaves the cache line shared between cores.
        if !self.cluster_evicts.load(Relaxed) {
            self.cluster_evicts.store(true, Relaxed);
        }
    }

    /// How many values refetches have stored, and how many bytes they have brought.
    pub fn refetched(&self) -> (u64, u64) {
        (self.refetched.load(Relaxed), self.refetched_bytes.load(Relaxed))
    }

    /// Notes a key that another region should send again. Without room it displaces another, so that none stays for ever.
    pub(crate) fn want(&self, key: HashedKey) {
        let mut wanted = self.wanted.lock();
        if wanted.len() >= limits::REGION_WANTED_KEYS
            && let Some(next) = wanted.range(key..).next().or(wanted.first()).copied()
        {
            wanted.remove(&next);
        }
        wanted.insert(key);
    }

    /// Takes out the hashes of some keys of `vnode` that another region should send again.
    pub(crate) fn take_wanted(&self, vnode: Vnode) -> Vec<u64> {
        let mut wanted = self.wanted.lock();
        let of_vnode = wanted.extract_if((vnode, 0)..=(vnode, u64::MAX), |_| true);
        of_vnode.take(limits::REGION_FETCHED_KEYS).map(|(_, hash)| hash).collect()
    }

    fn has_budget(&self, now: Instant) -> bool {
        *self.spent_until.lock() < Some(now + BURST)
    }

    fn spend(&self, bytes: usize, cores: usize, now: Instant) {
        let time = Duration::from_secs_f64(bytes as f64 / (limits::REFETCH_RATE * cores) as f64);
        let mut until = self.spent_until.lock();
        *until = Some(until.map_or(now, |until| until.max(now)) + time);
    }
}

impl Replicas {
    /// Answers [`ReportHits`]. A key that finds no budget for its refetch is reported again if it stays popular.
    pub(crate) fn take_report(self, peer: &NodeId, ReportHits { popular, sampled }: ReportHits) -> Vec<bool> {
        let held =
            Vec::from_iter(sampled.into_iter().map(|(vnode, hash)| self.local.store.holds(vnode, hash)));
        let (lacking, state) = (self.local.keep_popular(popular, false), &self.local.vnodes.popularity);
        if !lacking.is_empty()
            && state.has_budget(Instant::now())
            && let Ok(permit) = state.refetching.clone().try_acquire_owned()
        {
            let peer = peer.clone();
            tokio::spawn(async move {
                self.peers.cores.in_background(self.refetch_within_budget(&peer, &lacking)).await;
                drop(permit);
            });
        }
        held
    }

    async fn refetch_within_budget(&self, peer: &NodeId, mut keys: &[HashedKey]) {
        let state = &self.local.vnodes.popularity;
        while !keys.is_empty()
            && state.has_budget(Instant::now())
            && let Some(Page { answered, bytes, .. }) = self.refetch(peer, keys).await
        {
            let cost = bytes.max(answered * limits::REFETCH_LEAST_BYTES);
            state.spend(cost, self.peers.cores.count(), Instant::now());
            keys = &keys[answered..];
        }
    }

    /// Answers [`HandOverPopular`](shoal_peer::message::HandOverPopular). The caller waits, which bounds the work.
    pub(crate) async fn inherit_popular(&self, peer: &NodeId, keys: Vec<PopularKey>) -> bool {
        let is_ready =
            keys.iter().all(|it| self.local.takes_part_in_refetch(&self.local.cluster.glance(), it.key.0));
        let mut lacking = &self.local.keep_popular(keys, true)[..];
        while !lacking.is_empty()
            && let Some(Page { answered, .. }) = self.refetch(peer, lacking).await
        {
            lacking = &lacking[answered..];
        }
        is_ready && lacking.is_empty()
    }
}

impl LocalReplica {
    /// Whether some member is known to have evicted values, by its announcement or by a miss. The news may come late or never, so it only
    /// routes requests and starts work. Each answer has its owner's [completeness](Self::completeness).
    #[doc(hidden)]
    #[inline]
    pub fn cluster_evicts(&self) -> bool {
        self.vnodes.popularity.cluster_evicts.load(Relaxed) || self.store.lacks_evicted_values()
    }

    /// Whether `owner` may lack cold keys of `vnode` that the home has.
    #[doc(hidden)]
    #[inline]
    pub fn defers_to_home(&self, view: &ClusterView, vnode: Vnode, owner: Option<u16>) -> bool {
        self.cluster_evicts() && home(view, vnode) != owner
    }

    /// The owners of `vnode` that may lack the cold keys which a quorum has written.
    #[doc(hidden)]
    #[inline]
    pub fn unlikely_holders(&self, view: &ClusterView, vnode: Vnode) -> Owners {
        if self.cluster_evicts() { without_cold_keys(view, vnode) } else { Owners::new() }
    }

    /// Returns the keys that this node lacks, the most read first.
    fn keep_popular(&self, mut keys: Vec<PopularKey>, are_inherited: bool) -> Vec<HashedKey> {
        let view = self.cluster.glance();
        let vnodes = view.record().map_or(0, |record| record.table().vnodes());
        self.store.prefetch_hashed(keys.iter().map(|it| it.key).filter(|(vnode, _)| vnode.0 < vnodes));
        keys.retain(|&PopularKey { key: (vnode, hash), hits }| {
            vnode.0 < vnodes
                && owns(&view, vnode)
                && self.store.note_popular((vnode, hash), hits, are_inherited)
        });
        keys.sort_by_key(|it| Reverse(it.hits));
        keys.into_iter().map(|it| it.key).collect()
    }

    /// Where the hits of this node's copies lay.
    #[doc(hidden)]
    pub fn tier_stats(&self) -> TierStats {
        let mut stats = self.store.tier_stats();
        (stats.recent_hits, stats.recent_sole_hits) = self.vnodes.popularity.sole_hits.lock().estimate();
        stats
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refetches_wait_until_their_bytes_are_paid_for() {
        let (state, now, second) = (Popularity::new(), Instant::now(), Duration::from_secs(1));
        assert!(state.has_budget(now));
        state.spend(4 * limits::REFETCH_RATE, 2, now);
        assert_eq!([0, 1, 2].map(|passed| state.has_budget(now + second * passed)), [false, false, true]);
    }
}
