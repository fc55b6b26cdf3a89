//! Leaves at least half of the time of each source of a rebuild or a transfer to its clients.

use std::time::Duration;
use tokio::time::Instant;

/// Timers round up to milliseconds, which would triple the rest after a single page.
const SHORTEST_REST: Duration = Duration::from_millis(5);
/// A page that takes longer has waited for a transfer, which has rested by itself.
const LONGEST_REST: Duration = Duration::from_millis(500);

/// Rests for as long as it has worked. Pages take longer on busy nodes, so rests do too.
pub(crate) struct Pace {
    working_since: Instant,
}

impl Pace {
    pub(crate) fn new() -> Self {
        Self { working_since: Instant::now() }
    }

    /// Call after each page or chunk.
    pub(crate) async fn rest(&mut self) {
        let worked = self.working_since.elapsed();
        if worked >= SHORTEST_REST {
            tokio::time::sleep(worked.min(LONGEST_REST)).await;
            *self = Self::new();
        }
    }
}
