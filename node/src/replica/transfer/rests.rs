//! Leaves at least half of the time of the source of a lengthy transfer to its clients.

use std::time::Duration;
use tokio::time::Instant;

/// Timers round up to milliseconds, which would triple the rest after a single chunk.
const SHORTEST_REST: Duration = Duration::from_millis(5);
/// A chunk that takes longer has waited for the network.
const LONGEST_REST: Duration = Duration::from_millis(500);

/// Rests for as long as it has worked. Chunks take longer on busy nodes, so rests do too.
pub(super) struct Rests {
    working_since: Instant,
}

impl Rests {
    pub(super) fn new() -> Self {
        Self { working_since: Instant::now() }
    }

    /// Call after each chunk.
    pub(super) async fn rest(&mut self) {
        let worked = self.working_since.elapsed();
        if worked >= SHORTEST_REST {
            tokio::time::sleep(worked.min(LONGEST_REST)).await;
            *self = Self::new();
        }
    }
}
