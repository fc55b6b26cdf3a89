use super::Simulation;
use crate::{
    features::label,
    options::{Cut, Options, Profile},
    report::Report,
    scripts::Script,
};
use anyhow::{Context, ensure};
use std::{
    fmt,
    io::Read,
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::Duration,
};

/// Real time after which a run counts as hung.
const WALL_LIMIT: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(20);
/// Lines of a failed run's log that are shown.
const LOG_LINES: usize = 60;

/// One run to make.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seed {
    /// Its seed.
    pub seed: u64,
    /// How its options are drawn.
    pub profile: Profile,
    /// The deliberate bug to switch on.
    pub mutant: Option<String>,
    /// What of the drawn run is left out.
    pub cut: Cut,
}

/// A run that broke a promise, or that ended without a report.
#[derive(Debug, Clone)]
pub struct Failure {
    /// The run.
    pub seed: Seed,
    /// What went wrong.
    pub what: String,
}

impl Seed {
    /// The command that repeats this run exactly.
    #[must_use]
    pub fn replay_command(&self) -> String {
        let mutant = self.mutant.iter().map(|name| format!(" --mutant {name}")).collect::<String>();
        // No fault at all is the empty word, which a shell sees only in quotes.
        let word = |word: &String| if word.is_empty() { " ''".to_owned() } else { format!(" {word}") };
        let cut: String = self.cut.flags().iter().map(word).collect();
        format!("cargo sim replay {} --profile {}{mutant}{cut}", label(self.seed), self.profile)
    }

    /// The command of the simulation itself.
    pub fn command(&self, simulation: &Simulation) -> Command {
        let mut command = Command::new(&simulation.program);
        command.args(["seed", &self.seed.to_string(), "--profile", &self.profile.to_string()]);
        command.args(self.cut.flags());
        switch(&mut command, self.mutant.as_deref());
        command
    }

    /// Runs it in a process of its own.
    ///
    /// # Errors
    /// When the run ends without a report: it crashed, hung, or could not be started.
    pub fn run(&self, simulation: &Simulation) -> Result<Report, Failure> {
        report(self.command(simulation)).map_err(|what| Failure { seed: self.clone(), what })
    }
}

/// Switches a deliberate bug on, or all of them off.
fn switch(command: &mut Command, mutant: Option<&str>) {
    match mutant {
        Some(mutant) => command.args(["--mutant", mutant]).env("SHOAL_MUTANT", mutant),
        None => command.env_remove("SHOAL_MUTANT"),
    };
}

/// Makes a run in a process of its own. Fails if that ends without a report.
fn report(command: Command) -> Result<Report, String> {
    let (status, output, log) = observe(command).map_err(|error| format!("{error:#}"))?;
    let last_line = output.lines().next_back().unwrap_or_default();
    serde_json::from_str(last_line)
        .map_err(|_| format!("no report ({status}); its log ends:\n{}", tail(&log)))
}

/// Makes a run. Returns the first promise that it broke; not to report breaks one, too.
pub(super) fn broken_promise(command: Command) -> Option<String> {
    match report(command) {
        Ok(report) => report.violations.into_iter().next().map(|broken| broken.invariant),
        Err(_) => Some("no report".to_owned()),
    }
}

impl Simulation {
    /// The command that runs a script, with a deliberate bug or without.
    #[must_use]
    pub fn script(&self, script: &Script, seed: u64, mutant: Option<&str>) -> Command {
        let mut command = Command::new(&self.program);
        command.args(["script", script.name, &seed.to_string()]);
        switch(&mut command, mutant);
        command
    }

    /// Runs a script without a deliberate bug.
    ///
    /// # Errors
    /// When the run ends without a report.
    #[doc(hidden)]
    pub fn run_script(&self, script: &Script, seed: u64) -> Result<Report, String> {
        report(self.script(script, seed, None))
    }

    /// The command that runs gossip alone. `words` are the scenario, the seed, and what the scenario takes.
    #[doc(hidden)]
    pub fn gossip_command(&self, words: impl IntoIterator<Item = String>) -> Command {
        let mut command = Command::new(&self.program);
        command.arg("gossip").args(words);
        command
    }

    /// Runs gossip alone through one of its scenarios. Returns a digest of all that the nodes saw.
    ///
    /// # Errors
    /// When something did not come out as it should.
    pub fn gossip(&self, scenario: &str, seed: u64) -> anyhow::Result<String> {
        let (status, digest, log) = observe(self.gossip_command([scenario.to_owned(), seed.to_string()]))?;
        ensure!(
            status.success(),
            "gossip {scenario} {seed} failed ({status}); its log ends:\n{}",
            tail(&log)
        );
        Ok(digest)
    }
}

/// Runs a command to its end, or until it counts as hung. Returns what it printed and what it logged.
pub(super) fn observe(mut command: Command) -> anyhow::Result<(ExitStatus, String, String)> {
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).stdin(Stdio::null());
    let mut child = command.spawn().with_context(|| format!("cannot run {command:?}"))?;
    let (output, log) = (child.stdout.take(), child.stderr.take());
    thread::scope(|scope| {
        // Read meanwhile: a full pipe would block the child.
        let output = scope.spawn(|| read_all(output));
        let log = scope.spawn(|| read_all(log));
        let status = wait(&mut child)?;
        Ok((status, output.join().unwrap_or_default(), log.join().unwrap_or_default()))
    })
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, what } = self;
        let options = crate::plan::Plan::of(seed.cut.of(Options::draw(seed.seed, seed.profile))).options;
        let options = serde_json::to_string(&options).unwrap_or_default();
        writeln!(f, "seed {} failed: {what}", label(seed.seed))?;
        writeln!(f, "  options: {options}")?;
        let replay = seed.replay_command();
        writeln!(f, "  replay:  {replay}")?;
        writeln!(f, "  shrink:  {}", replay.replacen(" replay ", " shrink ", 1))?;
        write!(f, "  picture: {replay} --timeline seed-{}.html", seed.seed)
    }
}

fn wait(child: &mut Child) -> anyhow::Result<ExitStatus> {
    let mut waited = Duration::ZERO;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        if waited >= WALL_LIMIT {
            child.kill()?;
            return Ok(child.wait()?);
        }
        // A process that ends at once is noticed at once.
        let pause = waited.clamp(POLL / 20, POLL);
        thread::sleep(pause);
        waited += pause;
    }
}

fn read_all(pipe: Option<impl Read>) -> String {
    let mut bytes = Vec::new();
    // What was read before an error is still worth showing.
    _ = pipe.map(|mut pipe| pipe.read_to_end(&mut bytes));
    String::from_utf8_lossy(&bytes).into_owned()
}

fn tail(log: &str) -> String {
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seed(mutant: Option<&str>) -> Seed {
        let cut = Cut { clients: Some(2), ..Cut::default() };
        Seed { seed: 17, profile: Profile::Ci, mutant: mutant.map(str::to_owned), cut }
    }

    #[test]
    fn a_failure_tells_the_seed_the_options_and_how_to_replay_it() {
        let shown = Failure { seed: seed(Some("vote_when_empty")), what: "lost a write".into() }.to_string();
        for part in [
            "seed 17",
            "lost a write",
            "\"seed\":17",
            "cargo sim replay 17 --profile ci --mutant vote_when_empty --clients 2",
            "--timeline seed-17.html",
        ] {
            assert!(shown.contains(part), "{part} in {shown}");
        }
    }

    #[test]
    fn a_run_without_faults_is_replayed_without_faults() {
        let cut = Cut { faults: Some([].into()), ..Cut::default() };
        let command = Seed { cut, ..seed(None) }.replay_command();
        assert!(command.ends_with(" --faults ''"), "{command}");
    }

    #[test]
    fn a_process_without_a_report_is_a_failure() {
        let simulation = |program: &str| Simulation { program: program.into() };
        let failure = seed(None).run(&simulation("/bin/false")).unwrap_err();
        assert!(failure.what.contains("no report"), "{failure}");
        let failure = seed(None).run(&simulation("/no/such/program")).unwrap_err();
        assert!(failure.what.contains("cannot run"), "{failure}");
    }
}
