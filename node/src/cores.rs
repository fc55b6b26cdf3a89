//! The threads of a node. Connections, lanes, links and background work each stay on one.
//!
//! The vnodes are divided into *lanes*, three for eight cores, each with its own driver of rounds, locks and promises. Other
//! cores wake a lane or a link once per turn (`node/peer/src/handover.rs`). Lanes are private to a node, so peers may have other
//! numbers of threads. A peer's large batches spread over up to four cores.

use crate::limits;
use shoal_peer::in_batches;
#[cfg(not(madsim))]
pub(crate) use shoal_socket::Core;
use std::sync::Arc;
use tokio::{sync::Semaphore, task::JoinHandle};
use tokio_util::sync::CancellationToken;

/// A task that serves all callers runs on one of these, because the runtime of a caller may stop.
#[derive(Clone)]
pub(crate) struct Cores {
    /// Empty if the node was built outside a runtime.
    each: Arc<[Core]>,
    /// Places of the work that runs [aside](Self::run_aside).
    aside: Arc<Semaphore>,
}

impl Cores {
    /// The threads of the current runtime.
    pub(crate) fn here() -> Self {
        Self::start(0, &CancellationToken::new())
    }

    /// The same, and so many more that run until `stop` is cancelled.
    pub(crate) fn start(own_threads: usize, stop: &CancellationToken) -> Self {
        let started = (0..own_threads).map_while(|started| {
            let core = Core::start(stop.clone().cancelled_owned());
            core.inspect_err(|error| tracing::warn!(%error, started, "cannot start more threads")).ok()
        });
        let here = tokio::runtime::Handle::try_current().map(|_| Core::here()).unwrap_or_default();
        let each = here.into_iter().chain(started).collect();
        Self { each, aside: Arc::new(Semaphore::new(limits::SLOW_PROGRAMS)) }
    }

    pub(crate) fn each(&self) -> &[Core] {
        &self.each
    }

    pub(crate) fn count(&self) -> usize {
        self.each.len().max(1)
    }

    /// Runs a task on the core with this number. Numbers wrap.
    pub(crate) fn spawn(
        &self,
        number: usize,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        match self.each.get(number % self.count()) {
            Some(core) => core.spawn(task),
            None => tokio::spawn(task),
        }
    }

    /// Drivers do three eighths of the work of edits. More lanes would only make their batches smaller.
    pub(crate) fn lanes(&self) -> usize {
        (3 * self.count()).div_ceil(8)
    }

    /// How many links for small operations it opens to each of so many `peers`. Every link, and every stream that a peer dials, gets a
    /// core that has no lane. More links would only make their batches smaller.
    pub(crate) fn links_per_peer(&self, peers: usize) -> usize {
        // Peers appear one by one while a cluster forms.
        let ends = 2 * peers.max(2);
        ((self.count() - self.lanes()) / ends).clamp(1, limits::LINKS_PER_PEER)
    }

    /// Runs a task that takes work from all cores: a link, or a part of a lane. Numbers count from the last core, because the streams
    /// that peers dial begin at the first.
    pub(crate) fn spawn_shared(&self, number: usize, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn(self.count() - 1 - number % self.count(), in_batches(task));
    }

    /// Does slow `work` on a further thread, so that no core waits for it. `None` if it panics.
    pub(crate) async fn run_aside<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let place = self.aside.clone().acquire_owned().await.ok()?;
        #[cfg_attr(madsim, expect(deprecated, reason = "the simulator runs it as a task"))]
        let done = tokio::task::spawn_blocking(move || (work(), place));
        done.await.ok().map(|(result, _)| result)
    }
}

/// A core of a simulated node. The simulator interleaves the tasks of all.
#[cfg(madsim)]
#[derive(Clone)]
pub(crate) struct Core;

#[cfg(madsim)]
impl Core {
    fn here() -> Vec<Self> {
        vec![Self]
    }

    fn start(_stop: impl Future<Output = ()>) -> std::io::Result<Self> {
        Ok(Self)
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        tokio::spawn(task)
    }

    pub(crate) fn take_over(&self, stream: tokio::net::TcpStream) -> std::io::Result<tokio::net::TcpStream> {
        Ok(stream)
    }
}
