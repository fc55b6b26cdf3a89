//! Pure: the memory of a shard: pages of slots of one size each, without holes.
//!
//! A slot that is freed waits for the next entry of its class. If another is freed before that, the last one of the class
//! moves there. So every class has at most one hole and one page that is not full, whatever sizes come and go. Pages are cut
//! from extents, which come and go as a whole.
//!
//! Extents and the index take their memory from the system's allocator, whichever is the global one. It merges the small tables that
//! the index frees into room for extents.

use super::class::Class;
use crate::limits::STORE_SHARD_BYTES_MAX;
use allocator_api2::{alloc::System, boxed};
use prefetch_index::prefetch_index;
use std::{cmp::Reverse, collections::BinaryHeap};

pub(super) const PAGE: usize = 16 * 1024;
/// Bytes of memory that a processor fetches at once.
const LINE: usize = 64;
const GRANULE: usize = 8;
const PAGE_GRANULES: u32 = (PAGE / GRANULE) as u32;
const EXTENT_PAGES: usize = 16;
const EXTENT: usize = EXTENT_PAGES * PAGE;
/// Locations from here on name the ends of lists. The index recognises a free cell by the upper byte alone.
const ENDS: u32 = Loc::LIMIT - (1 << 16);
/// The most pages that locations can address.
const MAX_PAGES: usize = (ENDS / PAGE_GRANULES) as usize;

// Pages may be taken for a large entry before others are given back.
const _: () = assert!(STORE_SHARD_BYTES_MAX + 16 * 1024 * 1024 < (MAX_PAGES * PAGE) as u64);

/// Where a slot lies in its shard: a number of granules of 8 bytes in 24 bits. Or the end of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Loc(u32);

impl Loc {
    const LIMIT: u32 = 1 << 24;
    /// Bytes it is stored in.
    pub(super) const BYTES: usize = 3;
    /// No slot.
    pub(super) const NONE: Self = Self(Self::LIMIT - 1);

    /// The end of the list of this number.
    pub(super) fn end(list: usize) -> Self {
        Self(ENDS + list as u32)
    }

    /// The number of the list, where an end is meant.
    pub(super) fn as_end(self) -> Option<usize> {
        (self.0 >= ENDS).then(|| (self.0 - ENDS) as usize)
    }

    pub(super) fn read(bytes: &[u8]) -> Self {
        Self(u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0]))
    }

    pub(super) fn write(self, bytes: &mut [u8]) {
        bytes[..Self::BYTES].copy_from_slice(&self.to_bytes());
    }

    pub(super) fn to_bytes(self) -> [u8; 3] {
        let [a, b, c, _] = self.0.to_le_bytes();
        [a, b, c]
    }

    fn new(page: u16, byte: usize) -> Self {
        Self(u32::from(page) * PAGE_GRANULES + (byte / GRANULE) as u32)
    }

    fn page(self) -> usize {
        (self.0 / PAGE_GRANULES) as usize
    }

    /// The extent, and where in it.
    #[inline]
    fn place(self) -> (usize, usize) {
        let granule = self.0 as usize;
        (granule / (EXTENT / GRANULE), granule % (EXTENT / GRANULE) * GRANULE)
    }
}

pub(super) struct Arena {
    extents: Vec<boxed::Box<[u8; EXTENT], System>>,
    pages: Vec<PageOf>,
    classes: Box<[Slots]>,
    /// The lowest are used first, so that the highest extents empty.
    free: BinaryHeap<Reverse<u16>>,
    charged: u64,
}

/// A page that moves, slot by slot.
pub(super) struct PageMove {
    from: u16,
    to: u16,
    count: usize,
    size: usize,
}

impl PageMove {
    /// Where each slot is, and where it goes.
    pub(super) fn slots(&self) -> impl Iterator<Item = (Loc, Loc)> + use<> {
        let Self { from, to, count, size } = *self;
        (0..count).map(move |n| (Loc::new(from, n * size), Loc::new(to, n * size)))
    }
}

/// The class of a page, and its place among the pages of that class.
#[derive(Clone, Copy)]
struct PageOf {
    class: Class,
    ordinal: u16,
}

/// The slots of one class that are in use: numbers 0 to `len` on `pages`, but for the hole, which is never the last.
#[derive(Default, Clone)]
struct Slots {
    pages: Vec<u16>,
    len: u32,
    hole: Option<Loc>,
}

impl Default for Arena {
    fn default() -> Self {
        Self {
            extents: Vec::new(),
            pages: Vec::new(),
            classes: vec![Slots::default(); Class::COUNT].into(),
            free: BinaryHeap::new(),
            charged: 0,
        }
    }
}

impl Arena {
    /// Bytes charged for all slots in use, and for the page that each class in use may have begun.
    pub(super) fn charged(&self) -> u64 {
        self.charged
    }

    /// Bytes taken from the system.
    pub(super) fn taken(&self) -> u64 {
        (self.pages.len() * PAGE) as u64
    }

    /// Whether any slot of this class is in use.
    pub(super) fn in_use(&self, class: Class) -> bool {
        self.classes[class.number()].len > 0
    }

    /// Takes a slot; `None` when locations have run out.
    pub(super) fn take(&mut self, class: Class) -> Option<Loc> {
        let (number, per_page) = (class.number(), class.per_page());
        if let Some(hole) = self.classes[number].hole.take() {
            self.charged += class.charge();
            return Some(hole);
        }
        let len = self.classes[number].len;
        if len.is_multiple_of(per_page) {
            let page = self.take_page()?;
            let ordinal = (len / per_page) as u16;
            self.pages[usize::from(page)] = PageOf { class, ordinal };
            self.classes[number].pages.push(page);
        }
        if len == 0 {
            self.charged += PAGE as u64;
        }
        self.charged += class.charge();
        self.classes[number].len += 1;
        Some(self.nth(class, len))
    }

    /// Gives back a slot. If its class has a hole already, the last of the class moves there, unless it is the last itself:
    /// returns where that one was.
    pub(super) fn give(&mut self, at: Loc) -> Option<Loc> {
        let class = self.class(at);
        self.charged -= class.charge();
        let last = self.last(class);
        if last == at {
            self.drop_last(class);
            return None;
        }
        let slots = &mut self.classes[class.number()];
        if slots.hole.is_none() {
            slots.hole = Some(at);
            return None;
        }
        self.copy(last, at, class.size());
        self.drop_last(class);
        Some(last)
    }

    /// Moves the last of some class into its hole: returns from where to where. `None` once there are no holes.
    pub(super) fn fill_hole(&mut self) -> Option<(Loc, Loc)> {
        let hole = self.classes.iter_mut().find_map(|slots| slots.hole.take())?;
        let class = self.class(hole);
        let last = self.last(class);
        self.copy(last, hole, class.size());
        self.drop_last(class);
        Some((last, hole))
    }

    fn last(&self, class: Class) -> Loc {
        self.nth(class, self.classes[class.number()].len - 1)
    }

    /// The last slot of a class is not in use any more, nor is the one before if that is the hole.
    fn drop_last(&mut self, class: Class) {
        let slots = &mut self.classes[class.number()];
        slots.len -= 1;
        if slots.len == 0 {
            self.charged -= PAGE as u64;
        }
        if slots.len.is_multiple_of(class.per_page())
            && let Some(page) = slots.pages.pop()
        {
            self.free.push(Reverse(page));
        }
        let hole = slots.hole;
        if hole.is_some_and(|hole| hole == self.last(class)) {
            self.classes[class.number()].hole = None;
            self.drop_last(class);
        }
    }

    /// Chooses the last page in use to move to a free one before it; `None` if there is none. There must be no holes. Its
    /// slots must be moved one after another, and [`Arena::end_move`] called.
    pub(super) fn begin_move(&mut self) -> Option<PageMove> {
        let mut free: Vec<_> = self.free.iter().map(|page| page.0).collect();
        free.sort_unstable();
        let mut from = (self.pages.len() as u16).checked_sub(1)?;
        while free.pop_if(|last| *last == from).is_some() {
            from = from.checked_sub(1)?;
        }
        let to = *free.first()?;
        let PageOf { class, ordinal } = self.pages[usize::from(from)];
        self.pages[usize::from(to)] = PageOf { class, ordinal };
        self.free.retain(|page| page.0 != to);
        let slots = &mut self.classes[class.number()];
        slots.pages[usize::from(ordinal)] = to;
        let count = (slots.len - u32::from(ordinal) * class.per_page()).min(class.per_page());
        Some(PageMove { from, to, count: count as usize, size: class.size() })
    }

    /// Copies the slot `from` to the slot `to` of the same class.
    pub(super) fn move_slot(&mut self, from: Loc, to: Loc) {
        self.copy(from, to, self.class(from).size());
    }

    /// The page that was moved is free, and goes back to the system with its extent if that is free.
    pub(super) fn end_move(&mut self, done: &PageMove) {
        self.free.push(Reverse(done.from));
        self.trim();
    }

    /// The bytes of the slot.
    pub(super) fn slot(&self, at: Loc) -> &[u8] {
        let ((extent, start), size) = (at.place(), self.class(at).size());
        &self.extents[extent][start..start + size]
    }

    /// The bytes of the slot.
    pub(super) fn slot_mut(&mut self, at: Loc) -> &mut [u8] {
        let ((extent, start), size) = (at.place(), self.class(at).size());
        &mut self.extents[extent][start..start + size]
    }

    /// From the slot on: fields whose place is known need not know how long the slot is.
    #[inline]
    pub(super) fn at(&self, at: Loc) -> &[u8] {
        let (extent, start) = at.place();
        &self.extents[extent][start..]
    }

    /// See [`Arena::at`].
    pub(super) fn at_mut(&mut self, at: Loc) -> &mut [u8] {
        let (extent, start) = at.place();
        &mut self.extents[extent][start..]
    }

    /// Prefetches the first `lines` cache lines of the slot.
    pub(super) fn prefetch(&self, at: Loc, lines: usize) {
        let (extent, start) = at.place();
        if let Some(extent) = self.extents.get(extent) {
            (0..lines).for_each(|line| prefetch_index(&extent[..], start + line * LINE));
        }
    }

    pub(super) fn class(&self, at: Loc) -> Class {
        self.pages[at.page()].class
    }

    /// Every slot in use.
    #[cfg(test)]
    pub(super) fn slots(&self) -> impl Iterator<Item = Loc> {
        let all = Class::all()
            .flat_map(move |class| (0..self.classes[class.number()].len).map(move |n| self.nth(class, n)));
        all.filter(|at| self.classes[self.class(*at).number()].hole != Some(*at))
    }

    fn nth(&self, class: Class, number: u32) -> Loc {
        let per_page = class.per_page();
        let page = self.classes[class.number()].pages[(number / per_page) as usize];
        Loc::new(page, (number % per_page) as usize * class.size())
    }

    fn copy(&mut self, from: Loc, to: Loc, len: usize) {
        let ((source, from), (target, to)) = (from.place(), to.place());
        match self.extents.get_disjoint_mut([source, target]) {
            Ok([source, target]) => target[to..to + len].copy_from_slice(&source[from..from + len]),
            Err(_) => self.extents[source].copy_within(from..from + len, to),
        }
    }

    fn take_page(&mut self) -> Option<u16> {
        if self.free.is_empty() {
            let first = self.pages.len();
            if first + EXTENT_PAGES > MAX_PAGES {
                return None;
            }
            // By pages: without optimization, a vector is filled element by element.
            let extent =
                allocator_api2::vec![in System; [0; PAGE]; EXTENT_PAGES].into_flattened().into_boxed_slice();
            self.extents.push(extent.try_into().expect("as long as an extent"));
            let unused = PageOf { class: Class::default(), ordinal: 0 };
            self.pages.resize(first + EXTENT_PAGES, unused);
            self.free.extend((first..first + EXTENT_PAGES).map(|page| Reverse(page as u16)));
        }
        self.free.pop().map(|Reverse(page)| page)
    }

    /// Gives extents at the end back to the system of which no page is in use.
    fn trim(&mut self) {
        loop {
            let first = self.pages.len().saturating_sub(EXTENT_PAGES);
            let unused = self.free.iter().filter(|page| usize::from(page.0) >= first).count();
            if self.pages.is_empty() || unused < EXTENT_PAGES {
                return;
            }
            self.free.retain(|page| usize::from(page.0) < first);
            self.pages.truncate(first);
            self.extents.pop();
        }
    }
}
