//! Whether a peer answers, by when it was asked and when it was last heard. Reads no clock: times are handed in.
//!
//! After a partition heals, a transport may wait many seconds before it sends again. So a node that waits for answers dials a
//! second connection after 0.5 s, and gives the old stream up after 3 s. That is longer than the pauses of a healthy process.
//!
//! **Rejected:** HTTP/2 keepalive. It detects dead peers, not transports that wait.
//!
//! **Cost:** a peer that is busy for 0.5 s may be dialled needlessly. One that is frozen for 3 s loses its streams; writes to
//! it become hints.

use super::{QUIET, SILENCE};
use std::time::Duration;
use tokio::time::Instant;

/// Only a thin link takes so long from the first part of a message to a later one.
const LONG_MESSAGE: Duration = Duration::from_millis(20);
/// TCP may take 200 ms to repeat a lost packet.
const LULL: Duration = Duration::from_millis(250);

/// What a link knows of its peer's answers.
#[derive(Debug, Default)]
pub(super) struct Pulse {
    /// Since when the peer has owed an answer and said nothing.
    owes_since: Option<Instant>,
    /// When this node last looked for answers.
    looked: Option<Instant>,
    /// It has let an operation expire since.
    has_missed: bool,
    /// The present stream took the place of a silent one, and nothing has been heard since.
    in_doubt: bool,
    /// The id of the last batch that was sent.
    pub(super) last_batch: u64,
    /// The largest id that it has answered.
    last_answer: u64,
    /// Since when parts of one message have arrived, and not its end.
    partial_since: Option<Instant>,
}

impl Pulse {
    /// The peer was asked something.
    pub(super) fn asked(&mut self, now: Instant) {
        self.owes_since.get_or_insert(now);
    }

    /// The peer has answered, and owes more or not. Returns for how long it had been silent.
    pub(super) fn heard(&mut self, now: Instant, owes_more: bool) -> Duration {
        let silence = self.silence(now);
        *self = Self { owes_since: owes_more.then_some(now), has_missed: false, in_doubt: false, ..*self };
        silence
    }

    /// Bytes have arrived, and have completed a message or not.
    pub(super) fn received(&mut self, now: Instant, is_partial: bool) {
        self.partial_since = is_partial.then(|| self.partial_since.unwrap_or(now));
    }

    /// Whether one message has been arriving for long, and its bytes still move.
    pub(super) fn is_receiving(&self, now: Instant) -> bool {
        self.owes()
            && self.silence(now) < LULL
            && self.partial_since.is_some_and(|since| since + LONG_MESSAGE + self.silence(now) < now)
    }

    /// The request `id` has its answer.
    pub(super) fn answered(&mut self, id: u64) {
        self.last_answer = id.max(self.last_answer);
    }

    /// Whether the request `id` or its answer may still be travelling. A stream keeps its order.
    pub(super) fn is_under_way(&self, id: u64, now: Instant) -> bool {
        id > self.last_answer && self.silence(now) < SILENCE
    }

    /// This node looks for answers, as it does many times a second while any are owed. A long gap is its own pause, in which it could
    /// hear nothing, and does not count as silence.
    pub(super) fn look(&mut self, now: Instant) {
        let looked = self.looked.replace(now);
        if let Some(since) = &mut self.owes_since {
            let gap = now.saturating_duration_since(looked.map_or(*since, |looked| looked.max(*since)));
            if gap > QUIET {
                *since += gap;
            }
        }
    }

    /// An operation has expired.
    pub(super) fn missed(&mut self) {
        self.has_missed = true;
    }

    /// Another stream has taken the place of the present one.
    pub(super) fn replaced(&mut self) {
        self.in_doubt = self.owes();
    }

    /// Whether it owes an answer.
    pub(super) fn owes(&self) -> bool {
        self.owes_since.is_some()
    }

    /// For how long it has owed an answer.
    pub(super) fn silence(&self, now: Instant) -> Duration {
        self.owes_since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }

    /// Whether it has been silent for longer than that, and let operations expire. One that is only slow does not.
    pub(super) fn fails(&self, now: Instant, timeout: Duration) -> bool {
        self.has_missed && self.silence(now) > timeout
    }

    /// Whether the present stream is to be given nothing more, and another one to be opened. That is tried once: a peer that is
    /// silent on both is itself to blame.
    pub(super) fn is_quiet(&self, now: Instant) -> bool {
        !self.in_doubt && self.silence(now) > QUIET
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_is_counted_from_the_first_request_that_is_not_answered() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut pulse = Pulse::default();
        assert!(!pulse.owes() && !pulse.is_quiet(at(60_000)), "who was asked nothing may be silent");
        pulse.asked(at(1_000));
        pulse.asked(at(1_200));
        assert!(!pulse.is_quiet(at(1_500)) && pulse.is_quiet(at(1_501)));
        assert!(!pulse.fails(at(5_000), SILENCE), "it is slow");
        pulse.missed();
        assert!(!pulse.fails(at(2_000), SILENCE) && pulse.fails(at(2_001), SILENCE));
        assert_eq!(pulse.heard(at(1_500), true), Duration::from_millis(500));
        assert!(!pulse.fails(at(5_000), SILENCE), "what it has missed before is forgiven");
        assert_eq!(pulse.silence(at(1_600)), Duration::from_millis(100));
        assert_eq!(pulse.heard(at(1_600), false), Duration::from_millis(100));
        assert!(!pulse.owes() && !pulse.is_quiet(at(60_000)));
    }

    #[test]
    fn a_pause_of_this_node_is_no_silence_of_its_peer() {
        let (start, mut pulse) = (Instant::now(), Pulse::default());
        let at = |ms| start + Duration::from_millis(ms);
        pulse.asked(at(0));
        pulse.look(at(20));
        pulse.look(at(5_020));
        pulse.missed();
        assert_eq!(pulse.silence(at(5_020)), Duration::from_millis(20));
        (1..=50).for_each(|sweep| pulse.look(at(5_020 + 20 * sweep)));
        assert!(pulse.fails(at(6_020), SILENCE));
    }

    #[test]
    fn a_request_is_under_way_while_bytes_move_and_no_later_one_is_answered() {
        let (start, mut pulse) = (Instant::now(), Pulse::default());
        pulse.asked(start);
        assert!(!pulse.is_under_way(1, start + SILENCE));
        pulse.heard(start + SILENCE, true);
        pulse.answered(2);
        assert_eq!([1, 3].map(|id| pulse.is_under_way(id, start + SILENCE)), [false, true]);
    }

    #[test]
    fn a_long_message_is_being_received_while_its_parts_keep_coming() {
        let (start, mut pulse) = (Instant::now(), Pulse::default());
        let at = |ms| start + Duration::from_millis(ms);
        let mut after = |ms, is_partial| {
            pulse.received(at(ms), is_partial);
            pulse.heard(at(ms), true);
            [100, 300].map(|later| pulse.is_receiving(at(ms + later)))
        };
        assert_eq!(
            [after(0, true), after(50, true), after(60, false)],
            [[false; 2], [true, false], [false; 2]]
        );
    }

    #[test]
    fn a_silent_stream_is_replaced_once_and_its_silence_goes_on_counting() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut pulse = Pulse::default();
        pulse.asked(at(0));
        pulse.replaced();
        assert!(!pulse.is_quiet(at(2_000)), "the new stream is used");
        assert_eq!(pulse.silence(at(2_000)), Duration::from_secs(2));
        pulse.heard(at(2_000), true);
        assert!(pulse.is_quiet(at(2_501)), "it has spoken, and is as good as any");
        pulse.heard(at(2_500), false);
        pulse.replaced();
        pulse.asked(at(3_000));
        assert!(pulse.is_quiet(at(3_501)), "one that took over from a stream that was well is no worse");
    }
}
