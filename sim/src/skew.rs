//! How a node's clocks are off: the wall clock by a constant, both by drift. Faults set wall clocks on top of that.

use rand::{Rng, RngExt};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The errors of one node's clocks over a run.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Skew {
    /// Milliseconds that the wall clock is ahead of true time from the start; negative is behind.
    pub offset_ms: i64,
    /// Microseconds that both clocks gain per second.
    pub drift_ppm: i64,
}

impl Skew {
    /// How far wall clocks are off at most.
    pub const OFFSET_MS: i64 = 288_000;
    /// How much most clocks drift at most.
    const DRIFT_PPM: i64 = 1_000;
    /// And the one that is broken.
    const BROKEN_PPM: i64 = 20_000;

    /// Draws the clocks of all nodes. One in three is perfect, and in half of all runs one is broken.
    #[must_use]
    pub fn draw_all(nodes: usize, rng: &mut impl Rng) -> Vec<Self> {
        let mut all: Vec<Self> = (0..nodes).map(|_| Self::draw(rng)).collect();
        if rng.random_ratio(1, 2) {
            let broken = rng.random_range(0..nodes);
            all[broken].drift_ppm = Self::BROKEN_PPM * if rng.random_ratio(1, 2) { 1 } else { -1 };
        }
        all
    }

    fn draw(rng: &mut impl Rng) -> Self {
        if rng.random_ratio(1, 3) {
            return Self::default();
        }
        Self {
            offset_ms: Self::draw_offset_ms(rng),
            drift_ppm: rng.random_range(-Self::DRIFT_PPM..=Self::DRIFT_PPM),
        }
    }

    /// A wall clock's error: as often small as large.
    pub fn draw_offset_ms(rng: &mut impl Rng) -> i64 {
        let most = if rng.random_ratio(1, 2) { Self::OFFSET_MS } else { 2_000 };
        let off = rng.random_range(1..=most);
        if rng.random_ratio(1, 2) { off } else { -off }
    }

    /// How many microseconds a clock without an offset is ahead once `elapsed` of the run has passed.
    #[must_use]
    pub fn drifted_us(&self, elapsed: Duration) -> i64 {
        let micros = i64::try_from(elapsed.as_micros()).unwrap_or(i64::MAX);
        micros.saturating_mul(self.drift_ppm) / 1_000_000
    }

    /// How far the time that a cluster of these clocks begins with is ahead: the median of the wall clocks, of two the
    /// smaller.
    #[must_use]
    pub fn cluster_offset_ms(all: &[Self]) -> i64 {
        let mut offsets: Vec<i64> = all.iter().map(|skew| skew.offset_ms).collect();
        offsets.sort_unstable();
        offsets.get(offsets.len().saturating_sub(1) / 2).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{SeedableRng, rngs::StdRng};

    #[test]
    fn at_most_one_clock_of_a_run_drifts_much_and_none_is_off_by_more_than_it_may() {
        let mut rng = StdRng::seed_from_u64(1);
        for _ in 0..1_000 {
            let all = Skew::draw_all(5, &mut rng);
            let broken = all.iter().filter(|skew| skew.drift_ppm.abs() > Skew::DRIFT_PPM).count();
            assert!(broken <= 1, "{all:?}");
            assert!(all.iter().all(|skew| skew.offset_ms.abs() <= Skew::OFFSET_MS), "{all:?}");
        }
    }

    #[test]
    fn drift_grows_with_time_and_the_median_is_one_of_the_offsets() {
        let skew = |offset_ms, drift_ppm| Skew { offset_ms, drift_ppm };
        assert_eq!(skew(100, 1_000).drifted_us(Duration::from_secs(9)), 9_000);
        assert_eq!(skew(100, -1_000).drifted_us(Duration::from_secs(9)), -9_000);
        assert_eq!(Skew::cluster_offset_ms(&[skew(5, 0), skew(-288_000, 0), skew(7, 0)]), 5);
        assert_eq!(Skew::cluster_offset_ms(&[skew(5, 0), skew(7, 0)]), 5);
    }
}
