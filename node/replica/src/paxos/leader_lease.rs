//! The end of a leader lease. All vnodes of one call share it, so a renewal costs the same however many they are.

use shoal_proto::types::UnixMillis;
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::SeqCst},
};

/// Marks an end that must not move any more.
const FINAL: u64 = 1 << 63;

/// A lease, as its holder or the owner that has granted it knows it. Clones are the same lease.
#[derive(Debug, Clone, Default)]
pub struct LeaderLease(Arc<AtomicU64>);

impl LeaderLease {
    pub(crate) fn new(until: UnixMillis) -> Self {
        Self(Arc::new(until.0.into()))
    }

    #[inline]
    pub(crate) fn until(&self) -> UnixMillis {
        UnixMillis(self.0.load(SeqCst) & !FINAL)
    }

    /// Lets it last `until` a time. False if its end is final.
    pub(crate) fn extend(&self, until: UnixMillis) -> bool {
        self.0.fetch_update(SeqCst, SeqCst, |end| (end & FINAL == 0).then(|| end.max(until.0))).is_ok()
    }

    /// Makes its end final, because a rival waits for it. Returns that end.
    pub(super) fn close(&self) -> UnixMillis {
        UnixMillis(self.0.fetch_or(FINAL, SeqCst) & !FINAL)
    }
}
