//! How a long collection travels: as a *reference* without elements, and then as chunks that fill the gaps of an older version.

use super::{
    Collection, Splice,
    difference::{Unshared, visit_unshared},
    sequence::Sequence,
};
use std::collections::VecDeque;

/// Nodes that one search for gaps looks into. Beyond that, its gaps are wider than they need be.
const SEARCHED_NODES: usize = if cfg!(test) { 16 } else { 16 * 1024 };

/// Neighbouring elements of a collection that another version lacks.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap {
    /// It is in [`Collection::by_score`], not in [`Collection::elements`].
    pub by_score: bool,
    /// The place of the first, once the gaps before this one are filled.
    pub place: u32,
    /// How many elements the other version has instead.
    pub removed: u32,
    /// How many it lacks.
    pub added: u32,
}

/// What a reference knows of the elements that it leaves out.
#[derive(Debug, Clone, Copy)]
pub(super) struct Absent {
    pub(super) bytes: u32,
    /// They are the fields of a hash, and all expire.
    pub(super) all_expire: bool,
}

#[doc(hidden)]
impl Collection {
    /// Stands for this collection in a message. It has the type, the size and the key's expiry, and no elements.
    #[must_use]
    pub fn reference(&self) -> Self {
        let bytes = (self.elements.bytes() + self.by_score.bytes()) as u32;
        let absent = self.absent.or(Some(Absent { bytes, all_expire: self.all_expire() }));
        Self { key_expiry: self.key_expiry, absent, ..Self::new(self.value_type) }
    }

    /// Whether it is a [reference](Self::reference).
    #[must_use]
    #[inline]
    pub fn is_reference(&self) -> bool {
        self.absent.is_some()
    }

    /// The collection that this reference stands for; `None` unless `filled` has its size.
    #[must_use]
    pub fn with_elements_of(&self, filled: Self) -> Option<Self> {
        let fits = filled.size() == self.size() && !filled.is_reference();
        fits.then_some(Self { value_type: self.value_type, key_expiry: self.key_expiry, ..filled })
    }

    /// Whether it is a version of `base` that has kept most of its nodes.
    #[must_use]
    pub fn shares_most_with(&self, base: &Self) -> bool {
        self.value_type == base.value_type && self.gaps_in(base).1 < self.size() / 2
    }

    /// What `base` lacks of this collection, leaf by leaf, and about its bytes. It skips the nodes that both share.
    #[must_use]
    pub fn gaps_in(&self, base: &Self) -> (Vec<Gap>, usize) {
        let (mut gaps, mut bytes) = (Vec::new(), 0);
        visit_unshared(base, self, SEARCHED_NODES, |Unshared { by_score, place, old, new }| {
            let len = |row: &[&Sequence]| row.iter().map(|node| node.len()).sum::<usize>() as u32;
            bytes += new.iter().map(|node| node.bytes()).sum::<usize>();
            gaps.push(Gap { by_score, place: place as u32, removed: len(old), added: len(new) });
        });
        (gaps, bytes)
    }

    /// The splices that fill the first `gaps`: `max_bytes` and one element at most. It leaves the rest of the gaps. One that reaches
    /// beyond its row ends with it.
    #[must_use]
    pub fn chunk(&self, gaps: &mut VecDeque<Gap>, max_bytes: usize) -> Vec<Splice> {
        let (mut splices, mut room) = (Vec::new(), max_bytes);
        while room > 0
            && let Some(Gap { by_score, place, removed, added }) = gaps.pop_front()
        {
            let row = if by_score { &self.by_score } else { &self.elements };
            let added = added.min(row.len().saturating_sub(place as usize) as u32);
            let (packed, count) = row.pack_from(place as usize, added as usize, room);
            let count = count as u32;
            if count < added {
                gaps.push_front(Gap { by_score, place: place + count, removed: 0, added: added - count });
            }
            room = room.saturating_sub(packed.len());
            splices.push(Splice { by_score, place, removed, inserted: packed.into() });
        }
        splices
    }

    /// The memory of the nodes that no other version shares, and of the roots.
    #[must_use]
    pub fn unshared_memory(&self) -> usize {
        self.elements.unshared_memory() + self.by_score.unshared_memory()
    }
}
