//! A log on flash for the strings that memory evicts.
//!
//! ```text
//! shard ── append ──> write buffer ──> writer ──> device: a ring, whose oldest stubs are evicted before it is overwritten
//!   │                      └──────────────┬─────────┘
//!   └── stub ──> Loads ── load ──> read ──┘
//! ```
//!
//! The stub in memory decides what a key holds; the log only supplies bytes. So whatever goes wrong with the device is an eviction.
//!
//! Quorums, anti-entropy, `SCAN` and expiry need every key and version without I/O. A ring without compaction writes each value
//! once, unless it is [popular](reinsertion).
//!
//! **Rejected:** foyer, which pads entries to 4 KiB, keeps a second index and does not report what it drops. Rebuilds that walk
//! the whole log: in a large cluster a new owner needs a small part of each source's log, so a rebuild goes by hash and reads
//! each page's values together, in the order of the log.
//!
//! **Cost:** stubs limit small values, and overwritten ones keep their space until the ring returns.
//!
//! A read that fails, finds damage or waits 500 ms in which the device finishes no other evicts its value. Reads that queue for a
//! sound device evict nothing. A failed write evicts the values in the buffer, and the log takes none for a second.

mod cipher;
mod file;
mod loads;
mod log;
mod readers;
mod reinsertion;
mod resume;
mod writer;

pub use file::FlashFile;
pub use loads::Loads;
pub use resume::FlashState;

use crate::{
    Store, TierStats,
    cold::{Extent, Held, Stub, Summary},
    limits,
};
use bytes::Bytes;
use cipher::Cipher;
use futures::{FutureExt as _, future::BoxFuture};
use log::Log;
use parking_lot::Mutex;
use shoal_membership::LogGate;
use shoal_proto::types::{Entry, Value};
use std::{
    fmt, io,
    panic::{RefUnwindSafe, UnwindSafe},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};
use tokio::{
    sync::{Notify, Semaphore},
    time::{Instant, timeout},
};

/// The bytes under a log. A device may fail, stall, and return bytes that were never written.
pub trait FlashDevice: fmt::Debug + Send + Sync {
    /// Reads without blocking the caller's thread.
    fn read(&self, offset: u64, len: usize) -> BoxFuture<'_, io::Result<Vec<u8>>>;

    /// Reads on the caller's thread, for [`Store::read_blocking`].
    ///
    /// # Errors
    /// Those of the device.
    fn read_blocking(&self, offset: u64, len: usize) -> io::Result<Vec<u8>>;

    /// Writes `parts` one after the other, without blocking the caller's thread. They need not survive a crash.
    fn write(&self, offset: u64, parts: Vec<Bytes>) -> BoxFuture<'_, io::Result<()>>;

    /// Makes what was written survive a power cut, on the caller's thread.
    ///
    /// # Errors
    /// Those of the device.
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    /// Whether it is new, and so lacks what an earlier start has written.
    fn is_blank(&self) -> bool;
}

/// Where and how fast a store writes its log.
#[derive(Debug, Clone)]
pub struct FlashConfig {
    /// Holds the log.
    pub device: Arc<dyn FlashDevice>,
    /// The bytes of the log.
    pub size: u64,
    /// The most bytes a second. Without it, a burst of `size` is followed by `limits::FLASH_WRITE_RATE`.
    pub write_rate: Option<u64>,
}

// The node's `StartOptions` hold it, and were released with these traits. A torn device is a case that the log expects.
impl UnwindSafe for FlashConfig {}
impl RefUnwindSafe for FlashConfig {}

/// The log that all shards share.
pub(crate) struct Flash {
    device: Arc<dyn FlashDevice>,
    pub(crate) size: u64,
    /// May be taken under a shard's lock.
    log: Mutex<Log>,
    /// Made at the first use, unless a snapshot has brought its key.
    cipher: OnceLock<Cipher>,
    /// Wakes the writer.
    has_batch: Notify,
    /// Wakes those that wait for room in the buffer.
    has_written: Notify,
    /// A permit for each byte that loads may read. Their callers can count a value only once they have it.
    load_room: Semaphore,
    counters: Counters,
    complaints: Mutex<LogGate>,
}

#[derive(Default)]
struct Counters {
    reads: AtomicU64,
    /// Reads that have waited for the device, and got their bytes. Those of the page cache say nothing about it.
    delivered: AtomicU64,
    read_nanos: AtomicU64,
    read_errors: AtomicU64,
    write_errors: AtomicU64,
    refused: AtomicU64,
}

impl Flash {
    /// The bytes that a record takes beside its value.
    pub(crate) const OVERHEAD: usize = cipher::OVERHEAD;

    /// Whether the log takes a value of `len` bytes that was used so often, if the policy counts that.
    pub(crate) fn admits(&self, len: usize, uses: Option<u32>) -> bool {
        let is_admitted = self.log.lock().admits((len + Self::OVERHEAD) as u64, uses);
        self.counters.refused.fetch_add(u64::from(!is_admitted), Relaxed);
        is_admitted
    }

    /// Whether it takes any value at the moment.
    pub(crate) fn has_room(&self) -> bool {
        self.log.lock().has_room()
    }

    /// The position of the next record.
    pub(crate) fn head(&self) -> u64 {
        self.log.lock().head
    }

    /// Whether a record lies in the eighth of the log that is reused next.
    pub(crate) fn overwrites_soon(&self, extent: Extent) -> bool {
        self.log.lock().head - extent.position > self.size - self.size / 8
    }

    /// Waits until the writer has brought the log into such a state.
    async fn until(&self, holds: fn(&Log) -> bool) {
        loop {
            let written = self.has_written.notified();
            if holds(&self.log.lock()) {
                return;
            }
            written.await;
        }
    }

    /// Adds a value to the write buffer.
    pub(crate) fn append(&self, summary: Summary, stored: Vec<u8>) -> Extent {
        let record = self.cipher().seal(summary, stored);
        let (extent, completes_batch) = self.log.lock().append(record);
        if completes_batch {
            self.has_batch.notify_one();
        }
        extent
    }

    async fn read(&self, stub: &Stub) -> io::Result<Value> {
        if let Some(value) = self.unwritten(stub) {
            return Ok(value);
        }
        let (began, Extent { position, len }, counters) = (Instant::now(), stub.extent, &self.counters);
        let mut read = self.device.read(position % self.size, len as usize);
        let record = match (&mut read).now_or_never() {
            Some(record) => record,
            None => self.await_device(read).await,
        };
        counters.reads.fetch_add(1, Relaxed);
        counters.read_nanos.fetch_add(began.elapsed().as_nanos() as u64, Relaxed);
        self.open(stub, record?)
    }

    async fn await_device(&self, read: BoxFuture<'_, io::Result<Vec<u8>>>) -> io::Result<Vec<u8>> {
        let record = self.while_delivering(read).await.ok_or(io::ErrorKind::TimedOut)?;
        record.inspect(|_| _ = self.counters.delivered.fetch_add(1, Relaxed))
    }

    /// Waits for as long as the device finishes other reads: it is busy then, and evicting would only lose values.
    async fn while_delivering<T>(&self, mut event: impl Future<Output = T> + Unpin) -> Option<T> {
        let (delivered, mut silent_steps) = (&self.counters.delivered, 0);
        while silent_steps < limits::FLASH_READ_STEPS {
            let before = delivered.load(Relaxed);
            match timeout(limits::FLASH_READ_TIMEOUT / limits::FLASH_READ_STEPS, &mut event).await {
                Ok(output) => return Some(output),
                Err(_) if delivered.load(Relaxed) == before => silent_steps += 1,
                Err(_) => silent_steps = 0,
            }
        }
        None
    }

    /// The value of a stub whose record is still in the write buffer.
    fn unwritten(&self, stub: &Stub) -> Option<Value> {
        let record = self.log.lock().unwritten(stub.extent.position)?;
        self.open(stub, record.to_vec()).ok()
    }

    fn open(&self, stub: &Stub, record: Vec<u8>) -> io::Result<Value> {
        let value = self.cipher().open(stub.summary, record).and_then(|stored| stub.summary.expand(stored));
        value.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the record is not what was written"))
    }

    fn cipher(&self) -> &Cipher {
        self.cipher.get_or_init(|| Cipher::new(cipher::random()))
    }

    /// Counts a failure of the device, and logs it unless another was logged a moment ago.
    fn complain(&self, errors: &AtomicU64, error: &io::Error, what: &str) {
        errors.fetch_add(1, Relaxed);
        if let Some(held_back) = self.complaints.lock().pass(Instant::now()) {
            tracing::warn!(%error, held_back, "{what}");
        }
    }

    pub(crate) fn add_to(&self, stats: &mut TierStats) {
        let (log, counters) = (self.log.lock(), &self.counters);
        stats.flash_size = self.size;
        stats.flash_written_bytes = log.written_bytes;
        stats.flash_write_rate = log.write_rate;
        stats.flash_refused = counters.refused.load(Relaxed);
        stats.flash_reads = counters.reads.load(Relaxed);
        stats.flash_read_nanos = counters.read_nanos.load(Relaxed);
        stats.flash_read_errors = counters.read_errors.load(Relaxed);
        stats.flash_write_errors = counters.write_errors.load(Relaxed);
    }
}

#[doc(hidden)]
impl Store {
    /// The same store, which moves evicted strings to flash while [`Store::write_flash`] runs. It must be empty.
    #[must_use]
    pub fn with_flash(mut self, config: Option<FlashConfig>) -> Self {
        let Some(FlashConfig { device, size, write_rate }) = config else { return self };
        let (least, most) = limits::FLASH_BUFFER_BYTES.into_inner();
        let buffer_bytes = (self.max_bytes.load(Relaxed) / limits::FLASH_BUFFER_PART).clamp(least, most);
        let flash = Arc::new(Flash {
            device,
            size,
            log: Mutex::new(Log::new(size, buffer_bytes, write_rate)),
            cipher: OnceLock::new(),
            has_batch: Notify::new(),
            has_written: Notify::new(),
            load_room: Semaphore::new(limits::FLASH_LOAD_BYTES),
            counters: Counters::default(),
            complaints: Mutex::new(LogGate::new(limits::FLASH_LOGGED_AGAIN)),
        });
        let share = buffer_bytes / self.shards.len() as u64;
        self.shards.lock_each().for_each(|mut shard| shard.attach(flash.clone(), share));
        self.flash = Some(flash);
        self
    }

    /// Whether values may lie on flash.
    #[must_use]
    #[inline]
    pub fn has_flash(&self) -> bool {
        self.flash.is_some()
    }

    /// Waits briefly until the log has room for what further writes evict. It paces background work; requests never wait.
    pub async fn await_flash(&self) {
        let Some(flash) = &self.flash else { return };
        _ = timeout(limits::FLASH_PACE, flash.until(|log| !log.is_busy())).await;
    }

    /// The entry with its value. It reads flash on the caller's thread, for tools that look at a whole store. A failure evicts nothing.
    #[must_use]
    pub fn read_blocking(&self, held: Held) -> Option<Entry> {
        let Held::Stub(stub) = &held else { return held.in_memory() };
        let (flash, Extent { position, len }) = (self.flash.as_ref()?, stub.extent);
        let read = || flash.open(stub, flash.device.read_blocking(position % flash.size, len as usize)?);
        stub.with_value(flash.unwritten(stub).or_else(|| read().ok())?)
    }
}
