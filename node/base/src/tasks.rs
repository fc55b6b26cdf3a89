//! Tasks that must have ended before a node writes its snapshot.

use crate::{cores::Cores, limits};
use std::time::Duration;
use tokio::task::JoinHandle;

/// Tasks that can be aborted together. That costs them nothing while they run.
#[derive(Default)]
pub struct Tasks(Vec<JoinHandle<()>>);

impl Tasks {
    /// Runs a task on this core, [watched](Cores::watch) under its `name`.
    pub fn spawn(
        &mut self,
        cores: &Cores,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        if self.0.len() == self.0.capacity() {
            self.0.retain(|task| !task.is_finished());
            self.0.reserve(self.0.len());
        }
        // A handle keeps the memory of a finished task, but not what that has boxed.
        self.0.push(tokio::spawn(cores.watch(name, task)));
    }

    /// Waits until all have ended, and aborts those that take longer than `patience`. Returns how many those were.
    pub async fn finish(mut self, patience: Duration) -> usize {
        _ = tokio::time::timeout(patience, self.join()).await;
        let late = self.0.iter().filter(|task| !task.is_finished()).count();
        self.0.iter().for_each(JoinHandle::abort);
        self.join().await;
        late
    }

    /// The same for the connections of a frontend that has closed.
    pub async fn drain_connections(self) {
        let connections = self.finish(limits::DRAIN).await;
        if connections > 0 {
            tracing::warn!(connections, "stalled connections are cut off");
        }
    }

    async fn join(&mut self) {
        while let Some(task) = self.0.last_mut() {
            // A panic has been reported already.
            _ = task.await;
            self.0.pop();
        }
    }
}

impl FromIterator<JoinHandle<()>> for Tasks {
    fn from_iter<T: IntoIterator<Item = JoinHandle<()>>>(tasks: T) -> Self {
        Self(tasks.into_iter().collect())
    }
}
