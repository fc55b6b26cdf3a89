//! Progress on standard error, and the report at the end.

use super::Name;
use crate::output;
use anyhow::Result;
use indicatif::{HumanBytes, ProgressBar};
use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;
use shoal_node::limits;
use std::{collections::BTreeMap, convert::Infallible, process::ExitCode, time::Duration};
use tokio::time::{Instant, sleep};

/// Exit code of a run that has left something out.
pub(super) const INCOMPLETE: u8 = 1;
/// How often a terminal shows progress, and how often a log gets a line.
const REDRAW: Duration = Duration::from_millis(200);
const LOG: Duration = Duration::from_secs(5);

#[derive(Debug, Default, Serialize)]
pub(super) struct Report {
    /// Keys from files or snapshots, or written to a file.
    pub(super) keys: usize,
    /// Keys that had expired before.
    pub(super) expired: usize,
    /// Changes of keys in replication streams.
    pub(super) changes: usize,
    /// How often a changed key was copied whole from the source.
    pub(super) copies: usize,
    pub(super) snapshots: usize,
    /// Copies of any keys that the cluster has evicted meanwhile.
    pub(super) evicted: u64,
    skipped: BTreeMap<String, Skipped>,
    elapsed_ms: u64,
    #[serde(skip)]
    pub(super) downloaded: u64,
    /// Bytes of the replication stream that are yet to be applied, for each shard that has its snapshot.
    #[serde(skip)]
    pub(super) lag: BTreeMap<usize, u64>,
}

#[derive(Debug, Default, Serialize)]
struct Skipped {
    count: u64,
    examples: Vec<Example>,
}

#[derive(Debug, Serialize)]
struct Example {
    database: u64,
    key: String,
}

impl Report {
    pub(super) fn skip(&mut self, what: &str, name: Option<&Name>) {
        let is_listed = self.skipped.len() < limits::MIGRATION_REASONS || self.skipped.contains_key(what);
        let skipped = self.skipped.entry(if is_listed { what } else { "others" }.into()).or_default();
        skipped.count += 1;
        if let Some(Name { database, key }) =
            name.filter(|_| skipped.examples.len() < limits::MIGRATION_EXAMPLES)
        {
            let key = output::printable(&key[..key.len().min(limits::SHOWN_BYTES)]).into_owned();
            skipped.examples.push(Example { database: *database, key });
        }
    }

    fn counts(&self) -> String {
        let skipped = self.skipped.values().map(|it| it.count as usize).sum();
        let others = [(self.changes, "changes"), (self.expired, "expired"), (skipped, "skipped")];
        let others = others.iter().filter(|(count, _)| *count > 0);
        others.fold(format!("{} keys", self.keys), |text, (count, what)| format!("{text}, {count} {what}"))
    }

    fn state(&self) -> String {
        match (self.lag.is_empty(), self.downloaded) {
            (false, _) => format!("{}, {} behind", self.counts(), HumanBytes(self.lag.values().sum())),
            (true, 0) => self.counts(),
            (true, bytes) => format!("{}, {} received", self.counts(), HumanBytes(bytes)),
        }
    }

    fn lines(&self, verb: &str) -> Vec<String> {
        let elapsed = output::time(Duration::from_millis(self.elapsed_ms));
        let mut lines = vec![format!("{verb} {} in {elapsed}", self.counts())];
        for (what, Skipped { count, examples }) in &self.skipped {
            lines.push(format!("skipped {what}: {count}"));
            lines.extend(examples.iter().map(|it| format!("  database {}: {}", it.database, it.key)));
        }
        if self.evicted > 0 {
            lines.push(format!("the cluster evicted {} copies meanwhile: raise max_memory", self.evicted));
        }
        lines
    }
}

pub(super) struct Progress {
    report: Mutex<Report>,
    spinner: ProgressBar,
    pub(super) began: Instant,
}

impl Progress {
    pub(super) fn new() -> Self {
        Self { report: Mutex::default(), spinner: ProgressBar::new_spinner(), began: Instant::now() }
    }

    pub(super) fn report(&self) -> MutexGuard<'_, Report> {
        self.report.lock()
    }

    pub(super) fn say(&self, line: &str) {
        self.spinner.suspend(|| output::note(line));
    }

    pub(super) async fn show(&self) -> Infallible {
        let mut shown = String::new();
        loop {
            sleep(if self.spinner.is_hidden() { LOG } else { REDRAW }).await;
            let state = self.report().state();
            if self.spinner.is_hidden() && state != shown {
                self.say(&state);
            }
            self.spinner.set_message(state.clone());
            self.spinner.tick();
            shown = state;
        }
    }

    pub(super) fn finish(&self, verb: &str, as_json: bool) -> Result<ExitCode> {
        self.finish_with(verb, as_json, output::line)
    }

    /// Gives the report to `print`.
    pub(super) fn finish_with(
        &self,
        verb: &str,
        as_json: bool,
        print: impl FnOnce(String) -> Result<()>,
    ) -> Result<ExitCode> {
        self.spinner.finish_and_clear();
        let mut report = self.report();
        report.elapsed_ms = self.began.elapsed().as_millis() as u64;
        print(if as_json { serde_json::to_string(&*report)? } else { report.lines(verb).join("\n") })?;
        Ok(if report.skipped.is_empty() && report.evicted == 0 {
            ExitCode::SUCCESS
        } else {
            INCOMPLETE.into()
        })
    }
}
