//! Lets each core start only as many requests as other nodes can answer in time.
//!
//! A pipeline gets an [allowance](Permit::allowance) from its core's `window`, and leaves its further commands unread. Single
//! requests start at once unless the window is full. Then they queue, and their timeouts have not begun. Work that waits for
//! one slow owner or vnode counts in a further window, which its `needs` choose.
//!
//! It cannot deadlock. Only frontends ask for admission, so no node waits for the window of another. What waits for a client, such as a
//! blocking pop, a lease or an unread reply, holds no permit. Everything else ends by its timeout. A wait for another region
//! holds none either: it is long without any load.

pub(crate) mod buffers;
mod needs;
mod window;

pub use needs::Need;

use crate::Coordinator;
use needs::{Suspects, WINDOWS};
use parking_lot::{Mutex, MutexGuard};
use shoal_node_base::{limits, metrics::Metrics, runtime_config::RuntimeConfig};
use shoal_proto::types::Consistency;
use std::{
    collections::BTreeMap,
    future::poll_fn,
    mem,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Poll, Waker},
    time::Duration,
};
use thread_local::ThreadLocal;
use tokio::time::Instant;
use window::Window;

/// Admitted work should take one part in so many of `request_timeout`: well less than a leader gets before the next one is asked.
const TARGET_PART: u32 = 20;
/// So many bytes weigh as much as a plain read or write.
const WEIGHT_BYTES: usize = 2 * 1024;

/// The weight of so many plain reads or writes that carry these `bytes`. A few large values alone fill no window.
#[inline]
pub fn weight(commands: usize, bytes: usize) -> usize {
    (bytes / WEIGHT_BYTES).clamp(commands, commands * limits::INITIAL_WINDOW / 8)
}

/// The windows of all cores.
pub struct Admission {
    each: ThreadLocal<Arc<CoreWindow>>,
    cores: usize,
    live: Arc<RuntimeConfig>,
    metrics: Arc<Metrics>,
}

struct CoreWindow {
    states: [Mutex<State>; WINDOWS],
    /// Taken after the lock of a state, if both are.
    suspects: Mutex<Suspects>,
    /// Repeats [`Suspects::is_wary`], so that prompt work takes no second lock.
    is_wary: AtomicBool,
    created: Instant,
    live: Arc<RuntimeConfig>,
    metrics: Arc<Metrics>,
}

struct State {
    window: Window,
    /// The weights that wait, by their tickets. Connections and their streams bound it.
    queue: BTreeMap<u64, (usize, Waker)>,
    last_ticket: u64,
}

/// A share of one core's window, until it is dropped.
pub struct Permit {
    core: Arc<CoreWindow>,
    need: Need,
    /// The number of its window.
    window: usize,
    weight: usize,
    /// When its work began.
    since: Instant,
    /// While this is in the queue, the weight does not count yet.
    ticket: Option<u64>,
}

impl Admission {
    pub(crate) fn new(cores: usize, live: Arc<RuntimeConfig>, metrics: Arc<Metrics>) -> Self {
        Self { each: ThreadLocal::new(), cores, live, metrics }
    }

    /// An empty share of this core's usual window.
    #[doc(hidden)]
    pub fn permit(&self) -> Permit {
        let core = self.each.get_or(|| {
            let states = std::array::from_fn(|number| {
                let window = needs::new_window(number, self.cores);
                Mutex::new(State { window, queue: BTreeMap::new(), last_ticket: 0 })
            });
            let (suspects, is_wary) = Default::default();
            let (live, metrics) = (self.live.clone(), self.metrics.clone());
            Arc::new(CoreWindow { states, suspects, is_wary, created: Instant::now(), live, metrics })
        });
        Permit {
            core: core.clone(),
            need: Need::Nothing,
            window: 0,
            weight: 0,
            since: core.created,
            ticket: None,
        }
    }
}

impl Coordinator {
    /// What a request for `key` at `level` may wait for.
    #[doc(hidden)]
    pub fn need(&self, key: &[u8], level: Consistency, is_atomic: bool) -> Need {
        Need::of(&self.cluster.glance(), key, level, is_atomic)
    }

    /// What a read may have to wait for. In a full cache its miss waits for the home, and above ONE for all owners.
    #[doc(hidden)]
    pub fn need_of_read(&self, key: &[u8], level: Consistency) -> Need {
        let view = self.cluster.glance();
        let awaits_slow = |vnode| match level {
            Consistency::One => {
                shoal_node_replica::full_cache::homes::home(&view, vnode).is_some_and(|it| view.is_slow(it))
            }
            _ => view.owners(vnode).iter().any(|it| view.is_slow(*it)),
        };
        match self.cluster_evicts() && view.vnode_of(key).is_some_and(awaits_slow) {
            true => Need::SlowOwner,
            false => Need::of(&view, key, level, false),
        }
    }
}

impl CoreWindow {
    fn target(&self) -> Duration {
        self.live.request_timeout() / TARGET_PART
    }

    /// The state of a window as of `now`.
    fn aged(&self, window: usize, now: Instant) -> MutexGuard<'_, State> {
        let mut state = self.states[window].lock();
        state.window.age(now - self.created, self.target());
        state
    }
}

impl State {
    /// Follows all that makes room, so the queue is empty unless the window is full.
    fn admit_queued(&mut self) {
        while !self.window.is_full()
            && let Some((_, (weight, waker))) = self.queue.pop_first()
        {
            self.window.under_way += weight;
            waker.wake();
        }
    }
}

impl Permit {
    fn state(&self) -> MutexGuard<'_, State> {
        self.core.states[self.window].lock()
    }

    /// Chooses the window of the next work. Its `need` is asked for only if work has lately been late.
    #[inline]
    pub fn choose(&mut self, need: impl FnOnce() -> Need) {
        let (need, window) = if self.core.is_wary.load(Relaxed) {
            let need = need();
            (need, self.core.suspects.lock().window_of(need))
        } else {
            (Need::Nothing, 0)
        };
        if window != self.window {
            self.hold(0);
        }
        (self.need, self.window) = (need, window);
    }

    /// Notes that its work is on several vnodes, so that its time tells of none of them.
    #[inline]
    pub fn spread(&mut self) {
        self.need = Need::Nothing;
    }

    /// How much its pipeline may have under way.
    pub fn allowance(&self) -> usize {
        self.core.aged(self.window, Instant::now()).window.allowance(self.weight)
    }

    /// The weight of a command that may be slow.
    pub fn slow_weight(&self) -> usize {
        self.core.aged(self.window, Instant::now()).window.slow_weight()
    }

    /// Notes that so many such commands have ended.
    pub fn finish_slow(&self, commands: usize) {
        self.state().window.finish_slow(commands);
    }

    /// Whether a request has to [queue](Self::queue).
    pub fn is_window_full(&self) -> bool {
        self.state().window.is_full()
    }

    /// Waits for another share of the same window, behind those that have asked before.
    pub fn queue(&self, weight: usize) -> impl Future<Output = Self> + Send + use<> {
        let mut state = self.state();
        state.last_ticket += 1;
        let ticket = state.last_ticket;
        state.queue.insert(ticket, (weight, Waker::noop().clone()));
        state.admit_queued();
        let mut permit = Self { core: self.core.clone(), weight, ticket: Some(ticket), ..*self };
        async move {
            let admitted = poll_fn(|context| match permit.state().queue.get_mut(&ticket) {
                Some((_, waker)) => {
                    waker.clone_from(context.waker());
                    Poll::Pending
                }
                None => Poll::Ready(()),
            });
            admitted.await;
            permit.since = Instant::now();
            permit
        }
    }

    /// Counts so much as under way from now on.
    #[inline]
    pub fn hold(&mut self, weight: usize) {
        if weight != self.weight {
            if self.weight == 0 {
                self.since = Instant::now();
            }
            let mut state = self.core.states[self.window].lock();
            state.window.under_way = state.window.under_way + weight - mem::replace(&mut self.weight, weight);
            state.admit_queued();
        }
    }

    /// Gives its share back, because so many `requests` have ended.
    #[inline]
    pub fn finish(&mut self, requests: usize) {
        if self.weight > 0 {
            let (core, now) = (&self.core, Instant::now());
            let (mut state, took, target) = (core.aged(self.window, now), now - self.since, core.target());
            state.window.finish(mem::take(&mut self.weight), took, target);
            if took > target || core.is_wary.load(Relaxed) {
                let mut suspects = core.suspects.lock();
                suspects.finish(self.need, (now - core.created, took), target, !state.queue.is_empty());
                core.is_wary.store(suspects.is_wary(), Relaxed);
            }
            state.admit_queued();
            if state.window.is_crowded() {
                self.core.metrics.throttled_requests.inc_by(requests as u64);
            }
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if self.ticket.is_none_or(|ticket| self.state().queue.remove(&ticket).is_none()) {
            self.hold(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[tokio::test]
    async fn requests_leave_the_queue_in_order_and_those_that_give_up_keep_no_room() {
        let admission = Admission::new(1, shoal_node_base::testing::live().into(), Arc::default());
        let (mut running, all) = (admission.permit(), 2 * limits::NODE_WINDOW);
        running.hold(all);
        let [impatient, unpolled, mut third, mut fourth] = [(); 4].map(|()| running.queue(all).boxed());
        drop(impatient);
        running.finish(1);
        assert!((&mut third).now_or_never().is_none());
        drop(unpolled);
        assert!((&mut fourth).now_or_never().is_none());
        drop(third.await);
        drop(fourth.await);
        assert_eq!(running.state().window.under_way, 0);
        assert_eq!(admission.metrics.throttled_requests.get(), 1);
    }
}
