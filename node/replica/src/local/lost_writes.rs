//! When this owner has last failed to keep a write that may have been acknowledged. `WAIT` asks.

use shoal_proto::types::UnixMillis;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

#[derive(Debug, Default)]
pub struct Losses {
    discarded: AtomicU64,
    refused: AtomicU64,
}

impl Losses {
    /// It has taken back edits that it had made as a leader.
    pub(crate) fn note_discarded(&self, now: UnixMillis) {
        self.discarded.fetch_max(now.0, SeqCst);
    }

    /// It has had no room for a write, or has evicted it on arrival.
    pub(crate) fn note_refused(&self, now: UnixMillis) {
        self.refused.fetch_max(now.0, SeqCst);
    }

    pub fn has_discarded(&self, since: UnixMillis) -> bool {
        self.discarded.load(SeqCst) >= since.0
    }

    pub fn has_refused(&self, since: UnixMillis) -> bool {
        self.refused.load(SeqCst) >= since.0
    }
}
