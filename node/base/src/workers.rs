//! Runs background work under a name, so that operators see its state.

use crate::cores::Cores;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use shoal_proto::types::WorkerStatus;
use std::{
    future::poll_fn,
    sync::{Arc, Weak},
};
use tokio::{task::JoinHandle, time::Instant};

type Backlog = Box<dyn Fn() -> u64 + Send>;

/// Work that no request asks for. It runs until the node stops.
pub struct Worker {
    name: &'static str,
    work: BoxFuture<'static, ()>,
    backlog: Option<Backlog>,
    is_bulky: bool,
}

impl Worker {
    pub fn new(name: &'static str, work: impl Future<Output = ()> + Send + 'static) -> Self {
        Self { name, work: Box::pin(work), backlog: None, is_bulky: false }
    }

    /// Runs all of its work [in the background](Cores::in_background), because there may be much and no request waits for it.
    pub fn in_background(self) -> Self {
        Self { is_bulky: true, ..self }
    }

    /// Reports what `count` finds in `source` as the work that is left.
    pub fn with_backlog<T: Send + Sync + 'static>(self, source: &Arc<T>, count: fn(&T) -> u64) -> Self {
        let source = source.clone();
        Self { backlog: Some(Box::new(move || count(&source))), ..self }
    }
}

/// The workers that a node has started.
#[derive(Default)]
pub struct Workers(Mutex<Vec<Started>>);

struct Started {
    name: &'static str,
    backlog: Option<Backlog>,
    /// The task owns it, so it is gone once the task has returned or panicked.
    last_ran: Weak<Mutex<Instant>>,
}

impl Workers {
    /// The `cores` get the workers in turn.
    pub fn start(
        &self,
        Worker { name, mut work, backlog, is_bulky }: Worker,
        cores: &Cores,
    ) -> JoinHandle<()> {
        if is_bulky {
            let cores = cores.clone();
            work = Box::pin(async move { cores.in_background(work).await });
        }
        let last_ran = Arc::new(Mutex::new(Instant::now()));
        let mut started = self.0.lock();
        started.push(Started { name, backlog, last_ran: Arc::downgrade(&last_ran) });
        cores.spawn(
            started.len(),
            name,
            poll_fn(move |context| {
                *last_ran.lock() = Instant::now();
                work.as_mut().poll(context)
            }),
        )
    }

    /// The state of each, in the order of their starts.
    pub fn status(&self) -> Vec<WorkerStatus> {
        let status = |worker: &Started| WorkerStatus {
            name: worker.name.to_owned(),
            idle: worker.last_ran.upgrade().map(|last_ran| last_ran.lock().elapsed()),
            backlog: worker.backlog.as_ref().map(|count| count()),
        };
        self.0.lock().iter().map(status).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::pending;

    #[tokio::test]
    async fn a_worker_reports_its_backlog_and_that_it_has_stopped() {
        let (workers, left) = (Workers::default(), Arc::new(Mutex::new(0)));
        workers
            .start(Worker::new("waits", pending()).with_backlog(&left, |left| *left.lock()), &Cores::here());
        workers.start(Worker::new("returns", async {}), &Cores::here()).await.unwrap();
        workers
            .start(Worker::new("panics", async { panic!("on purpose") }), &Cores::here())
            .await
            .unwrap_err();
        *left.lock() = 7;
        let status = workers.status();
        let states: Vec<_> = status.iter().map(|it| (&*it.name, it.idle.is_some(), it.backlog)).collect();
        assert_eq!(states, [("waits", true, Some(7)), ("returns", false, None), ("panics", false, None)]);
    }
}
