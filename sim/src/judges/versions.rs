//! Shows each family of [invariants] the calls that it can read, together with all flushes.

use super::{Event, Run};
use crate::{
    atomic::{Exchange, Reply, Request},
    content::KeyId,
    evidence::Evidence,
    history::{Action, Answer, NEVER, Operation, SimTime},
    invariants::{self, Violation},
    plan::Load,
    transfers::{Call, Record},
};
use shoal_proto::types::Output;
use std::collections::BTreeSet;

const IN_DOUBT: Reply = Reply::Failed { maybe: true, error: String::new() };

/// A forfeited key is judged twice: up to its loss, and afterwards with all earlier writes in doubt.
pub(super) fn registers(run: &Run) -> Vec<Violation> {
    let edited = edited_keys(run);
    let judge = |is_before: bool| {
        let calls = run.history.iter().filter_map(|(entry, event)| {
            let (Event::Register(call), Some(_)) = (event, &entry.key) else { return event.flush() };
            let period = match ((run.forfeited)(entry.key.as_deref()), is_before) {
                (lost, true) => SimTime(0)..lost?.start,
                (lost, false) => lost.unwrap_or_default().end..NEVER,
            };
            let mut call = Some(call.clone()).filter(|call| call.start < period.end)?;
            if call.start < period.start || period.end <= call.end {
                call.answer = Answer::Failed { maybe: call.may_have_happened(), error: "forfeited".into() };
            }
            Some(call)
        });
        let mut evidence = run.view(calls, |key| !is_before && !edited.contains(&key));
        let mut violations = Vec::new();
        if run.plan.has(Load::HotKeys) {
            // A hot copy may answer at ONE, so that level is no quorum even where keys have one owner.
            evidence.history.replicas = evidence.history.replicas.max(2);
            violations.extend(invariants::copies::check(&evidence));
        }
        violations.extend(without_floors(invariants::check_all(&evidence)));
        violations.extend(invariants::write_order::check(&evidence.history));
        if evidence.evicts {
            violations.extend(beside_evictions(run, evidence));
        }
        violations
    };
    [true, false].map(judge).concat()
}

/// An eviction explains the miss of a key that the policy may evict, and nothing else that clients see.
fn beside_evictions(run: &Run, mut evidence: Evidence) -> Vec<Violation> {
    let calls = &mut evidence.history.operations;
    let expires = |it: &Operation| matches!(it.action, Action::Write { ttl: Some(_) } | Action::Touch { .. });
    let evictable =
        BTreeSet::from_iter(calls.iter().filter(|it| !run.plan.spares(expires(it))).map(|it| it.key));
    calls.retain(|it| !(matches!(it.answer, Answer::Miss { .. }) && evictable.contains(&it.key)));
    let seen = invariants::SEEN_BY_CLIENTS.iter().flat_map(|check| check(&evidence));
    seen.chain(invariants::flush::check(&evidence)).collect()
}

/// Those need to know of episodes and of full nodes, so they have a [judge](super::availability) of their own.
fn without_floors(violations: Vec<Violation>) -> Vec<Violation> {
    violations.into_iter().filter(|it| it.invariant != invariants::availability::NAME).collect()
}

pub(super) fn atomic(run: &Run) -> Vec<Violation> {
    let calls = Vec::from_iter(run.history.iter().filter_map(|(_, event)| {
        match event {
            Event::Atomic(call) => match run.loss_of(call.id.key) {
                lost if call.end < lost || call.request == Request::Flush => Some(call.clone()),
                lost => (call.start < lost && !call.request.is_read())
                    .then(|| Exchange { reply: IN_DOUBT, ..call.clone() }),
            },
            other => other.flush().map(|flush| {
                let Operation { via, level, start, end, .. } = flush;
                let reply = flush.own_tag().map_or(IN_DOUBT, Reply::Written);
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
    let evidence = run.view(calls.iter().map(Exchange::outline), |key| edited.contains(&key));
    without_floors(invariants::atomic::check_all(&evidence, &calls))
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
    let lost = run.loss_of(KeyId(0));
    let calls = calls.map(|it| if it.end < lost { it } else { Record { answer: Err(true), ..it } });
    let evidence =
        Evidence { evicts: run.evidence.evicts && !run.plan.spares(false), ..run.evidence.clone() };
    invariants::transfers::check_all(&evidence, &Vec::from_iter(calls))
}

pub(super) fn loads(run: &Run) -> Vec<Violation> {
    let events = run.history.iter().filter_map(|(entry, event)| match event {
        Event::Load(event) if !run.is_forfeited(None, SimTime(0), entry.to) => Some(*event),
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
    fn loss_of(&self, key: KeyId) -> SimTime {
        (self.forfeited)(Some(&key.to_string())).map_or(NEVER, |lost| lost.start)
    }

    /// The evidence of some calls, with what the stores hold of some keys.
    fn view(&self, calls: impl Iterator<Item = Operation>, is_meant: impl Fn(KeyId) -> bool) -> Evidence {
        let mut evidence = self.evidence.clone();
        evidence.history.operations = calls.collect();
        for snapshot in [&mut evidence.at_heal, &mut evidence.converged] {
            snapshot.owners.retain(|key, _| is_meant(*key));
            snapshot
                .stores
                .values_mut()
                .for_each(|store| store.retain(|key, _| KeyId::parse(key).is_none_or(&is_meant)));
        }
        for store in evidence.at_heal.stores.values_mut() {
            store.retain(|key, _| {
                !self.is_forfeited(str::from_utf8(key.as_bytes()).ok(), evidence.at_heal.at, NEVER)
            });
        }
        evidence
    }
}

fn edited_keys(run: &Run) -> BTreeSet<KeyId> {
    events!(run, Event::Atomic(call) => call.id.key).map(|(_, key)| key).collect()
}
