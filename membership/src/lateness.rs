//! How late a node is with its answers, judged by the link to it. Reads no clock: times are handed in.
//!
//! A node is late when it has owed an answer for longer than its usual round trip and four deviations, as in TCP's retransmission
//! timeout. This notices a stall while it lasts, where a percentile of past answers would notice it only afterwards.
//!
//! A node that has stalled once tends to stall again, as a throttled container does. So its lateness fades slowly after it has answered.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

/// No answer is late before this many microseconds. Timers and schedulers are no more exact.
const LEAST_TIMEOUT: u64 = 500;
/// The timeout before the first answer, and the longest one.
const LONGEST_TIMEOUT: u64 = 50_000;
/// Lateness takes so many times as long to fade as it took to grow.
const FADING: u64 = 32;
/// The longest time that it takes to fade.
const LONGEST_FADING: u64 = 2_000_000;
/// The pause within one answer after which it is late. TCP may take 200 ms to repeat a lost packet.
const LULL: u64 = 250_000;
/// The value of `due` while no answer is owed.
const NEVER: u64 = u64::MAX;

/// What the answers on one link tell of its node. One task notes them, and any thread may read the result.
///
/// Times count from any fixed instant. All fields are microseconds.
#[derive(Debug)]
pub struct Lateness {
    /// The smoothed round trip; 0 before the first answer.
    usual: AtomicU64,
    deviation: AtomicU64,
    /// When the answer that is owed becomes late.
    due: AtomicU64,
    /// When the lateness of past answers has faded.
    faded: AtomicU64,
    /// When a late answer has last raised the timeout.
    raised: AtomicU64,
}

impl Default for Lateness {
    fn default() -> Self {
        Self { usual: 0.into(), deviation: 0.into(), due: NEVER.into(), faded: 0.into(), raised: 0.into() }
    }
}

impl Lateness {
    /// Notes that a message has left. Only the oldest unanswered one counts.
    pub fn asked(&self, now: Duration) {
        if self.due.load(Relaxed) == NEVER {
            self.due.store(micros(now) + self.timeout_micros(), Relaxed);
        }
    }

    /// Notes an answer that took `round_trip`. If the node `owes_more`, its time for the next answer begins now.
    pub fn answered(&self, now: Duration, round_trip: Duration, owes_more: bool) {
        self.learn(micros(now), micros(round_trip).max(1));
        self.probed(now, owes_more);
    }

    /// Notes the answer to a probe. It tells nothing of the usual round trip, because a probe costs the node less than a request.
    pub fn probed(&self, now: Duration, owes_more: bool) {
        let now = micros(now);
        let overdue = now.saturating_sub(self.due.load(Relaxed));
        if overdue > 0 {
            self.faded.fetch_max(now + (FADING * overdue).min(LONGEST_FADING), Relaxed);
        }
        self.due.store(if owes_more { now + self.timeout_micros() } else { NEVER }, Relaxed);
    }

    /// Notes that a part of a long answer has arrived. A second copy would only share the wire with it, so the node is not late.
    #[doc(hidden)]
    pub fn arriving(&self, now: Duration) {
        self.due.store(micros(now) + LULL, Relaxed);
        self.faded.store(0, Relaxed);
    }

    /// Whether such an answer is still moving. Nothing else gets more than the longest timeout.
    #[doc(hidden)]
    #[must_use]
    pub fn is_arriving(&self, now: Duration) -> bool {
        (micros(now) + LONGEST_TIMEOUT + 1..NEVER).contains(&self.due.load(Relaxed))
    }

    /// Notes that no answer is owed any more, as after the loss of a connection.
    pub fn owes_nothing(&self) {
        self.due.store(NEVER, Relaxed);
    }

    /// How late the node is at `now`; zero if it is prompt. Of two nodes, the one with less is the better one to ask.
    #[inline]
    #[must_use]
    pub fn at(&self, now: Duration) -> Duration {
        let fading = self.faded.load(Relaxed).saturating_sub(micros(now)) / FADING;
        self.overdue(now).max(Duration::from_micros(fading))
    }

    /// For how long the answer that the node owes at `now` has been late. Past stalls do not count.
    #[inline]
    #[must_use]
    pub fn overdue(&self, now: Duration) -> Duration {
        Duration::from_micros(micros(now).saturating_sub(self.due.load(Relaxed)))
    }

    /// How long an answer may take before it is late.
    #[inline]
    #[must_use]
    pub fn timeout(&self) -> Duration {
        Duration::from_micros(self.timeout_micros())
    }

    #[inline]
    fn timeout_micros(&self) -> u64 {
        match self.usual.load(Relaxed) {
            0 => LONGEST_TIMEOUT,
            usual => (usual + 4 * self.deviation.load(Relaxed)).clamp(LEAST_TIMEOUT, LONGEST_TIMEOUT),
        }
    }

    /// One stall must not hide the next. So a late answer counts as just in time, and the messages that have waited with it do not
    /// count. A link that stays slow still raises its timeout with every round trip.
    fn learn(&self, now: u64, round_trip: u64) {
        if now.saturating_sub(round_trip) < self.raised.load(Relaxed) {
            return;
        }
        // A very steady link has no deviation, so its timeout would never grow.
        let longest = self.timeout_micros().max(2 * self.usual.load(Relaxed));
        if round_trip > longest {
            self.raised.store(now, Relaxed);
        }
        let sample = round_trip.min(longest);
        let (usual, deviation) = match self.usual.load(Relaxed) {
            0 => (sample, sample / 2),
            usual => {
                ((7 * usual + sample) / 8, (3 * self.deviation.load(Relaxed) + usual.abs_diff(sample)) / 4)
            }
        };
        self.usual.store(usual, Relaxed);
        self.deviation.store(deviation, Relaxed);
    }
}

#[inline]
fn micros(time: Duration) -> u64 {
    time.as_secs() * 1_000_000 + u64::from(time.subsec_micros())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MS: Duration = Duration::from_millis(1);

    /// A link, and the time.
    #[derive(Default)]
    struct Link(Lateness, Duration);

    impl Link {
        /// Sends so many messages, one after the other. Returns how many were late.
        fn exchange(&mut self, count: usize, round_trip: Duration) -> usize {
            let is_late = |_: &usize| {
                self.0.asked(self.1);
                self.1 += round_trip;
                let is_late = round_trip > self.0.timeout();
                self.0.answered(self.1, round_trip, false);
                is_late
            };
            (0..count).filter(is_late).count()
        }

        fn after(&self, time: Duration) -> Duration {
            self.0.at(self.1 + time)
        }
    }

    fn warm() -> Link {
        let mut link = Link::default();
        assert_eq!(link.exchange(100, MS / 10), 0);
        link
    }

    #[test]
    fn a_stall_shows_before_its_answer_and_by_the_oldest_message() {
        let link = warm();
        assert_eq!(link.after(1_000 * MS), Duration::ZERO, "who was asked nothing may be silent");
        link.0.asked(link.1);
        link.0.asked(link.1 + 5 * MS);
        assert_eq!([link.after(MS / 2), link.after(10 * MS)], [Duration::ZERO, 10 * MS - MS / 2]);
        link.0.owes_nothing();
        assert_eq!(link.after(10 * MS), Duration::ZERO);
    }

    #[test]
    fn a_node_that_stalls_for_20_ms_in_every_100_stays_late_in_between() {
        let mut link = warm();
        for _ in 0..10 {
            assert_eq!(link.exchange(1, 20 * MS), 1);
            link.exchange(800, MS / 10);
            assert!(link.after(Duration::ZERO) > Duration::ZERO);
        }
        assert_eq!(link.after(600 * MS), Duration::ZERO);
    }

    #[test]
    fn a_long_stall_fades_within_two_seconds_and_does_not_hide_the_next() {
        let mut link = warm();
        link.exchange(1, 60_000 * MS);
        assert!(link.after(1_990 * MS) > Duration::ZERO && link.after(2_000 * MS).is_zero());
        assert!(link.0.timeout() < 2 * MS && link.0.overdue(link.1).is_zero());
    }

    #[test]
    fn the_backlog_of_a_stall_does_not_hide_the_next() {
        let mut link = Link::default();
        link.exchange(100, 5 * MS);
        for waited in (10..40).rev() {
            link.0.answered(link.1 + 40 * MS, waited * MS, true);
        }
        assert!(link.0.timeout() < 12 * MS, "{:?}", link.0.timeout());
    }

    #[test]
    fn a_node_that_keeps_answering_a_backlog_is_prompt() {
        let mut link = warm();
        link.0.asked(link.1);
        for _ in 0..100 {
            link.1 += MS / 4;
            link.0.answered(link.1, MS / 10, true);
        }
        assert_eq!([link.after(MS / 2), link.after(MS)], [Duration::ZERO, MS / 2]);
    }

    proptest! {
        #[test]
        fn a_steady_round_trip_is_soon_on_time(before in 1..40_000u64, after in 1..40_000u64) {
            let mut link = Link::default();
            prop_assert_eq!(link.exchange(100, Duration::from_micros(before)), 0);
            prop_assert!(link.exchange(100, Duration::from_micros(after)) <= 15);
            prop_assert!(link.0.timeout() <= Duration::from_micros(after + LEAST_TIMEOUT));
        }
    }
}
