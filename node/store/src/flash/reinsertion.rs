//! Moves popular values to the head of the log just before it overwrites them. Nobody reads a second copy, so nothing else would
//! bring it back to memory.

use super::{Flash, writer::SHARDS_AT_ONCE};
use crate::{Store, cold::Stub, limits::FLASH_READERS};
use futures::{StreamExt as _, stream};
use tokio::task::yield_now;

/// How many segments ahead of the writer it looks. The writer never waits for it.
const SEGMENTS_AHEAD: u64 = 8;
/// One step moves the values of so many bytes of the log.
const STEP_BYTES: u64 = 256 * 1024;

impl Store {
    /// Looks again whenever the log has grown by a `segment`. It never returns.
    pub(super) async fn reinsert_popular(&self, flash: &Flash, segment: u64) {
        let mut searched = 0;
        loop {
            flash.has_written.notified().await;
            let end = (flash.head() + SEGMENTS_AHEAD * segment).saturating_sub(flash.size);
            if end < searched + segment {
                continue;
            }
            searched = end;
            for number in 0..self.shards.len() {
                let stubs = self.shards.look(number).popular_stubs(end);
                for step in stubs.chunk_by(|one, next| {
                    one.extent.position / STEP_BYTES == next.extent.position / STEP_BYTES
                }) {
                    self.await_flash().await;
                    // The other readers are left to clients.
                    stream::iter(step)
                        .for_each_concurrent(FLASH_READERS / 2, |stub| self.reinsert(flash, *stub))
                        .await;
                    yield_now().await;
                }
                if (number + 1) % SHARDS_AT_ONCE == 0 {
                    yield_now().await;
                }
            }
        }
    }

    /// A value that cannot be read stays where it is, and is evicted with its segment.
    async fn reinsert(&self, flash: &Flash, stub: Stub) {
        let read = flash.device.read(stub.extent.position % flash.size, stub.extent.len as usize);
        if let Ok(record) = flash.await_device(read).await
            && let Some(stored) = flash.cipher().open(stub.summary, record)
        {
            self.lock_shard(stub.key_hash).reinsert(&stub, stored);
        }
    }
}
