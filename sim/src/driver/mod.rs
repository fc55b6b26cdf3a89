//! Makes the run of any workload, Shoal's own or a user's test.
//!
//! A workload is an async function that boots its clusters, takes its [steps](crate::steps), and returns a [`Verdict`]. The driver
//! gives it the simulator and a [`Journal`], turns a panic or a hang into a violation, and puts together the report and the timeline.

mod panics;

use crate::{
    evidence::Evidence,
    invariants::Violation,
    journal::Journal,
    judges::{Event, Fact},
    options::Options,
    plan::{AnyFault, Part},
    report::Report,
    steps::{Taken, exchange},
    timeline::{Entry, Fate},
    workload,
};

use madsim::runtime::Runtime;
use shoal_membership::hooks;
use std::{mem, process, sync::Arc, time::Duration};

/// A run that ended.
pub struct Outcome {
    /// What it tells.
    pub report: Report,
    /// What it left behind.
    pub evidence: Evidence,
}

/// An outcome, with what its timeline and its shrinking need.
pub(crate) struct Ended {
    pub(crate) outcome: Outcome,
    pub(crate) entries: Vec<Entry>,
    pub(crate) steps: Vec<Taken>,
}

/// What a workload has found.
#[derive(Default)]
pub(crate) struct Verdict {
    pub(crate) violations: Vec<Violation>,
    /// How many promises it has checked.
    pub(crate) checked: usize,
    /// What its judges have read, if it has come so far.
    pub(crate) evidence: Option<Evidence>,
    pub(crate) history: Vec<Fact>,
    /// The run proves nothing unless a call has met a fault.
    pub(crate) needs_faults: bool,
}

/// Runs a workload that counts as hung after `time_limit`. See [`run_scenario`](crate::run_scenario) for `prepare`.
pub(crate) fn run(
    time_limit: Duration,
    options: Options,
    prepare: impl FnOnce(),
    workload: impl AsyncFnOnce(Arc<Journal>) -> Verdict,
) -> Ended {
    let mut runtime = Runtime::with_seed_and_config(options.seed, madsim::Config::default());
    runtime.set_time_limit(time_limit);
    hooks::seed(options.seed);
    prepare();
    let selection = exchange::selection().unwrap_or_else(|why| {
        eprintln!("error: {why}");
        process::exit(2)
    });
    let journal = runtime.block_on(async { Arc::new(Journal::new(selection)) });
    let verdict = panics::catch(|| runtime.block_on(workload(journal.clone()))).unwrap_or_else(|message| {
        Verdict { violations: vec![journal.failure(Violation::PANIC, message)], ..Verdict::default() }
    });
    // The process ends now; tearing down tasks outside of the simulation would only risk a panic.
    mem::forget(runtime);
    end(options, &journal, verdict)
}

fn end(options: Options, journal: &Journal, verdict: Verdict) -> Ended {
    let evidence = verdict.evidence.unwrap_or_else(|| journal.evidence(&options));
    let mut report = Report {
        checked: verdict.checked,
        situations: hooks::met(),
        simulated_ms: journal.now().0 / 1_000,
        messages: journal.messages(),
        trace_hash: journal.hash(),
        ..Report::new(options, &evidence, verdict.violations)
    };
    report.operations = journal.calls();
    let calls = || verdict.history.iter().filter(|(entry, _)| entry.is_call());
    for (entry, event) in &verdict.history {
        match event {
            Event::Episode(episode) => {
                let count =
                    report.faults.entry(Part::Fault(AnyFault::Episode(*episode)).to_string()).or_default();
                count.injected += 1;
                count.bit +=
                    u32::from(calls().any(|(call, _)| entry.from <= call.to && call.from <= entry.to));
            }
            Event::Session(_) => {
                report.usefulness.quorum.whole += 1;
                report.usefulness.quorum.part += u64::from(entry.fate == Fate::Done);
            }
            Event::Load(_) => report.operations += 1,
            _ => {}
        }
    }
    if !verdict.needs_faults || journal.steps.is_shrunk() {
        report.violations.retain(|violation| violation.invariant != Report::FAULTS_BITE);
    }
    Ended { outcome: Outcome { report, evidence }, entries: journal.entries(), steps: journal.steps.close() }
}

/// Runs `work` on the machine of the client with this number. Its future need not be `Send`.
pub(crate) async fn on_client<T: Send + 'static>(
    client: u16,
    work: impl AsyncFnOnce() -> T + Send + 'static,
) -> T {
    let local = move || madsim::task::spawn_local(async move { Box::pin(work()).await });
    let ended = workload::machine(client).spawn(async move { local().await }).await;
    ended.and_then(|ended| ended).expect("nothing ends this machine")
}
