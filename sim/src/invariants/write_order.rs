//! Of two writes at QUORUM, the one that begins after the other's reply wins, whatever the clocks show.

use super::Violation;
use crate::history::{Action, Answer, History, Operation};
use shoal_membership::write_order::ORDINARY_SKEW;
use shoal_proto::types::Tag;
use std::time::Duration;

const NAME: &str = "later writes win";

/// The writes, deletions and changes of expiry that were acknowledged, and have lost to an earlier one.
pub(crate) fn check(history: &History) -> Vec<Violation> {
    let mut violations = Vec::new();
    for key in history.keys() {
        let writes = history.on(key).filter(|it| history.is_quorum(it) && it.action != Action::Flush);
        let writes = Vec::from_iter(writes.filter_map(|it| Some((it.acknowledged()?.tag, it))));
        for (tag, later) in &writes {
            let earlier = writes.iter().filter(|(_, it)| it.end < later.start).max_by_key(|(tag, _)| *tag);
            if let Some((_, earlier)) =
                earlier.filter(|(winner, it)| has_lost(later, *tag, *winner) && !leaves_nothing(later, it))
            {
                violations.push(Violation::at(NAME, history, later, &format!("lost to {earlier}")));
            }
        }
    }
    violations
}

/// Whether a deletion may have met a tombstone, which does as well as its own.
fn leaves_nothing(later: &Operation, earlier: &Operation) -> bool {
    let Answer::Acknowledged { tag, expires_at, .. } = earlier.answer else { return false };
    let has_expired = expires_at.is_some_and(|at| {
        at <= tag.millis().saturating_add(Duration::from_micros(later.end.0 - earlier.start.0))
    });
    later.is_deletion() && (earlier.is_deletion() || has_expired)
}

/// Whether `write`, which has this `tag`, has lost to an earlier `winner` although the manual rules that out.
fn has_lost(write: &Operation, tag: Tag, winner: Tag) -> bool {
    let has_third_winner =
        matches!(write.answer, Answer::Acknowledged { superseded_by: Some(third), .. } if third > winner);
    // Whole milliseconds are compared, and the coordinator adds its uncertainty, which is about a round trip.
    let ahead = winner.millis().saturating_since(tag.millis());
    let took = Duration::from_micros(write.end.0 - write.start.0);
    let looks_later = took > ORDINARY_SKEW && (ORDINARY_SKEW..=2 * (took + ORDINARY_SKEW)).contains(&ahead);
    tag < winner && !has_third_winner && !looks_later
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    fn lost(calls: impl IntoIterator<Item = Operation>) -> usize {
        check(&evidence(Vec::from_iter(calls)).history).len()
    }

    #[test]
    fn a_write_that_begins_after_a_reply_has_the_larger_tag() {
        assert_eq!(lost([write(1, 0..10, 5), write(1, 11..12, 6), touch(1, 13..14, 6)]), 0);
        assert_eq!(lost([write(1, 0..10, 5), write(1, 11..12, 4).superseded_by(5)]), 1);
        assert_eq!(lost([delete(1, 0..10, 5), write(1, 11..12, 4)]), 1);
        assert_eq!(lost([write(1, 0..10, 5), touch(1, 11..12, 4)]), 1);
    }

    #[test]
    fn races_lower_levels_and_a_third_winner_break_no_promise() {
        assert_eq!(lost([write(1, 0..10, 5), write(1, 9..12, 4)]), 0);
        assert_eq!(lost([delete(1, 0..10, 5), delete(1, 11..12, 4)]), 0);
        assert_eq!(lost([write(1, 0..10, 5).at_one(), write(1, 11..12, 4)]), 0);
        assert_eq!(lost([write(1, 0..10, 5), write(1, 11..12, 4).at_one()]), 0);
        assert_eq!(lost([write(1, 0..10, 5), write(1, 11..12, 4).superseded_by(6)]), 0);
    }
}
