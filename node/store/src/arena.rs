//! Pure: the memory of a shard: pages of slots of one size each, without holes.
//!
//! A slot that is freed waits for the next entry of its class. If another is freed before that, the last one of the class
//! moves there. So every class has at most one hole and one page that is not full, whatever sizes come and go. An empty
//! page returns to the pool.

use super::class::Class;
use crate::limits::STORE_SHARD_BYTES_MAX;
use prefetch_index::prefetch_index;
use shoal_pages::{PAGE, Page};

/// Bytes of memory that a processor fetches at once.
const LINE: usize = 64;
const GRANULE: usize = 8;
const PAGE_GRANULES: u32 = (PAGE / GRANULE) as u32;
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

    /// The page, and where in it.
    #[inline]
    fn place(self) -> (usize, usize) {
        ((self.0 / PAGE_GRANULES) as usize, (self.0 % PAGE_GRANULES) as usize * GRANULE)
    }
}

pub(super) struct Arena {
    pages: Vec<SlotPage>,
    classes: Box<[Slots]>,
    /// The numbers that have no page.
    free: Vec<u16>,
    charged: u64,
}

#[derive(Default)]
struct SlotPage {
    bytes: Page,
    class: Class,
    /// The size of the class, which every access needs.
    slot_len: u16,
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
            pages: Vec::new(),
            classes: vec![Slots::default(); Class::COUNT].into(),
            free: Vec::new(),
            charged: 0,
        }
    }
}

impl Arena {
    /// Bytes charged for all slots in use, and for the page that each class in use may have begun.
    pub(super) fn charged(&self) -> u64 {
        self.charged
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
            let page = self.take_page(class)?;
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
            self.pages[usize::from(page)] = SlotPage::default();
            self.free.push(page);
        }
        let hole = slots.hole;
        if hole.is_some_and(|hole| hole == self.last(class)) {
            self.classes[class.number()].hole = None;
            self.drop_last(class);
        }
    }

    #[inline]
    pub(super) fn slot(&self, at: Loc) -> &[u8] {
        let (page, start) = at.place();
        let SlotPage { bytes, slot_len, .. } = &self.pages[page];
        &bytes[start..start + usize::from(*slot_len)]
    }

    #[inline]
    pub(super) fn slot_mut(&mut self, at: Loc) -> &mut [u8] {
        let (page, start) = at.place();
        let SlotPage { bytes, slot_len, .. } = &mut self.pages[page];
        &mut bytes[start..start + usize::from(*slot_len)]
    }

    /// Prefetches the slot, but at most so many `bytes` of it.
    #[inline]
    pub(super) fn prefetch(&self, at: Loc, bytes: usize) {
        let (page, start) = at.place();
        if let Some(page) = self.pages.get(page) {
            let end = start + bytes.min(page.slot_len.into());
            (start / LINE..end.div_ceil(LINE)).for_each(|line| prefetch_index(&*page.bytes, line * LINE));
        }
    }

    #[inline]
    pub(super) fn class(&self, at: Loc) -> Class {
        self.pages[at.place().0].class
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
        match self.pages.get_disjoint_mut([source, target]) {
            Ok([source, target]) => {
                target.bytes[to..to + len].copy_from_slice(&source.bytes[from..from + len])
            }
            Err(_) => self.pages[source].bytes.copy_within(from..from + len, to),
        }
    }

    fn take_page(&mut self, class: Class) -> Option<u16> {
        if self.free.is_empty() && self.pages.len() < MAX_PAGES {
            self.free.push(self.pages.len() as u16);
            self.pages.push(SlotPage::default());
        }
        let number = self.free.pop()?;
        self.pages[usize::from(number)] =
            SlotPage { bytes: Page::take(), class, slot_len: class.size() as u16 };
        Some(number)
    }
}
