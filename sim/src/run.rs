//! The workloads whose history Shoal's invariants judge: `plain`, `hot`, `atomic` and `transfers`.
//!
//! A run has five phases:
//!
//! 1. **Boot.** Nodes with wall clocks up to 288 s off found a cluster.
//! 2. **Faults.** Clients call at mixed levels, while faults from the seed strike. Each fault undoes itself.
//! 3. **Heal.** On a perfect network every node must become ready within 60 s.
//! 4. **Converge.** Within 60 s all owners must hold the same: in one seed of six by anti-entropy alone, without reads or
//!    hints.
//! 5. **Service.** Every level must work through every node, and no task may outlive its clients. A connection must see its own
//!    atomic operations.

use crate::{
    SimCluster,
    application::{
        controls::{Controls, PERFECT},
        hosts::Hosts,
    },
    atomic::{calls::Hearsay, collection::Collection},
    cluster::{Cluster, set_weather},
    content::KeyId,
    driver::{self, Ended, Outcome, Verdict},
    evidence::Evidence,
    fault::FaultKind,
    features::Workload,
    invariants::{self, Violation},
    journal::Journal,
    nemesis::Nemesis,
    options::Options,
    scenario::Scenario,
    scripts::{
        atomic::{self, Move},
        leases,
    },
    snapshot::Snapshot,
    transfers::{Call, Habits},
    watch::Watch,
    workload::{self, World, transfers::Ledger},
};
use futures::future::join_all;
use shoal_membership::hooks;
use std::{
    sync::{Arc, atomic::AtomicU32},
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// How long a new cluster may take to agree on its ring.
const BOOT_LIMIT: Duration = Duration::from_secs(60);
/// How long nodes take to find hot keys and begin to copy them.
const HEATING: Duration = Duration::from_secs(8);
/// How long after the heal all owners must hold the same.
const CONVERGENCE_LIMIT: Duration = Duration::from_secs(60);
const CONVERGENCE_POLL: Duration = Duration::from_millis(500);
/// How long after the last call a node may still run tasks that it did not run at first.
const TASKS_LIMIT: Duration = Duration::from_secs(30);
/// No other client has a number near this one.
const FIRST_AUDITOR: u16 = 60_000;

/// Makes the run that `scenario` describes, after `prepare` has set up what else the process needs.
///
/// A process runs one seed: libraries keep process-wide state that would leak into the next run. And nothing may come
/// before the runtime is made, which seeds std's hash maps (and through them tokio's own generator, which decides in
/// which order a watch channel wakes its receivers): a hash map made earlier would take its seed from the machine.
#[must_use]
pub fn run_scenario(scenario: &Scenario, prepare: impl FnOnce()) -> Outcome {
    drive(scenario.clone(), None, None, prepare).outcome
}

/// The same with atomic operations in the place of plain calls. `moves` are made beside the scenario's faults.
#[must_use]
pub fn run_atomic(scenario: &Scenario, moves: Vec<Move>, prepare: impl FnOnce()) -> Outcome {
    drive(scenario.clone(), Some(moves), None, prepare).outcome
}

/// The same with processes that load rows from a source.
#[must_use]
pub fn run_loaders(scenario: &Scenario, moves: Vec<leases::Move>, prepare: impl FnOnce()) -> Outcome {
    drive(scenario.clone(), None, Some(moves), prepare).outcome
}

pub(crate) fn drive(
    scenario: Scenario,
    atomic: Option<Vec<Move>>,
    loads: Option<Vec<leases::Move>>,
    prepare: impl FnOnce(),
) -> Ended {
    driver::run(scenario.options.clone(), prepare, async |journal| {
        play(Phases::boot(journal, scenario, atomic), loads).await
    })
}

async fn play(mut phases: Phases, loads: Option<Vec<leases::Move>>) -> Verdict {
    if !phases.await_boot().await {
        phases.object("boot", format!("nodes {:?} never became ready", phases.cluster.unready()));
        return phases.verdict();
    }
    if phases.options.is_hot() {
        phases.scenario.judges.push(invariants::copies::check);
        tokio::spawn(phases.cluster.clone().heat_keys());
        sleep(HEATING).await;
    }
    if phases.options.evicts() && phases.atomic.is_none() {
        // An eviction excuses a miss, but no value that was replaced or deleted.
        phases.scenario.judges.push(invariants::freshness::check_hits);
    }
    // All nodes run the same tasks; the busiest has opened every stream.
    let tasks = phases.cluster.tasks().into_iter().max().unwrap_or_default();
    if let Some(moves) = loads {
        let events = workload::loaders::play(phases.world(), moves).await;
        phases.violations.extend(invariants::leases::check(&events));
        phases.check_tasks(tasks).await;
        // The other judges do not know these values.
        return Verdict {
            checked: invariants::leases::COUNT,
            operations: Some(events.len() as u64),
            ..phases.verdict()
        };
    }
    phases.under_faults().await;
    phases.judge().await;
    phases.check_own_edits().await;
    // The links between regions open after the boot.
    if !phases.options.has_second_region() {
        phases.check_tasks(tasks).await;
    }
    phases.verdict()
}

pub(crate) struct Phases {
    scenario: Scenario,
    /// The moves of a run with atomic operations.
    atomic: Option<Vec<Move>>,
    ledger: Option<Arc<Ledger>>,
    options: Arc<Options>,
    pub(crate) cluster: Arc<Cluster>,
    journal: Arc<Journal>,
    /// The stores at the heal and once they agreed, if the run has come so far.
    snapshots: Option<(Snapshot, Snapshot)>,
    violations: Vec<Violation>,
}

impl Phases {
    /// Starts the nodes. They still have to find each other.
    pub(crate) fn boot(journal: Arc<Journal>, scenario: Scenario, atomic: Option<Vec<Move>>) -> Self {
        let options = Arc::new(scenario.options.clone());
        set_weather(options.weather);
        let region = |number| {
            let has_regions = atomic.is_some() && options.has_second_region();
            has_regions.then(|| {
                Arc::new(Cluster::boot_region(&options, journal.epoch(), &["home", "abroad"], number))
            })
        };
        let (cluster, abroad) =
            (region(0).unwrap_or_else(|| Arc::new(Cluster::boot(&options, journal.epoch()))), region(1));
        Watch::start(cluster.clone(), journal.clone());
        let is_scripted = atomic.iter().flatten().any(|next| matches!(next, Move::Call(..)));
        let habits =
            (atomic.is_some() && options.workload() == Workload::Transfers).then(|| Habits::of(&options));
        let ledger = is_scripted.then(Habits::default).or(habits).map(|habits| Ledger::new(habits, abroad));
        Self { scenario, atomic, ledger, options, cluster, journal, snapshots: None, violations: Vec::new() }
    }

    pub(crate) async fn await_boot(&self) -> bool {
        self.cluster.await_ready(BOOT_LIMIT).await
    }

    /// Safety: clients work while faults come and go. Ends when the clients are done and every fault is undone.
    async fn under_faults(&self) {
        let SimCluster(controls) = self.start_faults(Arc::default());
        join_all(workload::start(&controls.world)).await;
        // Where nobody but the script calls, the run lasts as long as the script. A shrunk run lasts as long as its faults.
        let is_script_alone = self.options.clients == 0 && self.scenario.script.is_some();
        controls.stop.send_replace(!is_script_alone && !self.lacks_calls());
        controls.await_lanes().await;
    }

    /// Whether shrinking has left out calls.
    fn lacks_calls(&self) -> bool {
        self.journal.steps.is_shrunk() && self.journal.steps.calls() < self.options.operations as usize
    }

    /// Begins the script, or the drawn faults.
    pub(crate) fn start_faults(&self, hosts: Arc<Hosts>) -> SimCluster {
        self.journal.trace(&"faults");
        let (weather, others): (Vec<FaultKind>, Vec<FaultKind>) =
            self.options.faults.iter().partition(|kind| kind.is_weather());
        let (members, trouble) = others.into_iter().partition(|kind| kind.is_change());
        let cluster = SimCluster(Arc::new(Controls::new(self.world(), hosts)));
        let nemesis = |kinds| {
            let (world, stop) = (cluster.0.world.clone(), cluster.0.stop.subscribe());
            Nemesis { kinds, world, cluster: cluster.clone(), stop }
        };
        let mut lanes = match self.scenario.script.clone() {
            Some(script) => vec![tokio::spawn(nemesis(Vec::new()).follow(script))],
            None => vec![
                tokio::spawn(nemesis(weather).run("weather")),
                tokio::spawn(nemesis(trouble).run("trouble")),
                tokio::spawn(nemesis(members).run("members")),
            ],
        };
        if let Some(moves) = self.atomic.clone() {
            lanes.push(tokio::spawn(nemesis(Vec::new()).play(moves)));
            if !self.options.faults.is_empty() {
                lanes.push(tokio::spawn(nemesis(Vec::new()).disturb_rounds()));
            }
        }
        *cluster.0.lanes.lock() = lanes;
        cluster
    }

    /// Heals, and collects what the judges need.
    pub(crate) async fn judge(&mut self) {
        self.journal.note("all faults have ended; the remaining calls are the final checks");
        set_weather(PERFECT);
        let at_heal = self.snapshot();
        if let Err(why) = self.await_health().await {
            self.object("recovery", why);
        }
        let converged = self.converge(&at_heal).await;
        self.snapshots = Some((at_heal, converged));
        self.check_service().await;
    }

    async fn converge(&self, at_heal: &Snapshot) -> Snapshot {
        self.journal.trace(&"converge");
        if !self.options.rounds_alone {
            workload::read_all_owners(&self.world()).await;
        }
        let agreement = async {
            let agrees = |now: &Snapshot| self.evicts() || now.agrees();
            let done = |now: Snapshot| agrees(&now) && now.has_settled_beyond(at_heal);
            while !done(self.snapshot()) {
                sleep(CONVERGENCE_POLL).await;
            }
        };
        // If they never agree, the invariants will say where.
        _ = timeout(CONVERGENCE_LIMIT, agreement).await;
        self.snapshot()
    }

    async fn check_service(&mut self) {
        self.journal.trace(&"service");
        // Streams that nobody has used since the faults may have stalled, which shows once somebody does.
        if self.options.rounds_alone {
            workload::read_all_owners(&self.world()).await;
        }
        if let Some(ledger) = self.ledger.clone() {
            return self.audit(&ledger).await;
        }
        for operation in workload::check_service(&self.world()).await {
            self.object("service", format!("with all nodes back, {operation}"));
        }
    }

    /// Only drawn runs with atomic operations have this.
    async fn check_own_edits(&mut self) {
        if self.options.has_pipelines() && self.scenario.script.is_none() && !self.options.evicts() {
            self.journal.trace(&"own edits");
            for miss in workload::own_edits::missed(&self.world()).await {
                self.object("own edits", miss);
            }
        }
    }

    /// Audits the accounts through every node.
    async fn audit(&mut self, ledger: &Arc<Ledger>) {
        self.journal.trace(&"audit");
        for (client, node) in (FIRST_AUDITOR..).zip(0..self.cluster.size()) {
            let audit = workload::transfers::begin(&self.world(), ledger, client, node, Call::Audit);
            if !audit.await.unwrap_or_default() {
                self.object("service", format!("with all nodes back, an audit through node {node} fails"));
            }
        }
        let is_due = ledger.abroad.is_some() && !self.evicts();
        if is_due
            && !workload::transfers::reach_abroad(&self.world(), ledger, FIRST_AUDITOR - 1, CONVERGENCE_LIMIT)
                .await
        {
            self.object("regions converge", format!("the second region differs after {CONVERGENCE_LIMIT:?}"));
        }
    }

    /// Nothing that was begun for a call or a stream is left behind.
    async fn check_tasks(&mut self, before: usize) {
        self.journal.trace(&"tasks");
        let excess = || {
            let now = self.cluster.tasks();
            let more = now.iter().enumerate().filter(|(_, now)| **now > before);
            more.map(|(node, now)| format!("node {node}: {now} after {before}")).collect::<Vec<_>>()
        };
        let settled = async {
            while !excess().is_empty() {
                sleep(CONVERGENCE_POLL).await;
            }
        };
        if timeout(TASKS_LIMIT, settled).await.is_err() {
            let what = format!("tasks are left {TASKS_LIMIT:?} after the last call: {}", excess().join(", "));
            self.object("tasks", what);
        }
    }

    /// The verdict of the judges beside a test. They know only their own keys.
    pub(crate) fn verdict_beside_test(mut self) -> Verdict {
        let snapshots = self.snapshots.iter_mut().flat_map(|(at_heal, converged)| [at_heal, converged]);
        let stores = snapshots.flat_map(|snapshot| snapshot.stores.values_mut());
        stores.for_each(|store| store.retain(|key, _| KeyId::parse(key).is_some()));
        let lacks_calls = self.journal.steps.omitted_calls() > 0;
        // A test may be over before a fault has met a call.
        Verdict { needs_faults: false, ..self.check(lacks_calls) }
    }

    fn verdict(self) -> Verdict {
        let lacks_calls = self.lacks_calls();
        self.check(lacks_calls)
    }

    fn check(mut self, lacks_calls: bool) -> Verdict {
        let (at_heal, converged) = self.snapshots.take().unwrap_or_default();
        let mut evidence =
            Evidence { evicts: self.evicts(), at_heal, converged, ..self.journal.evidence(&self.options) };
        evidence.history.epoch = self.cluster.epoch();
        let mut violations = self.violations;
        let (found, checked) = match (self.ledger, self.atomic) {
            (Some(ledger), _) => (
                invariants::transfers::check_all(&evidence, &ledger.records.lock()),
                invariants::transfers::COUNT,
            ),
            (None, Some(_)) => (
                invariants::atomic::check_all(&evidence, &self.journal.exchanges()),
                invariants::atomic::COUNT,
            ),
            (None, None) => (invariants::check_all(&evidence), invariants::binding(&evidence).count()),
        };
        violations.extend(found);
        violations.extend(self.scenario.judges.iter().flat_map(|judge| judge(&evidence)));
        // Any run would miss the floors with only its failed calls.
        violations.retain(|violation| !lacks_calls || violation.invariant != invariants::availability::NAME);
        Verdict { violations, checked, evidence: Some(evidence), needs_faults: true, ..Verdict::default() }
    }

    /// Whether the judges must allow for evictions. Flash may have taken every value that memory had no room for.
    fn evicts(&self) -> bool {
        self.options.evicts()
            && (self.options.flash().is_none() || hooks::met().get("value evicted") > Some(&0))
    }

    pub(crate) async fn await_health(&self) -> Result<(), String> {
        Controls::new(self.world(), Arc::default()).await_health().await
    }

    fn world(&self) -> World {
        let collections = self.atomic.as_deref().map(|moves| match moves {
            [] => Collection::draw_all(&self.options),
            moves => atomic::collections(moves),
        });
        World {
            options: self.options.clone(),
            cluster: self.cluster.clone(),
            journal: self.journal.clone(),
            budget: Arc::new(AtomicU32::new(self.options.operations)),
            hearsay: collections.map(|collections| Arc::new(Hearsay::new(collections).into())),
            ledger: self.ledger.clone(),
            pressed: Arc::default(),
            calls: self.scenario.calls,
        }
    }

    fn snapshot(&self) -> Snapshot {
        self.cluster.snapshot(&self.journal)
    }

    fn object(&mut self, what: &str, why: String) {
        self.violations.push(self.journal.dated(Violation::new(what, why)));
    }
}
