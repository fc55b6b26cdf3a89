//! Names the tasks that hold a core for so long that its other requests notice.

use crossbeam_utils::CachePadded;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use shoal_membership::LogGate;
use std::{
    cell::Cell,
    collections::BTreeMap,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use thread_local::ThreadLocal;
use tokio::time::Instant;

/// A task that runs for longer without yielding has stalled its core.
const STALL: Duration = Duration::from_millis(2);
/// How soon a task is named in the log again.
const LOGGED_AGAIN: Duration = Duration::from_secs(600);

/// Watches the tasks of a node.
#[derive(Default)]
pub(super) struct Watchdog {
    /// By the name of the task.
    stalls: Mutex<BTreeMap<&'static str, (Stalls, LogGate)>>,
    polls: ThreadLocal<CachePadded<Cell<u64>>>,
}

/// How often one kind of task has stalled a core, and for how long in all.
#[derive(Debug, Default, Clone, Copy)]
pub struct Stalls {
    pub count: u64,
    pub time: Duration,
}

/// A task whose polls are timed. It is boxed, so that all tasks share the code of the runtime.
pub struct Watched<T> {
    pub(super) watchdog: Arc<Watchdog>,
    pub(super) name: &'static str,
    pub(super) task: BoxFuture<'static, T>,
}

impl Watchdog {
    pub(super) fn stalls(&self) -> Vec<(&'static str, Stalls)> {
        self.stalls.lock().iter().map(|(name, (stalls, _))| (*name, *stalls)).collect()
    }

    /// How often this core has run a task.
    pub(super) fn polls(&self) -> u64 {
        self.polls.get_or_default().get()
    }

    #[cold]
    fn note(&self, task: &'static str, took: Duration) {
        let mut tasks = self.stalls.lock();
        let (stalls, log) = tasks.entry(task).or_insert((Stalls::default(), LogGate::new(LOGGED_AGAIN)));
        *stalls = Stalls { count: stalls.count + 1, time: stalls.time + took };
        if let Some(held_back) = log.pass(Instant::now()) {
            tracing::info!(
                task,
                ?took,
                held_back,
                "a task has held its core, or the system has paused the thread"
            );
        }
    }
}

impl<T> Future for Watched<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let began = Instant::now();
        self.watchdog.polls.get_or_default().update(|polls| polls + 1);
        let polled = self.task.as_mut().poll(context);
        let took = began.elapsed();
        if took > STALL {
            self.watchdog.note(self.name, took);
        }
        polled
    }
}
