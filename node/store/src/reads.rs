//! Looks up one key.

use crate::{Found, Seen, Sight, Store, Stub, shard::Place};
use shoal_proto::types::{Entry, Key, UnixMillis, Vnode};

/// Why an owner is asked for a key on behalf of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Its copy answers the client.
    Serve,
    /// Its version is compared with those of other owners. That is no reason to keep an extra copy.
    Compare,
}

impl Store {
    /// Looks `key` up for a user, which counts as a use of the key and as a hit or a miss. An expired value is its
    /// tombstone.
    #[must_use]
    pub fn read(&self, vnode: Vnode, key: &Key, now: UnixMillis) -> Found {
        self.try_read(vnode, key, now).unwrap_or_else(|stub| Found::Ghost(stub.rank))
    }

    /// The same, or the stub of a value on flash, which counts at [`Store::read_loaded`].
    #[doc(hidden)]
    pub fn try_read(&self, vnode: Vnode, key: &Key, now: UnixMillis) -> Result<Found, Stub> {
        self.try_read_for(Purpose::Serve, vnode, key, now)
    }

    /// [`Store::try_read`] for any purpose.
    #[doc(hidden)]
    pub fn try_read_for(
        &self,
        purpose: Purpose,
        vnode: Vnode,
        key: &Key,
        now: UnixMillis,
    ) -> Result<Found, Stub> {
        let place = self.place(vnode, key);
        let mut shard = self.lock_shard(place.hash);
        let found = shard.read(place, purpose, now);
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
        let found = shard.find_shown(place, now);
        shard.found(place, found)
    }

    /// The entry of `key`, without eviction records. It counts like [`Store::read`].
    #[must_use]
    pub fn get(&self, vnode: Vnode, key: &Key, now: UnixMillis) -> Option<Entry> {
        self.read(vnode, key, now).into_entry()
    }

    /// The entry of `key`, without eviction records. Like [`Store::look`], it counts as no use.
    #[must_use]
    pub fn peek(&self, vnode: Vnode, key: &Key, now: UnixMillis) -> Option<Entry> {
        self.look(vnode, key, now).into_entry()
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
        self.see_for(Purpose::Serve, (vnode, key), now, visit);
    }

    /// [`Store::see`] for any purpose.
    #[doc(hidden)]
    #[inline]
    pub fn see_for(
        &self,
        purpose: Purpose,
        (vnode, key): (Vnode, &[u8]),
        now: UnixMillis,
        visit: impl FnOnce(Sight<'_>) -> bool,
    ) {
        let place = Place { vnode, hash: self.hash_of(key), key };
        let mut shard = self.lock_shard(place.hash);
        shard.see(place, purpose, now, visit);
        self.steer(&mut shard);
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
}
