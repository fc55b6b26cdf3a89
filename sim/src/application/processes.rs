//! Gives each seed a process of its own, because libraries keep state that would leak from one run into the next.
//!
//! That process is this program again, with only the test that has asked. A variable tells it which seed to run.

use super::{SimCluster, Simulation};
use crate::{
    ending, flash,
    options::{Options, Profile},
    report::Report,
};
use std::{
    cell::Cell,
    env,
    error::Error,
    fs,
    ops::RangeInclusive,
    path::PathBuf,
    process::{self, Child, Command, Output, Stdio},
    thread,
};

/// The seeds to run in the place of those that the test names.
const SEEDS: &str = "SHOAL_SEEDS";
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
        while !seeds.is_empty() {
            let children = Vec::from_iter(seeds.by_ref().take(jobs).map(|seed| (seed, self.spawn(seed))));
            let outputs =
                Vec::from_iter(children.into_iter().map(|(seed, child)| (seed, child.wait_with_output())));
            for (seed, output) in outputs {
                let (report, printed) = read(&output.expect("a child can be waited for"));
                let Some(report) = report else {
                    panic!(
                        "seed {seed} has ended without a report. Is `run` called on the test's own thread?\n{printed}"
                    );
                };
                if is_alone || !report.violations.is_empty() {
                    let (replay, page, trace) = (self.replay(seed), self.page(seed), &report.trace_hash);
                    let facts = format!(
                        "{printed}\nreplay:   {replay}\ntimeline: {}\ntrace:    {trace}",
                        page.display()
                    );
                    assert!(report.violations.is_empty(), "seed {seed} failed\n{facts}");
                    println!("seed {seed} passed\n{facts}");
                }
                (count, cpu_ms) = (count + 1, cpu_ms + report.cpu_ms);
            }
        }
        println!("{count} seeds passed, each in {} ms of processor time", cpu_ms / count);
    }

    fn spawn(&self, seed: u64) -> Child {
        let mut command = Command::new(program());
        match &self.name {
            Some(name) => command.args(["--exact", name, "--include-ignored", "--nocapture", "--quiet"]),
            None => command.args(env::args_os().skip(1)),
        };
        command.env(TASK, format!("{} {seed}", self.number));
        let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        child.unwrap_or_else(|error| panic!("cannot run {command:?}: {error}"))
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
            let (outcome, notes) = simulation.run_seed(options, code);
            let is_replayed = chosen_seeds().is_some_and(|seeds| seeds.start() == seeds.end());
            let is_alone = is_replayed || simulation.seeds.start() == simulation.seeds.end();
            let page = Some(self.page(seed)).filter(|_| is_alone || !outcome.report.violations.is_empty());
            // If that fails, so does the page, and says why.
            page.iter().filter_map(|page| page.parent()).for_each(|folder| drop(fs::create_dir_all(folder)));
            // The report needs a line of its own.
            println!();
            ending::tell_with_notes(&outcome, &notes, page.as_deref(), &self.replay(seed));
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
    fn replay(&self, seed: u64) -> String {
        let package = env::var("CARGO_PKG_NAME").map(|name| format!(" -p {name}")).unwrap_or_default();
        match &self.name {
            Some(name) => {
                format!("{SEEDS}={seed} cargo test{package} -- --exact {name} --include-ignored --nocapture")
            }
            None => format!("{SEEDS}={seed} {}", Vec::from_iter(env::args()).join(" ")),
        }
    }

    /// Beside cargo's folder `deps`.
    fn page(&self, seed: u64) -> PathBuf {
        let name = self.name.as_deref().unwrap_or("main").replace("::", "-");
        let program = program();
        let folder = program.ancestors().skip(1).find(|folder| !folder.ends_with("deps")).unwrap_or(&program);
        folder.join("timelines").join(format!("{name}-{seed}.html"))
    }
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
