//! Hands entries to a snapshot as they lie in memory, and takes them back.
//!
//! What a shard admits depends on the order of writes, and a snapshot has another order. So no shard is asked here: the keys that
//! the policy spares have one budget for the whole store.

use crate::{
    Held, Holders, PutOutcome, Recency, Store,
    body::Body,
    cold::Summary,
    eviction::policy::Spared,
    limits::{COLD_KEY_BYTES, STORE_RESERVE_PART},
    scan::Page,
    writes::weight_of,
};
use shoal_proto::types::{Cause, Entry, Key, UnixMillis, Value, Version, Vnode};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A compressed string.
pub struct Compressed {
    /// Its key.
    pub key: Key,
    /// Its version without the hash of the value.
    pub rank: Version,
    /// Codec, length and hash of the plain bytes.
    pub summary: Vec<u8>,
    /// The compressed bytes.
    pub bytes: Vec<u8>,
    /// See [`Entry::quorum_mark`].
    pub is_quorum: bool,
}

/// Some entries of a vnode.
pub struct SavedPage {
    /// The strings that stay compressed.
    pub compressed: Vec<Compressed>,
    /// All others.
    pub held: Vec<(Key, Held)>,
    /// Where the next page begins, if there is one.
    pub next: Option<u64>,
}

/// How a store's limit and policy compare with those under which a snapshot was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoomSince {
    /// The store has held all of it under no better conditions.
    NoLess,
    /// The limit is lower, or the policy differs.
    Changed,
    /// The snapshot does not say.
    Unknown,
}

/// Fills an empty store from a snapshot, on any number of threads.
pub struct Restore<'a> {
    store: &'a Store,
    now: UnixMillis,
    /// Beyond so many spared bytes it only counts, so that a snapshot of any size can be refused.
    budget: u64,
    spared_bytes: AtomicU64,
    /// Of the entries for which their shard had no address left.
    unplaced_bytes: AtomicU64,
    refused_values: AtomicU64,
}

#[doc(hidden)]
impl Store {
    /// Whether a snapshot has to keep values compressed. Earlier releases read only one that does not.
    #[must_use]
    pub fn saves_compressed(&self) -> bool {
        let (stats, tiers) = (self.stats(), self.tier_stats());
        let expanded = stats.charged_bytes() + tiers.compressed_plain_bytes - tiers.compressed_bytes;
        tiers.compressed_entries > 0 && (self.compresses.load(Relaxed) || expanded > stats.max_bytes)
    }

    /// As [`Store::scan_held`], but it expands no value if it `keeps_compressed`.
    #[must_use]
    pub fn scan_saved(
        &self,
        vnode: Vnode,
        after: Option<u64>,
        max_bytes: usize,
        keeps_compressed: bool,
        now: UnixMillis,
    ) -> SavedPage {
        let mut page = Page::new(after, max_bytes);
        page.compressed = keeps_compressed.then(Vec::new);
        let end = self.fill_page(vnode, &mut page, now);
        let compressed = page.compressed.take().unwrap_or_default();
        let (held, next) = page.finish(end);
        SavedPage { compressed, held, next }
    }

    /// Begins to take back a snapshot that was written at `now`.
    #[must_use]
    pub fn restore(&self, room: RoomSince, now: UnixMillis) -> Restore<'_> {
        let limit = self.max_bytes.load(Relaxed);
        let budget = match room {
            RoomSince::NoLess => u64::MAX,
            RoomSince::Changed => limit.saturating_add(limit / STORE_RESERVE_PART),
            // Earlier releases let long collections borrow from shards that were full.
            RoomSince::Unknown => limit.saturating_mul(2),
        };
        let (spared_bytes, unplaced_bytes, refused_values) = Default::default();
        Restore { store: self, now, budget, spared_bytes, unplaced_bytes, refused_values }
    }
}

impl Restore<'_> {
    /// Takes a value or a tombstone.
    pub fn put(&self, vnode: Vnode, key: &Key, entry: Entry, recency: Recency) {
        let (store, rank) = (self.store, entry.rank());
        match entry.value() {
            None => self.place(vnode, key, (rank, false), None, (false, None)),
            Some(value) if store.layout.policy.spared().includes(&entry) => {
                self.put_spared(vnode, key, (rank, entry.quorum_mark().unwrap_or(true)), value)
            }
            Some(_) => {
                let (kind, recency) =
                    ((Cause::Rebuild, Holders::of(Cause::Rebuild)), recency.or_since(&rank));
                let outcome = store.put_used((vnode, key), &entry, kind, Some(recency), self.now);
                if matches!(outcome, PutOutcome::Full { .. } | PutOutcome::TooLarge { .. }) {
                    store.put_eviction_record(vnode, store.hash(key), rank, self.now);
                    self.refused_values.fetch_add(1, Relaxed);
                }
            }
        }
    }

    /// Takes a compressed string. `None` if it is malformed.
    #[must_use]
    pub fn put_compressed(
        &self,
        vnode: Vnode,
        Compressed { key, rank, summary, bytes, is_quorum }: Compressed,
        recency: Recency,
    ) -> Option<()> {
        let (summary, bytes) = (Summary::from_bytes(&summary)?, Value::new(bytes).ok()?);
        let is_spared = match self.store.layout.policy.spared() {
            Spared::None => false,
            Spared::WithoutExpiry => rank.expires_at.is_none(),
            Spared::All => true,
        };
        let standing = (is_spared, Some(recency.or_since(&rank)));
        (!rank.dead && key.as_bytes().len() < COLD_KEY_BYTES).then(|| {
            self.place(vnode, &key, (rank, is_quorum), Some(&Body::compressed(summary, &bytes)), standing)
        })
    }

    /// Returns how many values the policy has evicted.
    ///
    /// # Errors
    /// The bytes that the limit lacks for what the policy spares. The store is of no use then.
    pub fn finish(self) -> Result<u64, u64> {
        let stats = self.store.stats();
        let (spared_bytes, unplaced_bytes) =
            (self.spared_bytes.into_inner(), self.unplaced_bytes.into_inner());
        if spared_bytes > self.budget || unplaced_bytes > 0 {
            return Err(spared_bytes.saturating_sub(stats.max_bytes).max(unplaced_bytes));
        }
        Ok(stats.evictions + self.refused_values.into_inner())
    }

    fn put_spared(&self, vnode: Vnode, key: &Key, marked: (Version, bool), value: &Value) {
        let (store, plain) = (self.store, value.as_bytes());
        if let Some(collection) = value.collection() {
            store.lend_back(vnode, key, collection, self.now);
        }
        // Earlier releases wrote all values plain, and the budget is for the compressed bytes.
        let codec = store.lock_shard(store.hash(key)).codec_for(key.as_bytes(), plain.len());
        let compressed = codec.compress(plain).and_then(|bytes| Value::new(bytes).ok());
        let body = match &compressed {
            Some(compressed) => Body::compressed(Summary::of(plain, codec), compressed),
            None => Body::of(Some(value)),
        };
        self.place(vnode, key, marked, Some(&body), (true, None));
    }

    fn place(
        &self,
        vnode: Vnode,
        key: &Key,
        marked: (Version, bool),
        body: Option<&Body<'_>>,
        (is_spared, recency): (bool, Option<Recency>),
    ) {
        let (place, bytes) =
            (self.store.place(vnode, key), weight_of(key, marked.0, body.unwrap_or(&Body::default())));
        // Without a budget, threads need not share a sum.
        if is_spared && self.budget < u64::MAX {
            self.spared_bytes.fetch_add(bytes, Relaxed);
        }
        if self.spared_bytes.load(Relaxed) <= self.budget
            && !self.store.lock_shard(place.hash).restore(place, marked, body, (is_spared, recency), self.now)
        {
            self.unplaced_bytes.fetch_add(bytes, Relaxed);
        }
    }
}
