//! Which requests may fail.
//!
//! While the checks of a node say that all keys have a quorum, a request at QUORUM through it succeeds. Only the failure detector
//! gets time, after a node has fallen silent. The stop of a node that has called itself safe to stop is no fault.

use super::{Event, Run};
use crate::{
    evidence::Incident,
    fault::FaultKind::{BreakStreams, GossipCut, Loss},
    invariants::{
        Violation,
        availability::{Share, below},
    },
    plan::Episode::ChangeOfCopies,
    timeline::{Entry, Fate},
};
use std::{collections::BTreeSet, time::Duration};

/// Within so long gossip notices that a node is silent.
pub(crate) const DETECTION: Duration = Duration::from_secs(6);
/// For so long after a fault the checks may be wrong. It is shorter, because a change of members that has lost its quorum is given up
/// after about [`DETECTION`], and the checks have to be judged before that.
pub(crate) const EXEMPT: Duration = Duration::from_millis(5_500);
/// The share of those requests that succeeds even while messages are slow or lost, which no check sees.
const FLOOR: f64 = 0.7;

/// What a client makes of a broken connection. No reply of a node ends so.
const BROKEN: [&str; 2] = ["connection refused", "connection reset"];

pub(super) fn check(run: &Run) -> Vec<Violation> {
    let mut outages = run.outages();
    outages.retain(|it| it.kind.takes_nodes_out() || matches!(it.kind, Loss | BreakStreams | GossipCut));
    let mut promised = Vec::from_iter(events!(run, Event::Session(it) => it));
    promised.retain(|(call, it)| it.had_quorum == [true; 2] && !run.is_out_of_memory(call));
    let copies = if run.plan.episodes.contains(&ChangeOfCopies) { 1 } else { run.plan.options.replicas };
    let is_excused = |call: &Entry, via: usize| {
        let goes_on = |it: &&Incident| it.from <= call.to && call.from < it.to.plus(EXEMPT);
        let faults = || outages.iter().filter(goes_on);
        let out = BTreeSet::from_iter(faults().flat_map(|it| &it.nodes));
        // A fault of fixed steps changes its course at times that the history lacks. That matters only beyond a minority of other nodes.
        let is_unforeseen = faults().any(|it| run.evidence.incidents.contains(it))
            && (out.contains(&via) || 2 * out.len() >= copies);
        // In the simulator a lost packet breaks the client's connection, which no check sees.
        let is_dropped =
            run.plan.options.weather.loss_percent > 0 && BROKEN.iter().any(|it| call.text.ends_with(it));
        let is_overtaken = call.text.contains("was flushed past") && run.flushes()(call.from, call.to);
        is_unforeseen || is_dropped || is_overtaken || faults().any(|it| call.from < it.from.plus(EXEMPT))
    };
    let lie = promised.iter().find(|(call, it)| call.fate != Fate::Done && !is_excused(call, it.via));
    let lie =
        lie.map(|(call, _)| run.blame("honesty", "the checks promise a quorum for all keys", call, None));
    // The simulator refuses a connection whose first packet it loses, and a whole pipeline fails without having reached a node.
    let is_unsent = |call: &Entry| {
        call.text.ends_with("connection refused")
            && outages.iter().any(|it| it.kind == Loss && it.from <= call.to && call.from < it.to)
    };
    let sent = promised.iter().filter(|(call, _)| !is_unsent(call));
    let answered = Share::of(sent, |(call, _)| call.fate == Fate::Done);
    lie.into_iter().chain(below(&[("calls with a promised quorum succeeded", answered, FLOOR)])).collect()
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
