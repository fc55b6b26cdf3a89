//! One node of `shoal dev`, on threads of its own. So it can be paused or killed while the others run.

use crate::{
    node_start::Bound,
    run,
    settings::{SettingsError, Setup},
};
use anyhow::Context as _;
use parking_lot::{Condvar, Mutex};
use shoal_node::RunningNode;
use shoal_proto::types::NodeId;
use std::{sync::Arc, thread, time::Duration};
use tokio::{
    runtime::{Builder, Handle},
    sync::{mpsc, oneshot},
    time::{Instant, sleep},
};

/// How long the threads of an earlier start may take to let go of its ports and files.
const RELEASE: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(20);

pub(super) struct Machine {
    pub(super) name: NodeId,
    /// It has no network to other nodes, also after a restart.
    pub(super) is_isolated: bool,
    setup: Box<dyn Fn() -> Result<Setup, SettingsError>>,
    process: Option<Process>,
    has_run: bool,
}

/// A node that runs.
struct Process {
    pause: Option<Pause>,
    node: RunningNode,
    thread: MainThread,
    /// With that one.
    threads: usize,
}

/// The first thread of a node. It drops its tasks when this is dropped.
struct MainThread {
    runtime: Handle,
    stop: oneshot::Sender<()>,
    ended: oneshot::Receiver<()>,
}

/// Holds the threads that wait at it, until it is dropped.
#[derive(Default)]
struct Pause(Arc<(Mutex<bool>, Condvar)>);

impl Machine {
    pub(super) fn new(setup: impl Fn() -> Result<Setup, SettingsError> + 'static) -> anyhow::Result<Self> {
        let name = setup()?.node.node_id;
        Ok(Self { name, is_isolated: false, setup: Box::new(setup), process: None, has_run: false })
    }

    pub(super) fn node(&self) -> Option<&RunningNode> {
        self.process.as_ref().map(|process| &process.node)
    }

    pub(super) async fn start(&mut self) -> anyhow::Result<()> {
        let began = Instant::now();
        while self.process.is_none() {
            let (setup, thread) = ((self.setup)()?, MainThread::start().await?);
            let threads = setup.options.own_threads + 1;
            match thread.runtime.spawn(async { Bound::new(setup).await?.start().await }).await? {
                Ok((node, _)) => self.process = Some(Process { pause: None, node, thread, threads }),
                Err(_) if self.has_run && began.elapsed() < RELEASE => sleep(POLL).await,
                Err(error) => return Err(error),
            }
        }
        self.has_run = true;
        Ok(())
    }

    /// Stops the node in order.
    pub(super) async fn stop(&mut self) -> anyhow::Result<()> {
        self.resume();
        let Some(Process { node, thread, .. }) = self.process.take() else { return Ok(()) };
        let stopped = thread.runtime.spawn(run::stop(node)).await;
        thread.end().await;
        stopped?
    }

    /// Ends it at once, with its connections and its hints.
    pub(super) async fn kill(&mut self) {
        let Some(Process { pause, node, thread, .. }) = self.process.take() else { return };
        let ended = thread.end();
        drop((node, pause));
        ended.await;
    }

    /// Returns once all its threads stand still.
    pub(super) async fn pause(&mut self) -> anyhow::Result<()> {
        let process = self.process.as_mut().context("the node is not running")?;
        if process.pause.is_some() {
            return Ok(());
        }
        let gate = process.pause.insert(Pause::default()).0.clone();
        let (arrived, mut arrivals) = mpsc::channel(process.threads);
        let threads = process.node.spawn_on_each_core(move || {
            let _ = arrived.try_send(());
            let (is_over, over) = &*gate;
            over.wait_while(&mut is_over.lock(), |is_over| !*is_over);
        });
        for _ in threads {
            arrivals.recv().await;
        }
        Ok(())
    }

    pub(super) fn resume(&mut self) {
        self.process.iter_mut().for_each(|process| process.pause = None);
    }
}

impl MainThread {
    async fn start() -> anyhow::Result<Self> {
        let ((started, handle), (stop, stopped)) = (oneshot::channel(), oneshot::channel());
        let (alive, ended) = oneshot::channel();
        thread::Builder::new().name("shoal-dev".into()).spawn(move || {
            let _alive = alive;
            match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => {
                    drop(started.send(Ok(runtime.handle().clone())));
                    let _ = runtime.block_on(stopped);
                }
                Err(error) => drop(started.send(Err(error))),
            }
        })?;
        Ok(Self { runtime: handle.await??, stop, ended })
    }

    /// Asks it to end. The future waits for that.
    fn end(self) -> impl Future<Output = ()> {
        let Self { stop, ended, .. } = self;
        drop(stop);
        async { drop(ended.await) }
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        *self.0.0.lock() = true;
        self.0.1.notify_all();
    }
}
