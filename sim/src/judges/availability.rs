//! Enough calls succeed and enough reads hit, under every fault and load. No node gives up a vnode whose owners it could have asked.

use super::{Event, Run, regions::Event::Wiped};
use crate::{
    evidence::{Evidence, Incident},
    fault::FaultKind,
    history::{Action, Answer, NEVER},
    invariants::{
        Violation,
        availability::{self, HIT_FLOOR, HITS, Share, TOTAL, TOTAL_FLOOR},
    },
    plan::{
        Episode::{DeadPair, SplitPair},
        Load,
    },
    timeline::{Entry, Fate},
};
use std::collections::BTreeSet;

pub(super) fn check(run: &Run) -> Vec<Violation> {
    let calls =
        Vec::from_iter(run.history.iter().filter(|(it, _)| it.is_call() && !run.is_out_of_memory(it)));
    let mut evidence = Evidence { incidents: run.outages(), ..run.evidence.clone() };
    // A read should hit if the last change of its key has stored a value for good.
    let (mut registers, mut atomic, mut stored, mut hits) =
        (Vec::new(), Vec::new(), BTreeSet::new(), Vec::new());
    for (_, event) in &calls {
        stored.retain(|_| event.flush().is_none());
        match event {
            Event::Atomic(call) if call.request.is_atomic() && !call.is_pipelined => {
                atomic.push(call.outline())
            }
            Event::Register(call) => {
                match (call.action, call.reached()) {
                    (Action::Read, Some(_)) if stored.contains(&call.key) => hits.push(&call.answer),
                    (Action::Read, _) => {}
                    (Action::Write { ttl: None }, Some(_)) => _ = stored.insert(call.key),
                    _ => _ = stored.remove(&call.key),
                }
                registers.push(call.clone());
            }
            _ => {}
        }
    }
    evidence.history.operations = registers;
    let mut violations = availability::check(&evidence);
    // These two presume steady clients of registers, whose values no other load flushes. The two below hold in any run.
    let (is_steady, is_alone) =
        (run.plan.has(Load::Registers), run.plan.has_only(&[Load::Registers, Load::HotKeys]));
    violations.retain(|it| {
        if it.what.contains(HITS) { is_steady && is_alone } else { is_steady || !it.what.contains(TOTAL) }
    });
    let hits = Share::of(hits.iter(), |it| matches!(it, Answer::Hit { .. }));
    let done = Share::of(calls.iter(), |(it, _)| it.fate == Fate::Done);
    let floors =
        [("reads of a stored value found one", hits, HIT_FLOOR), ("calls succeeded", done, TOTAL_FLOOR)];
    [violations, availability::below(&floors), availability::check_atomic(&evidence, atomic.into_iter())]
        .concat()
}

pub(super) fn check_rebuilds(run: &Run) -> Vec<Violation> {
    let (outages, patience) = (run.outages(), run.plan.options.rebuild_patience);
    // These take the memory of a quorum away on purpose.
    let meant = events!(run, Event::Episode(DeadPair | SplitPair) | Event::Region(Wiped(0)) => ()).next();
    let needless = events!(run, Event::GaveUp(node) => *node).filter(|(entry, node)| {
        let is_away = |it: &Incident| it.nodes != [*node] && it.overlaps(entry.from.plus(patience), entry.to);
        let has_waited = entry.from.plus(patience) <= entry.to && outages.iter().any(is_away);
        !has_waited
            && !run.is_forfeited(None, entry.from, entry.to)
            && meant.is_none_or(|it| entry.to < it.0.from)
    });
    needless.map(|(entry, _)| run.blame("recovery", "a node has given up a vnode", entry, None)).collect()
}

impl Run<'_> {
    /// All incidents, and the nodes that an episode has silenced. Those cannot be counted on until it ends.
    pub(super) fn outages(&self) -> Vec<Incident> {
        let silences = events!(self, Event::Silence(nodes) => nodes.clone()).map(|(entry, nodes)| {
            let to =
                events!(self, Event::Episode(_) => ()).map(|(it, ())| it.to).find(|to| entry.from <= *to);
            Incident { kind: FaultKind::Isolate, nodes, from: entry.from, to: to.unwrap_or(NEVER) }
        });
        silences.chain(self.evidence.incidents.iter().cloned()).collect()
    }

    /// Whether a call was refused for lack of room, which tombstones or keys that the policy spares explain.
    pub(super) fn is_out_of_memory(&self, call: &Entry) -> bool {
        let is_near = |look: &Entry| look.to.0.abs_diff(call.to.0) < 1_000_000;
        let is_filled = || self.evidence.peaks.values().any(|peak| 2 * peak.bytes > peak.max_bytes);
        call.fate != Fate::Done
            && ["OOM", "memory is full"].iter().any(|error| call.text.contains(error))
            && ((self.plan.spares(false) && is_filled())
                || events!(self, Event::Crowded => ()).any(|it| is_near(it.0)))
    }
}
