//! The threads on which connections run.

use std::{io, thread};
use tokio::{
    net::TcpStream,
    runtime::{Builder, Handle},
    task::JoinHandle,
};

/// One thread's share of the connections.
#[derive(Debug, Clone)]
pub struct Core {
    runtime: Handle,
    /// It is not the runtime that accepts connections.
    is_elsewhere: bool,
}

impl Core {
    /// One for each thread of the current runtime.
    #[must_use]
    pub fn here() -> Vec<Self> {
        let runtime = Handle::current();
        let threads = runtime.metrics().num_workers();
        vec![Self { runtime, is_elsewhere: false }; threads]
    }

    /// Starts a thread with a runtime of its own. It drops its tasks when `stop` completes.
    ///
    /// # Errors
    /// When the system has no thread or file for it.
    pub fn start(stop: impl Future<Output = ()> + Send + 'static) -> io::Result<Self> {
        // The thread builds the runtime, because a task must not drop one.
        let (started, outcome) = std::sync::mpsc::sync_channel(1);
        thread::Builder::new().name("shoal-core".into()).spawn(
            move || match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => {
                    drop(started.send(Ok(runtime.handle().clone())));
                    runtime.block_on(stop);
                }
                Err(error) => drop(started.send(Err(error))),
            },
        )?;
        Ok(Self { runtime: outcome.recv().map_err(io::Error::other)??, is_elsewhere: true })
    }

    /// Runs a task there.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        self.runtime.spawn(task)
    }

    /// Has this core watch a stream that was just accepted.
    ///
    /// # Errors
    /// When the system refuses, or the core has stopped.
    pub fn take_over(&self, stream: TcpStream) -> io::Result<TcpStream> {
        if !self.is_elsewhere {
            return Ok(stream);
        }
        let (stream, _entered) = (stream.into_std()?, self.runtime.enter());
        TcpStream::from_std(stream)
    }
}
