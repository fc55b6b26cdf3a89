//! Pure: for how long the parts of an atomic operation wait for each other. `time` is what the operation has.
//!
//! All follow from [`attempt`]. A leader that waited for longer would be taken for dead, and the next one would interrupt its rounds.

use std::time::Duration;

/// A coordinator waits so long for a leader before it turns to the next one.
pub(super) fn attempt(time: Duration) -> Duration {
    time / 4
}

/// No wait that a leader could do without lasts longer: for more owners than a quorum, behind a backlog, or for another leader. That
/// leaves as much again for the round.
pub(crate) fn hold(time: Duration) -> Duration {
    attempt(time) / 2
}

/// Whether it is in vain to [`hold`] a round for an owner whose answers `lag`, or that has `stalled`. Behind a broken link, another
/// leader would interrupt each such round, and the two would give way until their operations time out.
pub(super) fn is_tardy(lag: Duration, stalled: Duration, time: Duration) -> bool {
    lag.max(stalled) > hold(time)
}

/// A [search](crate::full_cache::search) lasts at most so long. It spans several attempts, and leaves two for the operation itself.
pub(super) fn search(time: Duration) -> Duration {
    time - 2 * attempt(time)
}

/// For how long a leader begins no round, once another leader has interrupted one that `took` so long. The other round takes about as
/// long for each of its phases.
pub(super) fn give_way(took: Duration, time: Duration) -> Duration {
    (3 * took).min(hold(time))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_waits_neither_for_a_lagging_owner_nor_for_one_that_has_stalled() {
        let ms = Duration::from_millis;
        let delays = [(100, 100), (200, 0), (0, 200)];
        assert_eq!(
            delays.map(|(lag, stalled)| is_tardy(ms(lag), ms(stalled), ms(1_000))),
            [false, true, true]
        );
    }

    #[test]
    fn a_leader_gives_way_for_a_whole_round_but_not_until_it_counts_as_dead() {
        let ms = Duration::from_millis;
        assert_eq!([1, 30, 300].map(|took| give_way(ms(took), ms(1_000))), [3, 90, 125].map(ms));
        assert_eq!([attempt, hold, search].map(|wait| wait(ms(1_000))), [250, 125, 500].map(ms));
    }
}
