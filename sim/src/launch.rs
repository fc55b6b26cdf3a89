//! The ways to make a run. Each only chooses a [`Plan`].

use crate::{
    driver::{self, Ended, Outcome},
    ending,
    features::Workload,
    flash::Disk,
    options::Options,
    plan::Plan,
    regions,
    run::Phases,
    scenario::Scenario,
    scripts::{Script, atomic, leases},
};
use std::{path::Path, process::ExitCode, time::Duration};

/// One of Shoal's own runs that is not done by then hangs.
const TIME_LIMIT: Duration = Duration::from_secs(900);
/// With slow disks, each rebuild and each change of members reads for minutes. They have limits of their own.
const TIME_LIMIT_WITH_SLOW_DISKS: Duration = Duration::from_secs(1_800);

pub(crate) fn drive(plan: Plan, prepare: impl FnOnce()) -> Ended {
    let has_slow_disks = plan.shape.flash.is_some_and(|it| it.disk == Disk::Slow);
    let time_limit = if has_slow_disks { TIME_LIMIT_WITH_SLOW_DISKS } else { TIME_LIMIT };
    driver::run(time_limit, plan.options.clone(), prepare, async |journal| {
        Phases::boot(plan, journal, Default::default()).play().await
    })
}

/// Makes the run that `scenario` describes, after `prepare` has set up what else the process needs.
///
/// A process runs one seed: libraries keep process-wide state that would leak into the next run. And nothing may come
/// before the runtime is made, which seeds std's hash maps (and through them tokio's own generator, which decides in
/// which order a watch channel wakes its receivers): a hash map made earlier would take its seed from the machine.
#[must_use]
pub fn run_scenario(scenario: &Scenario, prepare: impl FnOnce()) -> Outcome {
    drive(Plan::of_scenario(scenario.clone()), prepare).outcome
}

/// As [`run_scenario`], with atomic operations in the place of plain calls. `moves` are made beside the scenario's faults.
#[must_use]
pub fn run_atomic(scenario: &Scenario, moves: Vec<atomic::Move>, prepare: impl FnOnce()) -> Outcome {
    drive(Plan::of_scenario(scenario.clone()).with_moves(moves), prepare).outcome
}

/// As [`run_scenario`], with processes that load rows from a source.
#[must_use]
pub fn run_loaders(scenario: &Scenario, moves: Vec<leases::Move>, prepare: impl FnOnce()) -> Outcome {
    drive(Plan::of_scenario(scenario.clone()).with_loaders(moves), prepare).outcome
}

/// Makes the run of full nodes with the seed of `drawn`. See [`run_scenario`] for `prepare`.
#[must_use]
pub fn run_full(drawn: Options, prepare: impl FnOnce()) -> Outcome {
    let workload = if drawn.workload() == Workload::Fleet { Workload::Fleet } else { Workload::Full };
    drive(Plan::draw(workload, drawn), prepare).outcome
}

/// Makes the run of `plan` with the seed of `drawn`. See [`run_scenario`] for `prepare`.
#[must_use]
pub fn run_regions(plan: regions::Plan, drawn: Options, prepare: impl FnOnce()) -> Outcome {
    drive(Plan::of_regions(plan, drawn), prepare).outcome
}

/// Makes the run of queues with the seed of `drawn`, and tells of it. See [`run_scenario`] for what must not come before.
pub fn run_queues(drawn: &Options, page: Option<&Path>, replay: &str) -> ExitCode {
    ending::tell_all(&drive(Plan::draw(Workload::Queues, drawn.clone()), || ()), page, replay)
}

/// Runs `script` with the seed of `drawn`, or else the workload of that seed, and tells of the run.
#[doc(hidden)]
pub fn run_and_tell(
    script: Option<&Script>,
    drawn: Options,
    mutant: Option<String>,
    page: Option<&Path>,
    replay: &str,
    prepare: fn(),
) -> ExitCode {
    let plan = match script {
        Some(script) => Plan::of_script(script, drawn.seed),
        None => Plan::of(drawn),
    };
    let mut ended = drive(plan, prepare);
    ended.outcome.report.mutant = mutant;
    ending::tell_all(&ended, page, replay)
}
