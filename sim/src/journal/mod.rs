//! Where clients and the nemesis write down what they do, as it happens.

mod story;

pub(crate) use story::Request;

use crate::{
    evidence::{Evidence, Incident},
    fault::FaultKind,
    history::{History, SimTime},
    judges::{Event, Fact},
    options::Options,
    steps::{Selection, gate::Gate},
    timeline::{Entry, Kind},
    watch::Watch,
};
use madsim::{net::NetSim, time::TimeHandle};
use parking_lot::{Mutex, MutexGuard};
use shoal_membership::hooks::witnessed;
use shoal_proto::types::UnixMillis;
use std::{
    fmt::{self, Display},
    mem,
    time::{Duration, SystemTime},
};
use story::Story;
use xxhash_rust::xxh3::Xxh3Default;

/// A fault that goes on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OpenIncident {
    pub(crate) kind: FaultKind,
    pub(crate) nodes: Vec<usize>,
    pub(crate) from: SimTime,
}

impl OpenIncident {
    fn until(&self, to: SimTime) -> Incident {
        Incident { kind: self.kind, nodes: self.nodes.clone(), from: self.from, to }
    }
}

impl Display for OpenIncident {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            FaultKind::Loss | FaultKind::Latency | FaultKind::Spikes => write!(f, "packet {}", self.kind),
            FaultKind::Halves => write!(f, "nodes {:?} are split off", self.nodes),
            kind => write!(f, "{kind} of nodes {:?}", self.nodes),
        }
    }
}

/// The record of one run. The hash over it covers times, how many packets there were up to each entry, and every
/// message that a node was sent by another.
pub(crate) struct Journal {
    pub(crate) steps: Gate,
    pub(crate) watch: Watch,
    time: TimeHandle,
    net: std::sync::Arc<NetSim>,
    // Held to push one entry; never across an await.
    facts: Mutex<Facts>,
    story: Mutex<Story>,
}

/// What the judges read.
#[derive(Default)]
struct Facts {
    history: Vec<Fact>,
    incidents: Vec<Incident>,
    open: Vec<OpenIncident>,
    trace: Xxh3Default,
}

impl Journal {
    /// An empty journal of the current simulation.
    pub(crate) fn new(selection: Option<Selection>) -> Self {
        let (watch, facts, story) = Default::default();
        Self {
            steps: Gate::new(selection),
            watch,
            time: TimeHandle::current(),
            net: NetSim::current(),
            facts,
            story,
        }
    }

    /// True simulated time.
    pub(crate) fn now(&self) -> SimTime {
        SimTime(0).plus(self.time.elapsed())
    }

    /// The true Unix time at which the run began.
    pub(crate) fn epoch(&self) -> UnixMillis {
        let since_1970 = self.time.now_time().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let before = since_1970.saturating_sub(self.time.elapsed());
        UnixMillis(u64::try_from(before.as_millis()).unwrap_or(u64::MAX))
    }

    /// How long the run has lasted.
    pub(crate) fn elapsed(&self) -> Duration {
        self.time.elapsed()
    }

    /// Packets sent so far.
    pub(crate) fn messages(&self) -> u64 {
        self.net.stat().msg_count
    }

    /// Adds an event to the history. The timeline shows it as `entry`.
    pub(crate) fn add(&self, entry: Entry, event: Event) {
        self.record(entry.clone());
        self.add_unshown(entry, event);
    }

    pub(crate) fn add_unshown(&self, entry: Entry, event: Event) {
        self.lock().history.push((entry, event));
    }

    /// Adds an event that is no call, and has lasted since `from`.
    pub(crate) fn add_since(&self, from: SimTime, event: Event) {
        self.add_unshown(Entry::new(Kind::Note, "log", from, self.now(), &format!("{event:?}")), event);
    }

    /// Whether no fault goes on, nor the effects of one.
    pub(crate) fn is_calm(&self) -> bool {
        let facts = self.lock();
        facts.open.is_empty() && facts.incidents.iter().all(|it| it.to < self.now())
    }

    /// A fault begins. It counts even if the run ends before it does.
    pub(crate) fn begin_incident(&self, kind: FaultKind, nodes: Vec<usize>) -> OpenIncident {
        let incident = OpenIncident { kind, nodes, from: self.now() };
        self.begin_fault(&format!("{incident:?}"), &incident.to_string());
        self.lock().open.push(incident.clone());
        incident
    }

    /// The fault is undone. Its bar in the timeline ends here, while the judges still allow for its effects.
    pub(crate) fn undo_incident(&self, incident: &OpenIncident) {
        self.end_faults(&format!("{incident:?}"));
    }

    /// Its effects are over at `to`.
    pub(crate) fn end_incident(&self, incident: &OpenIncident, to: SimTime) {
        self.lock().open.retain(|other| other != incident);
        let incident = incident.until(to);
        self.trace(&format!("{incident:?}"));
        self.lock().incidents.push(incident);
    }

    /// For how long the effects of past faults of this kind go on.
    pub(crate) fn aftermath(&self, kind: FaultKind) -> Duration {
        let end = self.lock().incidents.iter().filter(|it| it.kind == kind).map(|it| it.to).max();
        Duration::from_micros(end.unwrap_or_default().0.saturating_sub(self.now().0))
    }

    /// Anything else that two runs of one seed must share.
    pub(crate) fn trace(&self, entry: &impl Display) {
        let line = format!("{} {} {entry}\n", self.now(), self.messages());
        tracing::debug!(target: "journal", "{}", line.trim_end());
        self.lock().trace.update(line.as_bytes());
    }

    /// Hands out the outlines of the calls, the faults, and what the watch has seen.
    pub(crate) fn evidence(&self, options: &Options) -> Evidence {
        let mut facts = self.lock();
        let history = History {
            replicas: options.replicas,
            epoch: self.epoch(),
            clock_bound: Options::CLOCK_BOUND,
            call_timeout: options.request_timeout,
            operations: facts.history.iter().filter_map(|(_, event)| event.outline()).collect(),
        };
        let mut incidents = mem::take(&mut facts.incidents);
        incidents.extend(facts.open.iter().map(|open| open.until(self.now())));
        let ((changes, peaks, tenures), (at_heal, converged)) = (self.watch.close(), Default::default());
        Evidence { history, incidents, changes, tenures, peaks, evicts: false, at_heal, converged }
    }

    pub(crate) fn take_history(&self) -> Vec<Fact> {
        mem::take(&mut self.lock().history)
    }

    pub(crate) fn hash(&self) -> String {
        let mut trace = self.lock().trace.clone();
        trace.update(&witnessed().to_le_bytes());
        format!("{:016x}", trace.digest())
    }

    fn lock(&self) -> MutexGuard<'_, Facts> {
        self.facts.lock()
    }
}
