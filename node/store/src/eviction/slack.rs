//! The bytes by which shards may exceed their limits to keep steps short. All shards share them, so that a large value
//! need not displace thousands of small ones at once.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::sync::Notify;

/// One part in so many of the store's limit.
const PART: u64 = 32;

/// Bytes beyond the limits of shards.
pub(crate) struct Slack {
    /// Each shard's part of the spared bytes that a rebuild has yet to bring.
    awaited: AtomicU64,
    most: AtomicU64,
    taken: AtomicU64,
    /// Tells that a shard has begun to exceed its limit.
    pub(crate) used: Notify,
}

impl Slack {
    pub(crate) fn new(max_bytes: u64) -> Self {
        Self {
            awaited: AtomicU64::new(0),
            most: AtomicU64::new(max_bytes / PART),
            taken: AtomicU64::new(0),
            used: Notify::new(),
        }
    }

    #[inline]
    pub(crate) fn awaited(&self) -> u64 {
        self.awaited.load(Relaxed)
    }

    pub(super) fn set_awaited(&self, bytes: u64) {
        self.awaited.store(bytes, Relaxed);
    }

    /// The store has another limit.
    pub(crate) fn set_max_bytes(&self, max_bytes: u64) {
        self.most.store(max_bytes / PART, Relaxed);
    }

    /// A shard takes `to` bytes in the place of `from`; false if that is more than there are. Less is always granted.
    pub(crate) fn change(&self, from: u64, to: u64) -> bool {
        let most = self.most.load(Relaxed);
        let change = |taken| Some(taken - from + to).filter(|taken| to <= from || *taken <= most);
        if from == 0 && to > 0 {
            self.used.notify_one();
        }
        from == to || self.taken.fetch_update(Relaxed, Relaxed, change).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_share_it_and_give_back_what_they_do_not_need() {
        let slack = Slack::new(100 * PART);
        assert!(slack.change(0, 70) && slack.change(0, 30));
        assert!(!slack.change(0, 1) && !slack.change(70, 71));
        assert!(slack.change(70, 20) && slack.change(0, 50));
        slack.set_max_bytes(0);
        assert!(slack.change(50, 49) && !slack.change(0, 1), "only less is granted where there is none");
    }
}
