//! The allocator of the `shoal` command: mimalloc, behind a small cache for each thread that serves requests.
//!
//! A request makes many short-lived allocations. Mimalloc reuses a freed block only after all other free blocks of its page, so
//! most of them would miss the processor's cache. The cache hands out the block that was freed last.
//!
//! **Gain:** on three nodes with `--async`, the cache saves 9 % of the processor time of a pipelined `EVAL`, 6 % of `HSET` and 2 % of
//! `INCR`. Edits at QUORUM and reads gain under 4 %. Two clusters took 30 turns each, one of them without [`cache_blocks`].
//! `benches/peers.sh asynchronous` has such loads.
//!
//! An allocator cannot be written without `unsafe`. Linking this crate makes it the program's allocator.

use mimalloc::MiMalloc;
use std::{
    alloc::{GlobalAlloc, Layout},
    cell::Cell,
    ptr,
};

/// Cached blocks have this alignment, and a multiple of it as their size.
const STEP: usize = 8;
/// The sizes that are cached: up to 512 bytes.
const CLASSES: usize = 64;
/// The most blocks of each size. A thread thus keeps at most 260 KiB.
const BLOCKS: usize = 16;
/// Mimalloc's smallest unit.
const SLICE_KIB: std::ffi::c_long = 64;

#[global_allocator]
static HEAP: Heap = Heap;

thread_local! {
    static CACHE: [FreeList; CLASSES] = const { [const { FreeList::new() }; CLASSES] };
}

/// Gives this thread a cache. Its blocks leak if the thread ends without a [`collect`].
///
/// A thread that compacts must have none, because it would put each copy into the hole of the last.
pub fn cache_blocks() {
    empty_cache();
    CACHE.with(|cache| cache.iter().for_each(|list| list.room.set(BLOCKS)));
}

/// Gives up the free pages of this thread. With `force`, all free pages go back to the system at once.
pub fn collect(force: bool) {
    empty_cache();
    mimalloc::collect(force);
}

/// Lets free memory go back to the system in parts smaller than a huge page.
pub fn release_small_pages() {
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_min_size, SLICE_KIB);
}

#[expect(unsafe_code)]
fn empty_cache() {
    for class in 0..CLASSES {
        while let Some(block) = CACHE.with(|cache| cache[class].pop()) {
            // SAFETY: mimalloc has allocated every block of a class with that class's layout.
            unsafe { MiMalloc.dealloc(block, layout_of(class)) };
        }
    }
}

/// Free blocks of one size. Each begins with the address of the next.
struct FreeList {
    first: Cell<*mut u8>,
    /// How many more it takes.
    room: Cell<usize>,
}

#[expect(unsafe_code)]
impl FreeList {
    const fn new() -> Self {
        Self { first: Cell::new(ptr::null_mut()), room: Cell::new(0) }
    }

    fn pop(&self) -> Option<*mut u8> {
        let block = Some(self.first.get()).filter(|it| !it.is_null())?;
        // SAFETY: the list owns the block, and `push` has written an address there.
        self.first.set(unsafe { block.cast::<*mut u8>().read() });
        self.room.update(|room| room + 1);
        Some(block)
    }

    /// Returns false if the list is full.
    ///
    /// # Safety
    /// The caller gives up `block`, which has the layout of this list's class.
    unsafe fn push(&self, block: *mut u8) -> bool {
        let Some(room) = self.room.get().checked_sub(1) else { return false };
        // SAFETY: every class has the size and the alignment for an address.
        unsafe { block.cast::<*mut u8>().write(self.first.replace(block)) };
        self.room.set(room);
        true
    }
}

fn class_of(layout: Layout) -> Option<usize> {
    Some(layout.size().wrapping_sub(1) / STEP).filter(|class| *class < CLASSES && layout.align() <= STEP)
}

fn layout_of(class: usize) -> Layout {
    Layout::from_size_align((class + 1) * STEP, STEP).expect("classes are small")
}

/// The layout that mimalloc gets in place of `layout`.
fn rounded(layout: Layout) -> Layout {
    class_of(layout).map_or(layout, layout_of)
}

struct Heap;

// SAFETY: every block comes from mimalloc and returns to it with its rounded layout, which covers all layouts of its class. A
// cached block has no other owner. The cache allocates nothing and has no destructor, so it can be used at any time.
#[expect(unsafe_code)]
unsafe impl GlobalAlloc for Heap {
    // A copy at each allocation would only lengthen the build.
    #[inline(never)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let cached = class_of(layout).and_then(|class| CACHE.with(|cache| cache[class].pop()));
        // SAFETY: the caller asks for at least one byte.
        cached.unwrap_or_else(|| unsafe { MiMalloc.alloc(rounded(layout)) })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller asks for at least one byte.
        unsafe { MiMalloc.alloc_zeroed(rounded(layout)) }
    }

    #[inline(never)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller gives up a block that it has got for `layout`.
        unsafe {
            if !class_of(layout).is_some_and(|class| CACHE.with(|cache| cache[class].push(block))) {
                MiMalloc.dealloc(block, rounded(layout));
            }
        }
    }

    #[inline(never)]
    unsafe fn realloc(&self, block: *mut u8, old: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller has got the block for `old`, and `size` makes a valid layout with its alignment.
        unsafe {
            let new = Layout::from_size_align_unchecked(size, old.align());
            match (class_of(old), class_of(new)) {
                (None, None) => return MiMalloc.realloc(block, old, size),
                (old, new) if old == new => return block,
                _ => {}
            }
            let moved = self.alloc(new);
            if !moved.is_null() {
                moved.copy_from_nonoverlapping(block, size.min(old.size()));
                self.dealloc(block, old);
            }
            moved
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address<T>(block: Vec<T>) -> usize {
        block.as_ptr().addr()
    }

    fn room(class: usize) -> usize {
        CACHE.with(|cache| cache[class].room.get())
    }

    #[test]
    fn the_cache_hands_out_the_last_block_and_keeps_few() {
        cache_blocks();
        let mut blocks = Vec::from_iter((0..100).map(|_| vec![1_u8; 40]));
        let last = address(blocks.pop().unwrap());
        assert_eq!(address(Vec::<u8>::with_capacity(33)), last);
        drop(blocks);
        assert_eq!(room(4), 0);
        collect(false);
        assert_eq!(room(4), BLOCKS);
    }

    #[test]
    fn blocks_keep_their_bytes_and_alignment_through_any_size_and_thread() {
        cache_blocks();
        let mut blocks = std::thread::scope(|it| it.spawn(|| vec![vec![0_u8; 3]; 64]).join().unwrap());
        let mut fills = [0; 64];
        for step in 0..20_000_usize {
            let (place, len) = (step * 37 % 64, step * step % 701);
            let block = &mut blocks[place];
            block.reserve_exact(len.saturating_sub(block.len()));
            block.resize(len, fills[place]);
            block.shrink_to_fit();
            assert_eq!(*block, vec![fills[place]; len]);
            fills[place] = step as u8;
            block.fill(fills[place]);
            assert!(address(Vec::<u128>::with_capacity(len / 16)).is_multiple_of(16));
        }
    }
}
