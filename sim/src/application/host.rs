//! What a test can do with a machine of its own application.

use super::SimCluster;
use std::pin::Pin;
use tokio::sync::oneshot;

/// Makes the future of a task, which need not be `Send`.
pub(super) type Task = Box<dyn FnOnce() -> Pin<Box<dyn Future<Output = ()>>> + Send>;

#[derive(Clone, Copy)]
pub(super) enum Action {
    Crash,
    Pause,
    Resume,
    CutOff,
    Reconnect,
}

/// A machine that runs a part of your application, from [`SimCluster::host`]. Clones are the same machine.
///
/// ```no_run
/// use shoal_client::{CallOptions, Key};
/// use std::time::Duration;
///
/// shoal_sim::Simulation::with_nodes(3).run(async |cluster| {
///     let worker = cluster.host("worker");
///     let job = worker.spawn(async |cluster| {
///         let (client, key) = (cluster.client().await, Key::new("job").unwrap());
///         client.lock(key, Duration::from_secs(5), &CallOptions::default()).await.unwrap();
///         cluster.sleep(Duration::from_secs(3)).await;
///     });
///     cluster.sleep(Duration::from_secs(1)).await;
///     worker.crash();
///     assert_eq!(job.await, None);
///     Ok(())
/// });
/// ```
#[derive(Clone)]
pub struct SimHost {
    pub(super) cluster: SimCluster,
    pub(super) name: String,
}

impl SimHost {
    /// Starts `task` on this machine, and restarts the machine first if it has crashed. The task runs whether or not you await its
    /// result, which is `None` if the machine crashes before. A panic in it fails the test.
    ///
    /// Make the task's clients within it: a client's connections belong to the machine that has made it.
    pub fn spawn<T, F>(&self, task: F) -> impl Future<Output = Option<T>> + use<T, F>
    where
        T: Send + 'static,
        F: AsyncFnOnce(SimCluster) -> T + Send + 'static,
    {
        let ((done, result), cluster) = (oneshot::channel(), self.cluster.clone());
        let task: Task = Box::new(move || Box::pin(async move { drop(done.send(task(cluster).await)) }));
        self.cluster.0.spawn_on(&self.name, task);
        async move { result.await.ok() }
    }

    /// Ends all its tasks at once, and closes its connections. It sends nothing more, so its locks stay until they expire.
    pub fn crash(&self) {
        self.cluster.0.act_on(&self.name, Action::Crash);
    }

    /// Freezes its tasks, as a long garbage collection would. Time goes on.
    pub fn pause(&self) {
        self.cluster.0.act_on(&self.name, Action::Pause);
    }

    /// Ends a pause.
    pub fn resume(&self) {
        self.cluster.0.act_on(&self.name, Action::Resume);
    }

    /// Cuts it off from all nodes. Its tasks run on.
    pub fn cut_off(&self) {
        self.cluster.0.act_on(&self.name, Action::CutOff);
    }

    /// Ends that cut. What it has sent meanwhile may still arrive.
    pub fn reconnect(&self) {
        self.cluster.0.act_on(&self.name, Action::Reconnect);
    }
}
