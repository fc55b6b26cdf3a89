//! Keeps anti-entropy from passing the tag of a flush that the members have yet to agree on.
//!
//! An edit gets a tag no smaller than what is settled. If that rose above the flush's tag, the edit would carry an old value past the
//! flush. A pass needs every owner, so one owner that holds its seals is enough.

use parking_lot::Mutex;
use shoal_membership::HybridClock;
use shoal_node_base::limits;
use shoal_proto::types::{NodeId, Tag};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// The coordinator of a flush, and its number there.
type Flush = (NodeId, u64);

/// For each flush, the last tick that may be sealed, and until when. No other lock is taken under it.
#[derive(Debug, Default)]
pub(crate) struct SealHolds(Mutex<BTreeMap<Flush, (u64, Instant)>>);

impl SealHolds {
    /// Answers [`HoldSeals`](shoal_peer::message::HoldSeals).
    pub(crate) fn hold(
        &self,
        flush: &Flush,
        length: Duration,
        clock: &HybridClock,
        now: Instant,
    ) -> Option<u64> {
        let mut holds = self.0.lock();
        holds.retain(|held, (_, until)| *until > now && held != flush);
        // Read under the lock. A seal that has got past the holds has moved the clock before.
        let ticks = (holds.len() < limits::SEAL_HOLDS).then(|| clock.ticks())?;
        if !length.is_zero() {
            holds.insert(flush.clone(), (ticks, now + length.min(limits::REQUEST_TIMEOUT)));
        }
        Some(ticks)
    }

    /// Whether a seal has to wait. Ask once the clock has observed `through`.
    pub(super) fn forbid(&self, through: Tag, now: Instant) -> bool {
        self.0.lock().values().any(|(ticks, until)| through.ticks() > *ticks && now < *until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::node_id;
    use shoal_proto::types::{UnixMillis, WriterId};

    #[tokio::test]
    async fn a_hold_forbids_later_seals_until_its_own_flush_ends_it_or_its_time_is_over() {
        let (holds, clock, now) = (SealHolds::default(), HybridClock::default(), Instant::now());
        let tick = |millis| clock.tick(UnixMillis(millis), WriterId::client(1)).unwrap();
        let (flushes, length, earlier) =
            ([0, 1].map(|it| (node_id(it), 7)), Duration::from_secs(5), tick(10));
        for flush in &flushes {
            assert_eq!(holds.hold(flush, length, &clock, now), Some(earlier.ticks()));
        }
        let later = tick(20);
        assert!(
            !holds.forbid(earlier, now) && holds.forbid(later, now) && !holds.forbid(later, now + length)
        );
        for (flush, is_held) in flushes.iter().zip([true, false]) {
            holds.hold(flush, Duration::ZERO, &clock, now);
            assert_eq!(holds.forbid(later, now), is_held);
        }
    }
}
