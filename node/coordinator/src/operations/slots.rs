//! Pure: a set of hash slots.

use shoal_membership::ring::SLOTS;
use shoal_proto::types::Vnode;
use std::ops::RangeInclusive;

/// Hash slots, collected from ascending ranges that do not overlap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Slots(Box<[RangeInclusive<u16>]>);

impl Slots {
    #[doc(hidden)]
    pub fn all() -> Self {
        Self::from_iter([0..=SLOTS - 1])
    }

    #[doc(hidden)]
    pub fn iter(&self) -> impl Iterator<Item = u16> {
        self.0.iter().cloned().flatten()
    }

    /// The slot, if there is exactly one.
    pub(super) fn single(&self) -> Option<u16> {
        self.iter().next().filter(|_| self.iter().nth(1).is_none())
    }

    pub(super) fn contains(&self, slot: u16) -> bool {
        self.overlaps(slot, slot)
    }

    /// The vnodes from `first` on that have any of the slots, in a ring of `vnodes`.
    pub(super) fn vnodes(&self, first: Vnode, vnodes: u16) -> impl Iterator<Item = Vnode> {
        let width = SLOTS / vnodes.max(1);
        (first.0..vnodes)
            .filter(move |vnode| self.overlaps(vnode * width, (vnode + 1) * width - 1))
            .map(Vnode)
    }

    fn overlaps(&self, start: u16, end: u16) -> bool {
        let next = self.0.partition_point(|range| *range.end() < start);
        self.0.get(next).is_some_and(|range| *range.start() <= end)
    }
}

impl FromIterator<RangeInclusive<u16>> for Slots {
    fn from_iter<I: IntoIterator<Item = RangeInclusive<u16>>>(ranges: I) -> Self {
        Self(ranges.into_iter().filter(|range| !range.is_empty()).collect())
    }
}
