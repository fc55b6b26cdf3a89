//! Moves the trees of large collections to new allocations.
//!
//! They lie on the heap, where a few surviving nodes keep whole pages from the system. Their copies lie side by side.

use crate::Store;
use parking_lot::MutexGuard;
use shoal_proto::types::{Key, UnixMillis, Vnode};

/// Bytes moved under one hold of a shard's lock.
const MOVED_AT_ONCE: usize = 64 * 1024;

#[doc(hidden)]
impl Store {
    /// Whether [`Store::compact`] would move anything.
    #[must_use]
    pub fn has_trees(&self) -> bool {
        self.totals().all.with_trees > 0
    }

    /// Moves all trees once, in short steps. It takes as long as copying them, so it needs a thread of its own.
    pub fn compact(&self, now: impl Fn() -> UnixMillis) {
        for number in (0..self.shards.len()).filter(|number| self.shards.look(*number).has_trees()) {
            for vnode in (0..self.layout.vnodes).map(Vnode) {
                let mut after = None;
                loop {
                    let (keys, next) = self.shards.look(number).keys_of_trees(vnode, after);
                    keys.iter().for_each(|key| self.move_tree(vnode, key, &now));
                    after = next;
                    if after.is_none() {
                        break;
                    }
                }
            }
        }
    }

    fn move_tree(&self, vnode: Vnode, key: &Key, now: impl Fn() -> UnixMillis) {
        let (place, mut moved, mut size) = (self.place(vnode, key), 0, usize::MAX);
        // Kept versions hold on to the old nodes. A transfer needs its version, and the nodes that the next one shares with it.
        while moved < size && self.drop_idle_versions(key, now()) {
            let mut shard = self.lock_shard(place.hash);
            size = size.min(shard.reallocate(place, moved..moved + MOVED_AT_ONCE).unwrap_or(0));
            moved += MOVED_AT_ONCE;
            MutexGuard::unlock_fair(shard);
        }
    }
}
