//! The deliberate bugs, each of which must be caught.

use super::bar;
use comfy_table::{Table, presets::UTF8_BORDERS_ONLY};
use shoal_sim::{
    options::Profile,
    runner::{self, Catch, Mutant, Simulation, Trial},
    scripts::{self, Script},
};
use std::ops::RangeInclusive;

/// Returns whether each was caught.
pub(super) fn catch_all(simulation: &Simulation, jobs: usize, profile: Profile, only: &[String]) -> bool {
    let mut mutants = Vec::from_iter(runner::all_mutants());
    mutants.retain(|mutant| only.is_empty() || only.iter().any(|chosen| chosen == mutant.name));
    let bar = bar(mutants.len(), "mutants");
    let caught = runner::catch_all(simulation, profile, &mutants, jobs, |mutant, caught| {
        if let Some(Catch { by, seed }) = caught {
            println!("{}: {by}, {}", mutant.name, run(mutant, *seed));
            bar.inc(1);
        }
    });
    bar.finish_and_clear();
    let mut table = Table::new();
    table.load_preset(UTF8_BORDERS_ONLY).set_header(["mutant", "caught by", "in"]);
    for (mutant, caught) in mutants.iter().zip(&caught) {
        let (by, seed) = match caught {
            Some(Catch { by, seed }) if *seed == mutant.seed => (by.as_str(), run(mutant, *seed)),
            Some(Catch { by, seed }) => {
                (by.as_str(), format!("{}, it was {}", run(mutant, *seed), run(mutant, mutant.seed)))
            }
            None => ("NOT CAUGHT", "none".to_owned()),
        };
        table.add_row([mutant.name, by, &seed]);
    }
    println!("{table}");
    caught.iter().all(Option::is_some)
}

/// What the run is called that was made of a mutant with this seed.
fn run(mutant: &Mutant, seed: u64) -> String {
    let script = mutant.script().filter(|_| seed == mutant.seed);
    script
        .map_or_else(|| format!("seed {}", shoal_sim::features::label(seed)), |script| script.name.to_owned())
}

/// Returns whether each script broke a promise with each bug that it is to catch, and none without.
pub(super) fn try_scripts(
    simulation: &Simulation,
    jobs: usize,
    seeds: RangeInclusive<u64>,
    only: &[String],
) -> bool {
    let is_chosen = |script: &&Script| only.is_empty() || only.iter().any(|chosen| chosen == script.name);
    let scripts: Vec<&Script> = scripts::all().filter(is_chosen).collect();
    let trials = runner::try_scripts(simulation, &scripts, seeds, jobs, |trial| {
        let Trial { script, mutant, seed, broken } = trial;
        let good = if trial.is_good() { "good" } else { "BAD " };
        let mutant = mutant.unwrap_or("no bug");
        println!("{good} {script}, {mutant}, seed {seed}: {}", broken.as_deref().unwrap_or("nothing broken"));
    });
    let good = trials.iter().filter(|trial| trial.is_good()).count();
    println!("{good} of {} runs were good", trials.len());
    good == trials.len()
}
