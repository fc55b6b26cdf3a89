//! Shows each family of [invariants] the calls that it can read, together with all flushes.

use super::{Event, Run};
use crate::{
    atomic::{Exchange, Reply, Request},
    content::KeyId,
    evidence::{Evidence, Incident},
    fault::FaultKind,
    history::{Action, Answer, Operation},
    invariants::{self, Violation},
    plan::Load,
    timeline::Fate,
    transfers::{Call, Record},
};
use shoal_proto::types::Output;
use std::collections::BTreeSet;

pub(super) fn registers(run: &Run) -> Vec<Violation> {
    let calls = run.history.iter().filter_map(|(_, event)| match event {
        Event::Register(operation) => Some(operation.clone()),
        other => other.flush(),
    });
    let edited = edited_keys(run);
    let mut evidence = run.view(calls, |key| !edited.contains(&key));
    if run.plan.has(Load::HotKeys) {
        // A hot copy may answer at ONE, so that level is no quorum even where keys have one owner.
        evidence.history.replicas = evidence.history.replicas.max(2);
    }
    let mut violations = invariants::check_all(&evidence);
    // The floor on hits presumes steady writers, whose values no other load flushes or evicts.
    let expects_hits = run.plan.has(Load::Registers) && run.plan.has_only(&[Load::Registers, Load::HotKeys]);
    violations.retain(|it| expects_hits || !it.what.contains(invariants::availability::HITS));
    // Without that load, only faults call on registers. The floor within the level's tolerance still holds for them.
    violations
        .retain(|it| run.plan.has(Load::Registers) || !it.what.contains(invariants::availability::TOTAL));
    if evidence.evicts {
        violations.extend(invariants::freshness::check_hits(&evidence));
    }
    if run.plan.has(Load::HotKeys) {
        violations.extend(invariants::copies::check(&evidence));
    }
    violations
}

pub(super) fn atomic(run: &Run) -> Vec<Violation> {
    let calls = Vec::from_iter(run.history.iter().filter_map(|(_, event)| {
        match event {
            Event::Atomic(call) => (call.request == Request::Flush
                || !run.is_forfeited(&call.id.key.to_string()))
            .then(|| call.clone()),
            other => other.flush().map(|flush| {
                let Operation { via, level, start, end, .. } = flush;
                let reply = flush
                    .own_tag()
                    .map_or(Reply::Failed { maybe: true, error: String::new() }, Reply::Written);
                Exchange {
                    id: flush.write_id(),
                    via,
                    level,
                    start,
                    end,
                    request: Request::Flush,
                    reply,
                    is_pipelined: false,
                }
            }),
        }
    }));
    let edited = edited_keys(run);
    invariants::atomic::check_all(
        &run.view(calls.iter().map(Exchange::outline), |key| edited.contains(&key)),
        &calls,
    )
}

pub(super) fn transfers(run: &Run) -> Vec<Violation> {
    let calls =
        run.history.iter().zip(u64::from(u32::MAX)..).filter_map(|((_, event), number)| match event {
            Event::Transfer(record, _) => Some(record.clone()),
            other => other.flush().map(|flush| {
                let answer = flush.own_tag().map(|_| Output::Nil).ok_or(true);
                Record { number, call: Call::Flush, start: flush.start, end: flush.end, answer }
            }),
        });
    let is_promised = !run.is_forfeited(&KeyId(0).to_string());
    let evidence =
        Evidence { evicts: run.evidence.evicts && !run.plan.spares(false), ..run.evidence.clone() };
    invariants::transfers::check_all(&evidence, &Vec::from_iter(calls.filter(|_| is_promised)))
}

pub(super) fn loads(run: &Run) -> Vec<Violation> {
    let events = run.history.iter().filter_map(|(entry, event)| match event {
        Event::Load(event) if (run.forfeited)(None).is_none_or(|since| entry.to < since) => Some(*event),
        _ => None,
    });
    invariants::leases::check(&Vec::from_iter(events))
}

impl Event {
    /// The flush that this call is, unless it was refused. RESP tells no tag, so that flush counts as one in doubt.
    pub(super) fn flush(&self) -> Option<Operation> {
        let outline = self.outline().filter(Operation::may_have_happened)?;
        let answer = match self {
            Self::Transfer(Record { call: Call::Flush, start, .. }, _) => {
                let answer = Answer::Failed { maybe: true, error: String::new() };
                return Some(Operation { action: Action::Flush, end: *start, answer, ..outline });
            }
            _ if outline.action != Action::Flush => return None,
            Self::Atomic(Exchange { reply: Reply::Written(tag), level, .. }) => {
                Answer::Acknowledged { tag: *tag, expires_at: None, superseded_by: None, reached: *level }
            }
            _ => outline.answer.clone(),
        };
        Some(Operation { answer, ..outline })
    }
}

impl Run<'_> {
    /// The evidence about some keys, without those that are forfeited.
    fn view(&self, calls: impl Iterator<Item = Operation>, is_meant: impl Fn(KeyId) -> bool) -> Evidence {
        let mut evidence = self.evidence.clone();
        let is_meant = |key: KeyId| is_meant(key) && !self.is_forfeited(&key.to_string());
        evidence.history.operations =
            calls.filter(|it| it.action == Action::Flush || is_meant(it.key)).collect();
        for snapshot in [&mut evidence.at_heal, &mut evidence.converged] {
            snapshot.owners.retain(|key, _| is_meant(*key));
            snapshot
                .stores
                .values_mut()
                .for_each(|store| store.retain(|key, _| KeyId::parse(key).is_none_or(is_meant)));
        }
        // No node can be counted on during an episode, where `honesty` judges failures, nor by a write for which it has no room.
        for (entry, event) in self.history {
            if matches!(event, Event::Episode(_))
                || (entry.fate != Fate::Done && self.is_out_of_memory(&entry.text))
            {
                let nodes = evidence.peaks.keys().copied().collect();
                evidence.incidents.push(Incident {
                    kind: FaultKind::Restart,
                    nodes,
                    from: entry.from,
                    to: entry.to,
                });
            }
        }
        evidence
    }

    pub(super) fn is_out_of_memory(&self, error: &str) -> bool {
        self.plan.spares(false) && (error.contains("OOM") || error.contains("memory is full"))
    }
}

fn edited_keys(run: &Run) -> BTreeSet<KeyId> {
    events!(run, Event::Atomic(call) => call.id.key).map(|(_, key)| key).collect()
}
