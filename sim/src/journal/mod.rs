//! Where clients and the nemesis write down what they do, as it happens.

mod story;
mod watch;

pub(crate) use story::Request;
pub(crate) use watch::Watch;

use crate::{
    evidence::{Evidence, Incident},
    fault::FaultKind,
    history::{History, NEVER, SimTime},
    judges::{Event, Fact},
    options::Options,
    steps::{Selection, gate::Gate},
    timeline::{Entry, Kind},
};
use madsim::{net::NetSim, time::TimeHandle};
use parking_lot::{Mutex, MutexGuard};
use shoal_membership::hooks::witnessed;
use shoal_proto::types::UnixMillis;
use std::{
    fmt::Display,
    mem,
    time::{Duration, SystemTime},
};
use story::Story;
use xxhash_rust::xxh3::Xxh3Default;

/// Streams that were cut are tried again after as long as they were cut, but at least this often.
const RETRY_MAX: Duration = Duration::from_secs(10);
/// How long the packets take that the simulator chooses to delay.
const SPIKE_MAX: Duration = Duration::from_secs(5);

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
        self.lock().incidents.iter().all(|it| it.to < self.now())
    }

    /// A fault begins, and gets a number. It counts even if the run ends before it does.
    pub(crate) fn begin_incident(&self, kind: FaultKind, nodes: &[usize]) -> usize {
        let what = match kind {
            _ if kind.is_weather() => format!("packet {kind}"),
            FaultKind::Halves => format!("nodes {nodes:?} are split off"),
            _ => format!("{kind} of nodes {nodes:?}"),
        };
        let number = self.lock().incidents.len();
        self.begin_fault(&number.to_string(), &what);
        self.lock().incidents.push(Incident { kind, nodes: nodes.to_vec(), from: self.now(), to: NEVER });
        number
    }

    /// The fault is undone, and its bar in the timeline ends. The judges allow for its effects until the time that this returns, when
    /// what it held back has arrived or has certainly been tried again.
    pub(crate) fn undo_incident(&self, number: usize) -> SimTime {
        self.end_faults(&number.to_string());
        let Incident { kind, from, to, .. } = &mut self.lock().incidents[number];
        let retry = Duration::from_micros(self.now().0 - from.0).min(RETRY_MAX);
        *to = self.now().plus(if *kind == FaultKind::Spikes { SPIKE_MAX } else { retry });
        *to
    }

    /// Its effects are over at another time.
    pub(crate) fn end_incident(&self, number: usize, to: SimTime) {
        self.lock().incidents[number].to = to;
    }

    /// For how long the effects of past faults of this kind go on.
    pub(crate) fn aftermath(&self, kind: FaultKind) -> Duration {
        let end =
            self.lock().incidents.iter().filter(|it| it.kind == kind && it.to != NEVER).map(|it| it.to).max();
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
        incidents.iter_mut().filter(|it| it.to == NEVER).for_each(|it| it.to = self.now());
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
