//! A histogram of the times of recent calls. Recording takes one atomic addition, and no lock.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

/// Buckets for each doubling of the time.
const STEPS: u32 = 8;
/// Enough for any `u32` of microseconds.
const BUCKETS: usize = bucket(u32::MAX) + 1;
/// All counts are halved when one reaches this, so that old calls fade.
const FULL: u32 = 8_192;

#[derive(Debug)]
pub(crate) struct Latency([AtomicU32; BUCKETS]);

impl Default for Latency {
    fn default() -> Self {
        Self([const { AtomicU32::new(0) }; BUCKETS])
    }
}

impl Latency {
    pub(crate) fn record(&self, took: Duration) {
        let micros = u32::try_from(took.as_micros()).unwrap_or(u32::MAX);
        if (self.0[bucket(micros)].fetch_add(1, Relaxed) + 1).is_multiple_of(FULL) {
            self.0.iter().for_each(|count| _ = count.fetch_update(Relaxed, Relaxed, |count| Some(count / 2)));
        }
    }

    /// The times within which so many of a thousand calls have ended.
    pub(crate) fn per_mille<const N: usize>(&self, shares: [u64; N]) -> [Duration; N] {
        let mut total = 0;
        let sums = self.0.each_ref().map(|count| {
            total += u64::from(count.load(Relaxed));
            total
        });
        shares.map(|share| longest(sums.partition_point(|sum| sum * 1_000 < total * share) as u32))
    }
}

const fn bucket(micros: u32) -> usize {
    let shift = (micros | STEPS).ilog2() - STEPS.ilog2();
    (shift * STEPS + (micros >> shift)) as usize
}

/// The longest time in a bucket.
fn longest(bucket: u32) -> Duration {
    let shift = (bucket / STEPS).saturating_sub(1);
    Duration::from_micros((u64::from(bucket - shift * STEPS + 1) << shift) - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_reported_at_most_an_eighth_too_high() {
        for micros in (0..5_000).chain([1 << 31, u32::MAX]) {
            let took = Duration::from_micros(micros.into());
            assert!((took..=took + took / 8).contains(&longest(bucket(micros) as u32)), "{took:?}");
        }
    }

    #[test]
    fn percentiles_follow_recent_calls() {
        let (latency, micros) = (Latency::default(), Duration::from_micros);
        let record = |calls, took| (0..calls).for_each(|_| latency.record(took));
        assert_eq!(latency.per_mille([500, 999]), [Duration::ZERO; 2]);
        for (calls, took) in [(980, micros(1)), (10, micros(5)), (9, micros(9)), (1, Duration::MAX)] {
            record(calls, took);
        }
        assert_eq!(latency.per_mille([500, 990, 999]), [1, 5, 9].map(micros));
        record(10 * FULL, micros(1));
        record(FULL, micros(7));
        assert_eq!(latency.per_mille([500]), [micros(7)]);
    }
}
