//! Hot keys: short-lived copies answer their reads at ONE. `docs/use/HOT-KEYS.md` has the promises.
//!
//! ```text
//! sampled reads, hits of clients -> gossip -> detect -> a spot per hot key -> serve
//! ```

mod detect;
mod serve;
mod spot;

use detect::Heat;
use parking_lot::{Mutex, RwLock};
use shoal_membership::{Cluster, key_rates::KeyRate};
use shoal_node_base::{hot_keys::HotKeys, limits, metrics::requests::SAMPLED, runtime_config::RuntimeConfig};
use shoal_proto::types::{HotKey, HotSpot, Key};
use spot::Spot;
use std::{
    cmp::Reverse,
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Gossip announces a hot key for so long before copies serve it, so that writes at ALL know to wait for them.
const NOTICE: Duration = Duration::from_secs(1);

/// The keys that this node treats as hot.
pub struct HotSpots {
    cluster: Arc<Cluster>,
    live: Arc<RuntimeConfig>,
    /// Counts only the reads that a copy could answer.
    sampled: Mutex<HotKeys>,
    heat: Mutex<BTreeMap<u64, Heat>>,
    spots: RwLock<BTreeMap<u64, Arc<Spot>>>,
    /// The [`bit`] of every spot. It spares most cold keys the lock.
    filter: AtomicU64,
}

impl HotSpots {
    pub(crate) fn new(cluster: Arc<Cluster>, live: Arc<RuntimeConfig>) -> Self {
        let sampled = Mutex::new(HotKeys::new(limits::HOT_KEYS, limits::HOT_KEY_BYTES));
        Self {
            cluster,
            live,
            sampled,
            heat: Mutex::default(),
            spots: RwLock::default(),
            filter: AtomicU64::new(0),
        }
    }

    /// Decides which keys are hot, `passed` after the last time, and tells the other nodes.
    pub fn update(&self, passed: Duration) {
        let (threshold, gossip) = (self.live.hot_key_rate(), self.cluster.key_rates());
        let mut own = self.own_rates(passed);
        let mut heat = self.heat.lock();
        *heat = detect::hot_keys(&heat, own.values().copied().chain(gossip.others()), threshold, passed);
        let mut spots = self.spots.write();
        spots.retain(|hash, _| heat.contains_key(hash));
        for (&hash, heat) in heat.iter() {
            own.entry(hash).or_insert(KeyRate { hash, ..KeyRate::default() }).keep_ms =
                self.live.hot_copy().as_millis() as u16;
            if heat.age >= NOTICE {
                spots.entry(hash).or_default();
            }
        }
        self.filter.store(spots.keys().fold(0, |filter, hash| filter | bit(*hash)), Relaxed);
        let nodes = self.cluster.glance().nodes().len();
        let is_news = |rate: &KeyRate| rate.keep_ms > 0 || detect::is_candidate(rate, threshold, nodes);
        let mut news: Vec<KeyRate> = own.into_values().filter(is_news).collect();
        news.sort_by_key(|rate| Reverse((rate.keep_ms, rate.reads)));
        gossip.publish(news);
    }

    fn own_rates(&self, passed: Duration) -> BTreeMap<u64, KeyRate> {
        let mut sampled = self.sampled.lock();
        sampled.fade(passed);
        let mut rates = BTreeMap::new();
        for HotKey { key, per_second } in sampled.hottest(limits::HOT_KEYS) {
            let hash = self.hash(key.as_bytes());
            rates.insert(hash, KeyRate { hash, reads: per_second as u32, ..KeyRate::default() });
        }
        let per_second = |count: &AtomicU64| (count.swap(0, Relaxed) as f64 / passed.as_secs_f64()) as u32;
        for (&hash, spot) in self.spots.read().iter() {
            let (here, in_clients) = (per_second(&spot.hits), per_second(&spot.client_hits));
            let rate = rates.entry(hash).or_insert(KeyRate { hash, ..KeyRate::default() });
            // The sampled rate is an average, and lags.
            rate.reads = rate.reads.max(here).saturating_add(in_clients);
            rate.saved = here.saturating_add(in_clients);
        }
        rates
    }

    /// How many keys are hot.
    pub fn count(&self) -> u64 {
        self.heat.lock().len() as u64
    }

    /// The hashes of the hot keys, as the store has them.
    pub fn hashes(&self) -> Vec<u64> {
        self.heat.lock().keys().copied().collect()
    }

    /// The hot keys whose names this node knows: gossip carries only hashes.
    pub fn keys(&self) -> Vec<Key> {
        self.spots.read().values().filter_map(|spot| spot.key.get().cloned()).collect()
    }

    /// How hot `key` is, if at all.
    pub fn describe(&self, key: &Key) -> Option<HotSpot> {
        let Heat { reads, saved, age, .. } = *self.heat.lock().get(&self.hash(key.as_bytes()))?;
        Some(HotSpot { key: key.clone(), age, reads_per_second: reads, saved_per_second: saved })
    }

    /// The next read of `key` asks an owner.
    #[inline]
    pub fn invalidate(&self, key: &Key) {
        self.invalidate_name(key.as_bytes());
    }

    #[inline]
    pub(crate) fn invalidate_name(&self, key: &[u8]) {
        if let Some(spot) = self.spot(key) {
            spot.invalidate();
        }
    }

    /// Invalidates `keys` when the guard is dropped, however the write ends.
    pub(crate) fn writing<'a, K: Iterator<Item = &'a Key>>(&'a self, keys: K) -> Writing<'a, K> {
        Writing(self, keys)
    }

    fn sample(&self, key: &[u8]) {
        if let Some(mut sampled) = self.sampled.try_lock() {
            sampled.observe(key, SAMPLED);
        }
    }

    #[inline]
    fn spot(&self, key: &[u8]) -> Option<Arc<Spot>> {
        let filter = self.filter.load(Relaxed);
        let hash = (filter != 0).then(|| self.hash(key)).filter(|hash| filter & bit(*hash) != 0)?;
        self.spots.read().get(&hash).filter(|spot| spot.claim(key)).cloned()
    }

    fn hash(&self, key: &[u8]) -> u64 {
        xxh3_64_with_seed(key, self.cluster.glance().record().map_or(0, |record| record.settings().hash_seed))
    }
}

/// See [`HotSpots::writing`].
pub(crate) struct Writing<'a, K: Iterator<Item = &'a Key>>(&'a HotSpots, K);

impl<'a, K: Iterator<Item = &'a Key>> Drop for Writing<'a, K> {
    fn drop(&mut self) {
        self.1.by_ref().for_each(|key| self.0.invalidate(key));
    }
}

fn bit(hash: u64) -> u64 {
    1 << (hash % 64)
}
