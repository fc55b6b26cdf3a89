//! Makes the run of one seed, in a process that does nothing else.

use super::{SimCluster, Simulation, driver::PERFECT, log};
use crate::{
    fault::FaultKind,
    invariants::Violation,
    options::{Mix, Options},
    run::{Outcome, Phases, runtime},
    scenario::Scenario,
    scripts::calm,
    skew::Skew,
    timeline::Note,
    workload,
};
use futures::future::join_all;
use parking_lot::Mutex;
use shoal_node::limits;
use std::{
    error::Error,
    panic::{self, AssertUnwindSafe},
    sync::{Arc, OnceLock, atomic::Ordering},
    time::Duration,
};

/// The machine of the test. No client of Shoal's own has its number.
const MACHINE: u16 = 65_000;
/// What a violation is called that the test itself has found.
const TEST: &str = "test";
/// The notes that a failure shows beside its message.
const LAST_NOTES: usize = 16;

impl Simulation {
    /// The run with the seed of `drawn`. Timeouts and intervals are the defaults of `shoal serve`.
    pub(crate) fn options(&self, drawn: Options) -> Options {
        let can_spare_one = self.nodes > self.replicas;
        let is_possible =
            |kind: &FaultKind| can_spare_one || !kind.is_of_members() || *kind == FaultKind::LongSplit;
        let skews = match self.faults.contains(&FaultKind::ClockSet) {
            true => Skew::draw_all(self.nodes, &mut drawn.stream("skews")),
            false => vec![Skew::default(); self.nodes],
        };
        Options {
            nodes: self.nodes,
            replicas: self.replicas,
            vnodes: (2 * self.nodes as u16).next_power_of_two(),
            clients: if self.is_judged { 2 } else { 0 },
            operations: 1_000,
            keys: 4,
            mix: Mix { flushes: 0, large: 0, ..drawn.mix },
            ttl_min: Duration::from_millis(100),
            ttl_max: Duration::from_secs(10),
            think: Duration::from_millis(100),
            request_timeout: Duration::from_secs(1),
            read_patience: Duration::from_millis(50),
            sampled_reads: 251,
            gossip_interval: Duration::from_millis(500),
            rebuild_patience: Duration::from_secs(60),
            settle_step: Duration::from_secs(10),
            hint_window: limits::HINT_WINDOW,
            forget_after: limits::FORGET_AFTER,
            weather: PERFECT,
            skews,
            faults: self.faults.iter().copied().filter(is_possible).collect(),
            fault_gap: Duration::from_secs(1),
            ..calm(drawn)
        }
    }

    /// Runs `test` on a cluster with these options. See [`run_scenario`](crate::run_scenario) for what must not come before.
    pub(crate) fn run_seed(
        &self,
        options: Options,
        test: impl AsyncFnOnce(SimCluster) -> Result<(), Box<dyn Error>> + Send + 'static,
    ) -> (Outcome, Vec<Note>) {
        let mut runtime = runtime(options.seed);
        runtime.set_time_limit(self.time_limit);
        let (journal, last_panic) = (Arc::new(OnceLock::new()), keep_panics());
        let _log = log::start(journal.clone());
        let mut phases = runtime.block_on(async { Phases::boot(Scenario::drawn(options), None) });
        let journal = journal.get_or_init(|| phases.journal.clone());
        let ended = panic::catch_unwind(AssertUnwindSafe(|| runtime.block_on(self.play(&mut phases, test))));
        let failure = ended.unwrap_or_else(|_| Some(Violation::new(TEST, last_panic.lock().clone())));
        // The process ends now; tearing down tasks outside of the simulation would only risk a panic.
        std::mem::forget(runtime);
        let notes = journal.notes();
        let failure = failure.map(|failure| {
            let last = notes[notes.len().saturating_sub(LAST_NOTES)..].iter().map(ToString::to_string);
            Violation { at: Some(journal.now().0), timeline: last.collect(), ..failure }
        });
        (phases.report_of_test(failure), notes)
    }

    /// Returns why the test has failed.
    async fn play(
        &self,
        phases: &mut Phases,
        test: impl AsyncFnOnce(SimCluster) -> Result<(), Box<dyn Error>> + Send + 'static,
    ) -> Option<Violation> {
        if !phases.await_boot().await || phases.driver().await_health().await.is_err() {
            return Some(Violation::new("boot", "the cluster has not formed"));
        }
        let cluster = phases.start_faults();
        let (driver, clients) = (cluster.0.clone(), workload::start(&cluster.0.world));
        let failure = |error: Box<dyn Error>| {
            error
                .downcast::<Violation>()
                .map_or_else(|error| Violation::new(TEST, error.to_string()), |it| *it)
        };
        // The test's future need not be `Send`.
        let local = move || madsim::task::spawn_local(async move { test(cluster).await.err().map(failure) });
        let ended = workload::machine(MACHINE).spawn(async move { local().await }).await;
        let failure = ended.and_then(|ended| ended).expect("nothing ends the test's machine");
        if failure.is_none() && self.is_judged {
            driver.world.budget.store(0, Ordering::Relaxed);
            join_all(clients).await;
            // The next phase tells if the nodes do not recover.
            drop(driver.recover().await);
            phases.judge().await;
        }
        failure
    }
}

/// Keeps the message and the place of the last panic, which the report tells.
fn keep_panics() -> Arc<Mutex<String>> {
    let (last, default) = (Arc::new(Mutex::new(String::new())), panic::take_hook());
    let kept = last.clone();
    panic::set_hook(Box::new(move |panic| {
        let place = panic.location().map(|place| format!(", at {place}")).unwrap_or_default();
        *kept.lock() = format!("{}{place}", panic.payload_as_str().unwrap_or("a panic"));
        if std::env::var_os("RUST_BACKTRACE").is_some_and(|wish| wish != "0") {
            default(panic);
        }
    }));
    last
}
