//! Pure: what members' answers say of their clocks, and how much of it to believe.

use shoal_membership::cluster_time::Sample;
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
}

/// The best that was heard from each member of late.
#[derive(Debug, Default)]
pub(super) struct Readings {
    best: BTreeMap<NodeId, Reading>,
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
        if self.best.get(from).is_none_or(|older| reading.outdoes(older, now)) {
            self.best.insert(from.clone(), reading);
        }
    }

    /// Forgets what is too old to go by, and wall clocks, which may be set at any time.
    pub(super) fn forget(&mut self, now: Duration) {
        let is_good =
            |reading: &Reading| reading.sample.trusted && now.saturating_sub(reading.received) <= OLDEST;
        self.best.retain(|_, reading| is_good(reading));
    }

    /// What was heard from these members.
    pub(super) fn of<'a>(&self, members: impl Iterator<Item = (u16, &'a NodeId)>) -> Vec<Reading> {
        let known = members.filter_map(|(member, node)| Some((member, *self.best.get(node)?)));
        known
            .map(|(member, reading)| Reading { sample: Sample { member, ..reading.sample }, ..reading })
            .collect()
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
                let all = readings.of((1..).zip(&members));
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

        /// A node whose time is right keeps it when answers come late for seconds.
        #[test]
        fn late_answers_do_not_lead_a_good_clock_astray(
            late in proptest::collection::vec([(0u64..450, 0u64..450), (0u64..450, 0u64..450)], 1..6)
        ) {
            let members = [1, 2].map(name);
            let (mut readings, mut clock) = (Readings::default(), Slew::new(Duration::ZERO, EPOCH_US));
            let prompt = [(0, 1), (1, 0)];
            for (second, ways) in (0..).zip(std::iter::once(prompt).chain(late)) {
                let sent = Duration::from_secs(second);
                readings.forget(sent);
                let mut answers = [0, 1].map(|i| {
                    let (there, back) = ways[i];
                    heard(i as u16 + 1, sent, (Duration::from_millis(there), Duration::from_millis(back)))
                });
                answers.sort_by_key(|answer| answer.received);
                let now = answers[1].received;
                for answer in answers {
                    readings.hear(&members[usize::from(answer.sample.member) - 1], answer);
                }
                let all = samples(&readings.of((1..).zip(&members)));
                let Judgement::Slew(error_us) = standing(&all, Some(clock.ahead_us(now))) else { panic!("{all:?}") };
                clock = clock.corrected(now, error_us);
                let off = Duration::from_micros(clock.ahead_us(sent + Duration::from_secs(1)).abs_diff(EPOCH_US));
                prop_assert!(off <= PRECISE + now / DRIFT, "{off:?} off after {second} s");
            }
        }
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
            readings.of([(1, &node)].into_iter()).first().map(|reading| reading.sample.ahead_us)
        };
        let (sent, way) = (Duration::from_secs(1), Duration::from_millis(20));
        readings.hear(&node, heard(1, sent, (Duration::ZERO, Duration::ZERO)));
        readings.hear(&node, heard(1, sent, (way, Duration::ZERO)));
        assert_eq!(ahead_us(&readings), Some(EPOCH_US), "the quicker of two");
        let set = Reading::new(1, told(90_000_000, true), sent, sent + way).unwrap();
        readings.hear(&node, set);
        assert_eq!(ahead_us(&readings), Some(88_990_000));
        readings.forget(sent + OLDEST);
        assert!(ahead_us(&readings).is_some());
        readings.forget(sent + way + OLDEST + way);
        assert_eq!(ahead_us(&readings), None);
        readings.hear(&node, Reading::new(1, told(90_000_000, false), sent, sent + way).unwrap());
        readings.forget(sent + way);
        assert_eq!(ahead_us(&readings), None);
    }
}
