//! The log's device as a file.
//!
//! It goes through the page cache, so memory that nothing else needs spares the device reads, and records need no alignment.

use super::{
    FlashDevice,
    readers::{self, Readers},
};
use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
#[cfg(target_os = "linux")]
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::{
    fs::{self, File, TryLockError},
    io,
    os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::Path,
    sync::Arc,
};
use tokio::sync::Semaphore;

const NAME: &str = "node.flash";
/// The unit in which a file's metadata counts its blocks.
const BLOCK_BYTES: u64 = 512;
/// A read of up to so many bytes in the page cache stays on its caller's thread.
#[cfg(target_os = "linux")]
const CACHED_BYTES: usize = 64 * 1024;
/// After so many reads in a row from the page cache, the next one is expected there too.
#[cfg(target_os = "linux")]
const CACHED_STREAK: u32 = 256;

/// The file `node.flash` of a directory, locked against other nodes.
#[derive(Debug)]
pub struct FlashFile {
    file: Arc<File>,
    is_blank: bool,
    readers: Readers,
    /// A write that hangs keeps its thread, and no other one begins.
    writer: Arc<Semaphore>,
    /// The reads in a row that the page cache has served, up to [`CACHED_STREAK`].
    #[cfg(target_os = "linux")]
    streak: AtomicU32,
}

impl FlashFile {
    /// Checks that [`FlashFile::open`] could use `directory`, and changes nothing.
    ///
    /// # Errors
    /// Names the cause.
    pub fn check(directory: &Path, size: u64) -> io::Result<()> {
        let directory = std::path::absolute(directory)?;
        let existing = directory.ancestors().find(|path| path.exists()).unwrap_or(&directory);
        let refusal = |why: String| io::Error::other(format!("{}: {why}", existing.display()));
        if !existing.is_dir() {
            return Err(refusal("not a directory".into()));
        }
        let access = rustix::fs::Access::WRITE_OK | rustix::fs::Access::EXEC_OK;
        rustix::fs::access(existing, access).map_err(|error| refusal(error.to_string()))?;
        let device = rustix::fs::statvfs(existing)?;
        let own = fs::metadata(directory.join(NAME)).map_or(0, |file| file.blocks() * BLOCK_BYTES);
        let free = device.f_bavail.saturating_mul(device.f_frsize).saturating_add(own);
        if free < size {
            let (free, size) = (free >> 20, size.div_ceil(1 << 20));
            return Err(refusal(format!("only {free}MiB are free, and flash_size is {size}MiB")));
        }
        Ok(())
    }

    /// Opens the file, or makes it and its directory. It reserves `size` bytes.
    ///
    /// # Errors
    /// Those of the file system, or that another node has the file.
    pub fn open(directory: &Path, size: u64) -> io::Result<Self> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let mut options = File::options();
        let file = options
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(directory.join(NAME))?;
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => {
                return Err(io::Error::other("another node uses this directory: give each node its own"));
            }
            locked => locked?,
        }
        let is_blank = file.metadata()?.len() != size;
        if is_blank {
            file.set_len(size)?;
        }
        #[cfg(target_os = "linux")]
        prepare(&file, size)?;
        #[cfg(target_os = "linux")]
        if is_in_memory(&file) {
            tracing::warn!(directory = %directory.display(), size, "flash_dir is on tmpfs, so flash_size takes memory beside max_memory");
        }
        // A snapshot relies on the file's name, too.
        File::open(directory)?.sync_all()?;
        let file = Arc::new(file);
        Ok(Self {
            readers: Readers::start(&file)?,
            file,
            is_blank,
            writer: Arc::new(Semaphore::new(1)),
            #[cfg(target_os = "linux")]
            streak: AtomicU32::new(0),
        })
    }

    /// Reads from the page cache on the caller's thread.
    ///
    /// A read that misses could wait for the device's queue, so it asks first. That costs a tenth of a hit, and is left out while
    /// misses are rare and no read or write of this file waits for the device.
    #[cfg(target_os = "linux")]
    fn read_cached(&self, offset: u64, len: usize) -> Option<Vec<u8>> {
        let streak = self.streak.load(Relaxed);
        let is_safe =
            streak == CACHED_STREAK && self.writer.available_permits() > 0 && self.readers.are_idle();
        let may_read = is_safe || shoal_pages::is_cached(&self.file, offset, len);
        let bytes = may_read.then(|| shoal_pages::read_cached(&self.file, offset, len)).flatten();
        let next = if bytes.is_some() { CACHED_STREAK.min(streak + 1) } else { 0 };
        // All cores share the count, so it is written only when it changes.
        if next != streak {
            self.streak.store(next, Relaxed);
        }
        bytes
    }
}

/// Its threads may have the file a little longer.
impl Drop for FlashFile {
    fn drop(&mut self) {
        _ = self.file.unlock();
    }
}

impl FlashDevice for FlashFile {
    fn read(&self, offset: u64, len: usize) -> BoxFuture<'_, io::Result<Vec<u8>>> {
        #[cfg(target_os = "linux")]
        if len <= CACHED_BYTES
            && let Some(bytes) = self.read_cached(offset, len)
        {
            return std::future::ready(Ok(bytes)).boxed();
        }
        self.readers.read(offset, len).boxed()
    }

    fn read_blocking(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        readers::read(&self.file, offset, len)
    }

    fn write(&self, offset: u64, parts: Vec<Bytes>) -> BoxFuture<'_, io::Result<()>> {
        async move {
            let (file, turn) = (self.file.clone(), self.writer.clone().acquire_owned().await);
            #[cfg_attr(madsim, expect(deprecated, reason = "the simulation has its own device"))]
            let written = tokio::task::spawn_blocking(move || (write(&file, offset, &parts.concat()), turn));
            written.await.map_err(io::Error::other)?.0
        }
        .boxed()
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn is_blank(&self) -> bool {
        self.is_blank
    }
}

fn write(file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
    file.write_all_at(bytes, offset)?;
    #[cfg(target_os = "linux")]
    shoal_pages::start_writeback(file, offset, bytes.len());
    Ok(())
}

/// Reserves the blocks, so that other files cannot take them, and turns read-ahead and access times off.
#[cfg(target_os = "linux")]
fn prepare(file: &File, size: u64) -> io::Result<()> {
    use rustix::fs::{Advice, FallocateFlags, OFlags, fadvise, fallocate, fcntl_setfl};
    // Only the file's owner may.
    _ = fcntl_setfl(file, OFlags::NOATIME);
    let allocate = |offset, len| fallocate(file, FallocateFlags::empty(), offset, len);
    match reserve(size, file.metadata()?.blocks() * BLOCK_BYTES, allocate) {
        Ok(()) | Err(rustix::io::Errno::OPNOTSUPP) => Ok(fadvise(file, 0, None, Advice::Random)?),
        Err(error) => Err(error.into()),
    }
}

#[cfg(target_os = "linux")]
fn is_in_memory(file: &File) -> bool {
    const TMPFS: rustix::fs::FsWord = 0x0102_1994;
    rustix::fs::fstatfs(file).is_ok_and(|system| system.f_type == TMPFS)
}

/// Allocates what a file of `size` bytes lacks. XFS wants free space for the whole range of a call, even where the file has its
/// blocks, so the ranges are short.
#[cfg(target_os = "linux")]
fn reserve<E>(
    size: u64,
    allocated: u64,
    mut allocate: impl FnMut(u64, u64) -> Result<(), E>,
) -> Result<(), E> {
    const STEP: u64 = 64 << 20;
    if allocated >= size {
        return Ok(());
    }
    (0..size).step_by(STEP as usize).try_for_each(|offset| allocate(offset, STEP.min(size - offset)))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[test]
    fn a_file_in_memory_is_recognized() {
        let anonymous = rustix::fs::memfd_create("flash", rustix::fs::MemfdFlags::empty()).unwrap();
        assert!(is_in_memory(&anonymous.into()));
        assert!(!is_in_memory(&File::open("/proc/self/status").unwrap()));
    }

    #[test]
    fn a_file_that_fills_its_volume_is_reserved_again_and_grows() {
        const VOLUME: u64 = 10 << 30;
        let mut allocated = 0;
        for size in [9 << 30, 9 << 30, VOLUME - 7, VOLUME - 7] {
            let reserved = reserve(size, allocated, |offset, len| {
                let has_space = len <= VOLUME - allocated;
                has_space.then(|| allocated = allocated.max(offset + len)).ok_or("no space, says XFS")
            });
            assert_eq!((reserved, allocated), (Ok(()), size));
        }
    }
}
