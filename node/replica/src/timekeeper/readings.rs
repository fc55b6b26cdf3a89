//! Pure: what members' answers say of their clocks, and how much of it to believe.
//!
//! Load delays either the question or the answer, and nobody knows which. So a node that knows the time believes only the part of an
//! offset that the delay beyond the quickest round trip cannot explain, like the huff-n'-puff filter of NTP. A slow answer then moves no
//! clock that is right, however long the load lasts, and still moves one that has drifted or leapt.

use shoal_membership::cluster_time::{DISAGREEMENT, Sample};
use shoal_proto::types::{ClockReading, NodeId, UnixMillis};
use std::{collections::BTreeMap, time::Duration};

/// A reading that can be off by no more is as good as any.
const PRECISE: Duration = Duration::from_millis(5);
/// How long a node that starts waits for a precise one, once it has heard of the time at all.
const PATIENCE: Duration = Duration::from_secs(1);
/// By which share of its age a reading grows less certain: more than clocks drift apart.
const DRIFT: u32 = 100;
/// An older reading says nothing.
const OLDEST: Duration = Duration::from_secs(10);
/// Fewer answers of a member may all have come during one burst.
const ENOUGH_ANSWERS: u32 = 30;

/// What a member's clock read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Reading {
    pub(super) sample: Sample,
    /// How long question and answer were on their way together.
    pub(super) took: Duration,
    /// When the answer came, by the monotonic clock of who asked.
    received: Duration,
}

impl Reading {
    /// The reading is taken to be of half-way between question and answer. `None` for one that is out of range.
    pub(super) fn new(member: u16, told: ClockReading, sent: Duration, received: Duration) -> Option<Self> {
        let took = received.saturating_sub(sent);
        let read_us =
            i64::try_from(told.unix_us).ok().filter(|us| *us / 1_000 <= UnixMillis::MAX.0 as i64)?;
        let half_way_us = i64::try_from((sent + took / 2).as_micros()).ok()?;
        let sample = Sample { member, ahead_us: read_us - half_way_us, trusted: told.trusted };
        Some(Self { sample, took, received })
    }

    /// How far off it may be at `now`, either way: nobody knows which of the two ways was the longer one.
    fn doubt(&self, now: Duration) -> Duration {
        self.took / 2 + now.saturating_sub(self.received) / DRIFT
    }

    /// Whether this one, which came later, says more than `older`. If they cannot both be right the clock was set in between.
    fn outdoes(&self, older: &Self, now: Duration) -> bool {
        let (doubt, known) = (self.doubt(now), older.doubt(now));
        let apart = Duration::from_micros(self.sample.ahead_us.abs_diff(older.sample.ahead_us));
        self.sample.trusted != older.sample.trusted || doubt <= known || apart > doubt + known
    }

    /// What it proves to a node whose time is `own_ahead_us`, if a round trip without load takes `quickest`.
    fn proven(&self, own_ahead_us: i64, quickest: Duration) -> Sample {
        let Sample { ahead_us, trusted, .. } = self.sample;
        // A clock that has leapt is no guide.
        if !trusted || u128::from(ahead_us.abs_diff(own_ahead_us)) > DISAGREEMENT.as_micros() {
            return self.sample;
        }
        let delay_us = (self.took.saturating_sub(quickest) / 2).as_micros() as i64;
        Sample { ahead_us: own_ahead_us.clamp(ahead_us - delay_us, ahead_us + delay_us), ..self.sample }
    }
}

/// The round trips to one member.
#[derive(Debug)]
struct RoundTrips {
    /// It never ages, or lasting load would pass for the length of the way.
    quickest: Duration,
    count: u32,
}

/// The best that was heard from each member of late.
#[derive(Debug, Default)]
pub(super) struct Readings {
    best: BTreeMap<NodeId, Reading>,
    round_trips: BTreeMap<NodeId, RoundTrips>,
    /// When somebody first told the cluster's time.
    heard_of: Option<Duration>,
}

impl Readings {
    /// Takes in an answer that has just come.
    pub(super) fn hear(&mut self, from: &NodeId, reading: Reading) {
        let now = reading.received;
        if reading.sample.trusted {
            self.heard_of.get_or_insert(now);
        }
        let trips =
            self.round_trips.entry(from.clone()).or_insert(RoundTrips { quickest: reading.took, count: 0 });
        (trips.quickest, trips.count) = (trips.quickest.min(reading.took), trips.count.saturating_add(1));
        if self.best.get(from).is_none_or(|older| reading.outdoes(older, now)) {
            self.best.insert(from.clone(), reading);
        }
    }

    /// Begins a poll. Once the time is `known`, the node's own clock stands for all earlier readings. Until then it forgets what is too
    /// old to go by, and wall clocks, which may be set at any time.
    pub(super) fn forget(&mut self, now: Duration, known: bool, is_member: impl Fn(&NodeId) -> bool) {
        let is_good =
            |reading: &Reading| reading.sample.trusted && now.saturating_sub(reading.received) <= OLDEST;
        self.best.retain(|_, reading| !known && is_good(reading));
        self.round_trips.retain(|node, _| is_member(node));
    }

    /// What was heard from these members, and what it proves to a node that has a time.
    pub(super) fn of<'a>(
        &self,
        members: impl Iterator<Item = (u16, &'a NodeId)>,
        own_ahead_us: Option<i64>,
    ) -> Vec<Reading> {
        let of_all = self.round_trips.values().map(|it| it.quickest).min().unwrap_or_default();
        let heard = members.filter_map(|(member, node)| {
            let reading = self.best.get(node)?;
            let trips = self.round_trips.get(node).filter(|it| it.count >= ENOUGH_ANSWERS);
            let quickest = trips.map_or(of_all, |it| it.quickest);
            let sample = own_ahead_us.map_or(reading.sample, |own| reading.proven(own, quickest));
            Some(Reading { sample: Sample { member, ..sample }, ..*reading })
        });
        heard.collect()
    }

    /// How far a time that is `own_ahead_us` may be from those of the members, after these `samples`. It follows their median, so a few
    /// long ways do not count.
    pub(super) fn uncertainty(&self, samples: &[Sample], own_ahead_us: i64) -> Duration {
        let mut ways = Vec::from_iter(self.round_trips.values().map(|it| it.quickest / 2));
        ways.sort_unstable();
        let way = ways.get(ways.len().saturating_sub(1) / 2).copied().unwrap_or_default();
        let offsets = samples.iter().filter(|it| it.trusted).map(|it| it.ahead_us.abs_diff(own_ahead_us));
        DISAGREEMENT.min(way + Duration::from_micros(offsets.max().unwrap_or(0)))
    }

    /// Those of `heard` that a node may begin with which knows no time yet. `None` while something better may come: until
    /// its next poll everybody would go by what it takes for the time.
    pub(super) fn to_begin_with(&self, heard: Vec<Reading>, now: Duration) -> Option<Vec<Reading>> {
        let trusted = heard.iter().filter(|reading| reading.sample.trusted);
        let Some(least) = trusted.map(|reading| reading.doubt(now)).min() else { return Some(heard) };
        let is_patient = self.heard_of.is_some_and(|since| now.saturating_sub(since) < PATIENCE);
        if least > PRECISE && is_patient {
            return None;
        }
        let is_good = |reading: &Reading| reading.sample.trusted && reading.doubt(now) <= least.max(PRECISE);
        Some(heard.into_iter().filter(is_good).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use shoal_membership::cluster_time::{Judgement, Slew, Standing, judge};

    /// The cluster's time when the monotonic clock of who asks reads zero.
    const EPOCH_US: i64 = 1_700_000_000_000_000;

    fn told(unix_us: u64, trusted: bool) -> ClockReading {
        ClockReading { ticks: 0, ready: true, unix_us, trusted }
    }

    fn name(member: u16) -> NodeId {
        NodeId::new(&format!("n{member}")).unwrap()
    }

    /// What a member whose clock is right is heard to say, after its question and its answer took so long.
    fn heard(member: u16, sent: Duration, (there, back): (Duration, Duration)) -> Reading {
        let unix_us = EPOCH_US as u64 + (sent + there).as_micros() as u64;
        Reading::new(member, told(unix_us, true), sent, sent + there + back).unwrap()
    }

    /// How long a message is on its way on a busy machine: most often next to nothing.
    fn arb_way() -> impl Strategy<Value = Duration> {
        prop_oneof![3 => 50u64..2_000, 2 => 2_000u64..450_000].prop_map(Duration::from_micros)
    }

    fn arb_poll() -> impl Strategy<Value = [(Duration, Duration); 2]> {
        [(arb_way(), arb_way()), (arb_way(), arb_way())]
    }

    fn standing(samples: &[Sample], own_ahead_us: Option<i64>) -> Judgement {
        let (waited, patience) = (Duration::ZERO, None);
        judge(&Standing { me: Some(0), asked: 2, samples, wall_ahead_us: 0, own_ahead_us, waited, patience })
    }

    fn samples(readings: &[Reading]) -> Vec<Sample> {
        readings.iter().map(|reading| reading.sample).collect()
    }

    proptest! {
        /// Of three members one has restarted. Ways are as long as they like, and one may be much longer than the other.
        #[test]
        fn a_node_begins_with_a_time_that_is_good_whatever_the_ways_of_the_answers(
            polls in proptest::collection::vec(arb_poll(), 60)
        ) {
            let members = [1, 2].map(name);
            let (mut readings, mut now, mut quickest) = (Readings::default(), Duration::ZERO, Duration::MAX);
            for ways in polls {
                let sent = now;
                let mut answers = [heard(1, sent, ways[0]), heard(2, sent, ways[1])];
                answers.sort_by_key(|answer| answer.received);
                for answer in answers {
                    readings.hear(&members[usize::from(answer.sample.member) - 1], answer);
                    (now, quickest) = (answer.received, quickest.min(answer.took));
                }
                let all = readings.of((1..).zip(&members), None);
                if let Some(good) = readings.to_begin_with(all, now) {
                    let Judgement::Adopt(ahead_us) = standing(&samples(&good), None) else { panic!("{good:?}") };
                    let error = Duration::from_micros(ahead_us.abs_diff(EPOCH_US));
                    let most = if now < PATIENCE { PRECISE } else { PRECISE.max(quickest / 2 + now / DRIFT) };
                    prop_assert!(error <= most, "{error:?} off after {now:?}");
                    prop_assert!(now <= Duration::from_secs(3), "begun after {now:?}");
                    return Ok(());
                }
                now += Duration::from_millis(20);
            }
            prop_assert!(false, "it never begins");
        }

        #[test]
        fn late_answers_never_move_a_clock_that_is_right(
            calm in 1..40usize, late in proptest::collection::vec(arb_poll(), 1..100)
        ) {
            let mut node = Follower::new(0);
            for ways in std::iter::repeat_n(PROMPT, calm).chain(late) {
                prop_assert!(node.poll(ways).abs() <= 1);
            }
        }

        #[test]
        fn a_clock_that_drifts_stays_within_a_round_trip_under_load_and_is_exact_after_it(
            drift_ppm in -20_000..20_000i64,
            late in proptest::collection::vec([(50..5_000u64, 50..5_000u64), (50..5_000u64, 50..5_000u64)], 1..100),
        ) {
            let mut node = Follower::new(drift_ppm);
            node.poll(PROMPT);
            for ways in late {
                let ways = ways.map(|(there, back)| (Duration::from_micros(there), Duration::from_micros(back)));
                prop_assert!(node.poll(ways).abs() <= 10_000);
            }
            prop_assert!(node.poll(PROMPT).abs() <= 1);
        }
    }

    const PROMPT: [(Duration, Duration); 2] = [(Duration::from_micros(50), Duration::from_micros(50)); 2];

    /// A node that knows the time, and polls two members that agree.
    struct Follower {
        readings: Readings,
        clock: Slew,
        seconds: i64,
        /// What the members gain on its monotonic clock between two polls.
        drift_us: i64,
    }

    impl Follower {
        fn new(drift_us: i64) -> Self {
            Self {
                readings: Readings::default(),
                clock: Slew::new(Duration::ZERO, EPOCH_US),
                seconds: 0,
                drift_us,
            }
        }

        /// Returns by how many microseconds it is ahead once it has followed the answers.
        fn poll(&mut self, ways: [(Duration, Duration); 2]) -> i64 {
            let (members, sent) = ([1, 2].map(name), Duration::from_secs(self.seconds as u64));
            let gained_us = self.seconds * self.drift_us;
            self.seconds += 1;
            self.readings.forget(sent, true, |_| true);
            for (member, ways) in (1..).zip(ways) {
                let mut answer = heard(member, sent, ways);
                answer.sample.ahead_us += gained_us;
                self.readings.hear(&name(member), answer);
            }
            let own = Some(self.clock.ahead_us(sent));
            let all = samples(&self.readings.of((1..).zip(&members), own));
            self.clock = match standing(&all, own) {
                Judgement::Slew(error_us) => self.clock.corrected(sent, error_us),
                Judgement::Step(ahead_us) => Slew::new(sent, ahead_us),
                other => panic!("{other:?}"),
            };
            self.clock.ahead_us(sent + Duration::from_secs(1)) - EPOCH_US - gained_us
        }
    }

    #[test]
    fn slow_answers_set_a_clock_that_has_stood_still() {
        let mut node = Follower::new(600_000);
        node.poll(PROMPT);
        assert_eq!(node.poll([(Duration::from_millis(200), Duration::from_millis(200)); 2]), 0);
    }

    #[test]
    fn offsets_and_the_way_to_most_members_make_the_time_uncertain() {
        let ms = Duration::from_millis;
        let uncertainty = |ways: [u64; 2], behind_us| {
            let (mut readings, mut all) = (Readings::default(), Vec::new());
            for (member, way) in (1..).zip(ways) {
                all.push(heard(member, Duration::ZERO, (ms(way), ms(way))));
                readings.hear(&name(member), all[all.len() - 1]);
            }
            readings.uncertainty(&samples(&all), EPOCH_US - behind_us)
        };
        assert_eq!(uncertainty([1, 100], 0), ms(1));
        assert_eq!(uncertainty([40, 100], 0), ms(40));
        assert_eq!(uncertainty([1, 1], 30_000), ms(31));
    }

    #[test]
    fn a_long_way_is_no_load() {
        let (mut node, far) = (Follower::new(100), (Duration::from_millis(2), Duration::from_millis(2)));
        let errors = Vec::from_iter((0..ENOUGH_ANSWERS).map(|_| node.poll([PROMPT[0], far])));
        assert_eq!(errors.last(), Some(&0), "{errors:?}");
    }

    #[test]
    fn a_reading_is_of_half_way_and_nonsense_is_none() {
        let (sent, received) = (Duration::from_millis(100), Duration::from_millis(120));
        let heard = Reading::new(3, told(5_110_000, true), sent, received).unwrap();
        assert_eq!((heard.sample.ahead_us, heard.took), (5_000_000, Duration::from_millis(20)));
        assert!(Reading::new(3, told(u64::MAX, true), sent, received).is_none());
        assert!(Reading::new(3, told((UnixMillis::MAX.0 + 1) * 1_000, true), sent, received).is_none());
    }

    #[test]
    fn a_clock_that_was_set_is_believed_at_once_and_an_old_reading_and_a_wall_clock_forgotten() {
        let (node, mut readings) = (name(1), Readings::default());
        let ahead_us = |readings: &Readings| {
            readings.of([(1, &node)].into_iter(), None).first().map(|reading| reading.sample.ahead_us)
        };
        let (sent, way) = (Duration::from_secs(1), Duration::from_millis(20));
        readings.hear(&node, heard(1, sent, (Duration::ZERO, Duration::ZERO)));
        readings.hear(&node, heard(1, sent, (way, Duration::ZERO)));
        assert_eq!(ahead_us(&readings), Some(EPOCH_US), "the quicker of two");
        let set = Reading::new(1, told(90_000_000, true), sent, sent + way).unwrap();
        readings.hear(&node, set);
        assert_eq!(ahead_us(&readings), Some(88_990_000));
        readings.forget(sent + OLDEST, false, |_| true);
        assert!(ahead_us(&readings).is_some());
        readings.forget(sent + way + OLDEST + way, false, |_| true);
        assert_eq!(ahead_us(&readings), None);
        readings.hear(&node, Reading::new(1, told(90_000_000, false), sent, sent + way).unwrap());
        readings.forget(sent + way, false, |_| true);
        assert_eq!(ahead_us(&readings), None);
    }
}
