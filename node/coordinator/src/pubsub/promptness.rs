//! Tells whether peers count their subscribers so quickly that a publisher may wait for them.
//!
//! It goes by the waits of publishers. The verdict on slow members takes seconds, and overlooks gateways and short pauses.

use std::time::Duration;
use tokio::time::Instant;

/// Answers are late if they take one part in so many of their timeout.
const LATE_PART: u32 = 16;
/// After a late answer, the peers count as slow for so long.
const SLOW_FOR: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Promptness {
    slow_until: Option<Instant>,
}

impl Promptness {
    /// Notes that the peers which were `asked` have answered by `now`, or have been given up.
    pub(super) fn note_answers(&mut self, asked: Instant, now: Instant, timeout: Duration) {
        if now - asked >= timeout / LATE_PART {
            self.slow_until = Some(now + SLOW_FOR);
        }
    }

    pub(super) fn holds(&self, now: Instant) -> bool {
        self.slow_until.is_none_or(|until| until <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_late_answer_spares_the_publishers_of_the_next_seconds() {
        let (mut promptness, began, ms) = (Promptness::default(), Instant::now(), Duration::from_millis);
        promptness.note_answers(began, began + ms(10), ms(250));
        assert!(promptness.holds(began + ms(10)));
        promptness.note_answers(began, began + ms(20), ms(250));
        assert_eq!(
            [ms(20), SLOW_FOR, ms(20) + SLOW_FOR].map(|at| promptness.holds(began + at)),
            [false, false, true]
        );
    }
}
