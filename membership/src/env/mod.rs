//! The injected effects: what differs between two nodes that run the same code.
//! Everything else comes from tokio's names, which the simulator replaces as a whole.

mod clock;
mod rng;
mod snapshot_file;
mod state_file;

pub use clock::{Clock, ManualClock, SystemClock};
pub use rng::Seed;
pub use snapshot_file::{DiskSnapshot, MemorySnapshot, SnapshotFile};
pub use state_file::{DiskState, MemoryState, StateError, StateFile};

use rand::rngs::StdRng;
use std::sync::Arc;

/// One node's clocks, randomness and files.
#[derive(Clone)]
pub struct Env {
    /// What the cluster's time and leases are made from; timeouts use tokio's clock.
    pub clock: Arc<dyn Clock>,
    /// Where all of the node's random streams start.
    pub seed: Seed,
    /// What survives a restart.
    pub state: Arc<dyn StateFile>,
    /// Where the memory goes when the node stops in order, if it is to survive that.
    pub snapshot: Option<Arc<dyn SnapshotFile>>,
}

/// Does `work`, which waits for a disk, off the threads that serve. The simulator runs it as a task.
///
/// # Errors
/// Its own, and one for a runtime that ends meanwhile.
#[doc(hidden)]
pub async fn on_disk(
    work: impl FnOnce() -> Result<(), StateError> + Send + 'static,
) -> Result<(), StateError> {
    #[cfg_attr(madsim, expect(deprecated, reason = "the simulator runs it as a task"))]
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| StateError::Io {
        path: "node.state".into(),
        source: std::io::Error::other(error.to_string()),
    })?
}

impl Env {
    /// A random stream of its own for `purpose`: drawing from one does not shift another.
    #[must_use]
    pub fn rng(&self, purpose: &str) -> StdRng {
        self.seed.stream(purpose)
    }
}
