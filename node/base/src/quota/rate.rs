//! Pure: one node's part of a cluster-wide rate of requests.

use std::time::Duration;

/// The rate that a node may admit, given the demand at itself and at all others. It may take what the others leave. Under
/// contention it gets a part in proportion to its demand, and never nothing.
pub(super) fn share(limit: u64, own: u64, others: u64) -> f64 {
    let (limit, own, others) = (limit as f64, own.max(1) as f64, others as f64);
    (limit - others).max(limit * own / (own + others))
}

/// A leaky bucket that holds one second of requests. A large batch may overfill it, and later requests wait for that.
#[derive(Debug, Default)]
pub(super) struct Bucket {
    level: f64,
    drained_at: Duration,
}

impl Bucket {
    pub(super) fn has_room(&mut self, rate: f64, now: Duration) -> bool {
        self.level = (self.level - rate * now.saturating_sub(self.drained_at).as_secs_f64()).max(0.0);
        self.drained_at = now;
        self.level < rate
    }

    pub(super) fn add(&mut self, requests: u64) {
        self.level += requests as f64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn nodes_together_admit_the_demand_up_to_the_limit(
            demands in prop::collection::vec(1_u64..60, 1..5), limit in 10_u64..150
        ) {
            const SECONDS: u64 = 30;
            let (total, mut admitted) = (demands.iter().sum::<u64>(), 0);
            for own in demands {
                let (rate, mut bucket) = (share(limit, own, total - own), Bucket::default());
                for request in 0..SECONDS * own {
                    if bucket.has_room(rate, Duration::from_secs(request) / own as u32) {
                        bucket.add(1);
                        admitted += 1;
                    }
                }
            }
            let rate = total.min(limit);
            prop_assert!(((SECONDS - 1) * rate..=(SECONDS + 2) * rate).contains(&admitted), "{admitted}");
        }
    }
}
