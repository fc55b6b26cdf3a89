//! Pure: decides when the background work of one core may take its next step.

use std::time::Duration;

/// How long steps may follow each other before the core serves its requests.
const SLICE: Duration = Duration::from_micros(200);
/// For each part of a sole core that background work takes, it leaves so many to requests.
const PARTS_OF_REQUESTS: u32 = 7;
/// A slice is longer on a busy core, so that background work still gets its part. It stays below this.
const LONGEST_SLICE: Duration = Duration::from_millis(10);
/// Each step counts as at least so long. In the simulation it takes no time at all.
const SHORTEST_STEP: Duration = Duration::from_micros(5);
/// Timers are no more exact than this.
const SHORTEST_REST: Duration = Duration::from_millis(1);
/// A step that seems to deserve more was interrupted by a pause of the process.
const LONGEST_REST: Duration = Duration::from_millis(20);

/// The slices of one core. Times count from any fixed instant.
#[derive(Debug)]
pub(super) struct Budget {
    /// How many cores the node has.
    cores: u32,
    /// The number of the present slice.
    slice: u64,
    /// The last slice that a job waits for.
    reserved: u64,
    /// What is left of the present slice.
    left: Duration,
    /// The rest that the steps so far call for, as of `counted_at`.
    owed: Duration,
    counted_at: Duration,
}

impl Budget {
    pub(super) fn new(cores: u32) -> Self {
        Self { cores, slice: 0, reserved: 0, left: SLICE, owed: Duration::ZERO, counted_at: Duration::ZERO }
    }

    pub(super) fn slice(&self) -> u64 {
        self.slice
    }

    /// The slice that a job has to wait for; `None` if it may take its step now. Jobs get their slices in the order in which they ask.
    pub(super) fn reserve(&mut self) -> Option<u64> {
        self.left.is_zero().then(|| {
            self.reserved += 1;
            self.reserved
        })
    }

    /// Counts a step.
    pub(super) fn spend(&mut self, began: Duration, ended: Duration) {
        let took = ended.saturating_sub(began).max(SHORTEST_STEP);
        self.left = self.left.saturating_sub(took);
        self.owed = (self.owed_at(began) + PARTS_OF_REQUESTS * took / self.cores).min(LONGEST_REST);
        self.counted_at = ended;
    }

    /// How long to rest before the next slice. That leaves background work an eighth of the only core, and about half of
    /// one of eight.
    pub(super) fn rest(&self, now: Duration) -> Option<Duration> {
        Some(self.owed_at(now)).filter(|owed| *owed >= SHORTEST_REST)
    }

    /// Begins the slice after `ended`, unless another job has done so. Requests have kept the core `busy` for so long since the last one.
    pub(super) fn begin_after(&mut self, ended: u64, busy: Duration) {
        if self.slice == ended {
            self.slice += 1;
            self.left = (busy / PARTS_OF_REQUESTS).clamp(SLICE, LONGEST_SLICE);
        }
    }

    fn owed_at(&self, now: Duration) -> Duration {
        self.owed.saturating_sub(now.saturating_sub(self.counted_at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The share of the time that one job gets whose steps take `step`, if requests keep the core `busy` between two slices.
    fn share(cores: u32, step: Duration, busy: Duration) -> f64 {
        let (mut budget, mut now) = (Budget::new(cores), Duration::ZERO);
        for _ in 0..10_000 {
            if budget.reserve().is_some() {
                now += busy;
                now += budget.rest(now).unwrap_or_default();
                budget.begin_after(budget.slice(), busy);
            }
            budget.spend(now, now + step);
            now += step;
        }
        (10_000 * step).div_duration_f64(now)
    }

    proptest! {
        #[test]
        fn background_work_gets_an_eighth_and_no_more_than_its_share(cores in 1..9u32, step in 5..2_000u64, busy in 0..4_000u64) {
            let share = share(cores, Duration::from_micros(step), Duration::from_micros(busy));
            let most = f64::from(cores) / f64::from(cores + 7);
            prop_assert!((0.124..most + 0.02).contains(&share), "{share}");
        }
    }

    #[test]
    fn waiting_jobs_get_one_slice_each_in_order() {
        let mut budget = Budget::new(1);
        assert_eq!(budget.reserve(), None);
        budget.spend(Duration::ZERO, SLICE);
        assert_eq!([budget.reserve(), budget.reserve()], [Some(1), Some(2)]);
        budget.begin_after(0, Duration::ZERO);
        budget.begin_after(0, Duration::ZERO);
        assert_eq!(budget.slice(), 1);
    }

    #[test]
    fn a_pause_of_the_process_is_not_followed_by_a_long_rest() {
        let (mut budget, resumed) = (Budget::new(1), Duration::from_secs(5));
        budget.spend(Duration::ZERO, resumed);
        assert_eq!([budget.rest(resumed), budget.rest(resumed + LONGEST_REST)], [Some(LONGEST_REST), None]);
    }
}
