//! Pure: decides which region gets the calls.

use std::time::Duration;

/// What probes have shown. Regions are numbered in the order of preference; times count from any fixed moment.
#[derive(Debug)]
pub(super) struct Choice {
    /// The region that gets the calls.
    pub(super) active: usize,
    /// Grows whenever the active region answers a probe, and whenever another becomes active.
    pub(super) verdicts: u64,
    /// Since when each region has answered without a break.
    up_since: Vec<Option<Duration>>,
    failback: Duration,
}

impl Choice {
    /// Begins with the first region that is `up`, if there is one.
    pub(super) fn new(up: &[bool], failback: Duration) -> Option<Self> {
        let up_since = up.iter().map(|up| up.then_some(Duration::ZERO)).collect();
        Some(Self { active: up.iter().position(|up| *up)?, verdicts: 0, up_since, failback })
    }

    /// A region has answered a probe, or has been silent for too long.
    pub(super) fn note(&mut self, region: usize, is_up: bool, now: Duration) {
        self.up_since[region] = is_up.then(|| self.up_since[region].unwrap_or(now));
        let is_steady = self.up_since[region].is_some_and(|since| now.saturating_sub(since) >= self.failback);
        let next = match self.up_since[self.active] {
            Some(_) if is_steady => self.active.min(region),
            Some(_) => self.active,
            None => self.up_since.iter().position(Option::is_some).unwrap_or(self.active),
        };
        self.verdicts += u64::from(next != self.active || is_up && region == next);
        self.active = next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_leave_at_once_and_return_only_to_a_steady_region() {
        let mut choice = Choice::new(&[true; 3], Duration::from_secs(30)).unwrap();
        for (second, region, is_up, active) in [
            (1, 0, false, 1),
            (2, 0, true, 1),
            (20, 0, false, 1),
            (21, 0, true, 1),
            (40, 2, true, 1),
            (50, 0, true, 1),
            (51, 0, true, 0),
            (60, 1, false, 0),
            (61, 0, false, 2),
            (62, 2, false, 2),
            // Any region is better than none.
            (63, 1, true, 1),
        ] {
            choice.note(region, is_up, Duration::from_secs(second));
            assert_eq!(choice.active, active, "in second {second}");
        }
    }
}
