//! `shoal-sim seed N [--profile ci|swarm|members] [--mutant NAME] ...`: one run, its report the last line of standard output.
//! `shoal-sim script NAME SEED [--mutant NAME]`: the same of a script.
//! `shoal-sim gossip SCENARIO SEED`: gossip alone.

use anyhow::{Context, bail};
use shoal_sim::{
    options::{Cut, Options, Profile},
    run_and_tell,
    scripts::{self},
};
use std::{
    env,
    io::{Write, stderr},
    path::PathBuf,
    process::{Command, ExitCode},
};

/// Read by the product once, at the first place that has a deliberate bug.
const MUTANT: &str = "SHOAL_MUTANT";

pub(crate) fn main() -> ExitCode {
    let mut words = env::args().skip(1).peekable();
    let outcome = match words.next_if_eq("gossip") {
        Some(_) => crate::gossip::main(words).map(|()| ExitCode::SUCCESS),
        None => run(words),
    };
    match outcome {
        Ok(code) => code,
        Err(error) => {
            _ = writeln!(stderr(), "error: {error:#}");
            ExitCode::from(2)
        }
    }
}

fn run(mut words: impl Iterator<Item = String>) -> anyhow::Result<ExitCode> {
    let script = match words.next().as_deref() {
        Some("seed") => None,
        Some("script") => {
            let name = words.next().context("which script?")?;
            Some(scripts::find(&name).with_context(|| format!("there is no script '{name}'"))?)
        }
        _ => bail!("usage: shoal-sim seed N [--profile ci|swarm|members] [--mutant NAME]"),
    };
    let seed = words.next().context("which seed?")?.parse().context("the seed must be a number")?;
    let (mut profile, mut replay) = (Profile::Swarm, format!("shoal-sim seed {seed}"));
    let (mut mutant, mut cut, mut page) = (None, Cut::default(), None::<PathBuf>);
    while let Some(flag) = words.next() {
        let value = words.next().with_context(|| format!("{flag} needs a value"))?;
        match flag.as_str() {
            "--profile" => profile = value.parse().map_err(anyhow::Error::msg)?,
            "--mutant" => mutant = Some(value),
            "--operations" => cut.operations = Some(value.parse()?),
            "--clients" => cut.clients = Some(value.parse()?),
            "--keys" => cut.keys = Some(value.parse()?),
            "--faults" => {
                let kinds = value.split(',').filter(|name| !name.is_empty()).map(str::parse);
                cut.faults = Some(kinds.collect::<Result<_, _>>().map_err(anyhow::Error::msg)?);
            }
            "--timeline" => page = Some(value.into()),
            "--replay" => replay = value,
            _ => bail!("unknown flag {flag}"),
        }
    }
    let active = env::var(MUTANT).ok();
    if mutant.is_some() && mutant != active {
        return again_with(mutant.as_deref().unwrap_or_default());
    }
    let drawn = cut.of(Options::draw(seed, profile));
    Ok(run_and_tell(script, drawn, active, page.as_deref(), &replay, log_to_stderr))
}

fn log_to_stderr() {
    // The simulator has a span at the level of errors for each task. Those take a twentieth of a run's time.
    let filter = env::var("RUST_LOG").unwrap_or_else(|_| "error,madsim=off".into());
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(stderr).init();
}

/// Runs this program once more with the deliberate bug chosen in its environment.
fn again_with(mutant: &str) -> anyhow::Result<ExitCode> {
    let status = Command::new(env::current_exe()?).args(env::args().skip(1)).env(MUTANT, mutant).status()?;
    let code = status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX);
    Ok(ExitCode::from(code))
}
