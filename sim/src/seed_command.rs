//! `shoal-sim seed N [--profile ci|swarm|members] [--mutant NAME] ...`: one run, its report the last line of standard output.
//! `shoal-sim script NAME SEED [--mutant NAME]`: the same of a script.
//! `shoal-sim gossip SCENARIO SEED`: gossip alone.

use anyhow::{Context, bail};
use shoal_sim::{
    options::{Cut, Options, Profile},
    run_and_tell,
    scripts::{self, Script},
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

fn run(words: impl Iterator<Item = String>) -> anyhow::Result<ExitCode> {
    let Arguments { script, seed, profile, mutant, cut, page, replay } = Arguments::parse(words)?;
    let active = env::var(MUTANT).ok();
    if mutant.is_some() && mutant != active {
        return again_with(mutant.as_deref().unwrap_or_default());
    }
    let drawn = cut.of(Options::draw(seed, profile));
    Ok(run_and_tell(script, drawn, active, page.as_deref(), &replay, log_to_stderr))
}

fn log_to_stderr() {
    tracing_subscriber::fmt()
        .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
        .with_writer(stderr)
        .init();
}

/// Runs this program once more with the deliberate bug chosen in its environment.
fn again_with(mutant: &str) -> anyhow::Result<ExitCode> {
    let status = Command::new(env::current_exe()?).args(env::args().skip(1)).env(MUTANT, mutant).status()?;
    let code = status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX);
    Ok(ExitCode::from(code))
}

struct Arguments {
    /// Otherwise the run is drawn.
    script: Option<&'static Script>,
    seed: u64,
    profile: Profile,
    mutant: Option<String>,
    cut: Cut,
    /// Where the timeline is to be written.
    page: Option<PathBuf>,
    /// What the page calls the command that repeats the run.
    replay: String,
}

impl Arguments {
    fn parse(mut words: impl Iterator<Item = String>) -> anyhow::Result<Self> {
        let script = match words.next().as_deref() {
            Some("seed") => None,
            Some("script") => {
                let name = words.next().context("which script?")?;
                Some(scripts::find(&name).with_context(|| format!("there is no script '{name}'"))?)
            }
            _ => bail!("usage: shoal-sim seed N [--profile ci|swarm|members] [--mutant NAME]"),
        };
        let seed = words.next().context("which seed?")?.parse().context("the seed must be a number")?;
        let (profile, replay) = (Profile::Swarm, format!("shoal-sim seed {seed}"));
        let mut arguments =
            Self { script, seed, profile, mutant: None, cut: Cut::default(), page: None, replay };
        while let Some(flag) = words.next() {
            let value = words.next().with_context(|| format!("{flag} needs a value"))?;
            match flag.as_str() {
                "--profile" => arguments.profile = value.parse().map_err(anyhow::Error::msg)?,
                "--mutant" => arguments.mutant = Some(value),
                "--operations" => arguments.cut.operations = Some(value.parse()?),
                "--clients" => arguments.cut.clients = Some(value.parse()?),
                "--keys" => arguments.cut.keys = Some(value.parse()?),
                "--faults" => {
                    let kinds = value.split(',').filter(|name| !name.is_empty()).map(str::parse);
                    arguments.cut.faults = Some(kinds.collect::<Result<_, _>>().map_err(anyhow::Error::msg)?);
                }
                "--timeline" => arguments.page = Some(value.into()),
                "--replay" => arguments.replay = value,
                _ => bail!("unknown flag {flag}"),
            }
        }
        Ok(arguments)
    }
}
