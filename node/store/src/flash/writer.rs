//! The task that writes the buffer to the device.

use super::{Flash, log::Batch};
use crate::{Store, limits};
use futures::future::join;
use shoal_membership::hooks::sometimes;
use std::{io, ops::Range, time::Duration};
use tokio::{
    task::yield_now,
    time::{Instant, sleep, timeout},
};

/// How long records wait for a full batch.
const LINGER: Duration = Duration::from_millis(100);
/// How long the log takes no values after a failed write.
const PAUSE: Duration = Duration::from_secs(1);
/// A small log has so many segments, so that it loses little when it reuses one.
const LEAST_SEGMENTS: u64 = 64;
/// Stubs evicted under one hold of a shard's lock.
const EVICTED_AT_ONCE: usize = 64;
/// Shards that lose their stubs in one step. In a large store, each has only a few in a segment.
pub(super) const SHARDS_AT_ONCE: usize = 32;

impl Store {
    /// Writes the log until it is dropped. It returns at once without flash.
    #[doc(hidden)]
    pub async fn write_flash(&self) {
        let Some(flash) = &self.flash else { return };
        let segment = (flash.size / LEAST_SEGMENTS).clamp(1, limits::FLASH_SEGMENT_BYTES);
        join(self.write_batches(flash, segment), self.reinsert_popular(flash, segment)).await;
    }

    async fn write_batches(&self, flash: &Flash, segment: u64) {
        let (mut before, mut floor) = (Instant::now(), 0);
        loop {
            if !flash.log.lock().has_batch() {
                _ = timeout(LINGER, flash.has_batch.notified()).await;
            }
            let now = Instant::now();
            flash.log.lock().advance(now - std::mem::replace(&mut before, now));
            let batch = flash.log.lock().next_batch();
            if let Some(batch) = batch {
                let overwritten = batch.positions.end.saturating_sub(flash.size);
                if overwritten > floor {
                    sometimes("flash reused a segment");
                    floor = overwritten.next_multiple_of(segment);
                    self.evict_stubs(0..floor).await;
                }
                self.write_batch(flash, batch).await;
            }
            flash.has_written.notify_waiters();
        }
    }

    async fn write_batch(&self, flash: &Flash, Batch { positions, records }: Batch) {
        let write = flash.device.write(positions.start % flash.size, records);
        let written = timeout(limits::FLASH_WRITE_TIMEOUT, write).await;
        let Err(error) = written.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) else {
            return flash.log.lock().written(&positions);
        };
        sometimes("flash write failed");
        flash.complain(
            &flash.counters.write_errors,
            &error,
            "flash cannot be written: its new values are evicted",
        );
        flash.log.lock().fail();
        self.evict_stubs(positions.start..u64::MAX).await;
        sleep(PAUSE).await;
        flash.log.lock().is_paused = false;
    }

    async fn evict_stubs(&self, lost: Range<u64>) {
        for number in 0..self.shards.len() {
            while !self.shards.lock(number).evict_stubs(&lost, EVICTED_AT_ONCE) {
                yield_now().await;
            }
            if (number + 1) % SHARDS_AT_ONCE == 0 {
                yield_now().await;
            }
        }
    }
}
