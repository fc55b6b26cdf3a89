//! Durations in buckets of atomics, apart for each thread.
//!
//! Recorded once per turn of a connection, for all requests of the turn at once: two additions without a lock, however
//! many they are. `prometheus_client`'s histogram takes them one by one, each under its lock. Measured by the benchmark
//! `metrics` on two cores: 16 requests of a turn cost that one 119 ns and this one 8 ns; a whole turn of 16 reads, with
//! its clock and its sample for hot keys, 93 ns.

use crossbeam_utils::CachePadded;
use prometheus_client::{
    encoding::{EncodeMetric, MetricEncoder, NoLabelSet},
    metrics::{MetricType, TypedMetric},
};
use std::{
    fmt,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};
use thread_local::ThreadLocal;

/// Upper bounds of the buckets, inclusive, in microseconds: 5 µs to 10 s, so that the targets of 1 ms and 10 ms are among
/// them. One more bucket takes what is slower.
pub const BOUNDS: [u64; 20] = [
    5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000, 10_000_000,
];

/// How long things took.
#[derive(Debug, Default)]
pub struct Histogram(ThreadLocal<CachePadded<Part>>);

/// What one thread has recorded.
#[derive(Debug, Default)]
struct Part {
    counts: [AtomicU64; BOUNDS.len() + 1],
    /// Of all, in nanoseconds.
    sum: AtomicU64,
}

impl Histogram {
    /// Records that each of `times` things took this long.
    pub fn observe_many(&self, took: Duration, times: u64) {
        let nanos = took.as_nanos() as u64;
        let bucket = BOUNDS.partition_point(|bound| bound * 1_000 < nanos);
        let part = self.0.get_or_default();
        part.counts[bucket].fetch_add(times, Relaxed);
        part.sum.fetch_add(nanos.saturating_mul(times), Relaxed);
    }

    /// The upper bound in microseconds and the count of each bucket but the last, which has no bound.
    #[doc(hidden)]
    pub fn buckets(&self) -> impl Iterator<Item = (u64, u64)> {
        BOUNDS.into_iter().zip(self.counts())
    }

    /// How long all took together.
    #[doc(hidden)]
    pub fn total(&self) -> Duration {
        Duration::from_nanos(self.0.iter().map(|part| part.sum.load(Relaxed)).fold(0, u64::wrapping_add))
    }

    #[doc(hidden)]
    pub fn reset(&self) {
        self.0
            .iter()
            .flat_map(|part| part.counts.iter().chain([&part.sum]))
            .for_each(|number| number.store(0, Relaxed));
    }

    /// How many were recorded.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.counts().iter().sum()
    }

    pub(super) fn counts(&self) -> [u64; BOUNDS.len() + 1] {
        let mut counts = [0; _];
        let parts = self.0.iter();
        // Most histograms are never used, and even an empty walk looks at every group of threads.
        if parts.size_hint().0 == 0 {
            return counts;
        }
        for part in parts {
            counts.iter_mut().zip(&part.counts).for_each(|(sum, count)| *sum += count.load(Relaxed));
        }
        counts
    }
}

impl TypedMetric for Histogram {
    const TYPE: MetricType = MetricType::Histogram;
}

impl EncodeMetric for Histogram {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        let bounds = BOUNDS.iter().map(|micros| *micros as f64 / 1e6).chain([f64::INFINITY]);
        let buckets: Vec<(f64, u64)> = bounds.zip(self.counts()).collect();
        // Of the counts just read, so that the last bucket and the total agree.
        let count = buckets.iter().map(|(_, count)| count).sum();
        let sum = self.total().as_nanos() as f64 / 1e9;
        encoder.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        Self::TYPE
    }

    /// Two dozen lines that say nothing are left out.
    fn is_empty(&self) -> bool {
        self.count() == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus_client::{metrics::histogram, registry::Registry};
    use proptest::prelude::*;

    proptest! {
        /// Whatever is recorded, the text is that of the library's own histogram.
        #[test]
        fn it_says_what_the_librarys_histogram_says(
            recorded in proptest::collection::vec((0u64..20_000_000, 1u64..20), 1..50)
        ) {
            let ours = Histogram::default();
            let theirs = histogram::Histogram::new(BOUNDS.map(|micros| micros as f64 / 1e6));
            for (micros, times) in recorded {
                let took = Duration::from_micros(micros);
                ours.observe_many(took, times);
                (0..times).for_each(|_| theirs.observe(took.as_secs_f64()));
            }
            let counts = |text: String| -> Vec<String> {
                // Their sum has the rounding errors of floating point.
                text.lines().filter(|line| !line.contains("_sum")).map(str::to_owned).collect()
            };
            prop_assert_eq!(counts(text(ours)), counts(text(theirs)));
        }
    }

    fn text(metric: impl prometheus_client::registry::Metric) -> String {
        let (mut registry, mut text) = (Registry::default(), String::new());
        registry.register("took", "How long", metric);
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        text
    }

    #[test]
    fn the_sum_is_in_seconds_and_counts_every_request() {
        let histogram = Histogram::default();
        histogram.observe_many(Duration::from_millis(3), 500);
        let text = text(histogram);
        for line in [
            "took_sum 1.5",
            "took_count 500",
            r#"took_bucket{le="0.0025"} 0"#,
            r#"took_bucket{le="0.005"} 500"#,
        ] {
            assert!(text.lines().any(|found| found == line), "no {line:?} in {text}");
        }
    }
}
