//! `shoal-sim seed N [--profile ci|swarm|members] [--mutant NAME] ...`: one run, its report the last line of standard output.
//! `shoal-sim script NAME SEED [--mutant NAME]`: the same of a script.
//! `shoal-sim gossip SCENARIO SEED`: gossip alone.

use anyhow::{Context, bail};
use shoal_sim::{
    churn, ending,
    features::{Features, Workload},
    full,
    options::{Cut, Options, Profile},
    queues, regions, run_atomic, run_loaders, run_scenario,
    scenario::Scenario,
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
    let workload = Features::of(seed).0.workload;
    if script.is_none() && workload == Workload::Queues {
        return Ok(queues::run(&cut.of(Options::draw(seed, profile)), page.as_deref(), &replay));
    }
    if script.is_none() && matches!(workload, Workload::Full | Workload::Fleet | Workload::Churn) {
        let run = if workload == Workload::Churn { churn::run } else { full::run };
        let mut outcome = run(Options::draw(seed, profile), log_to_stderr);
        outcome.report.mutant = active;
        return Ok(ending::tell(&outcome, None, &replay));
    }
    if let Some(code) = script.and_then(|it| queues::run_script(it, seed, page.as_deref(), &replay)) {
        return Ok(code);
    }
    if let Some(mut outcome) = script.and_then(|it| full::run_script(it, seed, log_to_stderr)) {
        outcome.report.mutant = active;
        return Ok(ending::tell(&outcome, None, &replay));
    }
    let drawn = || (workload == Workload::Regions).then(|| regions::Plan::draw(seed));
    if let Some(plan) = script.map_or_else(drawn, scripts::regions::plan) {
        let options = script.map_or_else(|| Options::draw(seed, profile), |it| it.scenario(seed).options);
        let mut outcome = regions::run(plan, options, log_to_stderr);
        outcome.report.mutant = active;
        return Ok(ending::tell(&outcome, None, &replay));
    }
    let scenario = match script {
        Some(script) => script.scenario(seed),
        None => Scenario::drawn(cut.of(Options::draw(seed, profile))),
    };
    let is_atomic = matches!(workload, Workload::Atomic | Workload::Transfers);
    let mut outcome = match script.map_or(is_atomic.then(Vec::new), scripts::atomic::moves) {
        Some(moves) => run_atomic(&scenario, moves, log_to_stderr),
        None if let Some(moves) = script.and_then(|it| scripts::leases::moves(it, &scenario.options)) => {
            run_loaders(&scenario, moves, log_to_stderr)
        }
        None => run_scenario(&scenario, log_to_stderr),
    };
    outcome.report.mutant = active;
    Ok(ending::tell(&outcome, page.as_deref(), &replay))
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
