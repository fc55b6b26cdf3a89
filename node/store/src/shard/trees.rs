//! A shard's steps of a compaction.

use super::*;
use std::ops::Range;

/// Entries that one step visits.
const VISITED_AT_ONCE: usize = 256;

impl Shard {
    pub(crate) fn has_trees(&self) -> bool {
        self.entries.has_trees()
    }

    /// The large collections among the next entries of `vnode`, and the hash after which to go on.
    pub(crate) fn keys_of_trees(&self, vnode: Vnode, after: Option<u64>) -> (Vec<Key>, Option<u64>) {
        let (mut keys, mut visited, mut last) = (Vec::new(), 0, None);
        let is_end = self.in_order(self.entries.walk(vnode, after.unwrap_or(0)), after, |hash, at| {
            if self.is_live(at) && record::form(self.entries.head(at)) == Form::Shelved {
                keys.extend(Key::new(self.entries.key(at)));
            }
            (visited, last) = (visited + 1, Some(hash));
            visited < VISITED_AT_ONCE
        });
        (keys, last.filter(|_| !is_end))
    }

    /// Moves these bytes of a large collection. Returns its size, if the key still holds one.
    pub(crate) fn reallocate(&mut self, place: Place<'_>, bytes: Range<usize>) -> Option<usize> {
        let at = self.entries.find(place.vnode, place.hash, place.key).filter(|at| self.is_live(*at))?;
        self.entries.reallocate(at, bytes)
    }
}
