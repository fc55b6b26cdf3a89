//! Memory from the operating system. Only Linux takes advice on it.

use crate::{PAGE, pool::Memory};
use rustix::mm::{self, MapFlags, ProtFlags};
use std::{
    alloc::{Layout, handle_alloc_error},
    ffi::c_void,
    sync::{Mutex, PoisonError},
};

pub(crate) const HUGE_PAGE: usize = 2 * 1024 * 1024;
/// The addresses that are reserved at once.
pub(crate) const RESERVED_BYTES: usize = 16 * HUGE_PAGE;

enum Advice {
    UseHugePages,
    AvoidHugePages,
}

/// Whether this module has turned huge pages off for the process.
static ARE_HUGE_PAGES_KEPT: Mutex<bool> = Mutex::new(false);

/// Reserves addresses for the life of the process. They take no memory until they are written.
#[expect(unsafe_code, reason = "the system answers with a pointer")]
pub(crate) fn reserve() -> &'static mut [[u8; HUGE_PAGE]] {
    // One more, since the system need not align them.
    const LEN: usize = RESERVED_BYTES + HUGE_PAGE;
    let access = ProtFlags::READ | ProtFlags::WRITE;
    // SAFETY: without an address, the system chooses one that nothing else uses.
    let mapped = unsafe { mm::mmap_anonymous(std::ptr::null_mut(), LEN, access, MapFlags::PRIVATE) };
    let Ok(start) = mapped else { handle_alloc_error(Layout::new::<[u8; LEN]>()) };
    // `release` joins pages by their addresses.
    start.expose_provenance();
    // SAFETY: the mapping has `LEN` bytes that read as zeros. It is never unmapped, and this is the only reference to it.
    let bytes = unsafe { std::slice::from_raw_parts_mut(start.cast::<u8>(), LEN) };
    advise(bytes, Advice::AvoidHugePages);
    let aligned = start.addr().next_multiple_of(HUGE_PAGE) - start.addr();
    bytes[aligned..aligned + RESERVED_BYTES].as_chunks_mut().0
}

/// Puts a huge page behind `bytes`, if the system has one.
pub(crate) fn populate(bytes: &mut [u8; HUGE_PAGE]) {
    advise(bytes, Advice::UseHugePages);
    let are_kept = ARE_HUGE_PAGES_KEPT.lock().unwrap_or_else(PoisonError::into_inner);
    let turn = (*are_kept).then_some(are_kept);
    if turn.is_some() {
        allow_huge_pages(true);
    }
    bytes[0] = 0;
    if turn.is_some() {
        allow_huge_pages(false);
    }
    // The page stays huge. Without this, the system would fill the gaps that `release` leaves in it.
    advise(bytes, Advice::AvoidHugePages);
}

/// From now on only the pool gets new huge pages. A heap with gaps wastes most of each, and the system would fill the gaps that
/// the allocator has returned.
pub fn keep_huge_pages_to_pool() {
    let mut are_kept = ARE_HUGE_PAGES_KEPT.lock().unwrap_or_else(PoisonError::into_inner);
    // If the operator has turned them off, the pool gets none either.
    *are_kept |= allow_huge_pages(false);
}

/// Returns whether that has changed anything.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "advice reaches only known addresses, and the allocator maps new ones")]
fn allow_huge_pages(is_allowed: bool) -> bool {
    const NONE: libc::c_ulong = 0;
    // SAFETY: both calls take only numbers, and change no byte of memory.
    unsafe {
        (libc::prctl(libc::PR_GET_THP_DISABLE, NONE, NONE, NONE, NONE) == 0) != is_allowed
            && libc::prctl(libc::PR_SET_THP_DISABLE, libc::c_ulong::from(!is_allowed), NONE, NONE, NONE) == 0
    }
}

#[cfg(not(target_os = "linux"))]
fn allow_huge_pages(_: bool) -> bool {
    false
}

/// How many pages share a frame, which is a page of the system.
pub(crate) fn pages_per_frame() -> usize {
    rustix::param::page_size().div_ceil(PAGE)
}

/// Returns the memory behind `pages` to the system, if they are neighbours and fill whole frames.
#[expect(unsafe_code, reason = "it zeroes the bytes")]
pub(crate) fn release(pages: &mut [Memory]) {
    pages.sort_unstable_by_key(|page| page.as_ptr());
    let Some(address) = pages.first().map(|page| page.as_ptr().addr()) else { return };
    let (len, frame) = (pages.len() * PAGE, rustix::param::page_size());
    let are_neighbours =
        pages.iter().enumerate().all(|(place, page)| page.as_ptr().addr() == address + place * PAGE);
    if !(are_neighbours && address.is_multiple_of(frame) && len.is_multiple_of(frame)) {
        return;
    }
    let start: *mut c_void = std::ptr::with_exposed_provenance_mut(address);
    #[cfg(target_os = "linux")]
    // SAFETY: the range is exactly that of `pages`, which are borrowed mutably and stay mapped.
    if unsafe { mm::madvise(start, len, mm::Advice::LinuxDontNeed) }.is_ok() {
        return;
    }
    let (access, in_place) = (ProtFlags::READ | ProtFlags::WRITE, MapFlags::PRIVATE | MapFlags::FIXED);
    // SAFETY: the same range gets a new mapping with the same access. A failure may leave it without one, and ends the process.
    if unsafe { mm::mmap_anonymous(start, len, access, in_place) }.is_err() {
        handle_alloc_error(Layout::new::<[u8; PAGE]>());
    }
    // With the advice of its neighbours, the system joins the mappings again.
    pages.iter_mut().for_each(|page| advise(&mut page[..], Advice::AvoidHugePages));
}

#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "the call takes a pointer")]
fn advise(bytes: &mut [u8], advice: Advice) {
    // The system would round the length up to its own page size.
    if !bytes.len().is_multiple_of(rustix::param::page_size()) {
        return;
    }
    let advice = match advice {
        Advice::UseHugePages => mm::Advice::LinuxHugepage,
        Advice::AvoidHugePages => mm::Advice::LinuxNoHugepage,
    };
    // SAFETY: the advice covers only `bytes`, which are borrowed mutably and stay mapped. It changes none of them.
    let _ = unsafe { mm::madvise(bytes.as_mut_ptr().cast(), bytes.len(), advice) };
}

#[cfg(not(target_os = "linux"))]
fn advise(_: &mut [u8], _: Advice) {}
