//! Calls on the page cache of a file that the libraries lack.

use rustix::io::{ReadWriteFlags, preadv2};
use std::{fs::File, io::IoSliceMut, os::fd::AsRawFd as _};

/// The number of `cachestat`, which Linux has from 6.5.
const CACHESTAT: libc::c_long = 451;

/// Whether the page cache has all these bytes of a file, and the system tells that.
#[must_use]
pub fn is_cached(file: &File, offset: u64, len: usize) -> bool {
    let page = rustix::param::page_size() as u64;
    cached_pages(file, offset, len as u64) >= (offset + len as u64).div_ceil(page) - offset / page
}

/// These bytes of a file, if the page cache has all of them.
///
/// Otherwise the kernel may begin to read the device. It does not wait for the bytes, but it does wait for a place in a full queue.
#[must_use]
pub fn read_cached(file: &File, offset: u64, len: usize) -> Option<Vec<u8>> {
    let mut bytes = vec![0; len];
    let read = preadv2(file, &mut [IoSliceMut::new(&mut bytes)], offset, ReadWriteFlags::NOWAIT);
    (read == Ok(len)).then_some(bytes)
}

/// Begins to write these bytes of a file to its device. It is only a hint.
#[expect(unsafe_code, reason = "left alone, the kernel writes gigabytes at once, and reads wait for seconds")]
pub fn start_writeback(file: &File, offset: u64, len: usize) {
    // SAFETY: the call takes no memory, and the descriptor is open.
    unsafe { libc::sync_file_range(file.as_raw_fd(), offset as _, len as _, libc::SYNC_FILE_RANGE_WRITE) };
}

/// Zero if the call fails.
#[expect(unsafe_code, reason = "it spares a cached read two changes of thread")]
fn cached_pages(file: &File, offset: u64, len: u64) -> u64 {
    let (range, mut counts) = ([offset, len], [0_u64; 5]);
    // SAFETY: the kernel reads a `cachestat_range` of two u64, and writes a `cachestat` of five. Both outlive the call.
    unsafe { libc::syscall(CACHESTAT, file.as_raw_fd(), range.as_ptr(), counts.as_mut_ptr(), 0) };
    counts[0]
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::FileExt as _;

    /// An old kernel, a sandbox or a trimmed cache may refuse any read.
    #[test]
    fn a_read_has_the_bytes_of_the_file_or_none() {
        let (file, bytes) =
            (tempfile::tempfile().unwrap(), Vec::from_iter((0..20_000).map(|n| (n % 251) as u8)));
        file.write_all_at(&bytes, 0).unwrap();
        file.set_len(1 << 30).unwrap();
        assert!(read_cached(&file, 4_000, 9_000).is_none_or(|read| read == bytes[4_000..13_000]));
        assert!(!is_cached(&file, 1 << 29, 100));
        assert_eq!(read_cached(&file, (1 << 30) - 10, 100), None);
    }
}
