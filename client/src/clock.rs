//! Pure: makes tags from the cluster's time, whatever the client's own clock says.

use shoal_proto::types::{Tag, UnixMicros, UnixMillis, WriterId};
use std::time::Duration;

/// By which share of its age a reading grows less certain.
const DRIFT: u32 = 1_000;

/// The cluster's hybrid clock as far as answers tell: the last reading plus the time since, and past every tag made or
/// seen here. Nodes refuse tags that are far ahead of their own clocks, so a client's wall clock would not do.
///
/// Times are counted from any fixed moment.
#[derive(Debug, Default)]
pub(crate) struct ClusterClock {
    /// What the node said, and when.
    reading: Option<(UnixMicros, Duration)>,
    /// The largest tick made or seen.
    ticks: u64,
    /// The least by which it was known to be behind at most, and when.
    behind: Option<(Duration, Duration)>,
}

impl ClusterClock {
    /// A node said which millisecond its clock reads, at most `age` ago: it is that by now, or up to `age` more. What is known changes
    /// only if it cannot be right, and by no more than that takes. Zero says nothing.
    pub(crate) fn hear(&mut self, reading: UnixMillis, age: Duration, now: Duration) {
        let (known, least) = (self.read_micros(now), UnixMicros::from(reading));
        let most = UnixMicros(least.0.saturating_add(micros(age)).saturating_add(999));
        let told = known.map_or(least, |known| known.clamp(least, most));
        if reading.0 > 0 && known != Some(told) {
            self.reading = Some((told, now));
        }
        let behind = Duration::from_micros(most.0 - told.0);
        if reading.0 > 0 && self.behind.is_none_or(|_| behind < self.uncertainty(now)) {
            self.behind = Some((behind, now));
        }
    }

    /// How far this clock may be behind that of the nodes.
    pub(crate) fn uncertainty(&self, now: Duration) -> Duration {
        self.behind.map_or(Duration::ZERO, |(behind, at)| behind + now.saturating_sub(at) / DRIFT)
    }

    /// An answer named this tag.
    pub(crate) fn observe(&mut self, tag: Tag) {
        self.ticks = self.ticks.max(tag.ticks());
    }

    /// The cluster's time; `None` until a node has told it.
    pub(crate) fn read(&self, now: Duration) -> Option<UnixMillis> {
        self.read_micros(now).map(UnixMicros::millis)
    }

    fn read_micros(&self, now: Duration) -> Option<UnixMicros> {
        let (reading, at) = self.reading?;
        let time = UnixMicros(reading.0.saturating_add(micros(now.saturating_sub(at))));
        Some(time).filter(|time| time.millis() <= UnixMillis::MAX)
    }

    /// A tag from `lag` ago that is larger than `seen`; `None` until a node has told the time.
    pub(crate) fn past(
        &self,
        now: Duration,
        lag: Duration,
        seen: Option<Tag>,
        writer: WriterId,
    ) -> Option<Tag> {
        let then = self.read(now)?.0.saturating_sub(lag.as_millis() as u64);
        let ticks = Tag::first_tick(UnixMillis(then)).max(seen.map_or(0, |seen| seen.ticks() + 1));
        Tag::from_ticks(ticks, writer)
    }

    /// Makes a tag larger than every tag made or seen here; `None` until a node has told the time.
    pub(crate) fn tick(&mut self, now: Duration, writer: WriterId) -> Option<Tag> {
        let ticks = self.read_micros(now)?.tick().max(self.ticks + 1);
        let tag = Tag::from_ticks(ticks, writer)?;
        self.ticks = ticks;
        Some(tag)
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ME: fn() -> WriterId = || WriterId::client(9);

    proptest! {
        #[test]
        fn tags_grow_whatever_nodes_say(
            steps in proptest::collection::vec(
                (0u64..100, proptest::option::of(0u64..1 << 40), proptest::option::of(0u64..1 << 50)), 1..80)
        ) {
            let mut clock = ClusterClock::default();
            let (mut now, mut last) = (Duration::ZERO, 0);
            for (pause, reading, seen) in steps {
                now += Duration::from_millis(pause);
                if let Some(reading) = reading {
                    clock.hear(UnixMillis(reading), Duration::from_millis(pause), now);
                }
                if let Some(tag) = seen.and_then(|ticks| Tag::from_ticks(ticks, ME())) {
                    clock.observe(tag);
                    last = last.max(tag.ticks());
                }
                if let Some(tag) = clock.tick(now, ME()) {
                    prop_assert!(tag.ticks() > last);
                    prop_assert!(Some(tag.millis()) >= clock.read(now));
                    last = tag.ticks();
                }
            }
        }
    }

    proptest! {
        /// What expires is stored with an expiry by this clock: if it is behind, values are gone too early.
        #[test]
        fn it_lags_by_no_more_than_the_quickest_answer_took(
            answers in proptest::collection::vec((0u64..60, 0u64..60, 0u64..2_000), 1..40)
        ) {
            let (mut clock, mut now, mut quickest) = (ClusterClock::default(), 0, u64::MAX);
            for (there, back, pause) in answers {
                now += there + back;
                let said = UnixMillis(5_000 + now - back);
                clock.hear(said, Duration::from_millis(there + back), Duration::from_millis(now));
                quickest = quickest.min(back);
                now += pause;
                let read = clock.read(Duration::from_millis(now)).unwrap();
                prop_assert!((5_000 + now - quickest..=5_000 + now).contains(&read.0), "{read:?} at {now}, {quickest}");
            }
        }
    }

    #[test]
    fn time_goes_on_from_the_last_reading() {
        let mut clock = ClusterClock::default();
        assert_eq!((clock.read(Duration::ZERO), clock.tick(Duration::ZERO, ME())), (None, None));
        clock.hear(UnixMillis(0), Duration::ZERO, Duration::ZERO);
        assert_eq!(clock.read(Duration::ZERO), None);
        clock.hear(UnixMillis(5_000), Duration::ZERO, Duration::from_millis(10));
        assert_eq!(clock.read(Duration::from_millis(25)), Some(UnixMillis(5_015)));
        let tag = clock.tick(Duration::from_millis(25), ME()).unwrap();
        assert_eq!((tag.millis(), tag.writer()), (UnixMillis(5_015), ME()));
        // A node whose clock is behind does not turn back what was made.
        clock.hear(UnixMillis(4_000), Duration::ZERO, Duration::from_millis(30));
        assert_eq!(clock.read(Duration::from_millis(30)), Some(UnixMillis(4_000)));
        assert!(clock.tick(Duration::from_millis(30), ME()).unwrap() > tag);
    }

    #[test]
    fn readings_in_milliseconds_tell_the_microsecond() {
        let (mut clock, start) = (ClusterClock::default(), 5_000_700);
        for now in (0..3_000).step_by(100) {
            let told = UnixMicros(start + now).millis();
            clock.hear(told, Duration::from_micros(50), Duration::from_micros(now));
        }
        let tag = clock.tick(Duration::from_micros(3_150), ME()).unwrap();
        assert_eq!(tag.ticks(), UnixMicros(start + 3_150).tick());
    }

    #[test]
    fn a_past_tag_is_older_than_what_is_made_now_and_newer_than_what_was_seen() {
        let mut clock = ClusterClock::default();
        let (now, lag) = (Duration::from_secs(1), Duration::from_millis(100));
        assert_eq!(clock.past(now, lag, None, ME()), None);
        clock.hear(UnixMillis(50_000), Duration::ZERO, now);
        let past = clock.past(now, lag, None, ME()).unwrap();
        assert_eq!(past.millis(), UnixMillis(49_900));
        let made = clock.tick(now, ME()).unwrap();
        assert!(past < made && made < clock.past(now, lag, Some(made), ME()).unwrap());
        assert_eq!(clock.past(now, lag, Some(past), ME()).unwrap().millis(), UnixMillis(49_900));
    }

    #[test]
    fn a_reading_that_was_long_on_its_way_never_turns_time_back() {
        let mut clock = ClusterClock::default();
        let now = Duration::from_secs(10);
        clock.hear(UnixMillis(50_000), Duration::from_secs(9), now);
        assert_eq!(clock.read(now), Some(UnixMillis(50_000)));
        clock.hear(UnixMillis(41_000), Duration::from_secs(9), now);
        assert_eq!(clock.read(now), Some(UnixMillis(50_000)));
        clock.hear(UnixMillis(51_000), Duration::from_secs(9), now);
        assert_eq!(clock.read(now), Some(UnixMillis(51_000)));
    }
}
