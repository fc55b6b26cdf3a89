//! What a process tells of the run it made: violations on standard error, a page if one is wanted, and the report as the
//! last line of standard output.

use crate::{
    driver::{Ended, Outcome},
    report::Report,
    steps::{Taken, exchange::LIST_STEPS},
    timeline,
};
use serde::Serialize;
use std::{
    env, fs,
    io::{self, Write, stderr, stdout},
    path::Path,
    process::ExitCode,
};

#[derive(Serialize)]
struct Told<'a> {
    #[serde(flatten)]
    report: Report,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    steps: &'a [Taken],
}

/// Tells of `outcome`. `replay` is how the page says that the run is repeated.
pub fn tell(outcome: &Outcome, page: Option<&Path>, replay: &str) -> ExitCode {
    let page = page.map(|file| (file, timeline::page(&outcome.report, &outcome.evidence, replay)));
    exit_code(&outcome.report, try_to_tell(&outcome.report, &[], page))
}

/// Tells of a run with its whole timeline, and with its steps if a shrinking process has asked for them.
pub(crate) fn tell_all(ended: &Ended, page: Option<&Path>, replay: &str) -> ExitCode {
    let Ended { outcome: Outcome { report, evidence }, entries, steps } = ended;
    let page = page.map(|file| (file, timeline::page_of(report, entries.clone(), &evidence.changes, replay)));
    let steps = if env::var_os(LIST_STEPS).is_some() { &steps[..] } else { &[] };
    exit_code(report, try_to_tell(report, steps, page))
}

fn exit_code(report: &Report, told: io::Result<()>) -> ExitCode {
    match told {
        Ok(()) if report.violations.is_empty() => ExitCode::SUCCESS,
        Ok(()) => ExitCode::FAILURE,
        Err(error) => {
            _ = writeln!(stderr(), "error: the run cannot be told of: {error}");
            ExitCode::from(2)
        }
    }
}

fn try_to_tell(report: &Report, steps: &[Taken], page: Option<(&Path, String)>) -> io::Result<()> {
    let report = Report { cpu_ms: cpu_ms(), ..report.clone() };
    for violation in &report.violations {
        writeln!(stderr(), "{violation}")?;
    }
    if let Some((file, page)) = page {
        file.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(file, page)?;
    }
    writeln!(stdout(), "{}", serde_json::to_string(&Told { report, steps })?)
}

/// The processor time of this thread, where the system tells.
fn cpu_ms() -> u64 {
    let told = fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    let nanos = told.split_whitespace().next().and_then(|nanos| nanos.parse::<u64>().ok());
    nanos.unwrap_or_default() / 1_000_000
}
