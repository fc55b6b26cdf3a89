//! The command's allocator: mimalloc behind a cache of the small blocks that each thread has freed last.
//!
//! This crate is a part of `shoal-node`, and promises no API.
//!
//! mimalloc hands out all free blocks of a page before it reuses one. So short-lived blocks wander through more memory than a core
//! caches, and each allocation waits for it. The block that was freed last is still cached.

use mimalloc::MiMalloc;
use std::{
    alloc::{GlobalAlloc, Layout},
    cell::Cell,
    ptr,
};

/// The sizes and addresses of cached blocks are multiples of this.
const STEP: usize = 16;
/// How many sizes are cached.
const SIZES: usize = 64;
/// How many blocks of each size a thread keeps. They take 2 MiB at most.
const DEPTH: u8 = 64;

thread_local! {
    static CACHE: Cache = const { Cache::new() };
}

/// The allocator.
#[derive(Debug)]
pub struct Heap;

/// The free blocks of a thread: a stack for each size.
struct Cache {
    lens: [Cell<u8>; SIZES],
    stacks: [[Cell<*mut u8>; DEPTH as usize]; SIZES],
}

/// One of the cached sizes, counted from 0.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Size(usize);

impl Size {
    /// The smallest that holds `layout`.
    fn of(layout: Layout) -> Option<Self> {
        let number = layout.size().wrapping_sub(1) / STEP;
        (number < SIZES && layout.align() <= STEP).then_some(Self(number))
    }

    /// What mimalloc is asked for, so that a block serves every layout of its size.
    fn layout(self) -> Layout {
        Layout::from_size_align((self.0 + 1) * STEP, STEP).expect("a cached size is small")
    }
}

impl Cache {
    const fn new() -> Self {
        Self {
            lens: [const { Cell::new(0) }; SIZES],
            stacks: [const { [const { Cell::new(ptr::null_mut()) }; DEPTH as usize] }; SIZES],
        }
    }

    fn pop(&self, Size(size): Size) -> Option<*mut u8> {
        let len = self.lens[size].get().checked_sub(1)?;
        self.lens[size].set(len);
        Some(self.stacks[size].get(usize::from(len))?.get())
    }

    /// False if the stack is full.
    fn push(&self, Size(size): Size, block: *mut u8) -> bool {
        let len = self.lens[size].get();
        let Some(top) = self.stacks[size].get(usize::from(len)) else { return false };
        top.set(block);
        self.lens[size].set(len + 1);
        true
    }
}

/// Threads for scripts and files come and go.
impl Drop for Cache {
    #[expect(unsafe_code, reason = "it frees blocks")]
    fn drop(&mut self) {
        for size in (0..SIZES).map(Size) {
            while let Some(block) = self.pop(size) {
                // SAFETY: mimalloc has made the block with this layout, and only the cache holds it.
                unsafe { MiMalloc.dealloc(block, size.layout()) };
            }
        }
    }
}

#[expect(unsafe_code, reason = "an allocator deals in pointers")]
// SAFETY: a block of a cached size comes from mimalloc with that size's layout, which covers the caller's. It is in use, in one
// stack, or freed. Other blocks pass through. Nothing here allocates or unwinds.
unsafe impl GlobalAlloc for Heap {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let size = Size::of(layout);
        let cached = size.and_then(|size| CACHE.try_with(|cache| cache.pop(size)).ok()?);
        // SAFETY: neither layout is empty.
        cached.unwrap_or_else(|| unsafe { MiMalloc.alloc(size.map_or(layout, Size::layout)) })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: neither layout is empty.
        unsafe { MiMalloc.alloc_zeroed(Size::of(layout).map_or(layout, Size::layout)) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let size = Size::of(layout);
        if !size.is_some_and(|size| CACHE.try_with(|cache| cache.push(size, block)) == Ok(true)) {
            // SAFETY: mimalloc has made the block with this layout.
            unsafe { MiMalloc.dealloc(block, size.map_or(layout, Size::layout)) };
        }
    }

    unsafe fn realloc(&self, block: *mut u8, old: Layout, new_bytes: usize) -> *mut u8 {
        // SAFETY: the caller vouches for the new size, and for a block of the old layout. A new block does not overlap it.
        unsafe {
            let new = Layout::from_size_align_unchecked(new_bytes, old.align());
            match (Size::of(old), Size::of(new)) {
                (None, None) => MiMalloc.realloc(block, old, new_bytes),
                (from, to) if from == to => block,
                _ => {
                    let moved = self.alloc(new);
                    if !moved.is_null() {
                        ptr::copy_nonoverlapping(block, moved, old.size().min(new_bytes));
                        self.dealloc(block, old);
                    }
                    moved
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{sync::mpsc::sync_channel, thread};

    #[global_allocator]
    static HEAP: Heap = Heap;

    #[test]
    fn a_thread_gets_the_blocks_back_that_it_has_freed_last_and_keeps_a_bounded_number() {
        let block = |bytes| Vec::<u8>::with_capacity(bytes);
        let blocks = Vec::from_iter((0..2 * DEPTH).map(|_| block(1_000)));
        let last_kept = blocks[usize::from(DEPTH) - 1].as_ptr();
        drop(blocks);
        let reused = block(993);
        assert_eq!(reused.as_ptr(), last_kept);
    }

    #[test]
    fn blocks_keep_their_bytes_through_every_size_and_zeroed_ones_are_zero() {
        let (mut bytes, most) = (Vec::new(), 2 * SIZES * STEP);
        for len in 0..most {
            bytes.reserve_exact(1);
            bytes.push(len as u8);
            drop(vec![0xFF_u8; len]);
            assert!(vec![0_u8; len].iter().all(|byte| *byte == 0));
        }
        while bytes.pop().is_some() {
            bytes.shrink_to_fit();
            assert!(bytes.iter().enumerate().all(|(place, byte)| *byte == place as u8));
        }
    }

    #[test]
    fn a_block_with_a_wider_alignment_keeps_it() {
        #[repr(align(256))]
        struct Wide(u8);
        drop([(); 8].map(|()| vec![1_u8; size_of::<Wide>()]));
        assert!(
            [1; 8]
                .map(Wide)
                .map(Box::new)
                .iter()
                .all(|wide| ptr::from_ref(&wide.0).addr().is_multiple_of(256))
        );
    }

    #[test]
    fn threads_that_end_free_the_blocks_of_others_and_no_block_is_shared() {
        for _ in 0..8 {
            let (sender, receiver) = sync_channel::<Vec<u8>>(100);
            thread::scope(|scope| {
                scope.spawn(move || {
                    (1..3_000).for_each(|len| sender.send(vec![len as u8; len % 1_500]).unwrap())
                });
                scope.spawn(move || {
                    for (len, bytes) in (1..).zip(receiver) {
                        assert_eq!(bytes, vec![len as u8; len % 1_500]);
                    }
                });
            });
        }
    }
}
