//! Pure: a node's requests of the last seconds by protocol and level, and of the last minutes as a whole.

use shoal_node_base::{
    diagnosis::{
        traffic::{Moment, Sum},
        wire::RequestCounts,
    },
    metrics::{BOUNDS, LevelCounts},
};
use shoal_peer::message::Period;
use shoal_proto::types::UnixMillis;
use std::{collections::VecDeque, time::Duration};

/// The seconds that `shoal top` shows.
const RECENT: usize = 5;
const PERIOD_MS: u64 = 5_000;
const PERIODS: u64 = 60;

#[derive(Default)]
pub(super) struct History {
    /// All requests since the start, and their number.
    totals: Vec<LevelCounts>,
    total: u64,
    /// How long each of the last seconds was, and the totals before it.
    recent: VecDeque<(Duration, Vec<LevelCounts>)>,
    /// Those that had requests.
    periods: VecDeque<Period>,
}

impl History {
    /// Ends a second. An idle node, whose `total` stays the same, does not `read` its counts.
    pub(super) fn note(
        &mut self,
        now: UnixMillis,
        passed: Duration,
        total: u64,
        read: impl FnOnce() -> Vec<LevelCounts>,
    ) {
        let before = self.totals.clone();
        if std::mem::replace(&mut self.total, total) != total {
            self.totals = read();
            let start_ms = now.0 - now.0 % PERIOD_MS;
            let begun = self.periods.pop_back_if(|it| it.start_ms == start_ms);
            let mut period =
                begun.unwrap_or_else(|| Period { start_ms, errors: 0, durations: vec![0; BOUNDS.len() + 1] });
            for counts in self.since(&before) {
                period.errors += counts.errors;
                period.durations.iter_mut().zip(counts.durations).for_each(|(sum, count)| *sum += count);
            }
            self.periods.push_back(period);
        }
        self.recent.push_back((passed, before));
        self.recent.drain(..self.recent.len().saturating_sub(RECENT));
        // The latest two may not be shown yet.
        self.periods.drain(..self.periods.len().saturating_sub(PERIODS as usize + 2));
    }

    /// The last seconds, and their requests.
    pub(super) fn recent(&self) -> (Duration, Vec<RequestCounts>) {
        let counts = self.recent.front().map(|(_, before)| self.since(before));
        (self.recent.iter().map(|(passed, _)| *passed).sum(), counts.unwrap_or_default())
    }

    pub(super) fn periods(&self) -> Vec<Period> {
        self.periods.clone().into()
    }

    fn since(&self, before: &[LevelCounts]) -> Vec<RequestCounts> {
        let growth = self.totals.iter().map(|now| {
            let before = before.iter().find(|it| (it.protocol, it.level) == (now.protocol, now.level));
            let (errors, durations) = before.map(|it| (it.errors, it.durations)).unwrap_or_default();
            RequestCounts {
                protocol: now.protocol.into(),
                level: now.level.name().into(),
                errors: now.errors.saturating_sub(errors),
                durations: now
                    .durations
                    .iter()
                    .zip(durations)
                    .map(|(now, before)| now.saturating_sub(before))
                    .collect(),
            }
        });
        growth.filter(|it| it.errors > 0 || it.durations.iter().any(|count| *count > 0)).collect()
    }
}

/// Adds up the `periods` of several nodes that have ended by `until`.
pub(super) fn moments(periods: &[Period], until: UnixMillis) -> Vec<Moment> {
    let end = until.0 / PERIOD_MS;
    let moment = |number| {
        let (mut sum, at_unix_ms) = (Sum::default(), number * PERIOD_MS);
        periods
            .iter()
            .filter(|it| it.start_ms == at_unix_ms)
            .for_each(|it| sum.add(it.errors, &it.durations, PERIOD_MS));
        Moment { at_unix_ms, figures: sum.figures(&BOUNDS) }
    };
    (end.saturating_sub(PERIODS)..end).map(moment).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::Consistency;

    #[test]
    fn seconds_and_minutes_are_bounded_and_add_up_over_nodes() {
        let mut history = History::default();
        for second in 1..=1_000 {
            let counts = LevelCounts {
                protocol: "resp",
                level: Consistency::One,
                errors: second,
                durations: [second; _],
            };
            history.note(UnixMillis(second * 1_000), Duration::from_secs(1), second, || vec![counts]);
        }
        let (window, counts) = history.recent();
        assert_eq!(
            (window.as_secs(), counts[0].errors, counts[0].durations[3], history.periods().len()),
            (5, 5, 5, 62)
        );
        let moments = moments(&[history.periods(), history.periods()].concat(), UnixMillis(999_000));
        assert_eq!(Vec::from_iter(moments.iter().map(|it| it.figures.errors_per_second)), [2.0; 60]);
    }
}
