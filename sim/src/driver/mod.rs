//! Makes the run of any workload, Shoal's own or a user's test.
//!
//! A workload is an async function that boots its clusters, takes its [steps](crate::steps), and returns a [`Verdict`]. The driver
//! gives it the simulator and a [`Journal`], turns a panic or a hang into a violation, and puts together the report and the timeline.

mod panics;

use crate::{
    evidence::Evidence,
    invariants::{Violation, availability::Share},
    journal::Journal,
    options::Options,
    report::Report,
    steps::{Taken, exchange},
    timeline::Entry,
    workload,
};
use futures::future::join;
use madsim::runtime::Runtime;
use shoal_membership::hooks;
use std::{cell::Cell, mem, ops::ControlFlow, process, sync::Arc, time::Duration};

/// One of Shoal's own runs that is not done by then hangs.
const TIME_LIMIT: Duration = Duration::from_secs(600);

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
    /// What its judges have read, if they read the history.
    pub(crate) evidence: Option<Evidence>,
    /// How many calls were answered, if the history does not have them.
    pub(crate) answered: Option<Share>,
    /// How many operations there were, if neither the history nor the timeline has them as calls.
    pub(crate) operations: Option<u64>,
    /// The run proves nothing unless a call has met a fault.
    pub(crate) needs_faults: bool,
}

/// What shrinking may do with an item of a plan.
pub(crate) enum Role {
    /// It may leave out this call on this key.
    Call(String),
    /// It may leave out this fault.
    Fault,
    /// The rest of the plan was drawn for this fault, so the plan ends where it is left out.
    Premise,
    /// It stays: a wait, the end of a fault, or work that has steps of its own.
    Fixed,
}

/// Runs one of Shoal's own workloads. See [`run_scenario`](crate::run_scenario) for `prepare`.
pub(crate) fn run(
    options: Options,
    prepare: impl FnOnce(),
    workload: impl AsyncFnOnce(Arc<Journal>) -> Verdict,
) -> Ended {
    run_within(TIME_LIMIT, options, prepare, workload)
}

/// Runs a workload that counts as hung after `time_limit`.
pub(crate) fn run_within(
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
        simulated_ms: journal.elapsed().as_millis() as u64,
        messages: journal.messages(),
        trace_hash: journal.hash(),
        ..Report::new(options, &evidence, verdict.violations)
    };
    // The history has only the calls that the invariants judge.
    if report.operations == 0 {
        report.operations = verdict.operations.unwrap_or(journal.calls());
    }
    report.usefulness.quorum = verdict.answered.unwrap_or(report.usefulness.quorum);
    if !verdict.needs_faults || journal.steps.is_shrunk() {
        report.violations.retain(|violation| violation.invariant != Report::FAULTS_BITE);
    }
    Ended { outcome: Outcome { report, evidence }, entries: journal.entries(), steps: journal.steps.close() }
}

/// Takes the items of a plan in their order, until one breaks a promise. Breaks if a shrunk plan has ended early.
pub(crate) async fn follow<T>(
    journal: &Journal,
    plan: impl IntoIterator<Item = (Role, T)>,
    mut take: impl AsyncFnMut(T) -> Result<(), Violation>,
) -> Result<ControlFlow<()>, Violation> {
    const ACTOR: &str = "plan";
    for (role, item) in plan {
        let passes = match &role {
            Role::Call(key) => journal.steps.call(ACTOR, Some(key)).await,
            Role::Fault | Role::Premise => journal.steps.fault(ACTOR).await,
            Role::Fixed => true,
        };
        if passes {
            take(item).await?;
        } else if matches!(role, Role::Premise) {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(()))
}

/// Repeats `turn` for as long as `work` lasts. The last turn comes to its end, so that its calls are judged.
pub(crate) async fn beside<T>(work: impl Future<Output = T>, mut turn: impl AsyncFnMut()) -> T {
    let is_over = Cell::new(false);
    let work = async {
        let result = work.await;
        is_over.set(true);
        result
    };
    let turns = async {
        while !is_over.get() {
            turn().await;
        }
    };
    join(work, turns).await.0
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
