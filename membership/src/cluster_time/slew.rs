//! Pure: a clock that corrects its error without a jump.

use std::time::Duration;

/// A clock that follows the monotonic one and makes up for what it is told to be off by running a little faster or
/// slower: it never jumps and never goes backwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Slew {
    /// The monotonic instant that the rest counts from.
    since: Duration,
    /// Unix microseconds then.
    read_us: i64,
    /// What had still to be made up for then; positive is behind.
    error_us: i64,
}

impl Slew {
    /// By which share of the time that passes the clock runs faster or slower while it makes up for something.
    pub const RATE_DIVISOR: i64 = 20;

    /// A clock that is `ahead_us` microseconds ahead of the monotonic one.
    #[must_use]
    pub fn new(now: Duration, ahead_us: i64) -> Self {
        Self { since: now, read_us: micros(now).saturating_add(ahead_us), error_us: 0 }
    }

    /// Unix microseconds at the monotonic instant `now`.
    #[must_use]
    pub fn read_us(&self, now: Duration) -> i64 {
        let passed = micros(now.saturating_sub(self.since));
        let most = passed / Self::RATE_DIVISOR;
        self.read_us.saturating_add(passed).saturating_add(self.error_us.clamp(-most, most))
    }

    /// How far ahead of the monotonic clock it is.
    #[must_use]
    pub fn ahead_us(&self, now: Duration) -> i64 {
        self.read_us(now).saturating_sub(micros(now))
    }

    /// The same clock, told at `now` that it is behind by `error_us`, or ahead if that is negative.
    #[must_use]
    pub fn corrected(&self, now: Duration, error_us: i64) -> Self {
        let now = now.max(self.since);
        Self { since: now, read_us: self.read_us(now), error_us }
    }
}

/// A duration as offsets count it.
pub(super) fn micros(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_never_goes_backwards_and_never_runs_faster_than_it_may(
            ahead in 0i64..1 << 50,
            steps in proptest::collection::vec((0u64..5_000_000, proptest::option::of(any::<i32>())), 1..50)
        ) {
            let mut now = Duration::from_secs(5);
            let mut clock = Slew::new(now, ahead);
            for (pause, error) in steps {
                let before = clock.read_us(now);
                now += Duration::from_micros(pause);
                let passed = clock.read_us(now) - before;
                let pause = pause as i64;
                prop_assert!(passed >= pause - pause / Slew::RATE_DIVISOR - 1);
                prop_assert!(passed <= pause + pause / Slew::RATE_DIVISOR + 1);
                if let Some(error) = error {
                    let read = clock.read_us(now);
                    clock = clock.corrected(now, error.into());
                    prop_assert_eq!(clock.read_us(now), read);
                }
            }
        }
    }

    #[test]
    fn an_error_is_made_up_for_and_not_more() {
        let clock = Slew::new(Duration::ZERO, 1_000_000).corrected(Duration::ZERO, 50_000);
        assert_eq!(clock.read_us(Duration::from_millis(500)), 1_525_000);
        assert_eq!(clock.read_us(Duration::from_secs(1)), 2_050_000);
        assert_eq!(clock.read_us(Duration::from_secs(9)), 10_050_000);
        assert_eq!(clock.ahead_us(Duration::from_secs(9)), 1_050_000);
    }
}
