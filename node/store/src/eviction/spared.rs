//! Keeps and weighs the values that the policy spares.
//!
//! What a shard has room for depends on the order in which keys arrive, because long collections shrink it. So a value that
//! the cluster has acknowledged is judged by the store as a whole.

use crate::{COOLED_AT_ONCE, Holders, PutOutcome, Recency, Store, body::Body, shard::Due, weight};
use shoal_proto::types::{Cause, Entry, Key, UnixMillis, Value, Vnode};
use std::sync::atomic::Ordering::Relaxed;

/// The bytes of a store that no eviction frees.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Footprint {
    /// The store's limit.
    pub limit: u64,
    /// What it takes when it is empty.
    pub fixed: u64,
    /// The spared values of each vnode. Empty if the policy spares none.
    pub vnodes: Vec<u64>,
    /// How much more they would take without compression.
    pub saved: u64,
}

impl Footprint {
    /// All of it.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.vnodes.iter().fold(self.fixed, |sum, bytes| sum.saturating_add(*bytes))
    }
}

#[doc(hidden)]
impl Store {
    /// Whether the policy would never evict `entry`.
    #[must_use]
    pub fn spares(&self, entry: &Entry) -> bool {
        entry.value().is_some() && self.layout.policy.spared().includes(entry)
    }

    /// What no eviction frees, each shard's at its own moment.
    #[must_use]
    pub fn footprint(&self) -> Footprint {
        let vnodes = vec![0; if self.can_fill_up() { self.layout.vnodes.into() } else { 0 }];
        let mut footprint = Footprint { vnodes, ..Footprint::default() };
        self.shards.look_at_each().for_each(|shard| shard.add_footprint_to(&mut footprint));
        footprint
    }

    /// Keeps room for so many bytes of spared values that [`Store::take_over`] has yet to get.
    pub fn await_spared(&self, bytes: u64) {
        let bytes = bytes.min(self.max_bytes.load(Relaxed).saturating_mul(2));
        self.slack.set_awaited(bytes / self.shards.len() as u64);
    }

    /// Stores another owner's entry. A value that has no room counts as evicted, unless it is spared.
    ///
    /// # Errors
    /// The bytes of an entry that must be kept and has no room. Nothing has changed then.
    pub fn take_over(
        &self,
        vnode: Vnode,
        key: &Key,
        entry: &Entry,
        recency: Option<Recency>,
        now: UnixMillis,
    ) -> Result<(), u64> {
        let is_spared = self.spares(entry);
        if is_spared {
            let long = entry.value().and_then(Value::long);
            // Its own shard never refuses it, because the others pay for it.
            if long.is_some_and(|long| self.loan_growth(key, long) > 0) && !self.has_reserve() {
                return Err(weight(key, entry));
            }
        }
        match taken(self.put_used(
            (vnode, key),
            entry,
            (Cause::Rebuild, Holders::of(Cause::Rebuild)),
            recency,
            now,
        )) {
            Ok(()) => {}
            Err(_) if is_spared && self.has_reserve() => {
                self.put_spared(vnode, key, entry, Cause::Rebuild, now)?
            }
            Err(bytes) if is_spared || entry.value().is_none() => return Err(bytes),
            // An older value must not outlive it.
            Err(_) => self.put_eviction_record(vnode, self.hash(key), entry.rank(), now),
        }
        if is_spared {
            let bytes = entry.value().and_then(Value::long).map_or(entry.value_size(), |long| long.memory());
            self.largest_taken.fetch_max(bytes as u64, Relaxed);
        }
        Ok(())
    }

    /// Stores an entry that [`Store::put`] has refused although a round has decided it, or has to. If the policy does not spare
    /// it, or no store of this size could hold it, it counts as evicted: the older value must not outlive it.
    pub fn put_decided(&self, vnode: Vnode, key: &Key, entry: &Entry, now: UnixMillis) {
        if self.spares(entry) {
            let cause = if entry.rank().local_ballot().is_some() { Cause::User } else { Cause::Repair };
            let Err(bytes) = self.put_spared(vnode, key, entry, cause, now) else { return };
            self.lock_shard(self.hash(key)).note_lost(bytes);
        }
        self.put_eviction_record(vnode, self.hash(key), entry.rank(), now);
    }

    /// How many values were dropped against the policy since the last call, and their bytes.
    #[must_use]
    pub fn take_lost(&self) -> (u64, u64) {
        let mut totals = self.totals();
        let lost = totals.all.lost;
        let told = std::mem::replace(&mut totals.lost_told, lost);
        (lost.0 - told.0, lost.1 - told.1)
    }
}

impl Store {
    /// Whether the shards together have some reserve left. The write that exhausts it may be of any size, and may have been
    /// the first to be taken over.
    fn has_reserve(&self) -> bool {
        let totals = self.totals();
        totals.all.overdraft < totals.all.reserve + self.largest_taken.load(Relaxed)
    }

    fn put_spared(
        &self,
        vnode: Vnode,
        key: &Key,
        entry: &Entry,
        cause: Cause,
        now: UnixMillis,
    ) -> Result<(), u64> {
        let (place, bytes) = (self.place(vnode, key), weight(key, entry));
        let collection = entry.value().and_then(Value::collection);
        if bytes > self.max_bytes.load(Relaxed)
            || collection.is_some_and(|it| it.is_reference() || !self.lend_to_spared(vnode, key, it, now))
        {
            return Err(bytes);
        }
        self.agreement.note_write(vnode, entry, cause);
        let body = Body::of(entry.value());
        body.pages();
        let outcome = self.lock_shard(place.hash).put_spared(place, (entry, &body), cause, now);
        self.cool(self.shard_number(place.hash), Due::Overflow, COOLED_AT_ONCE, now);
        taken(outcome)
    }
}

/// The bytes of the entry if it had no room.
fn taken(outcome: PutOutcome) -> Result<(), u64> {
    match outcome {
        PutOutcome::Full { bytes, .. } | PutOutcome::TooLarge { bytes, .. } => Err(bytes),
        _ => Ok(()),
    }
}
