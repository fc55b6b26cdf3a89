//! The allocator of the `shoal` command: mimalloc. Linking this crate makes it the program's allocator.
//!
//! **Rejected:** a cache of freed blocks for each thread. On three nodes it saves at most 2 % of the processor time of pipelined
//! `GET`, `INCR` or `HSET` (medians of 25 turns with and without it).

use mimalloc::MiMalloc;

/// Mimalloc's smallest unit.
const SLICE_KIB: std::ffi::c_long = 64;

#[global_allocator]
static HEAP: MiMalloc = MiMalloc;

/// Does nothing, because mimalloc keeps free blocks for each thread by itself. Programs written against 0.1.3 may call it.
pub fn cache_blocks() {}

/// Gives up the free pages of this thread. With `force`, all free pages go back to the system at once.
pub fn collect(force: bool) {
    mimalloc::collect(force);
}

/// Lets free memory go back to the system in parts smaller than a huge page.
pub fn release_small_pages() {
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_min_size, SLICE_KIB);
}
