//! Tags tell the cluster's time: whatever nodes' wall clocks read, no tag is made ahead of it or behind it by more than
//! the bound on what monotonic clocks drift.

use super::Violation;
use crate::{evidence::Evidence, history::Action};
use std::time::Duration;

/// Tags that were made before their call began, or after they were seen.
#[must_use]
pub fn check(evidence: &Evidence) -> Vec<Violation> {
    let history = &evidence.history;
    let wrong = history.operations.iter().filter_map(|operation| {
        let tag = operation.seen().or(operation.acknowledged())?.tag;
        let latest = history.wall(operation.end.plus(history.clock_bound));
        let is_ahead = tag.millis() > latest;
        // A client that routes by itself makes tags by a reading that may have been on its way for a while.
        let age = if operation.via.is_none() { history.call_timeout } else { Duration::ZERO };
        let made = tag.millis().checked_add(history.clock_bound + age);
        let is_made_here = matches!(operation.action, Action::Write { .. } | Action::Delete);
        let is_behind = is_made_here && made.is_some_and(|made| made < history.wall(operation.start));
        let what = format!("has a tag {} the cluster's time", if is_ahead { "ahead of" } else { "behind" });
        (is_ahead || is_behind).then(|| Violation::at("cluster time", history, operation, &what))
    });
    wrong.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{history::Operation, invariants::testing::*};
    use shoal_proto::types::{Tag, UnixMillis, WriterId};

    fn made_at(operation: Operation, millis: u64) -> Operation {
        let ticks = Tag::first_tick(UnixMillis(millis));
        operation.tagged(Tag::from_ticks(ticks, WriterId::client(1)).unwrap())
    }

    fn wrong(operation: Operation) -> usize {
        check(&evidence(vec![operation])).len()
    }

    #[test]
    fn a_write_has_a_tag_of_its_time() {
        let written = || write(1, at_ms(5_000)..at_ms(5_100), 1);
        assert_eq!(wrong(made_at(written(), 5_050)), 0);
        assert_eq!(wrong(made_at(written(), 5_100 + CLOCK_BOUND_MS)), 0);
        assert_eq!(wrong(made_at(written(), 5_101 + CLOCK_BOUND_MS)), 1);
        assert_eq!(wrong(made_at(written(), 5_000 - CLOCK_BOUND_MS)), 0);
        assert_eq!(wrong(made_at(written(), 4_999 - CLOCK_BOUND_MS)), 1);
    }

    #[test]
    fn what_is_read_may_be_old_but_not_of_the_future() {
        let read = || hit(1, at_ms(5_000)..at_ms(5_100), 1);
        assert_eq!(wrong(made_at(read(), 7)), 0);
        assert_eq!(wrong(made_at(read(), 5_101 + CLOCK_BOUND_MS)), 1);
    }
}
