//! Pure: the one history of a run, and all judges. Each reads the whole history, whichever loads have made its calls.
#![cfg_attr(not(madsim), expect(dead_code, reason = "only the simulator makes a history"))]

/// The events of a run that fit a pattern: the entry of each, and what is made of it.
macro_rules! events {
    ($run:expr, $pattern:pat => $made:expr) => {
        $run.history
            .iter()
            .filter_map(|(entry, it)| if let $pattern = it { Some((entry, $made)) } else { None })
    };
}

mod availability;
pub(crate) mod elements;
pub(crate) mod honesty;
pub(crate) mod losses;
mod observers;
pub(crate) mod progress;
mod promptness;
pub(crate) mod queues;
pub(crate) mod regions;
pub(crate) mod service;
#[cfg(test)]
mod tests;
pub(crate) mod tracking;
mod versions;

use crate::{
    atomic::Exchange,
    evidence::Evidence,
    history::{Operation, SimTime},
    invariants::{self, Violation, leases},
    ledger::Loss,
    plan::{Episode, Plan},
    timeline::{Entry, Fate},
    transfers::Record,
};
use shoal_proto::types::Output;
use std::ops::Range;

/// Each judge with the number of its promises.
const JUDGES: &[(Judge, usize)] = &[
    (|run| run.findings(), 1),
    (service::check, 5),
    (versions::registers, invariants::COUNT),
    (versions::atomic, invariants::atomic::COUNT),
    (versions::transfers, invariants::transfers::COUNT),
    (versions::loads, leases::COUNT),
    (elements::check, 3),
    (losses::check, 2),
    (observers::check, 2),
    (availability::check, 4),
    (availability::check_rebuilds, 1),
    (honesty::check, 2),
    (honesty::check_standstills, 1),
    (promptness::check, 2),
    (queues::check, 6),
    (regions::check, 7),
    (tracking::check, 1),
];

type Judge = fn(&Run) -> Vec<Violation>;

/// A call with its answer, or something that was done to the cluster.
#[derive(Debug, Clone)]
pub(crate) enum Event {
    Register(Operation),
    Atomic(Exchange),
    /// With the node that was called.
    Transfer(Record, usize),
    Session(elements::Command),
    Queue(queues::Event),
    Load(leases::Event),
    Region(regions::Event),
    Tracking(tracking::Event),
    /// The reply to an `INCR` in a healthy cluster, or to the `MGET` behind it in its pipeline.
    OwnEdit(Option<Output>),
    /// A read at ONE, and whether such reads have made its key popular before.
    Popular(elements::Answer, bool),
    /// An edit beside a slow owner.
    Crowd {
        via: usize,
        /// Prompt owners hold its key, and know which one is slow.
        is_bystander: bool,
    },
    Missed(losses::Miss),
    Lost {
        loss: Loss,
        /// No store was near its limit.
        had_room: bool,
    },
    /// A client of `Residents` begins a listing.
    Listing,
    /// The node on this machine never becomes a member.
    Gateway(usize),
    /// A wait has been in vain, or a look into a node has found something wrong.
    Finding(Violation),
    /// The cluster has healed, and the last calls begin.
    Audit,
    Episode(Episode),
    /// These nodes have crashed or fallen silent, which the others take a while to notice.
    Silence(Vec<usize>),
    /// This node was frozen or without a network, for long enough to drop the requests that were sent to it meanwhile.
    Blackout(usize),
    /// Since it was last ready, this node has given up waiting for the memory of a vnode.
    GaveUp(usize),
    /// Tombstones take about half of a node's memory, so it refuses writes under any policy.
    Crowded,
    /// All nodes were frozen together.
    Standstill,
}

/// An event, and its entry in the timeline, which has its times, its key and its fate.
pub(crate) type Fact = (Entry, Event);

/// What judges read.
pub(crate) struct Run<'a> {
    pub(crate) plan: &'a Plan,
    /// In the order in which the events ended.
    pub(crate) history: &'a [Fact],
    pub(crate) evidence: &'a Evidence,
    /// While a key may have lost its writes, because most of its owners had lost their memory or were given up. Without a key, while
    /// some key may have.
    pub(crate) forfeited: &'a dyn Fn(Option<&str>) -> Option<Range<SimTime>>,
}

impl Event {
    /// The call as a plain read or write, if it is on a key whose owners are watched.
    pub(crate) fn outline(&self) -> Option<Operation> {
        match self {
            Self::Register(operation) => Some(operation.clone()),
            Self::Atomic(exchange) => Some(exchange.outline()),
            Self::Transfer(record, via) => Some(record.outline(*via)),
            _ => None,
        }
    }
}

impl Run<'_> {
    /// Every broken promise, and how many promises there are.
    pub(crate) fn judge(&self) -> (Vec<Violation>, usize) {
        let own = self.plan.script.judges.iter().flat_map(|judge| judge(self.evidence));
        let mut violations = Vec::from_iter(JUDGES.iter().flat_map(|(judge, _)| judge(self)).chain(own));
        // Several judges look at the nodes' memory and watermarks.
        let mut told = std::collections::BTreeSet::new();
        violations.retain(|it| told.insert((it.invariant.clone(), it.what.clone())));
        (violations, JUDGES.iter().map(|(_, promises)| promises).sum())
    }

    pub(crate) fn findings(&self) -> Vec<Violation> {
        events!(self, Event::Finding(it) => it.clone()).map(|(_, it)| it).collect()
    }

    /// Whether a key may have lost writes between two times.
    fn is_forfeited(&self, key: Option<&str>, from: SimTime, to: SimTime) -> bool {
        (self.forfeited)(key).is_some_and(|lost| lost.start <= to && from <= lost.end)
    }

    /// Objects to the call `last`. Of the earlier calls on its key that have to do with `value`, it names the first and the last.
    fn blame(&self, promise: &str, what: &str, last: &Entry, value: Option<u64>) -> Violation {
        const CONTEXT: usize = 16;
        let before =
            self.history.iter().map(|(entry, _)| entry).take_while(|entry| !std::ptr::eq(*entry, last));
        let calls = Vec::from_iter(before.filter(|entry| entry.key == last.key));
        let mut earlier =
            calls.iter().copied().filter(|call| value.is_some_and(|value| call.values.contains(&value)));
        let named = [earlier.next(), earlier.rfind(|call| call.fate == Fate::Done), Some(last)];
        let what = named
            .into_iter()
            .flatten()
            .fold(what.to_owned(), |text, call| format!("{text}\n  {}", call.text));
        let timeline =
            calls[calls.len().saturating_sub(CONTEXT)..].iter().chain([&last]).map(|it| it.line()).collect();
        Violation { key: last.key.clone(), at: Some(last.to.0), timeline, ..Violation::new(promise, what) }
    }
}
