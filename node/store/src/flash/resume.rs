//! Passes the log on to the next start, in a snapshot. Without one the key is gone, and the log begins anew.

use super::{
    cipher::{Cipher, Secret},
    log::Log,
};
use crate::{
    Store,
    cold::{Extent, Held, Summary},
    limits::COLD_KEY_BYTES,
};
use shoal_proto::types::{Key, UnixMillis, Version, Vnode};
use std::io;

/// What the stubs of a snapshot refer to. It contains the key of the log.
pub struct FlashState {
    /// The key.
    pub secret: Secret,
    /// The bytes of the log.
    pub size: u64,
    /// The position of the next record.
    pub head: u64,
}

#[doc(hidden)]
impl Store {
    /// `None` without flash.
    #[must_use]
    pub fn flash_state(&self) -> Option<FlashState> {
        let flash = self.flash.as_ref()?;
        Some(FlashState { secret: flash.cipher().secret, size: flash.size, head: flash.log.lock().head })
    }

    /// Waits until [`Store::write_flash`] has emptied the write buffer.
    pub async fn drain_flash(&self) {
        if let Some(flash) = &self.flash {
            flash.has_batch.notify_one();
            flash.until(Log::is_written).await;
        }
    }

    /// Makes the log survive a power cut. It blocks.
    ///
    /// # Errors
    /// Those of the device.
    pub fn sync_flash(&self) -> io::Result<()> {
        self.flash.as_ref().map_or(Ok(()), |flash| flash.device.sync())
    }

    /// What a snapshot keeps of `held`: for a stub the whole entry, if the device does not have the value yet.
    #[must_use]
    pub fn saved_form(&self, held: Held) -> Held {
        let Held::Stub(stub) = held else { return held };
        let value = self.flash.as_ref().and_then(|flash| flash.unwritten(&stub));
        value.and_then(|value| stub.with_value(value)).map_or(Held::Stub(stub), Held::Entry)
    }

    /// Continues the log of a snapshot, before anything is put. Returns false if this store lacks that log.
    #[must_use]
    pub fn resume_flash(&self, FlashState { secret, size, head }: FlashState) -> bool {
        let flash = self.flash.as_ref().filter(|flash| flash.size == size && !flash.device.is_blank());
        let flash = flash.filter(|flash| flash.cipher.set(Cipher::new(secret)).is_ok());
        flash.map(|flash| flash.log.lock().head = head).is_some()
    }

    /// Takes a stub of the resumed log, as [`Stub::to_bytes`](crate::Stub::to_bytes) has written it. `None` if it is malformed.
    #[must_use]
    pub fn put_stub(
        &self,
        vnode: Vnode,
        key: &Key,
        (version, is_quorum): (Version, bool),
        bytes: &[u8],
        now: UnixMillis,
    ) -> Option<()> {
        let (summary, extent) = bytes.split_at_checked(Summary::BYTES)?;
        let (parts, place) =
            ((Summary::from_bytes(summary)?, Extent::from_bytes(extent)?), self.place(vnode, key));
        let is_valid = self.has_flash() && !version.dead && place.key.len() < COLD_KEY_BYTES;
        is_valid.then(|| self.lock_shard(place.hash).put_stub(place, (version, is_quorum), parts, now))
    }

    /// Call it after the last [`Store::put_stub`].
    pub fn sort_stubs(&self) {
        self.shards.lock_each().for_each(|mut shard| shard.sort_stubs());
    }
}
