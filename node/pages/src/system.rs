//! Memory from the operating system. Only Linux takes advice on it.

use crate::PAGE;
use rustix::mm::{self, MapFlags, ProtFlags};
use std::alloc::{Layout, handle_alloc_error};

pub(crate) const HUGE_PAGE: usize = 2 * 1024 * 1024;
/// The addresses that are reserved at once.
pub(crate) const RESERVED_BYTES: usize = 16 * HUGE_PAGE;

enum Advice {
    UseHugePages,
    AvoidHugePages,
    Release,
}

/// Reserves addresses for the life of the process. They take no memory until they are written.
#[expect(unsafe_code, reason = "the system answers with a pointer")]
pub(crate) fn reserve() -> &'static mut [[u8; HUGE_PAGE]] {
    // One more, since the system need not align them.
    const LEN: usize = RESERVED_BYTES + HUGE_PAGE;
    let access = ProtFlags::READ | ProtFlags::WRITE;
    // SAFETY: without an address, the system chooses one that nothing else uses.
    let mapped = unsafe { mm::mmap_anonymous(std::ptr::null_mut(), LEN, access, MapFlags::PRIVATE) };
    let Ok(start) = mapped else { handle_alloc_error(Layout::new::<[u8; LEN]>()) };
    // SAFETY: the mapping has `LEN` bytes that read as zeros. It is never unmapped, and this is the only reference to it.
    let bytes = unsafe { std::slice::from_raw_parts_mut(start.cast::<u8>(), LEN) };
    advise(bytes, Advice::AvoidHugePages);
    let aligned = start.addr().next_multiple_of(HUGE_PAGE) - start.addr();
    bytes[aligned..aligned + RESERVED_BYTES].as_chunks_mut().0
}

/// Puts a huge page behind `bytes`, if the system has one.
pub(crate) fn populate(bytes: &mut [u8; HUGE_PAGE]) {
    advise(bytes, Advice::UseHugePages);
    bytes[0] = 0;
    // The page stays huge. Without this, the system would fill the gaps that `release` leaves in it.
    advise(bytes, Advice::AvoidHugePages);
}

/// Returns the memory behind `bytes` to the system.
pub(crate) fn release(bytes: &mut [u8; PAGE]) {
    advise(bytes, Advice::Release);
}

#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "advice may change the bytes")]
fn advise(bytes: &mut [u8], advice: Advice) {
    // The system would round the length up to its own page size.
    if !bytes.len().is_multiple_of(rustix::param::page_size()) {
        return;
    }
    let advice = match advice {
        Advice::UseHugePages => mm::Advice::LinuxHugepage,
        Advice::AvoidHugePages => mm::Advice::LinuxNoHugepage,
        Advice::Release => mm::Advice::LinuxDontNeed,
    };
    // SAFETY: the advice covers only `bytes`, which are borrowed mutably and stay mapped. At most it zeroes them. A refusal
    // changes nothing.
    let _ = unsafe { mm::madvise(bytes.as_mut_ptr().cast(), bytes.len(), advice) };
}

#[cfg(not(target_os = "linux"))]
fn advise(_: &mut [u8], _: Advice) {}
