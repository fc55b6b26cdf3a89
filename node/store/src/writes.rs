//! Stores or forgets one key.

use crate::{
    COOLED_AT_ONCE, Found, Holders, Recency, Store, body::Body, class, loan::Loan, record, shard::Due,
};
use shoal_proto::types::{Cause, Entry, Key, Tag, UnixMillis, Value, Version, Vnode};
use std::sync::atomic::Ordering::Relaxed;

/// The bytes that an entry takes in index and sketch, roughly.
pub(crate) const ENTRY_OVERHEAD: u64 = 10;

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
    /// The store's policy evicts nothing for the entry, or unsettled tombstones leave no room. Nothing changed.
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

impl Store {
    /// Keeps the larger of `entry` and what is held under `key`, in one step. The bytes are copied. A user's write
    /// counts as use of the key, any other only puts a new key among the recently used.
    ///
    /// A new version is refused where the vnode is sealed, unless anti-entropy, a repair or a rebuild brings it from another
    /// owner. Where the vnode is confirmed, only a rebuild stores it; one from anti-entropy or a repair counts as held. The
    /// tombstone of a value that is held is taken everywhere. A change of expiry of a value that was confirmed and is not
    /// held leaves an eviction record, because the value was evicted or deleted since.
    pub fn put(&self, vnode: Vnode, key: &Key, entry: Entry, cause: Cause, now: UnixMillis) -> PutOutcome {
        self.put_copy(vnode, key, &entry, cause, Holders::of(cause), now)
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
        self.put_used((vnode, key), entry, (cause, holders), None, now)
    }

    /// Stores a value that comes with its `recency`.
    pub(crate) fn put_used(
        &self,
        (vnode, key): (Vnode, &Key),
        entry: &Entry,
        (cause, holders): (Cause, Holders),
        recency: Option<Recency>,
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
            let outcome = shard.put_used(recency, place, (entry, &body), cause, holders, now);
            self.steer(&mut shard);
            drop(shard);
            self.cool(self.shard_number(place.hash), Due::Overflow, COOLED_AT_ONCE, now);
            outcome
        };
        let refused = put();
        if entry.value().is_some_and(Value::is_oversized) {
            self.confirm_loan(key);
        }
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

    /// Stores a user's change of expiry without copying the value, with the effect that a put of `version` would have. It takes only
    /// the next change of a plain string whose expiry was changed before, or that this owner has evicted. False if it has changed nothing.
    #[doc(hidden)]
    pub fn renew(
        &self,
        vnode: Vnode,
        key: &Key,
        version: &Version,
        holders: Holders,
        now: UnixMillis,
    ) -> bool {
        // Compression and regions follow each change of a value.
        if self.compresses.load(Relaxed) || self.has_regions() {
            return false;
        }
        let place = self.place(vnode, key);
        let mut shard = self.lock_shard(place.hash);
        let is_renewed = shard.renew(place, version, holders, now).is_some();
        self.steer(&mut shard);
        is_renewed
    }

    /// Forgets the value or tombstone of `key` if its tag is at or under `through`. Returns whether it did.
    pub fn forget(&self, vnode: Vnode, key: &Key, through: Tag) -> bool {
        let place = self.place(vnode, key);
        self.lock_shard(place.hash).forget(place, through)
    }

    /// Forgets `key` in the same way, and puts back what it held `before`.
    #[doc(hidden)]
    pub fn revert(&self, vnode: Vnode, key: &Key, through: Tag, before: &Found, now: UnixMillis) {
        let (place, holders) = (self.place(vnode, key), Holders::of(Cause::Rebuild));
        let mut shard = self.lock_shard(place.hash);
        shard.forget(place, through);
        match before {
            Found::Held(entry) => {
                let entry = entry.clone().as_of(now);
                // No reader finds the key missing in between, unless the value needs more than its shard can arrange.
                if entry.value().and_then(Value::long).is_none() {
                    shard.put(place, (&entry, &Body::of(entry.value())), Cause::Rebuild, holders, now);
                }
                drop(shard);
                if self.take_over(vnode, key, &entry, None, now).is_err() {
                    self.put_decided(vnode, key, &entry, now);
                }
            }
            Found::Ghost(version) => shard.put_eviction_record(vnode, place.hash, *version, holders, now),
            Found::Nothing => {}
        }
    }

    /// Takes over an eviction record of another owner. It removes an older entry, and refuses older puts. It has no
    /// effect at or under what this owner has confirmed.
    pub fn put_eviction_record(&self, vnode: Vnode, hash: u64, version: Version, now: UnixMillis) {
        self.copy_eviction_record(vnode, hash, version, Cause::Rebuild, now);
    }

    /// The same for a caller that knows how it came.
    #[doc(hidden)]
    pub fn copy_eviction_record(
        &self,
        vnode: Vnode,
        hash: u64,
        version: Version,
        cause: Cause,
        now: UnixMillis,
    ) {
        self.lock_shard(hash).put_eviction_record(vnode, hash, version, Holders::of(cause), now);
    }

    /// The first name of [`Self::put_eviction_record`].
    #[deprecated(note = "it is called `put_eviction_record`")]
    pub fn put_ghost(&self, vnode: Vnode, hash: u64, version: Version, now: UnixMillis) {
        self.put_eviction_record(vnode, hash, version, now)
    }
}

/// The bytes charged for an entry: key, value and overhead.
#[must_use]
pub fn weight(key: &Key, entry: &Entry) -> u64 {
    weight_of(key, entry.rank(), &Body::of(entry.value()))
}

pub(crate) fn weight_of(key: &Key, version: Version, body: &Body<'_>) -> u64 {
    let key_len = key.as_bytes().len();
    let len = record::short::len(&version, body.form, key_len, body.len())
        .unwrap_or_else(|| record::len(&version, key_len + body.len()));
    class::charge(len) + body.shelved_bytes() + ENTRY_OVERHEAD
}
