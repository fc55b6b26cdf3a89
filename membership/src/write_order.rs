//! Pure: keeps writes at QUORUM in their order when clocks disagree. Coordinators and the Rust client follow one rule.
//!
//! A write that was acknowledged earlier stands on an owner of every quorum. So a later write with a smaller tag learns of it, and is
//! sent once more, with a tag just above. It then passes nothing that outranks that winner.
//!
//! A winner may also have begun later, and have overtaken a slow write. Owners answer alike in both cases, and only time tells them
//! apart: such a winner has a tag from the time in which the slow write was under way.
//!
//! A small lead may be either. A value that no owner has stored may pass such a winner, because no client can tell. If an owner has stored
//! it, the winner may come from a client that has read it there, and the value must not return.
//!
//! **Rejected:** a repeat with a tag of the present. A slow write would pass all that began during its round trip. Failing a slow write
//! that was overtaken. Every stall would then fail writes of popular keys.
//!
//! **Cost:** a write that loses a close race on most owners takes a second round trip.

use shoal_proto::types::{Tag, UnixMicros, UnixMillis, Version, WriterId};
use std::time::Duration;

/// Any two clocks may disagree by so much, whatever was measured.
pub const ORDINARY_SKEW: Duration = Duration::from_millis(1);

/// A write for which an owner has reported a winner.
#[derive(Debug, Clone, Copy)]
pub struct Superseded {
    /// Its own tag.
    pub tag: Tag,
    /// The time since it got that tag.
    pub took: Duration,
    /// How far the clock that made the tag may be off, as far as that was measured.
    pub uncertainty: Duration,
}

impl Superseded {
    /// Whether the write with the tag `winner` may have been acknowledged before this one began.
    #[must_use]
    pub fn may_follow(&self, winner: Tag) -> bool {
        self.took <= self.skew() || self.lead(winner) <= self.skew() || self.is_from_future(winner)
    }

    /// Whether a repeat may pass `winner`, for a caller that knows more than its tag, and whether this write `deletes`.
    ///
    /// The first attempt may have freed a lock, and others may have taken and freed it since. A repeat would free it under its next holder.
    /// So it passes an edit only if the clocks disagree, and a deletion passes no tombstone.
    #[must_use]
    pub fn may_pass(&self, winner: &Version, deletes: bool) -> bool {
        match winner.ballot() {
            _ if deletes && winner.dead => false,
            Some(_) => self.is_from_future(winner.tag),
            None => self.may_follow(winner.tag),
        }
    }

    /// Whether the tag of `winner` proves that the clocks disagree.
    #[must_use]
    pub fn is_from_future(&self, winner: Tag) -> bool {
        self.lead(winner) > self.took + self.skew()
    }

    fn skew(&self) -> Duration {
        ORDINARY_SKEW + self.uncertainty
    }

    fn lead(&self, winner: Tag) -> Duration {
        let ticks = winner.ticks().saturating_sub(self.tag.ticks());
        Duration::from_micros(ticks.saturating_mul(1_000) / Tag::first_tick(UnixMillis(1)))
    }
}

/// Whether `winner` got its tag after a write `began` at its coordinator, unless the clocks disagree by more than a round trip.
#[must_use]
pub fn has_overtaken(winner: Tag, began: UnixMicros, now: UnixMicros) -> bool {
    (began.tick()..=now.tick()).contains(&winner.ticks())
}

/// The tag of a repeat. `spread` must differ between the repeats of a writer, because several may meet one `winner`.
///
/// Members give their own ids to first attempts, so it takes one of clients. `None` at the end of time.
#[must_use]
pub fn just_above(winner: Tag, spread: u64) -> Option<Tag> {
    let at = |ticks| Tag::from_ticks(ticks, WriterId::client(spread));
    at(winner.ticks()).filter(|tag| *tag > winner).or_else(|| at(winner.ticks() + 1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use shoal_proto::types::{Entry, Value};

    fn at_ms(ms: u64) -> Tag {
        Tag::from_ticks(Tag::first_tick(UnixMillis(1_000 + ms)), WriterId::member(1).unwrap()).unwrap()
    }

    #[test]
    fn only_a_winner_from_the_time_of_a_slow_write_counts_as_later() {
        let ms = Duration::from_millis;
        let follows = |took, uncertainty| {
            let write = Superseded { tag: at_ms(0), took: ms(took), uncertainty: ms(uncertainty) };
            [1, 2, 40, 101, 102, 400].map(|ahead| write.may_follow(at_ms(ahead)))
        };
        assert_eq!(follows(1, 0), [true; 6]);
        assert_eq!(follows(100, 0), [true, false, false, false, true, true]);
        assert_eq!(follows(100, 50), [true, true, true, false, false, true]);
    }

    #[test]
    fn a_winner_from_before_a_write_or_from_the_future_has_not_overtaken_it() {
        let [began, now] = [1_002, 1_004].map(|ms| UnixMicros::from(UnixMillis(ms)));
        let overtakes = [1, 2, 4, 5].map(|ms| has_overtaken(at_ms(ms), began, now));
        assert_eq!(overtakes, [false, true, true, false]);
    }

    #[test]
    fn a_deletion_passes_no_tombstone_and_a_lock_only_if_the_clocks_disagree() {
        let write = Superseded { tag: at_ms(0), took: Duration::ZERO, uncertainty: Duration::ZERO };
        let passes = |ahead| {
            let (tag, value) = (at_ms(ahead), Value::new("v").unwrap());
            let lock = Entry::edit(tag, at_ms(ahead + 1), Some((value.clone(), None)));
            [Entry::live(tag, 0, None, value), lock, Entry::tombstone(tag)]
                .map(|winner| write.may_pass(&winner.rank(), true))
        };
        assert_eq!([passes(1), passes(2)], [[true, false, false], [true, true, false]]);
    }

    proptest! {
        #[test]
        fn a_repeat_passes_its_winner_by_at_most_one_tick(bits in 1u64..1 << 62, spread: u64) {
            let winner = Tag::from_bits(bits).unwrap();
            let repeat = just_above(winner, spread).unwrap();
            prop_assert!(repeat > winner && repeat.ticks() <= winner.ticks() + 1);
            prop_assert_ne!(just_above(winner, spread.wrapping_add(1)), Some(repeat));
        }
    }
}
