//! The pages that nobody uses.

use crate::{
    PAGE,
    system::{self, HUGE_PAGE},
};
use std::collections::BTreeMap;
use std::sync::{
    Mutex, MutexGuard, PoisonError,
    atomic::{AtomicBool, Ordering::Relaxed},
};

/// The pool grows ahead of need when it has only so many pages left.
const LOW_PAGES: usize = 16;
/// Unused pages that stay in memory: room for the largest value.
const KEPT_PAGES: usize = 512;
/// Pages that one step returns to the system, in about a millisecond.
const RELEASED_AT_ONCE: usize = 256;

pub(crate) type Memory = &'static mut [u8; PAGE];

pub(crate) struct Pool {
    unused: Mutex<Unused>,
    is_low: AtomicBool,
}

struct Unused {
    /// Pages that take memory.
    resident: Vec<Memory>,
    /// More of them, by frame: a page of the system may hold several, and is released only as a whole.
    waiting: BTreeMap<usize, Vec<Memory>>,
    /// Pages that take none until they are written.
    released: Vec<Memory>,
    /// Addresses that are not cut into pages yet.
    reserved: &'static mut [[u8; HUGE_PAGE]],
}

impl Pool {
    pub(crate) const fn new() -> Self {
        let unused = Unused {
            resident: Vec::new(),
            waiting: BTreeMap::new(),
            released: Vec::new(),
            reserved: &mut [],
        };
        Self { unused: Mutex::new(unused), is_low: AtomicBool::new(false) }
    }

    pub(crate) fn take(&self) -> Memory {
        loop {
            let mut unused = self.lock();
            let Some(memory) = unused.pop() else {
                self.grow(unused);
                continue;
            };
            if unused.len() == LOW_PAGES {
                self.is_low.store(true, Relaxed);
            }
            return memory;
        }
    }

    pub(crate) fn give(&self, memory: Memory) {
        self.lock().resident.push(memory);
    }

    #[inline]
    pub(crate) fn prepare(&self) {
        if self.is_low.load(Relaxed) && self.is_low.swap(false, Relaxed) {
            let unused = self.lock();
            if unused.len() <= LOW_PAGES {
                self.grow(unused);
            }
        }
    }

    /// Takes one step. Returns false if there was none to take.
    pub(crate) fn release_unused(&self, pages_per_frame: usize) -> bool {
        let mut unused = self.lock();
        let kept = unused.resident.len().saturating_sub(RELEASED_AT_ONCE).max(KEPT_PAGES);
        if unused.resident.len() <= kept {
            return false;
        }
        let pages = unused.resident.split_off(kept).into_iter();
        let mut frames: Vec<_> =
            pages.filter_map(|page| unused.complete_frame(page, pages_per_frame)).collect();
        drop(unused);
        frames.iter_mut().for_each(|frame| system::release(frame));
        self.lock().released.extend(frames.into_iter().flatten());
        true
    }

    /// Cuts one more huge page. Other threads do not wait for the system to clear it.
    #[cold]
    fn grow(&self, mut unused: MutexGuard<'_, Unused>) {
        if unused.reserved.is_empty() {
            unused.reserved = system::reserve();
        }
        let huge = unused.reserved.split_off_first_mut().expect("a reservation is not empty");
        drop(unused);
        system::populate(huge);
        self.lock().resident.extend(pages_of(huge));
    }

    fn lock(&self) -> MutexGuard<'_, Unused> {
        self.unused.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Unused {
    /// At least so many.
    fn len(&self) -> usize {
        self.resident.len() + self.waiting.len() + self.released.len()
    }

    /// Prefers a page that takes memory anyway.
    fn pop(&mut self) -> Option<Memory> {
        if self.resident.is_empty()
            && let Some((_, pages)) = self.waiting.pop_first()
        {
            self.resident.extend(pages);
        }
        self.resident.pop().or_else(|| self.released.pop())
    }

    /// Adds a page to its frame. Returns the frame's pages once all are unused.
    fn complete_frame(&mut self, page: Memory, pages_per_frame: usize) -> Option<Vec<Memory>> {
        let frame = page.as_ptr().addr() / (PAGE * pages_per_frame);
        let pages = self.waiting.entry(frame).or_default();
        pages.push(page);
        if pages.len() == pages_per_frame { self.waiting.remove(&frame) } else { None }
    }
}

fn pages_of(huge: &'static mut [u8; HUGE_PAGE]) -> impl Iterator<Item = Memory> {
    huge.as_chunks_mut().0.iter_mut().rev()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes pages, and writes each one's number to both of its ends.
    fn numbered(pool: &Pool, count: usize) -> Vec<Memory> {
        let number = |number: usize| {
            let page = pool.take();
            page[..size_of::<usize>()].copy_from_slice(&number.to_le_bytes());
            page[PAGE - size_of::<usize>()..].copy_from_slice(&number.to_le_bytes());
            page
        };
        (0..count).map(number).collect()
    }

    fn has_number(page: &[u8; PAGE], number: usize) -> bool {
        page.starts_with(&number.to_le_bytes()) && page.ends_with(&number.to_le_bytes())
    }

    /// The bytes of its first reservation that it has cut into pages.
    fn cut(pool: &Pool) -> usize {
        (system::RESERVED_BYTES - size_of_val(pool.lock().reserved)) % system::RESERVED_BYTES
    }

    #[test]
    fn pages_do_not_overlap() {
        let pages = numbered(&Pool::new(), system::RESERVED_BYTES / PAGE + 1);
        assert!(pages.iter().enumerate().all(|(number, page)| has_number(page, number)));
    }

    #[test]
    fn unused_pages_are_released_in_steps_and_used_again_while_their_neighbours_keep_their_bytes() {
        let (pool, count) = (Pool::new(), 2 * (KEPT_PAGES + RELEASED_AT_ONCE + 128));
        let (used, unused): (Vec<_>, Vec<_>) =
            numbered(&pool, count).into_iter().enumerate().partition(|(number, _)| number % 2 == 0);
        unused.into_iter().for_each(|(_, page)| pool.give(page));
        let resident = [(); 3].map(|()| {
            pool.release_unused(1);
            pool.lock().resident.len()
        });
        assert_eq!(resident, [KEPT_PAGES + 128, KEPT_PAGES, KEPT_PAGES]);
        numbered(&pool, count / 2);
        assert_eq!(cut(&pool), count * PAGE);
        assert!(used.iter().all(|(number, page)| has_number(page, *number)));
    }

    #[test]
    fn a_frame_of_64_kib_is_released_once_all_its_pages_are_unused() {
        let pool = Pool::new();
        numbered(&pool, KEPT_PAGES + 1_024).into_iter().rev().for_each(|page| pool.give(page));
        let (used, unused): (Vec<_>, Vec<_>) =
            numbered(&pool, 1_024).into_iter().enumerate().partition(|(number, _)| number % 8 == 1);
        unused.into_iter().for_each(|(_, page)| pool.give(page));
        while pool.release_unused(4) {}
        assert_eq!(pool.lock().released.iter().filter(|page| has_number(page, 0)).count(), 512);
        numbered(&pool, KEPT_PAGES + 3 * used.len());
        assert_eq!(pool.lock().released.len(), 512, "the gaps in used frames are filled first");
        assert!(used.iter().all(|(number, page)| has_number(page, *number)));
    }

    #[test]
    fn it_grows_ahead_only_when_it_is_about_to_run_out() {
        let pool = Pool::new();
        let cut_bytes = [0, HUGE_PAGE / PAGE - LOW_PAGES - 1, 1, 1].map(|count| {
            numbered(&pool, count);
            pool.prepare();
            cut(&pool)
        });
        assert_eq!(cut_bytes, [0, HUGE_PAGE, 2 * HUGE_PAGE, 2 * HUGE_PAGE]);
    }
}
