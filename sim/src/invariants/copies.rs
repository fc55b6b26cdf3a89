//! A copy, at a node or in a client, hides a write from reads at ONE only for a bounded time.

use super::Violation;
use crate::{
    evidence::Evidence,
    history::{Action, Answer, Operation, has_near_cache},
};
use shoal_proto::types::Consistency;
use std::time::Duration;

/// The default of `hot_copy`.
const HOT_COPY: Duration = Duration::from_millis(100);
/// How long a near cache trusts a silent stream, and time for its last message to arrive.
const SILENCE: Duration = Duration::from_millis(2_500);
/// How long a write takes to the last owner in a script.
const VISIBILITY: Duration = Duration::from_millis(10);

/// For drawn runs, where only a write at ALL proves what every owner holds, and only until a node is lost.
#[must_use]
pub fn check(evidence: &Evidence) -> Vec<Violation> {
    stale_reads(evidence, |write, read| {
        let mut incidents = evidence.incidents.iter().filter(|it| it.overlaps(write.start, read.end));
        let is_near = has_near_cache(read.client);
        let is_excused = evidence.evicts
            || incidents.any(|it| is_near || it.kind.takes_nodes_out() || it.kind.is_change());
        (write.level == Consistency::All && !is_excused).then_some(if is_near { SILENCE } else { HOT_COPY })
    })
}

/// For scripts, where every write reaches the owners that are read, and no client keeps a copy across a write through its node.
#[must_use]
pub fn check_script(evidence: &Evidence) -> Vec<Violation> {
    stale_reads(evidence, |write, read| {
        let shows_at_once = write.level == Consistency::All || write.via == read.via;
        Some(if shows_at_once { Duration::ZERO } else { HOT_COPY + VISIBILITY })
    })
}

/// Reads that return an older value more than `bound` after a write.
fn stale_reads(
    evidence: &Evidence,
    bound: impl Fn(&Operation, &Operation) -> Option<Duration>,
) -> Vec<Violation> {
    let history = &evidence.history;
    let judge = |read: &Operation| {
        let Answer::Hit { tag, .. } = read.answer else { return None };
        let mut newer =
            history.on(read.key).filter(|it| it.action != Action::Flush && it.own_tag() > Some(tag));
        let write =
            newer.find(|write| bound(write, read).is_some_and(|bound| write.end.plus(bound) < read.start))?;
        Some(Violation::on("copies", history, read.key, read.end, format!("{read} came long after {write}")))
    };
    history.operations.iter().filter_map(judge).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::{at_ms, evidence, hit, write};

    #[test]
    fn an_older_value_is_read_only_within_the_life_of_a_copy() {
        for (ms, violations) in [(100, 0), (101, 1)] {
            let write = Operation { level: Consistency::All, ..write(1, 0..1, 2) };
            let read = hit(1, at_ms(ms)..at_ms(200), 1).at_one();
            assert_eq!(check(&evidence(vec![write, read])).len(), violations);
        }
    }
}
