//! Pure: which messages of a link get a *delayed acknowledgement*.
//!
//! A message costs its sender and its receiver as much as a client's request does. So the peer keeps its answer to writes that nobody waits
//! for, and sends it with the next one. The sender decides, so the peer needs no timer. The first message after a rest is answered at
//! once: a rare write would otherwise cost a ping.
//!
//! **Cost:** a peer that fails is noticed a few messages later, and its hints begin up to [`LONGEST_DELAY`] later.

use std::time::Duration;

/// Acknowledgements are delayed for so long after a message that is answered at once...
const WINDOW: Duration = Duration::from_millis(100);
/// ...and only for so many batches in a row.
const MOST: usize = 6;
/// If no message has brought an acknowledgement after this time, a ping asks for it.
pub(super) const LONGEST_DELAY: Duration = Duration::from_millis(200);
/// Once somebody has waited for the writes of a link, they are expected to again for so long. Each such wait would cost a round trip.
const FOLLOWED_FOR: Duration = Duration::from_secs(1);

/// What a link knows of the acknowledgements that it is owed. Times count from the start of the node.
#[derive(Debug, Default)]
pub(super) struct Acks {
    /// When the last message has left that is answered at once.
    asked: Option<Duration>,
    /// The batches since then.
    delayed: usize,
    /// When somebody has lately waited for writes.
    followed: Option<Duration>,
}

impl Acks {
    /// Notes a message that leaves `now`, and returns whether its acknowledgement is delayed. It `may_delay` if it is one batch of
    /// unawaited writes.
    pub(super) fn send(&mut self, may_delay: bool, now: Duration) -> bool {
        self.followed.take_if(|at| now.saturating_sub(*at) >= FOLLOWED_FOR);
        let is_delayed = may_delay
            && !self.is_followed()
            && self.delayed < MOST
            && self.asked.is_some_and(|at| now.saturating_sub(at) < WINDOW);
        match is_delayed {
            true => self.delayed += 1,
            false => (self.asked, self.delayed) = (Some(now), 0),
        }
        is_delayed
    }

    /// Notes that somebody waits for the writes so far.
    pub(super) fn follow(&mut self, now: Duration) {
        self.followed = Some(now);
    }

    /// Whether somebody has lately done so.
    #[inline]
    pub(super) fn is_followed(&self) -> bool {
        self.followed.is_some()
    }

    /// How many the peer keeps until the next message.
    pub(super) fn delayed(&self) -> usize {
        self.delayed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of the messages that leave so many milliseconds apart are answered at once.
    fn answered(acks: &mut Acks, start: Duration, messages: u32, apart_ms: u64) -> usize {
        (0..messages).filter(|it| !acks.send(true, start + Duration::from_millis(apart_ms) * *it)).count()
    }

    #[test]
    fn a_busy_link_shares_acknowledgements_and_a_quiet_one_needs_no_ping() {
        let counts =
            [1, 60, 100].map(|apart_ms| answered(&mut Acks::default(), Duration::ZERO, 70, apart_ms));
        assert_eq!(counts, [10, 35, 70]);
    }

    #[test]
    fn an_awaited_message_brings_all_earlier_acknowledgements() {
        let (mut acks, now) = (Acks::default(), Duration::ZERO);
        assert_eq!((answered(&mut acks, now, 3, 0), acks.delayed()), (1, 2));
        assert_eq!((acks.send(false, now), acks.delayed()), (false, 0));
    }

    #[test]
    fn nothing_is_delayed_for_a_while_after_somebody_has_waited() {
        let (mut acks, now) = (Acks::default(), Duration::ZERO);
        acks.follow(now);
        assert_eq!(answered(&mut acks, now, 1_000, 1), 1_000);
        assert_eq!(answered(&mut acks, now + FOLLOWED_FOR, 70, 1), 10);
    }
}
