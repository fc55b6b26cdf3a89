//! Checks whether a store that may be full has room for a round of edits.

use super::policy::Spared;
use crate::Store;
use shoal_proto::types::{Entry, Key, Value, Vnode};

impl Store {
    /// Whether the policy spares keys, so that the store may refuse writes.
    #[doc(hidden)]
    pub fn can_fill_up(&self) -> bool {
        self.layout.policy.spared() != Spared::None
    }

    /// Whether some shard is about to refuse the edits of other leaders.
    #[doc(hidden)]
    pub fn is_short_of_reserve(&self) -> bool {
        self.can_fill_up() && self.totals().all.short_of_reserve > 0
    }

    /// Whether the leader of a round may add `bytes` to the value of `key`.
    #[doc(hidden)]
    pub fn admits_growth(&self, key: &Key, bytes: u64, may_use_reserve: bool) -> bool {
        !self.can_fill_up() || self.lock_shard(self.hash(key)).admits_growth(bytes, may_use_reserve)
    }

    /// Whether the leader of a round may make `key` a held lock.
    #[doc(hidden)]
    pub fn admits_lock(&self, key: &Key) -> bool {
        self.lock_shard(self.hash(key)).admits_lock()
    }

    /// Whether each of `entries` is small enough for its shard, or for a loan. The loans that they end count as free.
    #[doc(hidden)]
    pub fn can_hold<'a>(&self, mut entries: impl Iterator<Item = &'a (Key, Entry)> + Clone) -> bool {
        let all = entries.clone();
        entries.all(|(key, entry)| {
            let long = entry.value().and_then(Value::long);
            let is_lent = long.and_then(|long| self.can_lend(key, long, || self.ended_loans(all.clone())));
            is_lent.unwrap_or_else(|| {
                crate::weight(key, entry) <= self.lock_shard(self.hash(key)).room_when_empty()
            })
        })
    }

    /// Whether this owner asks the leader of a round to make none of `keys` larger.
    #[doc(hidden)]
    pub fn is_full_for<'a>(&self, mut keys: impl Iterator<Item = &'a Key>) -> bool {
        self.can_fill_up() && keys.any(|key| self.lock_shard(self.hash(key)).is_nearly_exhausted())
    }

    /// Whether this owner has room for edits that another one holds already. Nobody can read their keys until a quorum has them.
    #[doc(hidden)]
    pub fn can_finish<'a>(&self, mut entries: impl Iterator<Item = &'a (Key, Entry)>) -> bool {
        entries.all(|(key, _)| self.lock_shard(self.hash(key)).can_finish())
    }

    /// Whether this owner has room for all entries of a round. Ask before storing the first: half of a move would lose an element.
    #[doc(hidden)]
    pub fn takes_edits<'a>(&self, vnode: Vnode, mut entries: impl Iterator<Item = &'a (Key, Entry)>) -> bool {
        !self.can_fill_up()
            || entries.all(|(key, entry)| {
                let place = self.place(vnode, key);
                self.lock_shard(place.hash).takes_edit(place, entry)
            })
    }
}
