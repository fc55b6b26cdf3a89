//! The hybrid clock that makes tags.

use shoal_proto::types::{Tag, UnixMicros, UnixMillis, WriterId};
use std::sync::{
    OnceLock,
    atomic::{AtomicU64, Ordering::SeqCst},
};
use xxhash_rust::xxh3::xxh3_64;

/// The writer bits of a tick that no further tag may share. No member has them.
const CLOSED: u64 = (1 << WriterId::BITS) - 1;
/// Writes share a tick until time is so many ahead of it. That is less than a round trip, so a write still wins over the one before
/// it through another node.
const LAG: u64 = 16;
/// Keys fall into so many groups. About 80 writes share a tick before two of one group meet.
const GROUPS: usize = 4_096;

/// A hybrid logical clock (Kulkarni et al., 2014) over the cluster's time: as close to it as possible, never backwards,
/// always past every tag it has seen. A counter that is full borrows the next millisecond.
#[derive(Debug, Default)]
pub struct HybridClock {
    /// The bits of a tag with the largest tick. Its writer may give it to further keys.
    newest: AtomicU64,
    /// The last shared tick that each group of keys has got.
    groups: OnceLock<Box<[AtomicU64]>>,
}

impl HybridClock {
    /// Makes a tag larger than every tag made or seen here; `None` after the year 2109.
    pub fn tick(&self, now: UnixMillis, writer: WriterId) -> Option<Tag> {
        self.tick_at(None, now.into(), writer)
    }

    /// The same for a write of `key`: see [`Self::tick_at`].
    #[doc(hidden)]
    pub fn tick_for(&self, key: &[u8], now: UnixMillis, writer: WriterId) -> Option<Tag> {
        self.tick_at(Some(key), now.into(), writer)
    }

    /// The same to the microsecond. A member gives the tag of a write of `key` to other keys too, so most writes only read the clock.
    /// Otherwise all cores would fight for it, and a million writes a second would take it ahead of time without bound.
    #[doc(hidden)]
    #[inline]
    pub fn tick_at(&self, key: Option<&[u8]>, now: UnixMicros, writer: WriterId) -> Option<Tag> {
        let now = now.tick();
        match key.filter(|_| !writer.is_client()) {
            Some(key) => self.share(key, now, writer),
            None => Tag::from_ticks(self.advance(now, CLOSED)?, writer),
        }
    }

    fn share(&self, key: &[u8], now: u64, writer: WriterId) -> Option<Tag> {
        let groups = self.groups.get_or_init(|| (0..GROUPS).map(|_| AtomicU64::new(0)).collect());
        let group = &groups[xxh3_64(key) as usize % GROUPS];
        loop {
            let newest = Tag::from_bits(self.newest.load(SeqCst));
            let open = newest.filter(|tag| tag.writer() == writer && tag.ticks() + LAG > now);
            if let Some(tag) = open.filter(|tag| group.fetch_max(tag.ticks(), SeqCst) < tag.ticks()) {
                return Some(tag);
            }
            self.advance(now, writer.get().into())?;
        }
    }

    /// Moves to the next tick, at least to the tick `now`, and returns it.
    fn advance(&self, now: u64, writer_bits: u64) -> Option<u64> {
        let next = |newest: u64| now.max((newest >> WriterId::BITS) + 1);
        let bits = |newest| Some(next(newest).checked_mul(CLOSED + 1)? | writer_bits);
        self.newest.fetch_update(SeqCst, SeqCst, bits).ok().map(next)
    }

    /// Merges a tag that was seen, without ticking.
    pub fn observe(&self, tag: Tag) {
        // Most tags are this node's own. A load leaves the cache line shared between cores.
        if tag.to_bits() > self.newest.load(SeqCst) {
            self.newest.fetch_max(tag.to_bits() | CLOSED, SeqCst);
        }
    }

    /// The largest tick made or seen. Every later tag has a larger one.
    #[must_use]
    pub fn ticks(&self) -> u64 {
        self.newest.fetch_or(CLOSED, SeqCst) >> WriterId::BITS
    }

    /// The latest millisecond of a tag made or seen.
    #[must_use]
    pub fn latest(&self) -> UnixMillis {
        Tag::from_bits(self.newest.load(SeqCst)).map_or(UnixMillis(0), Tag::millis)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const NOW: UnixMillis = UnixMillis(1_700_000_000_000);

    #[test]
    fn twenty_million_writes_a_second_stay_in_their_millisecond() {
        let (clock, writer) = (HybridClock::default(), WriterId::member(3).unwrap());
        for write in 0..5 * 20_000_u64 {
            let now = UnixMillis(NOW.0 + write / 20_000);
            assert_eq!(clock.tick_for(&write.to_le_bytes(), now, writer).unwrap().millis(), now);
        }
    }

    #[test]
    fn the_later_write_of_two_members_wins_also_after_a_burst() {
        let (busy, idle) = (HybridClock::default(), HybridClock::default());
        let [high, low] = [9, 1].map(|id| WriterId::member(id).unwrap());
        let now = UnixMicros::from(NOW);
        let burst = (0..500_u64).map(|n| busy.tick_at(Some(&n.to_le_bytes()), now, high)).max().flatten();
        assert!(burst.is_some() && idle.tick_at(Some(b"k"), UnixMicros(now.0 + 50), low) > burst);
    }

    #[test]
    fn steady_writes_seldom_move_the_clock_and_hardly_lag() {
        let (clock, writer) = (HybridClock::default(), WriterId::member(3).unwrap());
        let mut tags = Vec::from_iter((0..1_600).map(|n| {
            let now = UnixMicros(UnixMicros::from(NOW).0 + n);
            let tag = clock.tick_at(Some(&n.to_le_bytes()), now, writer).unwrap();
            assert!(tag.ticks() + LAG > now.tick());
            tag
        }));
        tags.dedup();
        assert!(tags.len() < 120, "{} ticks", tags.len());
    }

    #[test]
    fn threads_never_give_one_key_the_same_tag_twice() {
        let (clock, writer) = (HybridClock::default(), WriterId::member(3).unwrap());
        let write =
            || (0..20_000).map(|n| (n as u8, clock.tick_for(&[n as u8], NOW, writer))).collect::<Vec<_>>();
        let mut made =
            std::thread::scope(|scope| [(); 3].map(|()| scope.spawn(write)).map(|it| it.join().unwrap()))
                .concat();
        made.sort_unstable();
        assert!(made.is_sorted_by(|a, b| a < b));
    }

    proptest! {
        #[test]
        fn a_shared_tag_exceeds_all_that_its_key_or_another_writer_has_got(
            steps in proptest::collection::vec((0..8, 0..4_u8, 0..2_u64, 1..6_u16), 1..200)
        ) {
            let (clock, me) = (HybridClock::default(), WriterId::member(3).unwrap());
            let mut newest = clock.tick(NOW, me).unwrap();
            let mut floors = [newest; 4];
            for (step, key, ahead, writer) in steps {
                let tag = match step {
                    0 => clock.tick(NOW, me).unwrap(),
                    1 => Tag::from_ticks(clock.ticks(), WriterId::client(u64::MAX)).unwrap(),
                    2 if (ahead, writer) != (0, me.get()) => {
                        let seen = Tag::from_ticks(newest.ticks() + ahead, WriterId::member(writer).unwrap()).unwrap();
                        clock.observe(seen);
                        seen
                    }
                    _ => {
                        let tag = clock.tick_for(&[key], NOW, me).unwrap();
                        prop_assert!(tag > std::mem::replace(&mut floors[usize::from(key)], tag) && tag >= newest);
                        newest = tag;
                        continue;
                    }
                };
                prop_assert!(step != 0 || tag > newest);
                (newest, floors) = (newest.max(tag), floors.map(|floor| floor.max(tag)));
            }
        }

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
