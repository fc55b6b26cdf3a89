//! Shrinks a run whose tries are processes: a variable gives each its selection, and its report lists the steps that it took.

use super::{
    Selection, Taken,
    search::{self, Failed},
};
use crate::invariants::Violation;
use serde::Deserialize;
use std::{fmt, fs, io, path::Path, process::Command};

/// The selection of a run, or `@` and a file that has it.
pub(crate) const STEPS: &str = "SHOAL_STEPS";
/// If it is set, a report lists the steps of its run.
pub(crate) const LIST_STEPS: &str = "SHOAL_SIM_LIST_STEPS";
/// How many runs shrinking makes at most, unless it is told.
pub(crate) const RUNS: u32 = 100;
/// A command names the file of a longer selection.
const INLINE_BYTES: usize = 500;

/// What shrinking reads of a report.
#[derive(Deserialize)]
struct Listed {
    violations: Vec<Violation>,
    #[serde(default)]
    steps: Vec<Taken>,
}

/// What shrinking has come to.
pub(crate) struct Shrunk {
    /// The value of [`STEPS`] that repeats the smallest run, unless that is the whole one.
    pub(crate) steps: Option<String>,
    before: Vec<Taken>,
    after: Vec<Taken>,
    runs: u32,
}

/// Shrinks the run that has printed `output`. `run` makes it again with a value of [`STEPS`], and returns what that has printed.
/// Selections are written to `file`. Returns `None` if `output` reports no violation.
pub(crate) fn shrink(
    output: &str,
    most_runs: u32,
    file: &Path,
    mut run: impl FnMut(&str) -> String,
) -> io::Result<Option<Shrunk>> {
    let Some((cause, whole)) = failure(output) else { return Ok(None) };
    let (before, mut runs, mut error) = (whole.steps.clone(), 0, None);
    let (smallest, selection) = search::smallest(whole, most_runs, |selection| {
        runs += 1;
        let steps = argument(selection, file).map_err(|it| error = Some(it)).ok()?;
        // A run that fails in another way may show another bug, or none.
        failure(&run(&steps)).filter(|(other, _)| *other == cause).map(|(_, failed)| failed)
    });
    error.map_or(Ok(()), Err)?;
    let steps = selection.map(|selection| argument(&selection, file)).transpose()?;
    Ok(Some(Shrunk { steps, before, after: smallest.steps, runs }))
}

/// Makes the run of `command` take these steps or all, and list them.
pub(crate) fn select(command: &mut Command, steps: Option<&str>) {
    command.env(LIST_STEPS, "1").env_remove(STEPS).envs(steps.map(|steps| (STEPS, steps)));
}

/// The selection that this process was given.
#[cfg(madsim)]
pub(crate) fn selection() -> Result<Option<Selection>, String> {
    let Some(text) = std::env::var(STEPS).ok().filter(|text| !text.is_empty()) else { return Ok(None) };
    match text.strip_prefix('@') {
        Some(file) => {
            fs::read_to_string(file).map_err(|error| format!("cannot read the steps in {file}: {error}"))?
        }
        None => text,
    }
    .parse()
    .map(Some)
}

/// `steps` as one word of a shell.
pub(crate) fn quoted(steps: &str) -> String {
    if steps.starts_with('@') { format!("'{}'", steps.replace('\'', r"'\''")) } else { steps.to_owned() }
}

fn argument(selection: &Selection, file: &Path) -> io::Result<String> {
    let text = selection.to_string();
    if text.len() <= INLINE_BYTES {
        return Ok(text);
    }
    file.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(file, text).map(|()| format!("@{}", file.display()))
}

fn failure(output: &str) -> Option<(String, Failed)> {
    let Listed { violations, steps } = serde_json::from_str(output.trim_end().lines().next_back()?).ok()?;
    let violation = Violation::foremost(&violations)?;
    Some((
        violation.cause(),
        Failed { steps, key: violation.key.clone(), at_ms: violation.at.map(|at| at / 1_000) },
    ))
}

impl fmt::Display for Shrunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [faults, all_faults] =
            [&self.after, &self.before].map(|steps| steps.iter().filter(|it| it.is_fault).count());
        let (steps, all_steps, runs) = (self.after.len(), self.before.len(), self.runs);
        write!(
            f,
            "{steps} of {all_steps} steps are left after {runs} runs, with {faults} of {all_faults} faults"
        )
    }
}
