//! An allocator of pages of one size, which therefore never fragments. Beside it are two calls on the system's page cache.
//!
//! This crate is a part of `shoal-node`, and promises no API.
//!
//! Pages are cut from the system's huge pages where it has any. That spares a read most misses in the
//! processor's table of addresses. All stores of a process share one pool, so only one huge page is partly used.
//!
//! **Rejected:** the global allocator. mimalloc adds 3 % to blocks of this size, and 7 to 25 % to whole large values.

#[cfg(target_os = "linux")]
mod page_cache;
mod pool;
mod system;

#[cfg(target_os = "linux")]
pub use page_cache::{is_cached, read_cached, start_writeback};
use pool::{Memory, Pool};
use std::ops::{Deref, DerefMut};
pub use system::keep_huge_pages_to_pool;

/// The bytes of a page.
pub const PAGE: usize = 16 * 1024;

static POOL: Pool = Pool::new();

/// A page, which returns to the pool when it is dropped. The default has no bytes.
#[derive(Default)]
pub struct Page(Option<Memory>);

impl Page {
    /// Takes a page from the pool. It still holds the bytes of its last use.
    #[must_use]
    pub fn take() -> Self {
        Self(Some(POOL.take()))
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(|memory| POOL.give(memory));
    }
}

impl Deref for Page {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.0.as_deref().map_or(&[], |bytes| bytes)
    }
}

impl AsRef<[u8]> for Page {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl DerefMut for Page {
    #[inline]
    fn deref_mut(&mut self) -> &mut [u8] {
        self.0.as_deref_mut().map_or(&mut [], |bytes| bytes)
    }
}

/// Grows the pool if it is about to run out. The system has to clear a huge page, so call it before taking a lock.
#[inline]
pub fn prepare() {
    POOL.prepare();
}

/// Returns some of the unused pages to the system. Call it regularly.
pub fn release_unused() {
    POOL.release_unused(system::pages_per_frame());
}

/// Returns all but a few of them, which takes a second for some gigabytes.
pub fn release_all_unused() {
    while POOL.release_unused(system::pages_per_frame()) {}
}
