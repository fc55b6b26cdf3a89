use super::build::build_program;
use crate::scenario::Scenario;
use anyhow::Context;
use std::{
    env,
    process::{Command, ExitCode, Stdio},
};

/// What is run when nobody says which seeds.
const SEEDS: [u64; 5] = [1, 2, 3, 4, 5];

/// The whole `main` of an example: built plainly it builds itself for the simulator, and has that make the runs whose
/// seeds it is given. With `--timeline FILE` after a single seed, that run is drawn.
pub fn scenario_main(_draw: fn(u64) -> Scenario) -> ExitCode {
    match run_all() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(2)
        }
    }
}

fn run_all() -> anyhow::Result<bool> {
    let words: Vec<String> = env::args().skip(1).collect();
    let (seeds, page) = match words.iter().position(|word| word == "--timeline") {
        Some(place) => (&words[..place], words.get(place + 1)),
        None => (&words[..], None),
    };
    let seeds =
        seeds.iter().map(|seed| seed.parse::<u64>().with_context(|| format!("'{seed}' is not a seed")));
    let mut seeds = seeds.collect::<anyhow::Result<Vec<u64>>>()?;
    if seeds.is_empty() {
        seeds.extend(SEEDS);
    }
    let this = env::current_exe()?;
    let name = this.file_stem().and_then(|stem| stem.to_str()).context("this program has no name")?;
    let is_own =
        std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("examples/{name}.rs")).exists();
    anyhow::ensure!(is_own, crate::application::NEEDS_SIMULATOR);
    let program = build_program(&["--example", name])?;
    let mut good = true;
    for seed in seeds {
        let mut command = Command::new(&program);
        command.arg(seed.to_string()).args(page).stdout(Stdio::null());
        let kept = command.status().with_context(|| format!("cannot run {}", program.display()))?.success();
        println!("seed {seed}: {}", if kept { "every promise was kept" } else { "broken, see above" });
        good &= kept;
    }
    Ok(good)
}
