//! How often each command came, and how long it took.
//!
//! Measuring begins when a client first asks for the results, so that it costs nothing where nobody looks.

use crate::resp::{RespFrontend, command, wire::request::Request};
use shoal_commands::table::{self, directory::Directory};
use shoal_node_base::{limits, metrics::Histogram};
use std::{collections::VecDeque, sync::OnceLock};
use tokio::time::Instant;

/// A command's name and durations.
type Row = (&'static str, Histogram);

/// The durations of all commands.
#[derive(Default)]
pub(in crate::resp) struct CommandStats(OnceLock<Directory<Row>>);

impl CommandStats {
    pub(in crate::resp) fn is_on(&self) -> bool {
        self.0.get().is_some()
    }

    pub(in crate::resp) fn turn_on(&self) -> &Directory<Row> {
        self.0.get_or_init(|| {
            Directory::new(table::offered().iter().map(|row| (row.name, (row.name, Histogram::default()))))
        })
    }

    /// The commands that have come, by name.
    pub(in crate::resp) fn used(&self) -> impl Iterator<Item = &Row> {
        self.turn_on().sorted().into_iter().filter(|(_, durations)| durations.count() > 0)
    }
}

/// Times the commands of one connection. Those of one turn share its time, up to the last of their answers.
pub(in crate::resp) struct Meter<'a> {
    frontend: &'a RespFrontend,
    rows: &'a Directory<Row>,
    /// Commands under way, oldest first. The pipeline bounds them.
    runs: VecDeque<Run<'a>>,
    turn_began: Instant,
    /// Answers that have left the pipeline. It falls for a while when one is split.
    answered: i64,
    /// Answers in the pipeline after the last turn.
    running: i64,
}

/// Consecutive commands of one name.
struct Run<'a> {
    row: &'a Row,
    count: u64,
    began: Instant,
    /// They are done when so many answers have left the pipeline; `None` during their turn.
    done_at: Option<i64>,
}

impl<'a> Meter<'a> {
    pub(in crate::resp) fn new(frontend: &'a RespFrontend) -> Self {
        let rows = frontend.stats.turn_on();
        Self { frontend, rows, runs: VecDeque::new(), turn_began: Instant::now(), answered: 0, running: 0 }
    }

    /// A turn begins with so many answers in the pipeline.
    pub(in crate::resp) fn begin(&mut self, running: usize) {
        self.turn_began = Instant::now();
        self.answered += self.running - running as i64;
        self.running = running as i64;
        self.record(self.turn_began);
    }

    /// Counts a request of `client`, and logs it if it is large.
    pub(in crate::resp) fn request(&mut self, client: u64, request: &Request) {
        let (name, key) = command::name_and_key(request);
        self.count(name);
        let bytes: usize = request.arguments().map(<[u8]>::len).sum();
        if bytes > limits::LARGE_COMMAND_BYTES && !name.is_empty() {
            self.frontend.log_large(&self.frontend.log.large_requests, client, name, key, bytes);
        }
    }

    pub(in crate::resp) fn count(&mut self, name: &str) {
        if let Some(run) = self.runs.back_mut().filter(|run| run.done_at.is_none() && run.row.0 == name) {
            run.count += 1;
        } else if let Some(row) = self.rows.get(name.as_bytes()) {
            self.runs.push_back(Run { row, count: 1, began: self.turn_began, done_at: None });
        }
    }

    /// The turn ends with so many answers in the pipeline. If the last command `waits`, it belongs to the next turn.
    pub(in crate::resp) fn end(&mut self, running: usize, waits: bool) {
        self.running = running as i64;
        let waiting = self.runs.back_mut().filter(|run| waits && run.done_at.is_none()).map(|run| {
            run.count -= 1;
            Run { count: 1, ..*run }
        });
        self.runs.pop_back_if(|run| run.count == 0);
        for run in self.runs.iter_mut().rev().take_while(|run| run.done_at.is_none()) {
            run.done_at = Some(self.answered + self.running);
        }
        self.runs.extend(waiting);
        self.record(Instant::now());
    }

    fn record(&mut self, now: Instant) {
        while let Some(run) = self.runs.pop_front_if(|run| run.done_at.is_some_and(|at| at <= self.answered))
        {
            run.row.1.observe_many(now.duration_since(run.began), run.count);
        }
    }
}
