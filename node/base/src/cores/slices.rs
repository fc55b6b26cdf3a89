//! Runs background work in short slices, behind the requests of its core.
//!
//! Each poll of a job is a *step*, so a job keeps its steps short with `yield_now`. All jobs of a core share one [`Budget`]. When its
//! slice is spent, the core polls its sockets and serves what has arrived.
//!
//! While the node serves requests, background work also rests between slices, and the longer the fewer cores the node has. That leaves room
//! for the kernel, for other processes and within a container's quota. Without requests it runs at full speed.

use super::budget::Budget;
use parking_lot::Mutex;
use std::{
    pin::pin,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    task::Poll,
    time::Duration,
};
use thread_local::ThreadLocal;
use tokio::{
    task::yield_now,
    time::{Instant, sleep},
};

/// How often the requests of clients are counted, at most.
const COUNT_EVERY: Duration = Duration::from_millis(50);
/// Fewer requests a second, such as those of health checks, are no reason to rest.
const LEAST_RATE: f64 = 50.0;

/// Returns how many requests of clients the node has answered so far.
pub(super) type CountRequests = Box<dyn Fn() -> u64 + Send + Sync>;

/// The slices of all cores of a node.
pub(super) struct Slices {
    created: Instant,
    cores: u32,
    budgets: ThreadLocal<Mutex<Budget>>,
    count_requests: CountRequests,
    /// The batches with writes that other coordinators have sent.
    peer_batches: AtomicU64,
    clients: Mutex<Clients>,
}

/// The last count of requests.
#[derive(Default)]
struct Clients {
    counted_at: Duration,
    requests: u64,
    are_active: bool,
}

impl Slices {
    pub(super) fn new(cores: usize, count_requests: CountRequests) -> Self {
        Self {
            created: Instant::now(),
            cores: cores as u32,
            peer_batches: AtomicU64::new(0),
            budgets: ThreadLocal::new(),
            count_requests,
            clients: Mutex::default(),
        }
    }

    #[inline]
    pub(super) fn count_peer_batch(&self) {
        self.peer_batches.fetch_add(1, Relaxed);
    }

    pub(super) async fn run<F: Future>(&self, job: F) -> F::Output {
        let mut job = pin!(job);
        loop {
            let budget = self.budgets.get_or(|| Mutex::new(Budget::new(self.cores)));
            self.await_slice(budget).await;
            let began = self.now();
            let step = futures::poll!(&mut job);
            budget.lock().spend(began, self.now());
            match step {
                Poll::Ready(output) => return output,
                Poll::Pending => futures::pending!(),
            }
        }
    }

    /// Every waiting job moves the slices on. With a lock instead, a job that is no longer polled would hold up all others.
    async fn await_slice(&self, budget: &Mutex<Budget>) {
        let Some(reserved) = budget.lock().reserve() else { return };
        loop {
            let (ended, paused) = (budget.lock().slice(), self.now());
            if ended >= reserved {
                return;
            }
            // The first has the sockets polled. The second waits for the tasks that they have woken.
            yield_now().await;
            yield_now().await;
            let now = self.now();
            let rest = budget.lock().rest(now);
            if let Some(rest) = rest.filter(|_| self.has_clients(now)) {
                sleep(rest).await;
            }
            budget.lock().begin_after(ended, now - paused);
        }
    }

    fn has_clients(&self, now: Duration) -> bool {
        let mut clients = self.clients.lock();
        let elapsed = now.saturating_sub(clients.counted_at);
        if elapsed >= COUNT_EVERY {
            let requests = (self.count_requests)() + self.peer_batches.load(Relaxed);
            let rate = requests.saturating_sub(clients.requests) as f64 / elapsed.as_secs_f64();
            *clients = Clients { counted_at: now, requests, are_active: rate >= LEAST_RATE };
        }
        clients.are_active
    }

    fn now(&self) -> Duration {
        self.created.elapsed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{FutureExt as _, future::join_all};
    use std::sync::Arc;

    /// Holds the core, as a long step does.
    fn compute(time: Duration) {
        let began = Instant::now();
        while began.elapsed() < time {}
    }

    const STEP: Duration = Duration::from_millis(1);

    #[tokio::test]
    async fn another_task_runs_between_any_two_long_steps() {
        let (slices, turns) = (Slices::new(1, Box::new(|| 0)), Arc::new(AtomicU64::new(0)));
        let counted = turns.clone();
        tokio::spawn(async move {
            loop {
                counted.fetch_add(1, Relaxed);
                yield_now().await;
            }
        });
        let step = async || {
            compute(STEP);
            turns.load(Relaxed)
        };
        let mut seen = join_all((0..20).map(|_| slices.run(step()))).await;
        assert!(seen.is_sorted(), "the jobs ran out of order: {seen:?}");
        seen.dedup();
        assert_eq!(seen.len(), 20);
    }

    #[tokio::test]
    async fn a_job_that_is_no_longer_polled_holds_up_no_other() {
        let slices = Slices::new(1, Box::new(|| 0));
        slices.run(async { compute(STEP) }).await;
        let mut abandoned = pin!(slices.run(async {}));
        assert!(abandoned.as_mut().now_or_never().is_none());
        slices.run(async {}).await;
    }

    #[tokio::test]
    async fn only_a_steady_flow_of_requests_counts_as_clients() {
        let requests = Arc::new(AtomicU64::new(0));
        let counted = requests.clone();
        let slices = Slices::new(1, Box::new(move || counted.load(Relaxed)));
        let after = |second, more| {
            requests.fetch_add(more, Relaxed);
            slices.has_clients(Duration::from_secs(second))
        };
        assert_eq!([after(1, 0), after(2, 1_000), after(3, 5)], [false, true, false]);
    }
}
