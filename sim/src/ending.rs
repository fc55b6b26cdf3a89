//! What a process tells of the run it made: violations on standard error, a page if one is wanted, and the report as the
//! last line of standard output.

use crate::{
    report::Report,
    run::Outcome,
    timeline::{self, Note},
};
use std::{
    fs,
    io::{self, Write, stderr, stdout},
    path::Path,
    process::ExitCode,
};

/// Tells of `outcome`. `replay` is how the page says that the run is repeated.
pub fn tell(outcome: &Outcome, page: Option<&Path>, replay: &str) -> ExitCode {
    tell_with_notes(outcome, &[], page, replay)
}

/// The same of a test, whose page shows its notes.
pub(crate) fn tell_with_notes(
    outcome: &Outcome,
    notes: &[Note],
    page: Option<&Path>,
    replay: &str,
) -> ExitCode {
    match try_to_tell(outcome, notes, page, replay) {
        Ok(()) if outcome.report.violations.is_empty() => ExitCode::SUCCESS,
        Ok(()) => ExitCode::FAILURE,
        Err(error) => {
            _ = writeln!(stderr(), "error: the run cannot be told of: {error}");
            ExitCode::from(2)
        }
    }
}

fn try_to_tell(outcome: &Outcome, notes: &[Note], page: Option<&Path>, replay: &str) -> io::Result<()> {
    let report = Report { cpu_ms: cpu_ms(), ..outcome.report.clone() };
    for violation in &report.violations {
        writeln!(stderr(), "{violation}")?;
    }
    if let Some(page) = page {
        fs::write(page, timeline::page_with_notes(&report, &outcome.evidence, notes, replay))?;
    }
    writeln!(stdout(), "{}", serde_json::to_string(&report)?)
}

/// The processor time of this thread, where the system tells.
fn cpu_ms() -> u64 {
    let told = fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    let nanos = told.split_whitespace().next().and_then(|nanos| nanos.parse::<u64>().ok());
    nanos.unwrap_or_default() / 1_000_000
}
