//! A node's background workers, as `shoal status` shows them.

use crate::output;
use serde::Serialize;
use shoal_client::WorkerStatus;
use std::time::Duration;

#[derive(Serialize)]
pub(crate) struct Worker {
    name: String,
    state: &'static str,
    idle_ms: Option<u64>,
    backlog: Option<u64>,
}

impl From<WorkerStatus> for Worker {
    fn from(WorkerStatus { name, idle, backlog }: WorkerStatus) -> Self {
        let state = if idle.is_some() { "running" } else { "stopped" };
        Self { name, state, idle_ms: idle.map(|idle| idle.as_millis() as u64), backlog }
    }
}

/// Counts the workers, and names those that have stopped or have work left.
pub(crate) fn summary(workers: &[Worker]) -> String {
    let running = workers.iter().filter(|worker| worker.idle_ms.is_some()).count();
    let notes = workers.iter().filter_map(|worker| match (worker.idle_ms, worker.backlog) {
        (None, _) => Some(format!(", {} has stopped", worker.name)),
        (_, Some(left @ 1..)) => Some(format!(", {} has {left} left", worker.name)),
        _ => None,
    });
    format!("workers: {running} running{}", notes.collect::<String>())
}

pub(crate) fn print(workers: &[Worker]) -> anyhow::Result<()> {
    let row = |worker: &Worker| {
        let last_ran =
            worker.idle_ms.map(|ms| format!("{} ago", output::time(Duration::from_secs(ms / 1_000))));
        let backlog = worker.backlog.map(|left| left.to_string());
        let [last_ran, backlog] = [last_ran, backlog].map(|cell| cell.unwrap_or_else(|| "-".into()));
        vec![worker.name.clone(), worker.state.to_owned(), last_ran, backlog]
    };
    output::table(&["worker", "state", "last ran", "backlog"], &workers.iter().map(row).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_names_workers_that_have_stopped_or_have_work_left() {
        let running = Some(Duration::ZERO);
        let workers = [("hints", running, Some(0)), ("rebuild", running, Some(12)), ("expiry", None, None)]
            .map(|(name, idle, backlog)| WorkerStatus { name: name.into(), idle, backlog }.into());
        assert_eq!(summary(&workers), "workers: 2 running, rebuild has 12 left, expiry has stopped");
    }
}
