//! The rates at which crowded owners take guarded writes from this node, and how long each writer has to wait for them.

use parking_lot::Mutex;
use shoal_proto::types::NodeId;
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};
use tokio::time::Instant;

/// A limit ends unless its owner renews it.
const LIFE: Duration = Duration::from_secs(1);
/// Writers may be so far ahead of the rate. Timers are too coarse for shorter waits.
const BURST: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
pub struct WriteLimits {
    /// At most one for each member. No other lock is taken under it.
    by_owner: Mutex<BTreeMap<NodeId, Limit>>,
    /// Spares writes the lock while there is no limit.
    has_any: AtomicBool,
}

#[derive(Debug)]
struct Limit {
    bytes_per_second: u64,
    until: Instant,
    /// When the rate will have covered the writes so far.
    paid_at: Instant,
}

impl WriteLimits {
    pub(crate) fn set(&self, owner: &NodeId, bytes_per_second: u64, now: Instant) {
        let mut by_owner = self.by_owner.lock();
        let paid_at = by_owner.get(owner).map_or(now, |it| it.paid_at);
        let limit = Limit { bytes_per_second: bytes_per_second.max(1), until: now + LIFE, paid_at };
        by_owner.insert(owner.clone(), limit);
        self.has_any.store(true, Relaxed);
    }

    /// Whether any owner limits writes.
    #[inline]
    pub fn apply(&self) -> bool {
        self.has_any.load(Relaxed) && self.remain(Instant::now())
    }

    pub fn is_set_by(&self, owner: &NodeId, now: Instant) -> bool {
        self.by_owner.lock().get(owner).is_some_and(|limit| limit.until > now)
    }

    #[cold]
    fn remain(&self, now: Instant) -> bool {
        let mut by_owner = self.by_owner.lock();
        by_owner.retain(|_, limit| limit.until > now);
        self.has_any.store(!by_owner.is_empty(), Relaxed);
        !by_owner.is_empty()
    }

    /// Counts a write that may leave so many `bytes` on its `owners`, and returns how long its answer waits. What exceeds the `longest`
    /// wait is forgiven, so that a burst does not hold up those who come long after it.
    pub fn charge<'a>(
        &self,
        owners: impl IntoIterator<Item = &'a NodeId>,
        bytes: usize,
        longest: Duration,
        now: Instant,
    ) -> Duration {
        let (mut by_owner, mut paid_at) = (self.by_owner.lock(), now);
        for owner in owners {
            if let Some(limit) = by_owner.get_mut(owner) {
                let cost = Duration::from_secs_f64(bytes as f64 / limit.bytes_per_second as f64);
                limit.paid_at = (limit.paid_at.max(now) + cost).min(now + BURST + longest);
                paid_at = paid_at.max(limit.paid_at);
            }
        }
        (paid_at - now).saturating_sub(BURST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::node_id;

    #[tokio::test]
    async fn writers_wait_for_the_slowest_owner_within_a_bound_and_until_its_limit_ends() {
        let (limits, now, ms) = (WriteLimits::default(), Instant::now(), Duration::from_millis);
        let [slow, quick, free] = [0, 1, 2].map(node_id);
        limits.set(&slow, 1_000, now);
        limits.set(&quick, 8_000, now);
        let wait = |owners: &[&NodeId], bytes, at| limits.charge(owners.iter().copied(), bytes, ms(250), at);
        assert_eq!(wait(&[&slow, &quick, &free], 125, now), ms(125) - BURST);
        assert_eq!(wait(&[&slow], 125, now), ms(250) - BURST);
        assert_eq!(wait(&[&free], 1_000_000, now), ms(0));
        assert_eq!(wait(&[&slow], 1_000_000, now), ms(250));
        assert_eq!(wait(&[&slow], 5, now + ms(300)), ms(0));
        assert!(limits.remain(now + LIFE / 2) && !limits.remain(now + LIFE) && !limits.apply());
    }
}
