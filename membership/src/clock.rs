//! The hybrid clock that makes tags.

use shoal_proto::types::{Tag, UnixMillis, WriterId};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

/// A hybrid logical clock (Kulkarni et al., 2014) over the cluster's time: as close to it as possible, never backwards,
/// always past every tag it has seen. A counter that is full borrows the next millisecond.
#[derive(Debug, Default)]
pub struct HybridClock {
    ticks: AtomicU64,
}

impl HybridClock {
    /// Makes a tag larger than every tag made or seen here; `None` after the year 2109.
    pub fn tick(&self, now: UnixMillis, writer: WriterId) -> Option<Tag> {
        let next = |ticks: u64| Tag::first_tick(now).max(ticks + 1);
        let before = self.ticks.fetch_update(SeqCst, SeqCst, |ticks| Some(next(ticks))).ok()?;
        Tag::from_ticks(next(before), writer)
    }

    /// Merges a tag that was seen, without ticking.
    pub fn observe(&self, tag: Tag) {
        // Most tags are this node's own. A load leaves the cache line shared between cores.
        if tag.ticks() > self.ticks() {
            self.ticks.fetch_max(tag.ticks(), SeqCst);
        }
    }

    /// The largest tick made or seen.
    #[must_use]
    pub fn ticks(&self) -> u64 {
        self.ticks.load(SeqCst)
    }

    /// The latest millisecond of a tag made or seen.
    #[must_use]
    pub fn latest(&self) -> UnixMillis {
        UnixMillis(self.ticks() >> 10)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn tags_grow_whatever_time_and_the_peers_do(
            steps in proptest::collection::vec((0u64..1 << 41, proptest::option::of(0u64..1 << 51)), 1..50)
        ) {
            let clock = HybridClock::default();
            let writer = WriterId::member(3).unwrap();
            let mut last = 0;
            for (now, seen) in steps {
                if let Some(seen) = seen.and_then(|ticks| Tag::from_ticks(ticks, WriterId::client(9))) {
                    clock.observe(seen);
                    last = last.max(seen.ticks());
                }
                let tag = clock.tick(UnixMillis(now), writer).unwrap();
                prop_assert!(tag.ticks() > last);
                prop_assert!(tag.millis() >= UnixMillis(now));
                last = tag.ticks();
            }
        }
    }
}
