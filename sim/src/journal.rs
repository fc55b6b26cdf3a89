//! Where clients and the nemesis write down what they do, as it happens.

use crate::{
    atomic::Exchange,
    evidence::Incident,
    fault::FaultKind,
    history::{Operation, SimTime},
    timeline::Note,
};
use madsim::{net::NetSim, time::TimeHandle};
use shoal_membership::hooks::witnessed;
use shoal_proto::types::UnixMillis;
use std::{
    collections::VecDeque,
    fmt::{self, Display},
    mem,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};
use xxhash_rust::xxh3::Xxh3Default;

/// A run keeps its last so many notes.
const NOTES: usize = 20_000;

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
        write!(f, "fault: {} of nodes {:?}", self.kind, self.nodes)
    }
}

/// The record of one run. The hash over it covers times, how many packets there were up to each entry, and every
/// message that a node was sent by another.
pub(crate) struct Journal {
    time: TimeHandle,
    net: std::sync::Arc<NetSim>,
    // Held to push one entry; never across an await.
    entries: Mutex<Entries>,
}

#[derive(Default)]
struct Entries {
    operations: Vec<Operation>,
    exchanges: Vec<Exchange>,
    incidents: Vec<Incident>,
    open: Vec<OpenIncident>,
    notes: VecDeque<Note>,
    trace: Xxh3Default,
}

impl Journal {
    /// An empty journal of the current simulation.
    pub(crate) fn new() -> Self {
        Self { time: TimeHandle::current(), net: NetSim::current(), entries: Mutex::default() }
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

    /// A call returned.
    pub(crate) fn operation(&self, operation: Operation) {
        self.trace(&operation);
        self.lock().operations.push(operation);
    }

    /// A call of a run with atomic operations returned. Returns its outline.
    pub(crate) fn exchange(&self, exchange: Exchange) -> Operation {
        self.trace(&exchange);
        let (outline, mut entries) = (exchange.outline(), self.lock());
        entries.operations.push(outline.clone());
        entries.exchanges.push(exchange);
        outline
    }

    /// A fault begins. It counts even if the run ends before it does.
    pub(crate) fn begin_incident(&self, kind: FaultKind, nodes: Vec<usize>) -> OpenIncident {
        let incident = OpenIncident { kind, nodes, from: self.now() };
        self.note(incident.to_string());
        self.lock().open.push(incident.clone());
        incident
    }

    /// Its effects are over at `to`.
    pub(crate) fn end_incident(&self, incident: &OpenIncident, to: SimTime) {
        self.lock().open.retain(|other| other != incident);
        self.incident(incident.until(to));
    }

    /// Adds a line to the timeline of a test.
    pub(crate) fn note(&self, text: String) {
        let (note, mut entries) = (Note { at: self.now(), text }, self.lock());
        entries.trace.update(note.to_string().as_bytes());
        if entries.notes.len() == NOTES {
            entries.notes.pop_front();
        }
        entries.notes.push_back(note);
    }

    /// Takes those lines.
    pub(crate) fn notes(&self) -> Vec<Note> {
        mem::take(&mut self.lock().notes).into()
    }

    /// A fault is over.
    pub(crate) fn incident(&self, incident: Incident) {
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

    /// Hands out what was written, and its hash.
    pub(crate) fn close(&self) -> (Vec<Operation>, Vec<Exchange>, Vec<Incident>, String) {
        let mut entries = mem::take(&mut *self.lock());
        entries.incidents.extend(entries.open.iter().map(|open| open.until(self.now())));
        let mut trace = entries.trace;
        trace.update(&witnessed().to_le_bytes());
        (entries.operations, entries.exchanges, entries.incidents, format!("{:016x}", trace.digest()))
    }

    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
