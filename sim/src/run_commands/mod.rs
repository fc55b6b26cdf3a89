//! The commands of a plain build: many seeds, one seed again, a smaller one, the deliberate bugs.

mod arguments;
mod mutants;

use arguments::{Arguments, Manner, Subcommands};
use clap::Parser;
use indicatif::{ProgressBar, ProgressStyle};
use shoal_sim::runner::{Batch, Plan, Simulation, Totals, build};
use std::{process::ExitCode, time::Duration};

/// Seeds of a soak between two looks at the clock.
const SOAK_CHUNK: u64 = 20;

#[derive(serde::Serialize)]
struct Sums {
    #[serde(flatten)]
    totals: Totals,
    untried_pairs: Vec<String>,
}

pub(crate) fn main() -> anyhow::Result<ExitCode> {
    let command = Arguments::parse().command;
    let simulation = build()?;
    let good = match command {
        Subcommands::Build => true,
        Subcommands::Run { seeds, manner, json } => {
            let batch = run(&simulation, &manner.plan(seeds)?);
            show(&batch, json)?
        }
        Subcommands::Soak { minutes, first, manner, json } => {
            let batch = soak(&simulation, Duration::from_secs(60 * minutes), first, &manner)?;
            show(&batch, json)?
        }
        Subcommands::Replay { which, steps, timeline } => {
            which.seed()?.command_with(&simulation, steps.as_deref(), timeline.as_deref()).status()?.success()
        }
        Subcommands::Shrink { which, runs, timeline } => {
            let bar = bar(runs as usize, "runs");
            let shrunk = which.seed()?.shrink(&simulation, runs, timeline.as_deref(), || bar.inc(1));
            bar.finish_and_clear();
            println!("{}", shrunk?);
            true
        }
        Subcommands::Scripts { seeds, jobs, only } => mutants::try_scripts(&simulation, jobs, seeds, &only),
        Subcommands::Mutants { jobs, profile, only } => mutants::catch_all(&simulation, jobs, profile, &only),
        Subcommands::Gossip { words } => simulation.gossip_command(words).status()?.success(),
    };
    Ok(if good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn run(simulation: &Simulation, plan: &Plan) -> Batch {
    let bar = bar(plan.size(), "seeds");
    let batch = plan.run(simulation, || bar.inc(1));
    bar.finish_and_clear();
    batch
}

/// Runs new seeds until the time is up.
fn soak(simulation: &Simulation, lasts: Duration, first: u64, manner: &Manner) -> anyhow::Result<Batch> {
    let (mut next, mut all) = (first, Batch::default());
    let bar = bar(lasts.as_secs() as usize, "seconds");
    while bar.elapsed() < lasts {
        let plan = manner.plan(next..=next + SOAK_CHUNK - 1)?;
        let batch = plan.run(simulation, || bar.set_position(bar.elapsed().as_secs()));
        for failure in &batch.failures {
            bar.println(failure.to_string());
        }
        all.merge(batch);
        next += SOAK_CHUNK;
    }
    bar.finish_and_clear();
    Ok(all)
}

fn show(batch: &Batch, json: bool) -> anyhow::Result<bool> {
    if json {
        // The sums do not say which seeds to look at.
        batch.failures.iter().for_each(|failure| eprintln!("{failure}"));
        println!(
            "{}",
            serde_json::to_string_pretty(&Sums {
                totals: batch.totals(),
                untried_pairs: batch.untried_pairs()
            })?
        );
    } else {
        println!("{batch}");
    }
    Ok(batch.is_good())
}

fn bar(length: usize, what: &str) -> ProgressBar {
    let style = ProgressStyle::with_template("{msg} {bar:40} {pos}/{len} {elapsed} eta {eta}");
    let bar = ProgressBar::new(length as u64).with_message(what.to_owned());
    bar.with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}
