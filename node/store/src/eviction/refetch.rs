//! A *refetch* brings a value back to an owner that has evicted it, the target, from one that still holds it, the source.
//!
//! The target may have forgotten a newer version, or may have told a round that the key is missing. These rules keep the old value
//! from coming back then. `sim/models/src/refetch.rs` shows that each is needed.
//!
//! 1. The target awaits the key before it asks. It stops when it gets or drops any version of the key, or tells a round that the
//!    key is missing. It stores only a value that it still awaits.
//! 2. Anti-entropy may never bring a sealed version again. So the source must have confirmed all sealed versions that the target
//!    has dropped, unless the value is newer than those. That does not apply while a vnode changes its owners: no pass runs then, and the
//!    next one begins anew.
//! 3. A write or a round may have passed the target before it asked, and reach the source only afterwards. The source tells these by
//!    the target's clock. It guards such a write, so that anti-entropy takes it to the target again, and it does not tell such a round
//!    that the key is missing.

use crate::{Held, Holders, Store, body::Body};
use shoal_proto::types::{Entry, Key, Tag, UnixMillis, Vnode};

/// A key that the target awaits, until this is dropped.
pub struct Refetch<'a> {
    store: &'a Store,
    /// The key's vnode.
    pub vnode: Vnode,
    /// The hash of the key.
    pub hash: u64,
    /// How far the source must have confirmed.
    forgotten: Option<Tag>,
}

#[doc(hidden)]
impl Store {
    /// Awaits a key, unless the store holds or awaits it. Read the clock for [`Store::serve_refetch`] afterwards.
    #[must_use]
    pub fn begin_refetch(&self, vnode: Vnode, hash: u64) -> Option<Refetch<'_>> {
        let mut shard = self.lock_shard(hash);
        shard.begin_refetch(vnode, hash).then(|| Refetch {
            store: self,
            vnode,
            hash,
            forgotten: shard.forgotten(vnode),
        })
    }

    /// The entry of a key, and how far its vnode was confirmed before, for a target that has seen no tag above `clock`.
    #[must_use]
    pub fn serve_refetch(
        &self,
        vnode: Vnode,
        hash: u64,
        clock: Tag,
        now: UnixMillis,
    ) -> Option<(Key, Held, Option<Tag>)> {
        let (confirmed, mut shard) = (self.watermarks(vnode).confirmed, self.lock_shard(hash));
        let (key, held) = shard.fetch(vnode, hash, now)?;
        shard.serve_refetch(hash, clock);
        Some((key, held, confirmed))
    }

    /// Whether this owner may tell the round of `ballot` that it has just found `key` missing. The caller keeps
    /// [`Refetch::finish`] from running in between.
    #[must_use]
    pub fn vouch_for_miss(&self, key: &Key, ballot: Tag) -> bool {
        let hash = self.hash(key);
        self.lock_shard(hash).vouch_for_miss(hash, ballot)
    }
}

impl Refetch<'_> {
    /// Stores the value of a source that had `confirmed` so far, if that is safe. Returns whether it did.
    #[must_use]
    pub fn finish(&self, key: &Key, entry: &Entry, confirmed: Option<Tag>, now: UnixMillis) -> bool {
        let (store, rank, body) = (self.store, entry.rank(), Body::of(entry.value()));
        let place = store.place(self.vnode, key);
        // By its tag: a later change of expiry does not outrank a deletion.
        let is_current = self.forgotten <= confirmed || self.forgotten < Some(rank.tag);
        body.pages();
        is_current
            && place.hash == self.hash
            && rank.is_live(now)
            && store.prepare_put(self.vnode, key, entry, Holders::Several, now)
            && store.lock_shard(place.hash).finish_refetch(place, (entry, &body), now)
    }
}

impl Drop for Refetch<'_> {
    fn drop(&mut self) {
        self.store.lock_shard(self.hash).end_refetch(self.hash);
    }
}
