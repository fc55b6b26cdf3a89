//! Room for collections that may outgrow a shard. All shards lend equal parts of it to the shard of such a collection.

use super::{Store, detached};
use crate::limits::{LEADER_LOAN_PERCENT, LOAN_PERCENT, LOAN_STEP_BYTES, SPARED_LOAN_PERCENT};
use parking_lot::Mutex;
use shoal_proto::types::{Collection, Entry, Key, MAX_VALUE_BYTES, UnixMillis, Value, Vnode};
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

/// A loan stands at least so long while its collection is not stored yet.
const GRACE: Duration = Duration::from_millis(100);

/// The loans by key. They change only under [`Store::loan`], which is taken first.
#[derive(Default)]
pub(crate) struct Loans {
    each: Mutex<BTreeMap<Key, Loan>>,
    bytes: AtomicU64,
}

struct Loan {
    vnode: Vnode,
    bytes: u64,
    granted: UnixMillis,
}

#[doc(hidden)]
impl Store {
    /// Whether loans are so large that [`Store::admits_long_growth`] may refuse.
    #[must_use]
    pub fn lends_much(&self) -> bool {
        self.loans.bytes.load(Relaxed) > self.percent(LEADER_LOAN_PERCENT) / 2
    }

    /// Whether the collection of `key` has borrowed room.
    #[must_use]
    pub fn has_loan(&self, key: &Key) -> bool {
        self.loans.bytes.load(Relaxed) > 0 && self.loan_of(key) > 0
    }

    /// Whether the leader of a round may add `bytes` to a collection that then needs a loan. It leaves some room to owners whose
    /// trees are less dense.
    pub fn admits_long_growth(&self, key: &Key, bytes: u64, may_use_reserve: bool) -> bool {
        let most = self.percent(if may_use_reserve { LOAN_PERCENT } else { LEADER_LOAN_PERCENT });
        self.loans.bytes.load(Relaxed) + bytes <= most
            && self.admits_growth(key, bytes / self.shares().count, may_use_reserve)
    }

    /// The same, if all shards can also lend what the collection needs once it has `grown`.
    pub fn admits_growth_to(&self, key: &Key, grown: &Collection, bytes: u64, may_use_reserve: bool) -> bool {
        // Every shard gives its part of a larger loan, and none can evict spared values for it.
        let all_can_lend = || {
            let part = self.loan_growth(key, grown) / self.shares().count;
            let own = self.shard_number(self.hash(key));
            let mut others = (0..self.shards.len()).filter(|number| *number != own);
            part == 0 || others.all(|number| self.shards.lock(number).admits_growth(part, may_use_reserve))
        };
        self.admits_long_growth(key, bytes, may_use_reserve) && (!self.can_fill_up() || all_can_lend())
    }
}

impl Store {
    /// Raises the loan of `key` to what `new` needs; false if there is no room. One that `is_due` is never refused.
    pub(super) fn lend(
        &self,
        vnode: Vnode,
        key: &Key,
        new: &Collection,
        is_due: bool,
        now: UnixMillis,
    ) -> bool {
        let Some(bytes) = needed(new).filter(|bytes| *bytes > self.loan_of(key)) else { return true };
        self.settle_loans(now);
        let mut loan = self.loan.lock();
        let is_granted = is_due || self.can_lend(key, new, || 0) == Some(true);
        if is_granted {
            self.loans.each.lock().insert(detached(key), Loan { vnode, bytes, granted: now });
            let single = loan.take();
            self.divide(&mut loan, single);
        }
        is_granted
    }

    /// The same for a spared collection that another owner holds, perhaps in a denser tree.
    pub(crate) fn lend_to_spared(&self, vnode: Vnode, key: &Key, new: &Collection, now: UnixMillis) -> bool {
        let loans = self.loans.bytes.load(Relaxed) + self.loan_growth(key, new);
        self.lend(vnode, key, new, loans <= self.percent(SPARED_LOAN_PERCENT), now)
    }

    /// What `collection` needs beyond the loan that its key has.
    pub(crate) fn loan_growth(&self, key: &Key, collection: &Collection) -> u64 {
        needed(collection).map_or(0, |bytes| bytes.saturating_sub(self.loan_of(key)))
    }

    /// The bytes of the loans whose keys need none once they hold `entries`.
    pub(crate) fn ended_loans<'a>(&self, entries: impl Iterator<Item = &'a (Key, Entry)>) -> u64 {
        let ending =
            entries.filter(|(_, entry)| entry.value().and_then(Value::collection).and_then(needed).is_none());
        ending.map(|(key, _)| self.loan_of(key)).sum()
    }

    /// The collection of `key` is stored, so its loan ends as soon as it is not needed.
    pub(crate) fn confirm_loan(&self, key: &Key) {
        self.loans.each.lock().get_mut(key).into_iter().for_each(|loan| loan.granted = UnixMillis(0));
    }

    /// Whether `collection` would get its loan once others have `freed` so many bytes; `None` if it needs none.
    pub(crate) fn can_lend(
        &self,
        key: &Key,
        collection: &Collection,
        freed: impl FnOnce() -> u64,
    ) -> Option<bool> {
        let more = needed(collection)?.saturating_sub(self.loan_of(key)).saturating_sub(freed());
        Some(more == 0 || self.loans.bytes.load(Relaxed) + more <= self.percent(LOAN_PERCENT))
    }

    /// Takes back what collections do not need any more.
    pub(crate) fn settle_loans(&self, now: UnixMillis) {
        if self.loans.bytes.load(Relaxed) == 0 {
            return;
        }
        let (mut loan, mut has_changed) = (self.loan.lock(), false);
        self.loans.each.lock().retain(|key, Loan { vnode, bytes, granted }| {
            let held = self.held_collection(*vnode, key, now).and_then(|(_, held)| needed(&held));
            // A collection that shrinks a little may grow again.
            if held.is_none_or(|held| held + LOAN_STEP_BYTES < *bytes)
                && now.saturating_since(*granted) >= GRACE
            {
                (*bytes, has_changed) = (held.unwrap_or(0), true);
            }
            *bytes > 0
        });
        if has_changed {
            let single = loan.take();
            self.divide(&mut loan, single);
        }
    }

    /// The loans of each shard. Those that a lowered limit has no room for end, so that their collections are evicted first.
    pub(crate) fn loans_by_shard(&self) -> Vec<u64> {
        let (mut lent, mut all) = (vec![0; self.shards.len()], 0);
        self.loans.each.lock().retain(|key, Loan { bytes, .. }| {
            let stays = self.can_fill_up() || all + *bytes <= self.percent(LOAN_PERCENT);
            if stays {
                lent[self.shard_number(self.hash(key))] += *bytes;
                all += *bytes;
            }
            stays
        });
        self.loans.bytes.store(all, Relaxed);
        lent
    }

    /// The bytes that no long collection has borrowed.
    pub(crate) fn unlent(&self) -> u64 {
        self.max_bytes.load(Relaxed).saturating_sub(self.loans.bytes.load(Relaxed))
    }

    fn loan_of(&self, key: &Key) -> u64 {
        self.loans.each.lock().get(key).map_or(0, |loan| loan.bytes)
    }

    fn percent(&self, percent: u64) -> u64 {
        self.max_bytes.load(Relaxed) / 100 * percent
    }
}

/// The loan for a collection, if a shard need not hold it by itself.
pub(super) fn needed(collection: &Collection) -> Option<u64> {
    (collection.size() > MAX_VALUE_BYTES)
        .then(|| (collection.memory() as u64).next_multiple_of(LOAN_STEP_BYTES))
}
