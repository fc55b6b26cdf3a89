//! Pure: sums up the spared values by vnode, so that a change of members can be weighed without a walk.

use super::Entries;
use crate::{Footprint, arena::Loc, eviction::policy::SPARED, record};
use shoal_proto::types::Vnode;

/// About what an entry takes in the index.
const INDEX_BYTES: u64 = 6;

#[derive(Default)]
pub(super) struct Sums {
    /// Empty where the policy spares nothing.
    by_vnode: Box<[u64]>,
    /// What compression saves.
    saved: u64,
    /// The strings that expire. Under a policy that evicts, these are held locks.
    locks: u64,
}

impl Entries {
    /// Begins to count, while there are no entries. Returns the bytes that the counts take.
    pub(crate) fn measure_spared(&mut self, vnodes: u16) -> u64 {
        self.spared.by_vnode = vec![0; vnodes.into()].into();
        size_of_val(&*self.spared.by_vnode) as u64
    }

    pub(crate) fn add_spared_to(&self, footprint: &mut Footprint) {
        footprint.saved += self.spared.saved;
        if self.sum(SPARED).count > 0 {
            footprint.vnodes.iter_mut().zip(&self.spared.by_vnode).for_each(|(sum, own)| *sum += own);
        }
    }

    #[inline]
    pub(crate) fn lock_bytes(&self) -> u64 {
        self.spared.locks
    }

    /// Adds an entry to the sums if it is spared, or subtracts it.
    #[inline]
    pub(super) fn count_spared(&mut self, at: Loc, vnode: Vnode, by: fn(u64, u64) -> u64) {
        let vnode = usize::from(vnode.0);
        if self.list(at) != SPARED {
            return;
        }
        if record::due(self.head(at)).is_some() && record::form(self.head(at)).is_string() {
            self.spared.locks = by(self.spared.locks, self.weight(at) + INDEX_BYTES);
        }
        if vnode >= self.spared.by_vnode.len() {
            return;
        }
        self.spared.by_vnode[vnode] = by(self.spared.by_vnode[vnode], self.weight(at) + INDEX_BYTES);
        if record::is_cold(self.head(at)) {
            let saved = self.value_len(at).saturating_sub(self.stored_len(at));
            self.spared.saved = by(self.spared.saved, saved as u64);
        }
    }

    #[cfg(test)]
    pub(super) fn check_spared(&self) {
        let mut by_vnode = vec![0; self.spared.by_vnode.len()];
        for at in std::iter::successors(self.last(SPARED), |at| self.before(*at)) {
            if let Some(sum) = by_vnode.get_mut(usize::from(self.vnode(at).0)) {
                *sum += self.weight(at) + INDEX_BYTES;
            }
        }
        assert_eq!(by_vnode, *self.spared.by_vnode);
    }
}
