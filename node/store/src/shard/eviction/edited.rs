//! Keeps the keys that are being edited from eviction.
//!
//! A growing collection is what a policy likes least: large and new. But its next edit would begin an empty one, and a part of
//! it would pass for the whole.
//!
//! So under every policy, the last eight keys that atomic operations have changed in a shard go last, for the next 64 writes that
//! evict.

use crate::shard::*;

/// How many keys a shard remembers.
pub(super) const KEYS: usize = 8;
/// An edit protects its key until the shard has made room so many times.
const STEPS: u64 = 64;

#[derive(Default)]
pub(in crate::shard) struct Edited {
    /// How often the shard has made room.
    step: u64,
    /// The hash of the last write of any kind. It never goes in the place of another key.
    written: u64,
    /// Hashes, each with the step that ends its protection. The last edit comes first.
    keys: [(u64, u64); KEYS],
}

impl Edited {
    #[inline]
    pub(in crate::shard) fn note(&mut self, hash: u64, is_edit: bool) {
        self.written = hash;
        if !is_edit {
            return;
        }
        let place = self.keys.iter().position(|(known, _)| *known == hash).unwrap_or(KEYS - 1);
        self.keys.copy_within(..place, 1);
        self.keys[0] = (hash, self.step + STEPS);
    }

    #[inline]
    pub(super) fn protects(&self, hash: u64) -> bool {
        self.keys.iter().take_while(|(_, until)| *until > self.step).any(|(known, _)| *known == hash)
    }
}

impl Shard {
    /// See [`Policy::victim`]. A key that is being edited goes last. The victim that `is_first` begins a step.
    #[inline]
    pub(super) fn victim(&mut self, capacity: u64, excess: u64, is_first: bool) -> Option<(Loc, u64)> {
        self.edited.step += u64::from(is_first);
        if let Some(copy) = self.needless_copy(capacity) {
            return Some(copy);
        }
        let capacity = self.capacity_of_policy(capacity);
        let Some((at, hash)) = self.policy.victim(&mut self.entries, capacity, excess) else {
            return self.last_copy();
        };
        let other = self.edited.protects(hash).then(|| self.victim_beside(at, capacity, excess));
        other.flatten().or(Some((at, hash)))
    }

    #[cold]
    fn victim_beside(&mut self, at: Loc, capacity: u64, excess: u64) -> Option<(Loc, u64)> {
        if self.entries.sum(SPARED).bytes + self.entries.weight(at) > capacity {
            // It would have to go after all others have.
            return None;
        }
        let list = self.policy.list_of_edited(self.entries.list(at));
        self.entries.move_first(at, SPARED);
        let other = self.policy.victim(&mut self.entries, capacity, excess).and_then(|(other, hash)| {
            let is_written = hash == self.edited.written;
            let third = (is_written || self.edited.protects(hash))
                .then(|| self.victim_beside(other, capacity, excess));
            third.flatten().or((!is_written).then_some((other, hash)))
        });
        self.entries.move_first(at, list);
        other
    }
}
