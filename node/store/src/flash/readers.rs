//! The threads that read the log's file.
//!
//! A thread takes all reads that wait, has the kernel begin them, and then collects them. So the device has a deep queue, and a
//! batch shares the cost of waking threads, which is as large as that of a read.

use crate::limits;
use parking_lot::{Condvar, Mutex};
use std::{collections::VecDeque, fs::File, io, os::unix::fs::FileExt as _, sync::Arc, thread};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// The most reads of one batch.
const BATCH: usize = 64;
/// A batch ends with the read that reaches so many bytes. Its answers leave together, and a slow device must show progress in time.
const BATCH_BYTES: usize = 1024 * 1024;
/// There is a thread for so many cores.
const CORES_PER_THREAD: usize = 4;

/// Its threads end when it is dropped.
#[derive(Debug)]
pub(super) struct Readers {
    queue: Arc<Queue>,
    places: Arc<Semaphore>,
}

#[derive(Debug)]
struct Queue {
    /// `None` once it is closed.
    reads: Mutex<Option<VecDeque<Read>>>,
    has_reads: Condvar,
}

#[derive(Debug)]
struct Read {
    offset: u64,
    len: usize,
    done: oneshot::Sender<io::Result<Vec<u8>>>,
    _place: OwnedSemaphorePermit,
}

impl Readers {
    pub(super) fn start(file: &Arc<File>) -> io::Result<Self> {
        let queue = Arc::new(Queue { reads: Mutex::new(Some(VecDeque::new())), has_reads: Condvar::new() });
        let readers = Self { queue, places: Arc::new(Semaphore::new(limits::FLASH_READS)) };
        let cores = thread::available_parallelism().map_or(1, usize::from);
        for _ in 0..cores.div_ceil(CORES_PER_THREAD).min(limits::FLASH_READERS) {
            let (queue, file) = (readers.queue.clone(), file.clone());
            thread::Builder::new().name("flash-reader".into()).spawn(move || {
                while let Some(batch) = queue.take() {
                    read_all(&file, batch);
                }
            })?;
        }
        Ok(readers)
    }

    #[cfg(target_os = "linux")]
    pub(super) fn are_idle(&self) -> bool {
        self.places.available_permits() == limits::FLASH_READS
    }

    pub(super) async fn read(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let _place = self.places.clone().acquire_owned().await.map_err(io::Error::other)?;
        let (done, result) = oneshot::channel();
        self.queue.push(Read { offset, len, done, _place });
        result.await.map_err(io::Error::other)?
    }
}

impl Drop for Readers {
    fn drop(&mut self) {
        *self.queue.reads.lock() = None;
        self.queue.has_reads.notify_all();
    }
}

impl Queue {
    fn push(&self, read: Read) {
        let begins_batch = self.reads.lock().as_mut().is_some_and(|reads| {
            reads.push_back(read);
            reads.len() % BATCH == 1
        });
        if begins_batch {
            self.has_reads.notify_one();
        }
    }

    /// Waits for reads, and leaves out those that have timed out.
    fn take(&self) -> Option<Vec<Read>> {
        let mut reads = self.reads.lock();
        self.has_reads.wait_while(&mut reads, |reads| reads.as_ref().is_some_and(VecDeque::is_empty));
        let reads = reads.as_mut()?;
        let mut bytes = 0;
        let has_room = |read: &&Read| {
            bytes += read.len;
            bytes - read.len < BATCH_BYTES
        };
        let count = reads.iter().take(BATCH).take_while(has_room).count();
        Some(reads.drain(..count).filter(|read| !read.done.is_closed()).collect())
    }
}

fn read_all(file: &File, batch: Vec<Read>) {
    #[cfg(target_os = "linux")]
    for Read { offset, len, .. } in batch.iter().filter(|_| batch.len() > 1) {
        // It is only a hint: the read itself reports what fails.
        _ = rustix::fs::fadvise(
            file,
            *offset,
            std::num::NonZero::new(*len as u64),
            rustix::fs::Advice::WillNeed,
        );
    }
    let results: Vec<_> = batch.iter().map(|it| read(file, it.offset, it.len)).collect();
    for (read, result) in batch.into_iter().zip(results) {
        _ = read.done.send(result);
    }
}

pub(super) fn read(file: &File, offset: u64, len: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; len];
    file.read_exact_at(&mut bytes, offset).map(|()| bytes)
}
