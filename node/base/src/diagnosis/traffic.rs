//! Rates and percentiles from counts of requests, for `shoal top` and the page.

use serde::Serialize;

/// Requests per second, added up over any nodes, protocols and levels.
#[derive(Debug, Default)]
pub struct Sum {
    errors: f64,
    /// By bucket of their durations.
    requests: Vec<f64>,
}

/// How some requests have gone.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Figures {
    /// With those that have failed.
    pub requests_per_second: f64,
    /// Those that have failed.
    pub errors_per_second: f64,
    /// The median duration; `None` without requests.
    pub p50_us: Option<u64>,
    /// The 99th percentile.
    pub p99_us: Option<u64>,
}

/// The figures of a few seconds.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Moment {
    #[doc(hidden)]
    pub at_unix_ms: u64,
    #[doc(hidden)]
    #[serde(flatten)]
    pub figures: Figures,
}

impl Sum {
    /// Adds what was counted within `window_ms`.
    pub fn add(&mut self, errors: u64, durations: &[u64], window_ms: u64) {
        let rate = |count: u64| count as f64 * 1_000.0 / window_ms.max(1) as f64;
        self.errors += rate(errors);
        self.requests.resize(self.requests.len().max(durations.len()), 0.0);
        self.requests.iter_mut().zip(durations).for_each(|(sum, count)| *sum += rate(*count));
    }

    /// Its figures, if the buckets have these upper `bounds` in microseconds.
    #[must_use]
    pub fn figures(&self, bounds: &[u64]) -> Figures {
        // An empty `sum` would be a negative zero.
        let all = self.requests.iter().fold(0.0, |all, rate| all + rate);
        let [p50_us, p99_us] = [0.5, 0.99].map(|share| self.duration_at(share * all, bounds));
        Figures { requests_per_second: all, errors_per_second: self.errors, p50_us, p99_us }
    }

    /// Interpolates within a bucket, as Prometheus does.
    fn duration_at(&self, mut rank: f64, bounds: &[u64]) -> Option<u64> {
        let mut lower = 0.0;
        for (bucket, &count) in self.requests.iter().enumerate() {
            let upper = bounds.get(bucket).map_or(lower, |bound| *bound as f64);
            if count > 0.0 && rank <= count {
                return Some((lower + (upper - lower) * rank / count).round() as u64);
            }
            (rank, lower) = (rank - count, upper);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_those_of_all_nodes_together() {
        let mut sum = Sum::default();
        assert_eq!(sum.figures(&[100]).p50_us, None);
        sum.add(0, &[160], 2_000);
        sum.add(3, &[0, 20], 1_000);
        let expected = Figures {
            requests_per_second: 100.0,
            errors_per_second: 3.0,
            p50_us: Some(50),
            p99_us: Some(175),
        };
        assert_eq!(sum.figures(&[80, 180]), expected);
        assert_eq!(sum.figures(&[80]).p99_us, Some(80), "the last bucket has no bound");
    }
}
