//! Which requests may fail.
//!
//! While the checks of a node say that all keys have a quorum, a request at QUORUM through it succeeds. Only the failure detector
//! gets time, after a node has fallen silent. The stop of a node that has called itself safe to stop is no fault.

use super::{Event, Run, elements::Call};
use crate::{
    invariants::{Violation, availability},
    timeline::{Entry, Fate},
};
use std::time::Duration;

/// Within so long gossip notices that a node is silent.
pub(crate) const DETECTION: Duration = Duration::from_secs(6);
/// For so long after a fault the checks may be wrong. It is shorter, because a change of members that has lost its quorum is given up
/// after about [`DETECTION`], and the checks have to be judged before that.
pub(crate) const EXEMPT: Duration = Duration::from_millis(5_500);
/// The percentage of those requests that succeeds even while messages are slow or lost, which no check sees.
const FLOOR: usize = 70;
/// Shares of fewer requests say nothing.
const SAMPLE: usize = 200;

pub(super) fn check(run: &Run) -> Vec<Violation> {
    let silences = Vec::from_iter(events!(run, Event::Silence(nodes) => nodes).map(|(it, _)| it.from..it.to));
    let promised = Vec::from_iter(
        events!(run, Event::Session(it) => it)
            .filter(|(_, it)| it.had_quorum == [true; 2] && it.call != Call::List),
    );
    let failed = Vec::from_iter(
        promised
            .iter()
            .map(|(call, _)| *call)
            .filter(|it| it.fate != Fate::Done && !run.is_out_of_memory(&it.text)),
    );
    let is_excused = |call: &Entry| {
        silences.iter().any(|it| it.start <= call.to && call.from < it.start.plus(EXEMPT))
            || run.evidence.incidents.iter().any(|it| it.from <= call.to && call.from < it.to.plus(EXEMPT))
    };
    // No check sees a lost packet or a bad disk.
    let is_sound = run.plan.options.weather.loss_percent == 0 && run.plan.shape.flash.is_none();
    let lie = failed.iter().find(|call| is_sound && !is_excused(call));
    let (whole, part) = (promised.len(), promised.len() - failed.len());
    let too_few = (whole >= SAMPLE && 100 * part < FLOOR * whole)
        .then(|| Violation::new(availability::NAME, format!("{part} of {whole} calls were answered")));
    lie.map(|call| run.blame("honesty", "the checks promise a quorum for all keys", call, None))
        .into_iter()
        .chain(too_few)
        .collect()
}

/// If all members pause together, they close no connection. Another region and an older release count as having run.
pub(super) fn check_standstills(run: &Run) -> Vec<Violation> {
    let is_promised = run.plan.shape.regions.is_empty() && run.plan.options.old_nodes.is_empty();
    let closed = events!(run, Event::Session(it) => it).find(|(call, _)| {
        is_promised
            && call.text.ends_with("end of file")
            && events!(run, Event::Standstill => ()).any(|(it, ())| call.from < it.to && it.to <= call.to)
    });
    Vec::from_iter(
        closed.map(|(call, _)| run.blame("nothing is dropped", "all nodes have paused together", call, None)),
    )
}
