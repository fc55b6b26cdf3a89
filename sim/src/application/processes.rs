//! Gives each seed a process of its own, because libraries keep state that would leak from one run into the next.
//!
//! That process is this program again, with only the test that has asked. A variable tells it which seed to run.

use super::{SimCluster, Simulation};
use crate::{
    ending, flash,
    options::{Options, Profile},
    report::Report,
    steps::exchange::{self, STEPS},
};
use std::{
    cell::Cell,
    env,
    error::Error,
    ops::RangeInclusive,
    path::PathBuf,
    process::{self, Child, Command, Output, Stdio},
    thread,
};

/// The seeds to run in the place of those that the test names.
const SEEDS: &str = "SHOAL_SEEDS";
/// How many runs shrinking may make.
const SHRINK: &str = "SHOAL_SHRINK";
/// Which simulation of a test [`STEPS`] is meant for, unless it is the first.
const SIMULATION: &str = "SHOAL_SIMULATION";
/// Tells the process of a seed which simulation of its test to run, and with which seed.
const TASK: &str = "SHOAL_SIM_TASK";
/// That of a main thread. Nodes and tests have large futures.
const STACK_BYTES: usize = 8 << 20;

thread_local! {
    /// The simulations that this test has begun.
    static BEGUN: Cell<u32> = const { Cell::new(0) };
}

/// One simulation of one test.
struct Test {
    /// `None` for `main`.
    name: Option<String>,
    number: u32,
}

#[track_caller]
pub(super) fn run(
    simulation: &Simulation,
    code: impl AsyncFnOnce(SimCluster) -> Result<(), Box<dyn Error>> + Send + 'static,
) {
    let name = thread::current().name().filter(|name| *name != "main").map(str::to_owned);
    let test = Test { name, number: BEGUN.replace(BEGUN.get() + 1) };
    match env::var(TASK).ok().as_deref().and_then(|task| task.split_once(' ')) {
        None => test.run_all(chosen_seeds().unwrap_or(simulation.seeds.clone())),
        Some((number, seed)) if number == test.number.to_string() => {
            test.run_here(simulation, seed.parse().expect("the parent has written it"), code);
        }
        // An earlier simulation of the same test has passed already.
        Some(_) => {}
    }
}

/// Whether a panic is unwinding the test.
pub(super) fn is_unwinding() -> bool {
    thread::panicking()
}

fn number_in(variable: &str) -> Option<u32> {
    let text = env::var(variable).ok().filter(|text| !text.is_empty())?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} is '{text}': expected a number")))
}

fn chosen_seeds() -> Option<RangeInclusive<u64>> {
    let text = env::var(SEEDS).ok().filter(|text| !text.trim().is_empty())?;
    let (first, last) = text.split_once("..").unwrap_or((&text, &text));
    let [first, last] = [first, last.trim_start_matches('=')].map(|seed| seed.trim().parse::<u64>().ok());
    let seeds = first.zip(last).map(|(first, last)| first..=last).filter(|seeds| !seeds.is_empty());
    Some(seeds.unwrap_or_else(|| {
        panic!("{SEEDS} is '{text}': expected a seed such as 17, or a range such as 1..500")
    }))
}

impl Test {
    #[track_caller]
    fn run_all(&self, mut seeds: RangeInclusive<u64>) {
        let (jobs, is_alone) =
            (thread::available_parallelism().map_or(1, usize::from), seeds.start() == seeds.end());
        let (mut count, mut cpu_ms) = (0, 0);
        let steps = env::var(STEPS)
            .ok()
            .filter(|it| !it.is_empty() && number_in(SIMULATION).unwrap_or(0) == self.number);
        let steps = steps.as_deref();
        while !seeds.is_empty() {
            let children = Vec::from_iter(
                seeds.by_ref().take(jobs).map(|seed| (seed, spawn(&mut self.command(seed, steps)))),
            );
            let outputs = Vec::from_iter(children.into_iter().map(|(seed, child)| (seed, wait(child))));
            for (seed, output) in outputs {
                let (report, facts) = self.facts(seed, steps, &output);
                if !report.violations.is_empty() {
                    let shrunk = if steps.is_none() { self.shrink(seed, &output) } else { None };
                    panic!("seed {seed} failed\n{}", shrunk.unwrap_or(facts));
                }
                if is_alone {
                    println!("seed {seed} passed\n{facts}");
                }
                (count, cpu_ms) = (count + 1, cpu_ms + report.cpu_ms);
            }
        }
        println!("{count} seeds passed, each in {} ms of processor time", cpu_ms / count);
    }

    /// The report of a run, and what to tell of it.
    #[track_caller]
    fn facts(&self, seed: u64, steps: Option<&str>, output: &Output) -> (Report, String) {
        let (report, printed) = read(output);
        let Some(report) = report else {
            assert!(output.status.success(), "seed {seed} has ended with {}\n{printed}", output.status);
            panic!(
                "seed {seed} has ended without a report. Is `run` called on the test's own thread?\n{printed}"
            );
        };
        let (replay, page, trace) =
            (self.replay(seed, steps), self.page(seed, steps.is_some()), &report.trace_hash);
        let facts = format!("{printed}\nreplay:   {replay}\ntimeline: {}\ntrace:    {trace}", page.display());
        (report, facts)
    }

    /// Shrinks the run that has failed with `output`. Returns what to tell of the result, if it is smaller.
    fn shrink(&self, seed: u64, output: &Output) -> Option<String> {
        let (runs, file) =
            (number_in(SHRINK).unwrap_or(exchange::RUNS), self.page(seed, true).with_extension("steps"));
        // A backtrace takes longer than a small run.
        let try_with = |steps: &str| wait(spawn(self.command(seed, Some(steps)).env("RUST_BACKTRACE", "0")));
        let text = |output: &Output| String::from_utf8_lossy(&output.stdout).into_owned();
        let shrunk = exchange::shrink(&text(output), runs, &file, |steps| text(&try_with(steps)));
        let shrunk =
            shrunk.inspect_err(|error| eprintln!("cannot write {}: {error}", file.display())).ok()??;
        let steps = shrunk.steps.as_deref()?;
        // Later tries have overwritten its page.
        let (_, facts) = self.facts(seed, Some(steps), &wait(spawn(&mut self.command(seed, Some(steps)))));
        // `should_panic` may expect the very words of the whole run.
        let whole =
            read(output).0?.violations.into_iter().map(|it| format!("\n{}: {}", it.invariant, it.what));
        Some(format!(
            "{facts}\nshrunk:   {shrunk}\n\nbefore shrinking: {}{}",
            self.page(seed, false).display(),
            String::from_iter(whole)
        ))
    }

    fn command(&self, seed: u64, steps: Option<&str>) -> Command {
        let mut command = Command::new(program());
        match &self.name {
            Some(name) => command.args(["--exact", name, "--include-ignored", "--nocapture", "--quiet"]),
            None => command.args(env::args_os().skip(1)),
        };
        exchange::select(&mut command, steps);
        command.env(TASK, format!("{} {seed}", self.number));
        command
    }

    /// Ends the process.
    fn run_here(
        &self,
        simulation: &Simulation,
        seed: u64,
        code: impl AsyncFnOnce(SimCluster) -> Result<(), Box<dyn Error>> + Send + 'static,
    ) {
        let run = || {
            // Larger numbers stand for features.
            let options = simulation.options(Options::draw(seed % flash::FIRST_SEED, Profile::Ci));
            let (ended, steps) = (simulation.run_seed(options, code), env::var(STEPS).ok());
            let is_replayed = chosen_seeds().is_some_and(|seeds| seeds.start() == seeds.end());
            let is_alone = is_replayed || simulation.seeds.start() == simulation.seeds.end();
            let page = Some(self.page(seed, steps.is_some()))
                .filter(|_| is_alone || !ended.outcome.report.violations.is_empty());
            // The report needs a line of its own.
            println!();
            ending::tell_all(&ended, page.as_deref(), &self.replay(seed, steps.as_deref()));
            process::exit(0)
        };
        // A new thread has made no hash map yet, so the simulator can seed them all.
        thread::scope(|scope| {
            thread::Builder::new()
                .stack_size(STACK_BYTES)
                .spawn_scoped::<_, ()>(scope, run)
                .expect("a thread starts");
        });
    }

    /// The command that repeats a seed.
    fn replay(&self, seed: u64, steps: Option<&str>) -> String {
        let mut variables = format!("{SEEDS}={seed}");
        variables.extend(steps.map(|steps| format!(" {STEPS}={}", exchange::quoted(steps))));
        variables.extend(steps.filter(|_| self.number > 0).map(|_| format!(" {SIMULATION}={}", self.number)));
        let package = env::var("CARGO_PKG_NAME").map(|name| format!(" -p {name}")).unwrap_or_default();
        match &self.name {
            Some(name) => {
                format!("{variables} cargo test{package} -- --exact {name} --include-ignored --nocapture")
            }
            None => format!("{variables} {}", Vec::from_iter(env::args()).join(" ")),
        }
    }

    /// Beside cargo's folder `deps`.
    fn page(&self, seed: u64, is_shrunk: bool) -> PathBuf {
        let name = self.name.as_deref().unwrap_or("main").replace("::", "-");
        let program = program();
        let folder = program.ancestors().skip(1).find(|folder| !folder.ends_with("deps")).unwrap_or(&program);
        folder.join("timelines").join(format!("{name}-{seed}{}.html", if is_shrunk { "-shrunk" } else { "" }))
    }
}

fn spawn(command: &mut Command) -> Child {
    let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    child.unwrap_or_else(|error| panic!("cannot run {command:?}: {error}"))
}

fn wait(child: Child) -> Output {
    child.wait_with_output().expect("a child can be waited for")
}

fn program() -> PathBuf {
    env::current_exe().expect("a process knows its program")
}

/// The report of a seed, and all else that its process has printed.
fn read(output: &Output) -> (Option<Report>, String) {
    let [out, errors] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    let (before, last) = out.trim_end().rsplit_once('\n').unwrap_or_default();
    let report = serde_json::from_str(last).ok();
    let printed = if report.is_some() { before } else { &out };
    let is_noise =
        |line: &&str| line.is_empty() || *line == "running 1 test" || line.starts_with("context: node=");
    (report, Vec::from_iter(printed.lines().chain(errors.lines()).filter(|line| !is_noise(line))).join("\n"))
}
