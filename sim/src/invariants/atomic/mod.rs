//! What the product promises in runs with atomic operations.
//!
//! The judges demand that:
//!
//! - the history of each string, and of each member of a collection, is linearizable. A failure with `maybe` may take effect at
//!   any later time, another one never;
//! - lists keep their order, and so do the commands of a pipeline on one key;
//! - a read at ONE finds no value but one that an earlier command has stored under its key;
//! - no count is answered twice, fencing tokens only grow, and ballots follow the cluster's time;
//! - 80 % of the operations succeed where a majority stands. Broken connections do not count without retries or under loss,
//!   nor do pipelines, whose commands wait for those on other keys.
//!
//! They allow that:
//!
//! - a compare-and-set by revision fails without a change of the value;
//! - a plain write at QUORUM loses to an earlier one with a larger tag;
//! - a value expires up to 2 s early or late, and a plain read misses it if its expiry is put off just then;
//! - any call misses a value where nodes evict.
//!
//! These runs leave out [operations on several keys](super::transfers), Lua, rival changes of the expiry of plain writes, expiry of collections and
//! fields, and reads of collections at ONE. Their scripts are in
//! `sim/src/scripts/atomic.rs`.
//!
//! These runs are shorter than others and have every fault. Their owners also lose single messages of rounds. A third of the
//! keys hold collections, some over 4 KiB, which clients reach over RESP. One client sends [pipelines](crate::atomic::pipeline).

mod collections;
mod linearizable;
mod model;
mod sums;
#[cfg(test)]
mod tests;

use super::{Violation, availability, convergence, deadlines, memory, settled};
use crate::{
    atomic::{Exchange, Reply, Request},
    evidence::Evidence,
};
use shoal_proto::types::{Consistency, Tag};

/// Calls that a violation shows.
const CONTEXT: usize = 32;

type Judge = fn(&Evidence, &[Exchange]) -> Vec<Violation>;

const JUDGES: [Judge; 11] = [
    counts_are_unique,
    tokens_grow,
    revisions_keep_time,
    nothing_invented_at_one,
    linearizable::check,
    collections::check,
    |evidence, exchanges| {
        availability::check_atomic(
            evidence,
            exchanges
                .iter()
                .filter(|call| call.request.is_atomic() && !call.is_pipelined)
                .map(Exchange::outline),
        )
    },
    |evidence, _| deadlines::check(evidence),
    |evidence, _| memory::check(evidence),
    |evidence, _| settled::check(evidence),
    |evidence, _| if evidence.evicts { Vec::new() } else { convergence::check(evidence) },
];

/// How many promises there are.
pub const COUNT: usize = JUDGES.len();

/// Every broken promise of a run. The history in `evidence` has the outlines of `exchanges`.
#[must_use]
pub fn check_all(evidence: &Evidence, exchanges: &[Exchange]) -> Vec<Violation> {
    JUDGES.iter().flat_map(|judge| judge(evidence, exchanges)).collect()
}

/// A counter answers no count twice, unless something may have reset it.
fn counts_are_unique(evidence: &Evidence, exchanges: &[Exchange]) -> Vec<Violation> {
    let may_be_reset = |count: &Exchange| {
        let mut before =
            exchanges.iter().filter(|other| other.concerns(count.id.key) && other.start <= count.end);
        evidence.evicts || before.any(|other| !matches!(other.request, Request::Read | Request::Add(_, None)))
    };
    let is_count = |call: &Exchange| matches!(call.request, Request::Add(..)) && !may_be_reset(call);
    grow("unique counts", exchanges, is_count)
}

/// Fencing tokens grow, whatever becomes of the key.
fn tokens_grow(_: &Evidence, exchanges: &[Exchange]) -> Vec<Violation> {
    grow("fencing tokens", exchanges, |call| matches!(call.request, Request::Lock(_)))
}

/// No ballot or tag runs ahead of the cluster's time: anti-entropy would leave its version out until then.
fn revisions_keep_time(evidence: &Evidence, exchanges: &[Exchange]) -> Vec<Violation> {
    let history = &evidence.history;
    let is_ahead = |call: &&Exchange| {
        let latest = history.wall(call.end.plus(history.clock_bound * 2));
        matches!(call.reply, Reply::Value(seen) if Tag::from_bits(seen.revision).is_some_and(|tag| tag.millis() > latest))
    };
    let ahead = exchanges.iter().filter(is_ahead);
    ahead
        .map(|call| violation("cluster time", exchanges, call, format!("{call} is ahead of the time")))
        .collect()
}

/// A read at ONE may be stale. Still, its value is that of a write of its key which was sent before it and not refused.
fn nothing_invented_at_one(_: &Evidence, exchanges: &[Exchange]) -> Vec<Violation> {
    let is_invented = |read: &&Exchange| {
        let (Consistency::One, true, Reply::Value(seen)) = (read.level, read.is_pipelined, &read.reply)
        else {
            return false;
        };
        let mut before = exchanges.iter().filter(|call| call.id.key == read.id.key && call.is_ahead_of(read));
        !before.any(|write| {
            matches!(write.request, Request::Write(Some(value), _) if value == seen.value)
                && (write.is_answered() || write.is_in_doubt())
        })
    };
    let invented = exchanges.iter().filter(is_invented);
    invented
        .map(|read| {
            violation("nothing invented", exchanges, read, format!("no earlier write explains {read}"))
        })
        .collect()
}

/// The numbers that the chosen calls on a key are told differ, and none is told before the call for a smaller one begins.
fn grow(name: &str, exchanges: &[Exchange], is_chosen: impl Fn(&Exchange) -> bool) -> Vec<Violation> {
    let numbered = exchanges.iter().filter_map(|call| match call.reply {
        Reply::Number(number) if is_chosen(call) => Some((call.id.key, number, call)),
        _ => None,
    });
    let mut numbered: Vec<_> = numbered.collect();
    numbered.sort_by_key(|(key, number, _)| (*key, *number));
    let objections = numbered.iter().enumerate().filter_map(|(place, (key, number, call))| {
        let mut above = numbered[place + 1..].iter().take_while(|(other, ..)| other == key);
        let (.., other) = above.find(|(_, larger, other)| larger == number || other.end < call.start)?;
        Some(violation(name, exchanges, call, format!("{call} does not exceed {other}")))
    });
    objections.collect()
}

fn violation(name: &str, exchanges: &[Exchange], culprit: &Exchange, what: String) -> Violation {
    let (key, at) = (culprit.id.key, culprit.end);
    let mut before: Vec<_> = exchanges.iter().filter(|call| call.concerns(key) && call.start <= at).collect();
    before.sort_by_key(|call| call.start);
    let timeline = before[before.len().saturating_sub(CONTEXT)..].iter().map(ToString::to_string).collect();
    Violation { key: Some(key.to_string()), at: Some(at.0), timeline, ..Violation::new(name, what) }
}
