//! The threads of a node. Connections, lanes, links and background work each stay on one.
//!
//! The vnodes are divided into *lanes*, three for eight cores, each with its own driver of rounds, locks and promises. Other
//! cores wake a lane or a link once per turn (`node/peer/src/handover.rs`). Lanes are private to a node, so peers may have other
//! numbers of threads. A peer's large batches spread over up to four cores.
//!
//! Requests come first on every core. Background work runs in the `slices` that its `budget` allows, and the `watchdog` names any task
//! that still holds a core for long. Busy connections take `turns`. Periodic work shares its `ticks`.

mod budget;
pub mod pauses;
pub mod permits;
mod slices;
mod ticks;
mod turns;
mod watchdog;

use crate::limits;
use futures::FutureExt as _;
use shoal_peer::in_batches;
#[cfg(not(madsim))]
pub use shoal_socket::Core;
use slices::{CountRequests, Slices};
use std::{
    panic::{AssertUnwindSafe, resume_unwind},
    sync::Arc,
    time::Duration,
};
pub use ticks::Ticks;
use tokio::{
    sync::{Semaphore, oneshot},
    task::{JoinHandle, yield_now},
    time::Instant,
};
use tokio_util::sync::CancellationToken;
use turns::Turns;
use watchdog::{Stalls, Watchdog, Watched};

/// A task that serves all callers runs on one of these, because the runtime of a caller may stop.
#[derive(Clone)]
pub struct Cores {
    /// Empty if the node was built outside a runtime.
    each: Arc<[Core]>,
    /// Places of the work that runs [aside](Self::run_aside).
    aside: Arc<Semaphore>,
    slices: Arc<Slices>,
    turns: Arc<Turns>,
    watchdog: Arc<Watchdog>,
    pub pauses: Arc<pauses::Pauses>,
    pub ticks: Ticks,
}

impl Cores {
    /// The threads of the current runtime.
    pub fn here() -> Self {
        Self::start(0, &CancellationToken::new(), Box::new(|| 0))
    }

    /// The threads of the current runtime, and so many more that run until `stop` is cancelled. `count_requests` tells background work
    /// whether the node has clients.
    pub fn start(own_threads: usize, stop: &CancellationToken, count_requests: CountRequests) -> Self {
        let started = (0..own_threads).map_while(|started| {
            let core = Core::start(stop.clone().cancelled_owned());
            core.inspect_err(|error| tracing::warn!(%error, started, "cannot start more threads")).ok()
        });
        let here = tokio::runtime::Handle::try_current().map(|_| Core::here()).unwrap_or_default();
        let each: Arc<[Core]> = here.into_iter().chain(started).collect();
        let (aside, slices) =
            (Semaphore::new(limits::SLOW_PROGRAMS), Slices::new(each.len().max(1), count_requests));
        Self {
            each,
            aside: aside.into(),
            slices: slices.into(),
            turns: Arc::default(),
            watchdog: Arc::default(),
            pauses: Arc::default(),
            ticks: Ticks::new(),
        }
    }

    pub fn each(&self) -> &[Core] {
        &self.each
    }

    pub fn count(&self) -> usize {
        self.each.len().max(1)
    }

    /// Runs a task on the core with this number. Numbers wrap.
    pub fn spawn(
        &self,
        number: usize,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        let task = self.watch(name, task);
        match self.each.get(number % self.count()) {
            Some(core) => core.spawn(task),
            None => tokio::spawn(task),
        }
    }

    /// Counts and logs under this `name` whenever `task` holds its core for long.
    pub fn watch<F: Future + Send + 'static>(&self, name: &'static str, task: F) -> Watched<F::Output> {
        Watched { watchdog: self.watchdog.clone(), name, task: Box::pin(task) }
    }

    /// The tasks that have held a core for long.
    pub fn stalls(&self) -> Vec<(&'static str, Stalls)> {
        self.watchdog.stalls()
    }

    /// Runs `job` in short slices, behind the requests of this core. The job has to yield at least every few hundred microseconds.
    pub fn in_background<F: Future>(&self, job: F) -> impl Future<Output = F::Output> + use<'_, F> {
        // Unboxed, the job would take its room twice.
        self.slices.run(Box::pin(job))
    }

    /// Runs `job` [in the background](Self::in_background) of the core with this number, for as long as the result is awaited. Numbers
    /// wrap. Returns `None` if that core has stopped.
    pub async fn in_background_of<T: Send + 'static>(
        &self,
        number: usize,
        name: &'static str,
        job: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        if self.count() == 1 {
            return Some(self.in_background(job).await);
        }
        let ((mut sender, result), cores) = (oneshot::channel(), self.clone());
        self.spawn(number, name, async move {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                ended = AssertUnwindSafe(cores.in_background(job)).catch_unwind() => drop(sender.send(ended)),
            }
        });
        result.await.ok().map(|ended| ended.unwrap_or_else(|panic| resume_unwind(panic)))
    }

    /// Queues behind the other busy connections of this core, for a turn of so many `bytes`. The caller has nothing under way that
    /// could time out.
    pub async fn next_turn(&self, bytes: usize) {
        self.turns.next(bytes).await;
    }

    /// Lets the other tasks of this core run until it has nothing else to do, at most for `limit`.
    pub async fn until_idle(&self, limit: Duration) {
        let began = Instant::now();
        loop {
            let before = self.watchdog.polls();
            // The first has the sockets polled. The second waits for the tasks that they have woken.
            yield_now().await;
            yield_now().await;
            let has_run_alone = self.watchdog.polls().wrapping_sub(before) <= 2;
            if has_run_alone || began.elapsed() >= limit {
                return;
            }
        }
    }

    /// Tells background work that this node serves the clients of other nodes.
    #[inline]
    pub fn count_peer_batch(&self) {
        self.slices.count_peer_batch();
    }

    /// Drivers do three eighths of the work of edits. More lanes would only make their batches smaller.
    pub fn lanes(&self) -> usize {
        (3 * self.count()).div_ceil(8)
    }

    /// How many links for small operations it opens to each of so many `peers`. Every link, and every stream that a peer dials, gets a
    /// core that has no lane. More links would only make their batches smaller.
    pub fn links_per_peer(&self, peers: usize) -> usize {
        // Peers appear one by one while a cluster forms.
        let ends = 2 * peers.max(2);
        ((self.count() - self.lanes()) / ends).clamp(1, limits::LINKS_PER_PEER)
    }

    /// Runs a task that takes work from all cores: a link, or a part of a lane. Numbers count from the last core, because the streams
    /// that peers dial begin at the first.
    pub fn spawn_shared(
        &self,
        number: usize,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.spawn(self.count() - 1 - number % self.count(), name, in_batches(task));
    }

    /// Does slow `work` on a further thread, so that no core waits for it. `None` if it panics.
    pub async fn run_aside<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let place = self.aside.clone().acquire_owned().await.ok()?;
        #[cfg_attr(madsim, expect(deprecated, reason = "the simulator runs it as a task"))]
        let done = tokio::task::spawn_blocking(move || (work(), place));
        done.await.ok().map(|(result, _)| result)
    }
}

/// A core of a simulated node. The simulator interleaves the tasks of all.
#[cfg(madsim)]
#[derive(Clone)]
pub struct Core;

#[cfg(madsim)]
impl Core {
    fn here() -> Vec<Self> {
        vec![Self]
    }

    fn start(_stop: impl Future<Output = ()>) -> std::io::Result<Self> {
        Ok(Self)
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        tokio::spawn(task)
    }

    pub fn take_over(&self, stream: tokio::net::TcpStream) -> std::io::Result<tokio::net::TcpStream> {
        Ok(stream)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::Instant;

    #[tokio::test]
    async fn jobs_spread_over_all_cores_and_end_when_nobody_awaits_them() {
        let stop = CancellationToken::new();
        let (cores, _stops) = (Cores::start(2, &stop, Box::new(|| 0)), stop.drop_guard());
        let thread_of = |number| cores.in_background_of(number, "job", async { std::thread::current().id() });
        let threads = futures::future::join_all((0..4).map(thread_of)).await;
        assert!(threads[0] == threads[3] && threads.windows(2).all(|it| it[0] != it[1]), "{threads:?}");

        let (held, dropped) = oneshot::channel::<()>();
        let endless = std::future::pending().map(|()| drop(held));
        assert!(cores.in_background_of(1, "job", endless).now_or_never().is_none());
        dropped.await.unwrap_err();
    }

    #[tokio::test]
    async fn the_watchdog_names_a_task_that_holds_its_core() {
        let (cores, held) = (Cores::here(), Duration::from_millis(3));
        let hog = async move {
            let began = Instant::now();
            while began.elapsed() < held {}
        };
        cores.spawn(0, "hog", hog).await.unwrap();
        let [(name, stalls)] = cores.stalls()[..] else { panic!("{:?}", cores.stalls()) };
        assert!(name == "hog" && stalls.count == 1 && stalls.time >= held, "{name}: {stalls:?}");
    }
}
