//! Names the tasks that hold a core for so long that its other requests notice.

use futures::future::BoxFuture;
use parking_lot::Mutex;
use shoal_membership::LogGate;
use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::time::Instant;

/// A task that runs for longer without yielding has stalled its core.
const STALL: Duration = Duration::from_millis(2);
/// How soon a task is named in the log again.
const LOGGED_AGAIN: Duration = Duration::from_secs(600);

/// The stalls of a node, by the name of the task.
#[derive(Default)]
pub(super) struct Watchdog(Mutex<BTreeMap<&'static str, (Stalls, LogGate)>>);

/// How often one kind of task has stalled a core, and for how long in all.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Stalls {
    pub(crate) count: u64,
    pub(crate) time: Duration,
}

/// A task whose polls are timed. It is boxed, so that all tasks share the code of the runtime.
pub(crate) struct Watched<T> {
    pub(super) watchdog: Arc<Watchdog>,
    pub(super) name: &'static str,
    pub(super) task: BoxFuture<'static, T>,
}

impl Watchdog {
    pub(super) fn stalls(&self) -> Vec<(&'static str, Stalls)> {
        self.0.lock().iter().map(|(name, (stalls, _))| (*name, *stalls)).collect()
    }

    #[cold]
    fn note(&self, task: &'static str, took: Duration) {
        let mut tasks = self.0.lock();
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
        let polled = self.task.as_mut().poll(context);
        let took = began.elapsed();
        if took > STALL {
            self.watchdog.note(self.name, took);
        }
        polled
    }
}
