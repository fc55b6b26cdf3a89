//! Lets periodic work share its wake-ups. To wake an idle core costs more than most of that work does.

use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The instants at which the periodic work of a node runs: the multiples of its period, counted from the node's start.
#[derive(Clone, Copy)]
pub struct Ticks {
    began: Instant,
}

impl Ticks {
    pub(super) fn new() -> Self {
        Self { began: Instant::now() }
    }

    /// Sleeps for about `period`, which should be a multiple or a divisor of 100 ms. Ticks that were missed are not made up for.
    pub async fn next(self, period: Duration) {
        sleep_until(self.began + next_tick(self.began.elapsed(), period)).await;
    }
}

/// The multiple of `period` that is nearest to one period from `now`.
fn next_tick(now: Duration, period: Duration) -> Duration {
    let latest = now + period + period / 2;
    latest - Duration::from_nanos((latest.as_nanos() % period.as_nanos()) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn workers_that_begin_apart_and_run_late_wake_together_and_keep_their_periods() {
        let (ms, mut wake_ups) = (Duration::from_millis, BTreeSet::new());
        for (began, period, late) in
            [(0, 100, 1), (37, 100, 40), (61, 200, 3), (13, 500, 9), (420, 1_000, 70)]
        {
            let after = |tick: &Duration| Some(next_tick(*tick + ms(late), ms(period)));
            let ticks = std::iter::successors(Some(next_tick(ms(began), ms(period))), after);
            let ticks = Vec::from_iter(ticks.take_while(|tick| *tick <= ms(10_000)));
            assert_eq!(ticks.len() as u64, 10_000 / period);
            wake_ups.extend(ticks);
        }
        assert_eq!(wake_ups.len(), 100);
        assert_eq!(next_tick(ms(5_099), ms(100)), ms(5_200), "no tick follows a pause at once");
    }
}
