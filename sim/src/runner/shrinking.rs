//! Repeats and shrinks one of Shoal's own runs.

use super::{Seed, Simulation, process::observe};
use crate::{features::label, steps::exchange};
use anyhow::Context;
use std::{path::Path, process::Command};

impl Seed {
    /// How many runs [`Seed::shrink`] makes by default.
    #[doc(hidden)]
    pub const SHRINK_RUNS: u32 = exchange::RUNS;

    /// The command of the simulation that takes only `steps`, and writes its timeline to `page`.
    #[doc(hidden)]
    pub fn command_with(&self, simulation: &Simulation, steps: Option<&str>, page: Option<&Path>) -> Command {
        let mut command = self.command(simulation);
        command.envs(steps.map(|steps| (exchange::STEPS, steps)));
        if let Some(page) = page {
            command.arg("--timeline").arg(page).args(["--replay", &self.replay_with(steps)]);
        }
        command
    }

    /// Shrinks the run, calling `progress` before each try. Writes the timeline of the result, and returns what to print of it.
    ///
    /// # Errors
    /// When the run reports no violation, or a file cannot be written.
    #[doc(hidden)]
    pub fn shrink(
        &self,
        simulation: &Simulation,
        runs: u32,
        page: Option<&Path>,
        progress: impl Fn(),
    ) -> anyhow::Result<String> {
        let run = |steps: Option<&str>| {
            let mut command = self.command(simulation);
            exchange::select(&mut command, steps);
            observe(command).map(|(_, output, _)| output)
        };
        let name =
            format!("seed-{}-{}-{}", self.seed, self.profile, self.mutant.as_deref().unwrap_or("shrunk"));
        let file = simulation.program.with_file_name("timelines").join(name).with_extension("steps");
        let shrunk = exchange::shrink(&run(None)?, runs, &file, |steps| {
            progress();
            run(Some(steps)).unwrap_or_default()
        });
        let shrunk = shrunk.with_context(|| format!("cannot write {}", file.display()))?;
        let shrunk =
            shrunk.with_context(|| format!("seed {} reports no broken promise", label(self.seed)))?;
        let (steps, page) =
            (shrunk.steps.as_deref(), page.map_or_else(|| file.with_extension("html"), Path::to_owned));
        let (status, _, violations) = observe(self.command_with(simulation, steps, Some(&page)))?;
        anyhow::ensure!(status.code() == Some(1), "the shrunk run has ended with {status}:\n{violations}");
        Ok(format!(
            "{violations}shrunk:   {shrunk}\nreplay:   {}\ntimeline: {}",
            self.replay_with(steps),
            page.display()
        ))
    }

    fn replay_with(&self, steps: Option<&str>) -> String {
        self.replay_command()
            + &steps.map(|steps| format!(" --steps {}", exchange::quoted(steps))).unwrap_or_default()
    }
}
