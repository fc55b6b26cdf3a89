//! Logs the start and the end of a rebuild, and what it finds lost.

use shoal_node_base::metrics::Metrics;
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct Journal {
    /// When the rebuild began, and how many entries this node had copied by then.
    began: Option<(Instant, u64)>,
    /// Vnodes that no owner remembers, since the last line.
    pub(super) emptied: u64,
    /// Those that too few remember.
    pub(super) incomplete: u64,
}

impl Journal {
    /// Call before each step, with the numbers of vnodes that are left and that this node holds.
    pub(super) fn write(&mut self, left: usize, held: usize, metrics: &Metrics) {
        if let vnodes @ 1.. = std::mem::take(&mut self.emptied) {
            tracing::warn!(
                vnodes,
                of = held,
                "all owners have lost their memory of vnodes: any keys in them are gone"
            );
        }
        if let vnodes @ 1.. = std::mem::take(&mut self.incomplete) {
            tracing::error!(
                vnodes,
                of = held,
                "too few owners hold memory of vnodes: going on with what survives"
            );
        }
        let copied = metrics.rebuild_entries.get();
        if left > 0 && self.began.is_none() {
            self.began = Some((Instant::now(), copied));
            tracing::info!(vnodes = left, "rebuild started");
        }
        if let Some((began, before)) = self.began.take_if(|_| left == 0) {
            tracing::info!(entries = copied - before, took = ?began.elapsed(), "rebuild ended");
        }
    }
}
