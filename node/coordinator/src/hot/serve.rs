//! What hot keys change for requests.

use super::spot::Spot;
use crate::{
    Coordinator, CoordinatorError, Job, RequestOptions, floor,
    quorum::{Floor, Found, comparable},
};
use shoal_membership::ClusterView;
use shoal_node_base::mutant;
use shoal_proto::{
    copies::{self, ReadHints},
    types::{Consistency, Entry, Key},
};
use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::time::{Instant, timeout};

/// A value up to this size costs less than a second question.
const SMALL_BYTES: usize = 1024;

impl Coordinator {
    /// Counts a read towards `hot_key_rate`. Frontends call it for one request in 61.
    pub fn sample_read(&self, key: &Key, options: &RequestOptions) {
        self.sample_key(key.as_bytes(), options.consistency);
    }

    /// The same for a key that lies elsewhere.
    #[doc(hidden)]
    pub fn sample_key(&self, key: &[u8], level: Option<Consistency>) {
        if self.config.live.hot_key_rate() > 0 && copies::serve(level.unwrap_or_else(|| self.read_level(key)))
        {
            self.hot.sample(key);
        }
    }

    /// For how long a client may keep the result of a read at ONE that begins after this call; `None` unless the key is hot.
    #[doc(hidden)]
    #[inline]
    pub fn keep_for(&self, key: &[u8]) -> Option<Duration> {
        let left = self.hot.spot(key)?.left(Instant::now()).filter(|_| !mutant::active("ages_add_up"));
        Some(left.unwrap_or_else(|| self.config.live.hot_copy()))
    }

    /// A client has answered `hits` reads from its hot copy or its near cache.
    #[doc(hidden)]
    pub fn count_client_hits(&self, key: &[u8], ReadHints { hits, track }: ReadHints) {
        let (store, view) = (&self.replicas.local.store, self.cluster.glance());
        if let Some(vnode) = view.vnode_of(key).filter(|_| hits > 0) {
            store.count_hits_on_copies(vnode, store.hash_of(key), hits);
        }
        // A near cache needs no hot copies.
        if let Some(spot) = self.hot.spot(key).filter(|_| !track) {
            spot.client_hits.fetch_add(hits.into(), Relaxed);
            self.metrics.hot_client_hits.inc_by(hits.into());
        }
    }

    /// Changes whenever tracked copies may become wrong without a change in the store: with owners, flushes and default levels.
    #[doc(hidden)]
    pub fn tracking_epoch(&self) -> [u64; 4] {
        let view = self.cluster.glance();
        let phase = view.record().map_or(0, |record| record.phase().number());
        let generation = view.my_index().map_or(0, |me| view.member(me).generation);
        [epoch(&view), phase.into(), generation, self.config.live.read_consistency() as u64]
    }

    /// How long a write waits for copies to end, so that reads at ONE are fresh after it has reached all owners.
    #[inline]
    pub(crate) fn copies_outlive(
        &self,
        view: &ClusterView,
        key: &Key,
        level: Consistency,
    ) -> Option<Duration> {
        let is_all = |replicas| level.required(replicas) == replicas;
        let reaches_all = matches!(level, Consistency::Two | Consistency::Three | Consistency::All)
            && is_all(view.record()?.table().replicas());
        let keep_ms = reaches_all.then(|| self.cluster.key_rates().keep_ms(self.hot.hash(key.as_bytes())))?;
        (keep_ms > 0 && !mutant::active("copy_outlives_all")).then(|| Duration::from_millis(keep_ms.into()))
    }

    /// The spot that serves a read, if the key is hot and this node does not own it.
    #[inline]
    pub(crate) fn copied_spot(&self, key: &[u8], level: Consistency) -> Option<Arc<Spot>> {
        self.hot.spot(key).filter(|spot| {
            (copies::serve(level) || mutant::active("copy_at_quorum"))
                && !self.owns(key)
                && !spot.is_too_large(Instant::now())
        })
    }

    fn owns(&self, key: &[u8]) -> bool {
        let view = self.cluster.glance();
        view.vnode_of(key).is_some_and(|vnode| view.is_owner(vnode))
    }

    /// Counts a hit of the copy, if that is valid and not under `floor`.
    pub(crate) fn use_copy(&self, spot: &Spot, floor: Floor) -> Option<Entry> {
        let entry = spot.copy(epoch(&self.cluster.glance()), Instant::now())?;
        if !entry.rank().is_live(self.now()) || !floor.is_met_by(Some(entry.rank())) {
            return None;
        }
        spot.hits.fetch_add(1, Relaxed);
        self.metrics.hot_copy_hits.inc();
        Some(entry)
    }

    /// Reads a hot key whose copy has ended. Concurrent reads wait for the one that renews it.
    pub(crate) async fn read_hot(
        &self,
        spot: &Spot,
        key: &Key,
        options: &RequestOptions,
    ) -> Result<Found, CoordinatorError> {
        let (deadline, keep) = (self.deadline(options), self.config.live.hot_copy());
        if let Some(mut fetching) = spot.fetching(Instant::now()) {
            _ = timeout(keep.min(self.timeout(options) / 4), fetching.changed()).await;
        }
        if let Some(entry) = self.use_copy(spot, floor(&self.cluster.glance(), key.as_bytes(), options)) {
            return Ok(Found::default().holding(Some(entry)));
        }
        let fetch = spot.fetch(epoch(&self.cluster.view()), Instant::now(), keep);
        let read = async |job| self.run(key.clone(), job, &options.until(deadline)).await.found(0);
        // A large value travels again only if it has changed.
        let known =
            fetch.as_ref().and_then(|it| it.known.as_ref()).filter(|it| it.value_size() > SMALL_BYTES);
        let unchanged = match known {
            Some(known) => Some(read(Job::Version).await?)
                .filter(|found| found.version == Some(comparable(known.version())))
                .map(|found| found.holding(Some(known.clone()))),
            None => None,
        };
        let found = match unchanged {
            Some(found) => found,
            None => read(Job::Entry).await?,
        };
        if let Some(fetch) = fetch {
            self.metrics.hot_copy_fetches.inc();
            fetch.finish(found.entry().as_ref(), Instant::now());
        }
        Ok(found)
    }
}

fn epoch(view: &ClusterView) -> u64 {
    view.record().map_or(0, |record| record.epoch())
}
