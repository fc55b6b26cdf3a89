//! Chooses the workload of a seed or a script.

use crate::{
    churn,
    driver::Ended,
    ending,
    features::Workload,
    full,
    options::Options,
    queues, regions, run,
    scenario::Scenario,
    scripts::{self, Script},
};
use std::{path::Path, process::ExitCode};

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
    let mut ended = match script {
        Some(script) => scripted(script, drawn.seed, prepare),
        None => match drawn.workload() {
            Workload::Plain | Workload::Hot => run::drive(Scenario::drawn(drawn), None, None, prepare),
            Workload::Atomic | Workload::Transfers => {
                run::drive(Scenario::drawn(drawn), Some(Vec::new()), None, prepare)
            }
            Workload::Queues => queues::drive(&drawn),
            Workload::Full | Workload::Fleet => full::drive(full::plan::Plan::draw(drawn), prepare),
            Workload::Churn => churn::drive(drawn, prepare),
            Workload::Regions => regions::drive(regions::Plan::draw(drawn.seed), drawn, prepare),
        },
    };
    ended.outcome.report.mutant = mutant;
    ending::tell_all(&ended, page, replay)
}

fn scripted(script: &Script, seed: u64, prepare: fn()) -> Ended {
    let scenario = script.scenario(seed);
    if let Some(ended) = queues::drive_script(script, &scenario.options) {
        ended
    } else if let Some(plan) = full::plan::Plan::of_script(script, seed) {
        full::drive(plan, prepare)
    } else if let Some(plan) = scripts::regions::plan(script) {
        regions::drive(plan, scenario.options, prepare)
    } else {
        let loads = scripts::leases::moves(script, &scenario.options);
        run::drive(scenario, scripts::atomic::moves(script), loads, prepare)
    }
}
