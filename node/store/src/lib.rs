//! The memory of one Shoal node: keys and their newest known versions, bounded by bytes.
//!
//! This crate is a part of `shoal-node`. Only the items that `shoal_node::store` re-exports are a stable API.
//!
//! ```text
//! Store -> shard (hash range) -> entries -> index: vnode, hash -> location
//!               |                        -> arena: pages of slots of one size, records cut into pieces
//!               |                        -> shelf: large values, which readers share
//!               |                        -> order: the order of use, by links that run through the records
//!               `-> wheel: which value expires next
//! ```
//!
//! - A key holds a value or a tombstone (deleted or expired), and only ever moves up in the order of versions, until it is
//!   evicted or its tombstone is dropped.
//! - The limit covers everything: entries, begun pages, index, sketch. Tombstones and eviction records have a part of it that they may
//!   not exceed. Where the policy spares keys, some writes may exceed the limit: see `shard/admission.rs`.
//! - No value is returned past its expiry; time is an argument.
//! - A cold string may be compressed (`compression.rs`), or leave a [`Stub`] and move to `flash/`. The methods that return whole
//!   entries never wait for flash, so they treat a value there as evicted.
//!
//! Owners agree on each vnode up to its [`Watermarks`] by comparing [`Digest`]s: see [`Store::seal`]. A value that is
//! evicted before that leaves an eviction record.
//!
//! A key's hash chooses its shard, which spreads a hot vnode over all locks. In return the store visits every shard to list,
//! count or drop a vnode.
//!
//! - **Shards.** A store has at least 8 shards, so that threads rarely wait, unless that leaves less than 16 MiB to each. A
//!   shard can grow to 96 MiB when the limit is raised.
//! - **Large entries.** If a lowered limit makes a shard's share smaller than an entry, the other shards lend it the room.
//!   There is one such loan at a time. Collections beyond one message always borrow their room: see `long/room.rs`.
//!
//! An eviction record takes 32 bytes, 40 with an expiry, and a cell of the index. It speaks only for a key that is not held:
//! older writes are refused as superseded, the same version counts as held, a newer one replaces it. A record from another
//! owner does the same to what is held here, except to its own value: that stays, with the later expiry of the two. So an
//! eviction is neither a deletion nor a difference between owners.
//!
//! Dropping is lazy: after a vnode settles, `expire` visits each tombstone and record once, in bounded steps. A vnode that was
//! never sealed keeps tombstones for an hour and makes no eviction records; a node seals each before its first write.
//!
//! A write reads the watermarks under its shard's lock. `seal` and `confirm` raise them and then take every shard's lock once.
//! When they return, no write is under way that has not seen the new mark.

mod arena;
mod body;
mod census;
mod class;
mod cold;
mod compression;
mod digest;
mod entries;
mod fault;
mod flash;
mod found;
mod index;
pub mod limits;
mod links;
mod list;
mod listener;
mod loan;
mod long;
mod order;
mod policy;
mod popularity;
mod prefixes;
mod read_times;
mod record;
mod regions;
mod room;
mod scan;
mod shard;
mod slack;
mod stats;
mod watermarks;
mod wheel;

#[cfg(test)]
mod tests;

pub use cold::{Held, Stub};
pub use compression::{Codec, Compression};
pub use digest::Digest;
pub use flash::{FlashConfig, FlashDevice, FlashFile, FlashState, Loads};
pub use found::Found;
pub use list::{List, Wanted};
pub use listener::Listener;
#[doc(hidden)]
pub use long::Holders;
pub use policy::{EvictionPolicy, MemoryPolicy};
pub use shard::{Seen, Sight};
pub use stats::{EvictedFor, Refused, StoreStats};
pub use watermarks::Watermarks;

use body::Body;
use crossbeam_utils::{Backoff, CachePadded};
use digest::{Bucket, Digests};
use limits::{STORE_SHARD_BYTES, STORE_SHARD_BYTES_MAX, STORE_SHARD_BYTES_MIN, STORE_SHARDS, TAG_BUCKET};
use listener::Listening;
use loan::{Loan, Shares};
use parking_lot::{Mutex, MutexGuard};
use policy::steering::Steering;
use scan::Page;
use shard::{Due, Layout, Limits, Place, Shard};
use shoal_proto::types::{
    Cause, DATABASES, Entry, Key, KeyspaceSize, Listed, Tag, TierStats, UnixMillis, Version, Vnode, WriterId,
};
use slack::Slack;
use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};
use watermarks::Marks;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Entries forgotten under one hold of a shard's lock.
const CLEARED_AT_ONCE: usize = 256;

/// Keys whose memory is fetched side by side.
const PREFETCHED_AT_ONCE: usize = 16;

/// Steps of compression after one write. They cover the largest value, so writes cannot outrun them.
const COOLED_AT_ONCE: usize = 16 * 1024;

/// How often a thread tries a shard's lock before it sleeps.
const TRIES: u32 = 24;

/// How a store is laid out.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct StoreConfig {
    /// Bytes of everything: values, tombstones, index and use counts.
    pub max_bytes: u64,
    /// The policy that evicts when they are used up.
    pub policy: EvictionPolicy,
    /// How many vnodes the keys are spread over.
    pub vnodes: u16,
    /// Seed of the index hash, secret from those who choose keys.
    pub seed: u64,
    /// How long a tombstone or an eviction record stands at most: less if it is settled before.
    pub marker_life: Duration,
    /// The part of `max_bytes` that tombstones and eviction records may take together, 0 to 1.
    pub marker_share: f64,
}

/// The outcome of a put.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PutOutcome {
    /// The entry is held now.
    Stored {
        /// A live value stood there before.
        was_live: bool,
    },
    /// The entry counts as held: it was held already, has left an eviction record, or is older than what this owner has
    /// confirmed.
    Unchanged {
        /// It is a live value.
        was_live: bool,
    },
    /// A larger version is held, or was evicted and has left its eviction record.
    Superseded {
        /// That version; without the hash of its value if it is an eviction record's.
        by: Version,
        /// It is a live value.
        was_live: bool,
    },
    /// It comes too late: the vnode is sealed beyond its change tag. Nothing changed.
    Sealed {
        /// Up to where the vnode is sealed.
        through: Tag,
    },
    /// The store's policy evicts nothing for the entry. Nothing changed.
    Full {
        /// The bytes that the entry would be charged.
        bytes: u64,
        /// The limit of its shard.
        limit: u64,
    },
    /// The entry would not fit an empty store. Nothing changed: what was held before still is.
    TooLarge {
        /// The bytes that the entry would be charged.
        bytes: u64,
        /// The most that one entry may be charged.
        limit: u64,
    },
}

/// The map of one node, shared by all its tasks.
///
/// Keys are spread over the shards by hash rather than by vnode. A node owns long runs of neighbouring vnodes, which
/// would leave most shards and their memory unused.
pub struct Store {
    /// Ascending ranges of hashes. Each lock is held for one short step and never across an await.
    shards: Box<[CachePadded<Mutex<Shard>>]>,
    /// Held shortly, under a shard's lock.
    steering: Mutex<Steering>,
    layout: Layout,
    /// The seed of the hashes of keys, once it is that of the cluster.
    shared_seed: OnceLock<u64>,
    agreement: Arc<Agreement>,
    slack: Arc<Slack>,
    listening: Listening,
    tombstone_life: Duration,
    tombstone_share: f64,
    max_bytes: AtomicU64,
    /// Held while shares change, and never taken under a shard's lock.
    loan: Mutex<Option<Loan>>,
    loans: long::Loans,
    kept: long::Kept,
    /// Counts the turns of shards in expiry.
    next_expired: AtomicUsize,
    /// Some rule of compression names a codec.
    compresses: AtomicBool,
    flash: Option<Arc<flash::Flash>>,
}

/// The watermarks and digests that all shards share.
struct Agreement {
    marks: Marks,
    digests: Digests,
    /// Set if there are other regions.
    retention: OnceLock<regions::Retention>,
}

impl Store {
    /// An empty store.
    #[must_use]
    pub fn new(config: StoreConfig) -> Self {
        Self::with_bucket(config, TAG_BUCKET)
    }

    /// An empty store whose digests are of buckets of this length: the same for all owners.
    #[must_use]
    pub fn with_bucket(config: StoreConfig, bucket: Duration) -> Self {
        Self::with_policy(config, bucket, MemoryPolicy::AllKeys(config.policy))
    }

    /// The same with `policy` in the place of that of `config`.
    #[doc(hidden)]
    pub fn with_policy(config: StoreConfig, bucket: Duration, policy: MemoryPolicy) -> Self {
        let StoreConfig {
            max_bytes,
            vnodes,
            seed,
            marker_life: tombstone_life,
            marker_share: tombstone_share,
            ..
        } = config;
        let count = shard_count(max_bytes);
        let digests = Digests::new(vnodes, Bucket::new(bucket));
        let agreement =
            Arc::new(Agreement { marks: Marks::new(vnodes), digests, retention: OnceLock::new() });
        let common_bytes = (agreement.marks.bytes() + agreement.digests.bytes()) / count;
        let layout = Layout { vnodes, seed, common_bytes, shared_bits: count.ilog2(), policy };
        let limits = shard_limits(max_bytes / count, tombstone_share, tombstone_life);
        let slack = Arc::new(Slack::new(max_bytes));
        let listening = Listening::default();
        let shard = || {
            let shard = Shard::new(limits, layout, agreement.clone(), slack.clone(), listening.clone());
            CachePadded::new(Mutex::new(shard))
        };
        Self {
            shards: (0..count).map(|_| shard()).collect(),
            shared_seed: OnceLock::new(),
            agreement: agreement.clone(),
            slack: slack.clone(),
            listening: listening.clone(),
            steering: Mutex::new(Steering::new(count)),
            layout,
            tombstone_life,
            tombstone_share,
            max_bytes: AtomicU64::new(max_bytes),
            loan: Mutex::new(None),
            loans: long::Loans::default(),
            kept: long::Kept::default(),
            next_expired: AtomicUsize::new(0),
            compresses: AtomicBool::new(false),
            flash: None,
        }
    }

    /// Hashes keys by the seed that all nodes of the cluster share, which hashes in lists and eviction records refer to. Only the
    /// first call counts. It must come before anything is put.
    #[inline]
    pub fn share_seed(&self, seed: u64) {
        self.shared_seed.get_or_init(|| {
            self.shards.iter().for_each(|shard| shard.lock().reseed(seed));
            seed
        });
    }

    /// Notifies `listener` of the keys that change from now on. Only the first call counts.
    pub fn listen(&self, listener: Arc<dyn Listener>) {
        self.listening.begin(listener);
    }

    /// Looks `key` up for a user, which counts as a use of the key and as a hit or a miss. An expired value is its
    /// tombstone.
    #[must_use]
    pub fn read(&self, vnode: Vnode, key: &Key, now: UnixMillis) -> Found {
        self.try_read(vnode, key, now).unwrap_or_else(|stub| Found::Ghost(stub.rank))
    }

    /// The same, or the stub of a value on flash, which counts at [`Store::read_loaded`].
    #[doc(hidden)]
    pub fn try_read(&self, vnode: Vnode, key: &Key, now: UnixMillis) -> Result<Found, Stub> {
        let place = self.place(vnode, key);
        let mut shard = self.lock_shard(place.hash);
        let found = shard.read(place, now);
        self.steer(&mut shard);
        found
    }

    /// Peeks at `key`: as [`Store::read`], but leaves the order of use and the counters alone.
    #[must_use]
    pub fn look(&self, vnode: Vnode, key: &Key, now: UnixMillis) -> Found {
        self.try_look(vnode, key, now).unwrap_or_else(|stub| Found::Ghost(stub.rank))
    }

    /// The same, or the stub of a value on flash.
    #[doc(hidden)]
    pub fn try_look(&self, vnode: Vnode, key: &Key, now: UnixMillis) -> Result<Found, Stub> {
        let place = self.place(vnode, key);
        let mut shard = self.lock_shard(place.hash);
        let found = shard.find(place, now);
        shard.found(place, found)
    }

    /// The entry of `key`, without eviction records. It counts like [`Store::read`].
    #[must_use]
    pub fn get(&self, vnode: Vnode, key: &Key, now: UnixMillis) -> Option<Entry> {
        self.read(vnode, key, now).into_entry()
    }

    /// Passes the live value of `key` to `visit` in place. `visit` runs under a shard's lock, so it must be quick. If it
    /// returns true, the visit counts like [`Store::read`]. Nothing counts if there is no value.
    pub fn show(
        &self,
        vnode: Vnode,
        key: &[u8],
        now: UnixMillis,
        visit: impl FnOnce(&Seen<'_>) -> bool,
    ) -> bool {
        self.show_hashed((vnode, self.hash_of(key)), key, now, visit)
    }

    /// The same for a key whose [hash](Store::hash_of) is known.
    #[doc(hidden)]
    #[inline]
    pub fn show_hashed(
        &self,
        (vnode, hash): (Vnode, u64),
        key: &[u8],
        now: UnixMillis,
        visit: impl FnOnce(&Seen<'_>) -> bool,
    ) -> bool {
        let mut shard = self.lock_shard(hash);
        let is_read = shard.visit(Place { vnode, hash, key }, now, visit);
        self.steer(&mut shard);
        is_read
    }

    /// The same for whatever is known of `key`: also a tombstone, an eviction record or nothing.
    #[doc(hidden)]
    #[inline]
    pub fn see(&self, vnode: Vnode, key: &[u8], now: UnixMillis, visit: impl FnOnce(Sight<'_>) -> bool) {
        let place = Place { vnode, hash: self.hash_of(key), key };
        let mut shard = self.lock_shard(place.hash);
        shard.see(place, now, visit);
        self.steer(&mut shard);
    }

    /// Prefetches the entries of these keys, so that the reads that follow wait for memory once and not once each. It
    /// does nothing for a single key.
    pub fn prefetch<'a>(&self, keys: impl Iterator<Item = (Vnode, &'a [u8])>) {
        self.prefetch_hashed(keys.map(|(vnode, key)| (vnode, self.hash_of(key))));
    }

    /// The same for keys whose [hashes](Store::hash_of) are known.
    #[doc(hidden)]
    pub fn prefetch_hashed(&self, mut keys: impl Iterator<Item = (Vnode, u64)>) {
        let (mut places, mut count) = ([(Vnode(0), 0); PREFETCHED_AT_ONCE], PREFETCHED_AT_ONCE);
        while count == PREFETCHED_AT_ONCE {
            count = 0;
            for key in keys.by_ref().take(PREFETCHED_AT_ONCE) {
                places[count] = key;
                count += 1;
            }
            if count > 1 {
                self.prefetch_together(&places[..count]);
            }
        }
    }

    /// Fetches the watermarks and the digest of a vnode, which every edit needs.
    #[doc(hidden)]
    pub fn prefetch_vnode(&self, vnode: Vnode) {
        self.agreement.digests.prefetch(vnode);
        std::hint::black_box(self.watermarks(vnode));
    }

    /// Holds the locks of all the shards at once, because the processor overlaps no fetches across a locked instruction. It skips
    /// the shards that another thread holds, so it never waits with a lock.
    fn prefetch_together(&self, places: &[(Vnode, u64)]) {
        let mut locked: [_; PREFETCHED_AT_ONCE] = Default::default();
        for (lock, (_, hash)) in locked.iter_mut().zip(places) {
            *lock = self.shards[self.shard_number(*hash)].try_lock();
        }
        // A shard is locked for the first of its keys.
        let mut numbers = [usize::MAX; PREFETCHED_AT_ONCE];
        let mut shards: [Option<&Shard>; PREFETCHED_AT_ONCE] = Default::default();
        for (at, (_, hash)) in places.iter().enumerate() {
            numbers[at] = self.shard_number(*hash);
            let first = || numbers.iter().position(|number| *number == numbers[at]);
            shards[at] = locked[at].as_deref().or_else(|| locked[first()?].as_deref());
        }
        let each = || {
            shards.iter().zip(places).filter_map(|(shard, (vnode, hash))| Some(((*shard)?, *vnode, *hash)))
        };
        // Each step reads the memory that the one before has prefetched.
        each().for_each(|(shard, vnode, _)| shard.prefetch_table(vnode));
        each().for_each(|(shard, vnode, hash)| shard.prefetch_cell(vnode, hash));
        each().for_each(|(shard, vnode, hash)| shard.prefetch_entry(vnode, hash));
    }

    /// The entry of `key`, without eviction records. Like [`Store::look`], it counts as no use.
    #[must_use]
    pub fn peek(&self, vnode: Vnode, key: &Key, now: UnixMillis) -> Option<Entry> {
        self.look(vnode, key, now).into_entry()
    }

    /// Counts `times` reads of `key` that another owner has served as use of it.
    pub fn used_elsewhere(&self, vnode: Vnode, key: &Key, times: u32, now: UnixMillis) {
        let place = self.place(vnode, key);
        self.lock_shard(place.hash).used_elsewhere(place, times, now);
    }

    /// How often `key` was used lately, up to a small number, where the policy counts that.
    #[must_use]
    pub fn uses(&self, key: &Key) -> Option<u32> {
        let hash = self.hash(key);
        self.lock_shard(hash).uses(hash)
    }

    /// Keeps the larger of `entry` and what is held under `key`, in one step. The bytes are copied. A user's write
    /// counts as use of the key, any other only puts a new key among the recently used.
    ///
    /// A new version is refused where the vnode is sealed, unless a round, a repair or a rebuild brings it from another
    /// owner. Where the vnode is confirmed, only a rebuild stores it; one from a round or a repair counts as held. The
    /// tombstone of a value that is held is taken everywhere. A change of expiry of a value that was confirmed and is not
    /// held leaves an eviction record, because the value was evicted or deleted since.
    pub fn put(&self, vnode: Vnode, key: &Key, entry: Entry, cause: Cause, now: UnixMillis) -> PutOutcome {
        self.put_copy(vnode, key, &entry, cause, Holders::Several, now)
    }

    /// The same for a caller that keeps `entry`.
    #[doc(hidden)]
    pub fn put_copy(
        &self,
        vnode: Vnode,
        key: &Key,
        entry: &Entry,
        cause: Cause,
        holders: Holders,
        now: UnixMillis,
    ) -> PutOutcome {
        let expired = entry.rank().is_past(now).then(|| entry.clone().as_of(now));
        let (place, entry) = (self.place(vnode, key), expired.as_ref().unwrap_or(entry));
        if !self.prepare_put(vnode, key, entry, holders, now) {
            return PutOutcome::TooLarge { bytes: weight(key, entry), limit: self.unlent() };
        }
        self.agreement.note_write(vnode, entry, cause);
        let body = Body::of(entry.value());
        // What takes long happens before the shard is locked.
        shoal_pages::prepare();
        body.pages();
        let put = || {
            let mut shard = self.lock_shard(place.hash);
            let outcome = shard.put(place, (entry, &body), cause, now);
            self.steer(&mut shard);
            drop(shard);
            self.cool(self.shard_number(place.hash), Due::Overflow, COOLED_AT_ONCE, now);
            outcome
        };
        let refused = put();
        let PutOutcome::TooLarge { bytes, limit } = refused else { return refused };
        let mut loan = self.loan.lock();
        let number = self.shard_number(place.hash);
        let taken = self.shares().of(number, loan.as_ref()).saturating_sub(limit);
        let Some(new) = Loan::for_entry((vnode, key), number, (bytes, taken), self.shares()) else {
            return refused;
        };
        self.divide(&mut loan, Some(new));
        put()
    }

    /// The entries of `vnode` whose hash is larger than `after`, in ascending order of hash, about `max_bytes` of them
    /// but at least one; and where the next page begins, `None` if there is none. An entry that is held throughout a
    /// walk is seen exactly once, whatever happens to others meanwhile. Hashes depend on the store's seed.
    #[must_use]
    pub fn scan(
        &self,
        vnode: Vnode,
        after: Option<u64>,
        max_bytes: usize,
        now: UnixMillis,
    ) -> (Vec<(Key, Entry)>, Option<u64>) {
        let (page, next) = self.scan_held(vnode, after, max_bytes, now);
        (scan::in_memory(page), next)
    }

    /// The same with the stubs of values on flash.
    #[doc(hidden)]
    #[must_use]
    pub fn scan_held(
        &self,
        vnode: Vnode,
        after: Option<u64>,
        max_bytes: usize,
        now: UnixMillis,
    ) -> (Vec<(Key, Held)>, Option<u64>) {
        let mut page = Page::new(after, max_bytes);
        let (first, mut from) = (after.map_or(0, |hash| self.shard_number(hash)), after.unwrap_or(0));
        let end = self.shards[first..].iter().all(|shard| {
            let all = shard.lock().scan(vnode, from, now, &mut page);
            from = 0;
            all
        });
        page.finish(end)
    }

    /// Forgets the value or tombstone of `key` if its tag is at or under `through`. Returns whether it did.
    pub fn forget(&self, vnode: Vnode, key: &Key, through: Tag) -> bool {
        let place = self.place(vnode, key);
        self.lock_shard(place.hash).forget(place, through)
    }

    /// Turns expired values into tombstones, drops tombstones and eviction records that are settled or have stood for their life,
    /// gives back memory beyond the limit, and compresses cold values; at most `budget` steps of all these, a few at a time from each shard in turn.
    /// Returns how many: fewer than `budget` means that nothing is due any more.
    pub fn expire(&self, now: UnixMillis, budget: usize) -> usize {
        self.settle_loan(now);
        self.settle_loans(now);
        self.sweep_versions(now);
        shoal_pages::release_unused();
        let (mut done, mut idle) = (0, 0);
        while done < budget && idle < self.shards.len() {
            // Goes on next time where it ended, lest a shard that is always busy keep the others from their turn.
            let number = self.next_expired.fetch_add(1, Ordering::Relaxed) % self.shards.len();
            let steps = (budget - done).min(STEPS_AT_ONCE);
            let taken = self.shards[number].lock().expire(now, steps);
            let taken = taken + self.cool(number, Due::All, steps - taken, now);
            done += taken;
            idle = if taken < steps { idle + 1 } else { 0 };
        }
        done
    }

    /// Forgets the entries, eviction records and watermarks of `vnode`. Nobody may use it meanwhile.
    pub fn clear_vnode(&self, vnode: Vnode) {
        for shard in &self.shards {
            while !shard.lock().clear_vnode(vnode, CLEARED_AT_ONCE) {}
        }
        self.agreement.marks.reset(vnode);
        self.agreement.digests.reset(vnode);
        self.agreement.reset_regions(vnode);
    }

    /// Changes the limit. Later writes and [`Store::expire`] evict the excess step by step.
    pub fn set_max_bytes(&self, max_bytes: u64) {
        let mut loan = self.loan.lock();
        self.max_bytes.store(max_bytes, Ordering::Relaxed);
        self.slack.set_max_bytes(max_bytes);
        self.divide(&mut loan, None);
    }

    /// The store's numbers, each shard's at its own moment.
    #[must_use]
    pub fn stats(&self) -> StoreStats {
        let mut stats = StoreStats::default();
        for shard in &self.shards {
            shard.lock().add_to(&mut stats);
        }
        StoreStats { max_bytes: self.max_bytes.load(Ordering::Relaxed), ..stats }
    }

    /// The numbers of compression and flash.
    #[doc(hidden)]
    #[must_use]
    pub fn tier_stats(&self) -> TierStats {
        let mut stats = TierStats::default();
        self.shards.iter().for_each(|shard| shard.lock().add_tiers_to(&mut stats));
        self.flash.iter().for_each(|flash| flash.add_to(&mut stats));
        stats
    }

    /// How many values each keyspace has, by its index.
    #[must_use]
    pub fn keyspace_sizes(&self) -> [KeyspaceSize; DATABASES] {
        let mut sizes = Default::default();
        self.shards.iter().for_each(|shard| shard.lock().add_sizes_to(&mut sizes));
        sizes
    }

    /// Each shard's own numbers, in the order of the hashes.
    #[must_use]
    pub fn shard_stats(&self) -> Vec<StoreStats> {
        let own = |shard: &CachePadded<Mutex<Shard>>| {
            let mut stats = StoreStats::default();
            shard.lock().add_to(&mut stats);
            stats
        };
        self.shards.iter().map(own).collect()
    }

    /// The order of eviction.
    #[must_use]
    pub fn policy(&self) -> EvictionPolicy {
        self.layout.policy.into()
    }

    /// The same, and which keys are spared.
    #[doc(hidden)]
    pub fn memory_policy(&self) -> MemoryPolicy {
        self.layout.policy
    }

    /// The part of the values' memory that is the window's, and how many hits a byte of it is worth as a multiple of
    /// a byte outside. Means something under W-TinyLFU alone.
    #[must_use]
    pub fn window(&self) -> (f64, f64) {
        let steering = self.steering.lock();
        (steering.share(), steering.density())
    }

    fn shares(&self) -> Shares {
        Shares { max_bytes: self.unlent(), count: self.shards.len() as u64 }
    }

    /// Divides the limit among the shards, such that one has this loan.
    fn divide(&self, loan: &mut MutexGuard<'_, Option<Loan>>, new: Option<Loan>) {
        **loan = new;
        for (number, (shard, lent)) in self.shards.iter().zip(self.loans_by_shard()).enumerate() {
            let share = self.shares().of(number, loan.as_ref());
            let own = shard_limits(share, self.tombstone_share, self.tombstone_life);
            shard.lock().set_limits(Limits { bytes: own.bytes + lent, lent, ..own });
        }
    }

    /// Takes a loan back whose entry is not held any more.
    fn settle_loan(&self, now: UnixMillis) {
        let mut loan = self.loan.lock();
        let is_needed =
            |loan: &Loan| self.peek(loan.vnode, &loan.key, now).is_some_and(|entry| entry.value().is_some());
        if loan.as_ref().is_some_and(|loan| !is_needed(loan)) {
            self.divide(&mut loan, None);
        }
    }

    /// Adds a shard's sample to the steering, and gives the shard the resulting share of the window.
    #[inline]
    fn steer(&self, shard: &mut Shard) {
        if let Some(sample) = shard.sample() {
            shard.steer(self.steering.lock().add(&sample));
        }
    }

    #[inline]
    fn place<'a>(&self, vnode: Vnode, key: &'a Key) -> Place<'a> {
        Place { vnode, hash: self.hash(key), key: key.as_bytes() }
    }

    /// The hash by which nodes name `key` to each other, once they share a seed.
    #[must_use]
    #[inline]
    pub fn hash(&self, key: &Key) -> u64 {
        self.hash_of(key.as_bytes())
    }

    /// The same for the bytes of a key.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn hash_of(&self, key: &[u8]) -> u64 {
        xxh3_64_with_seed(key, *self.shared_seed.get().unwrap_or(&self.layout.seed))
    }

    #[inline]
    fn lock_shard(&self, hash: u64) -> MutexGuard<'_, Shard> {
        let shard = &self.shards[self.shard_number(hash)];
        // The holder is done before the system would have put this thread to sleep.
        let pause = Backoff::new();
        for _ in 0..TRIES {
            if let Some(shard) = shard.try_lock() {
                return shard;
            }
            pause.spin();
        }
        shard.lock()
    }

    /// Ascending with the hash, so that walking the shards in order walks the hashes in order.
    #[inline]
    fn shard_number(&self, hash: u64) -> usize {
        hash.checked_shr(u64::BITS - self.layout.shared_bits).unwrap_or(0) as usize
    }
}

/// Owners agree on a vnode in steps. Each seals it up to a change tag. They compare digests up to there, and list and
/// fetch the differences. Each confirms, and once all have, each settles.
impl Store {
    /// Refuses writes of `vnode` with a change tag at or under `through` from now on. Once this returns, none is under
    /// way, so only a round can still add to that range.
    pub fn seal(&self, vnode: Vnode, through: Tag) {
        self.agreement.marks.seal(vnode, through);
        self.await_puts();
    }

    /// Records that this owner has every version up to `through` that any owner held at the seal: as an entry, as an
    /// eviction record, or as something newer. Nothing is stored in that range from now on. The watermark rises no
    /// further than the vnode is sealed.
    pub fn confirm(&self, vnode: Vnode, through: Tag) {
        self.agreement.marks.confirm(vnode, through);
        self.await_puts();
    }

    /// Records that all owners have confirmed, up to the last bucket that ends at or under `through`. In that range
    /// eviction leaves no eviction records, and [`Store::expire`] drops eviction records and tombstones. The tombstone of
    /// an expired value goes once the watermark has passed its expiry too. The watermark rises no further than this owner
    /// has confirmed. A late call does no harm.
    pub fn settle(&self, vnode: Vnode, through: Tag) {
        let Agreement { marks, digests, .. } = &*self.agreement;
        if let Some(bucket) = marks.settle(vnode, through, digests.bucket()) {
            digests.settle(vnode, bucket);
        }
    }

    /// Takes over another owner's watermarks where they are higher. A rebuild begins with it, before any put.
    pub fn adopt(&self, vnode: Vnode, watermarks: Watermarks) {
        let Watermarks { sealed, confirmed, settled } = watermarks;
        sealed.max(confirmed).max(settled).into_iter().for_each(|through| self.seal(vnode, through));
        confirmed.max(settled).into_iter().for_each(|through| self.confirm(vnode, through));
        settled.into_iter().for_each(|through| self.settle(vnode, through));
        settled.into_iter().for_each(|through| self.agreement.marks.note_dropped(vnode, through));
    }

    /// The change tag of the newest version in `vnode` that has left no trace.
    #[doc(hidden)]
    pub fn newest_dropped(&self, vnode: Vnode) -> Option<Tag> {
        self.agreement.marks.dropped(vnode)
    }

    /// Up to where `vnode` is agreed on.
    #[must_use]
    pub fn watermarks(&self, vnode: Vnode) -> Watermarks {
        self.agreement.marks.of(vnode)
    }

    /// The last change tag of the last bucket that is over at `now`. A round can go up to it.
    #[must_use]
    pub fn last_closed(&self, now: UnixMillis) -> Option<Tag> {
        let bucket = self.agreement.digests.bucket();
        let first = Tag::from_bits(Tag::first_tick(now) << WriterId::BITS)?;
        bucket.last_closed(Tag::from_bits(first.to_bits() - 1)?).map(|closed| bucket.end(closed))
    }

    /// One sum for each non-empty bucket of `vnode` that is not settled, the oldest first. An eviction record counts like
    /// its value. In the sealed range only rounds, rebuilds, drops for room and settling change the sums.
    ///
    /// Owners may merge different buckets, but always neighbouring ones. They hold the same up to a change tag if their
    /// sums up to there add up to the same.
    #[must_use]
    pub fn digests(&self, vnode: Vnode) -> Vec<Digest> {
        self.agreement.digests.of(vnode)
    }

    /// One sum over the unsettled entries of `vnode` up to `through`. It adds up digests, or reads all entries if a much
    /// later change tag has merged the digests past `through`.
    #[must_use]
    pub fn sum(&self, vnode: Vnode, through: Tag, now: UnixMillis) -> Digest {
        let up_to = self.digests(vnode).into_iter().filter(|digest| digest.through <= through);
        let nothing = Digest { through, sum: 0, count: 0 };
        let sum = up_to.fold(nothing, |all, digest| all.plus(digest.sum, digest.count));
        // Asked after: what is merged stays so until it is settled.
        if self.agreement.digests.separates(vnode, through) {
            sum
        } else {
            self.sum_of_all(vnode, nothing, now)
        }
    }

    fn sum_of_all(&self, vnode: Vnode, nothing: Digest, now: UnixMillis) -> Digest {
        let (mut sum, mut after) = (nothing, None);
        loop {
            let above = self.watermarks(vnode).settled;
            let (page, next) = self.list(vnode, above, sum.through, after, SUMMED_AT_ONCE, now);
            let each = page.iter().map(|listed| digest::of_version(listed.hash, &listed.version));
            sum = each.fold(sum, |all, digest| all.plus(digest, 1));
            let Some(last) = next else { return sum };
            after = Some(last);
        }
    }

    /// The last change tag of the oldest bucket of `vnode` in which there is something that is not settled.
    #[must_use]
    pub fn oldest_unsettled(&self, vnode: Vnode) -> Option<Tag> {
        self.digests(vnode).first().map(|digest| digest.through)
    }

    /// The used part of the room for tombstones and eviction records, in the shard where it is highest. At 1 the oldest
    /// are dropped, settled or not, so the cluster should stop waiting for an absent owner.
    #[must_use]
    pub fn pressure(&self) -> f64 {
        self.shards.iter().map(|shard| shard.lock().pressure()).fold(0.0, f64::max)
    }

    /// Lists the entries and eviction records of `vnode` whose change tags lie above `above` and at or under `through`.
    /// Returns at most `max` of them but at least one, in ascending order of hash beyond `after`, and where the next page
    /// begins, if there is one.
    #[must_use]
    pub fn list(
        &self,
        vnode: Vnode,
        above: Option<Tag>,
        through: Tag,
        after: Option<u64>,
        max: usize,
        now: UnixMillis,
    ) -> (Vec<Listed>, Option<u64>) {
        self.fill(vnode, List::new(Wanted::All, above, through, after, max), now)
    }

    /// The same for any list.
    #[doc(hidden)]
    pub fn fill(&self, vnode: Vnode, mut list: List, now: UnixMillis) -> (Vec<Listed>, Option<u64>) {
        let after = list.last();
        let (first, mut from) = (after.map_or(0, |hash| self.shard_number(hash)), after.unwrap_or(0));
        let end = self.shards[first..].iter().all(|shard| {
            let all = shard.lock().list(vnode, from, &mut list);
            from = 0;
            all
        });
        list.finish(end, now)
    }

    /// The entries of `vnode` whose keys have these hashes, as far as they are held, about `max_bytes` of them; and how many
    /// of the hashes that answers, at least one.
    #[must_use]
    pub fn fetch(
        &self,
        vnode: Vnode,
        hashes: &[u64],
        max_bytes: usize,
        now: UnixMillis,
    ) -> (Vec<(Key, Entry)>, usize) {
        let (page, answered) = self.fetch_held(vnode, hashes, max_bytes, now);
        (scan::in_memory(page), answered)
    }

    /// The same with the stubs of values on flash.
    #[doc(hidden)]
    #[must_use]
    pub fn fetch_held(
        &self,
        vnode: Vnode,
        hashes: &[u64],
        max_bytes: usize,
        now: UnixMillis,
    ) -> (Vec<(Key, Held)>, usize) {
        let mut page = Page::new(None, max_bytes);
        for (number, hash) in hashes.iter().enumerate() {
            if number > 0 && !page.has_room(*hash) {
                return (page.finish(false).0, number);
            }
            let held = self.lock_shard(*hash).fetch(vnode, *hash, now);
            if let Some((key, held)) = held {
                page.add(*hash, key, held);
            }
        }
        (page.finish(true).0, hashes.len())
    }

    /// Takes over an eviction record of another owner. It removes an older entry, and refuses older puts. It has no
    /// effect at or under what this owner has confirmed.
    pub fn put_eviction_record(&self, vnode: Vnode, hash: u64, version: Version, now: UnixMillis) {
        self.lock_shard(hash).put_eviction_record(vnode, hash, version, now);
    }

    /// The first name of [`Self::put_eviction_record`].
    #[deprecated(note = "it is called `put_eviction_record`")]
    pub fn put_ghost(&self, vnode: Vnode, hash: u64, version: Version, now: UnixMillis) {
        self.put_eviction_record(vnode, hash, version, now)
    }

    /// Returns once every put has ended that may not have seen a watermark which was raised before.
    fn await_puts(&self) {
        self.shards.iter().for_each(|shard| drop(shard.lock()));
    }
}

/// The bytes charged for an entry: key, value and overhead.
#[must_use]
pub fn weight(key: &Key, entry: &Entry) -> u64 {
    let (version, body, key_len) = (entry.rank(), Body::of(entry.value()), key.as_bytes().len());
    let len = record::short::len(&version, body.form, key_len, body.len())
        .unwrap_or_else(|| record::len(&version, key_len + body.len()));
    class::charge(len) + body.shelved_bytes() + ENTRY_OVERHEAD
}

/// The bytes that an entry takes in index and sketch, roughly.
const ENTRY_OVERHEAD: u64 = 10;

/// Versions that one page sums up where digests do not suffice.
const SUMMED_AT_ONCE: usize = 1024;
/// Steps of expiry under one hold of a shard's lock. Requests wait meanwhile.
const STEPS_AT_ONCE: usize = 32;

fn shard_limits(share: u64, tombstone_share: f64, tombstone_life: Duration) -> Limits {
    let bytes = share.min(STORE_SHARD_BYTES_MAX);
    Limits {
        bytes,
        lent: 0,
        tombstone_bytes: (bytes as f64 * tombstone_share.clamp(0.0, 1.0)) as u64,
        tombstone_life,
    }
}

fn shard_count(max_bytes: u64) -> u64 {
    let for_threads = (max_bytes / STORE_SHARD_BYTES_MIN).clamp(1, STORE_SHARDS);
    max_bytes.div_ceil(STORE_SHARD_BYTES).next_power_of_two().max(1 << for_threads.ilog2())
}
