//! The task that reads and writes for many sockets.

use crate::{
    Core, Socket,
    calls::{Call, Caller},
    limits,
    socket::Shared,
};
use std::{
    future::poll_fn,
    os::fd::AsFd as _,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    task::Poll,
};
use tokio::{
    net::TcpStream,
    sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
};

/// Sees what the sockets of a turn have received, before their tasks run.
pub type Preview = Arc<dyn Fn(&mut dyn Iterator<Item = &[u8]>) + Send + Sync>;

/// Reads and writes for many sockets. Its task ends when it and all its sockets are dropped.
pub struct Batcher(Arc<Queues>);

/// Each queue has a socket at most once.
pub(crate) struct Queues {
    pub(crate) readable: UnboundedSender<Arc<Shared>>,
    pub(crate) written: UnboundedSender<Arc<Shared>>,
    pub(crate) traffic: Arc<Traffic>,
}

/// How the last turn went.
#[derive(Default)]
pub(crate) struct Traffic {
    /// The readable sockets that it has left.
    waiting: AtomicUsize,
    /// It had a single socket, so the next one that is readable may do without the batcher.
    pub(crate) is_light: AtomicBool,
}

struct Task {
    readable: UnboundedReceiver<Arc<Shared>>,
    written: UnboundedReceiver<Arc<Shared>>,
    traffic: Arc<Traffic>,
    caller: Caller,
    preview: Option<Preview>,
    /// Room for the reads of a turn.
    room: Vec<[u8; limits::READ_BYTES]>,
}

impl Batcher {
    /// Starts its task on `core`.
    #[must_use]
    #[expect(clippy::disallowed_methods, reason = "the sockets bound the queues")]
    pub fn start(core: &Core, tries_io_uring: bool, preview: Option<Preview>) -> Self {
        let ((to_read, readable), (to_write, written)) = (unbounded_channel(), unbounded_channel());
        let (traffic, caller) = (Arc::<Traffic>::default(), Caller::new(tries_io_uring));
        core.spawn(
            Task { readable, written, traffic: traffic.clone(), caller, preview, room: Vec::new() }.run(),
        );
        Self(Arc::new(Queues { readable: to_read, written: to_write, traffic }))
    }

    /// Takes a stream that its core watches.
    #[must_use]
    pub fn adopt(&self, stream: TcpStream) -> Socket {
        Socket::new(stream, self.0.clone())
    }

    /// How many sockets it has.
    #[must_use]
    pub fn sockets(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }

    /// Whether some hundred sockets wait for their turn.
    #[must_use]
    pub fn is_crowded(&self) -> bool {
        self.0.traffic.waiting.load(Relaxed) > limits::CROWD
    }
}

impl Task {
    async fn run(mut self) {
        let (mut readable, mut written) = (Vec::new(), Vec::new());
        loop {
            let taken = poll_fn(|context| {
                let to_read = self.readable.poll_recv_many(context, &mut readable, limits::SOCKETS);
                let to_write = self.written.poll_recv_many(context, &mut written, limits::SOCKETS);
                if to_read.is_ready() { to_read } else { to_write }
            });
            if taken.await == 0 {
                return;
            }
            self.traffic.waiting.store(self.readable.len(), Relaxed);
            if !readable.is_empty() {
                self.traffic.is_light.store(readable.len() == 1, Relaxed);
            }
            self.receive(&readable);
            readable.clear();
            after_ready_tasks().await;
            let more = (0..self.written.len()).map_while(|_| self.written.try_recv().ok());
            written.extend(more);
            written.chunks(limits::SOCKETS).for_each(|sockets| self.send(sockets));
            written.clear();
        }
    }

    fn receive(&mut self, sockets: &[Arc<Shared>]) {
        let inputs: Vec<_> =
            sockets.iter().filter_map(|socket| Some((socket, socket.begin_receive()?))).collect();
        if self.room.len() < inputs.len() {
            self.room.resize(inputs.len(), [0; limits::READ_BYTES]);
        }
        let calls = inputs.iter().zip(&mut self.room);
        let calls = calls.map(|((socket, _), room)| Call::Receive(socket.stream.as_fd(), room));
        let results = self.caller.make(calls.collect());
        if let Some(preview) = self.preview.as_ref().filter(|_| results.len() > 1) {
            let received = self.room.iter().zip(&results);
            preview(&mut received.filter_map(|(room, count)| Some(&room[..*count.as_ref().ok()?])));
        }
        for (((_, mut input), room), result) in inputs.into_iter().zip(&self.room).zip(results) {
            input.received(result.map(|count| &room[..count]));
        }
    }

    fn send(&mut self, sockets: &[Arc<Shared>]) {
        let outputs: Vec<_> =
            sockets.iter().filter_map(|socket| Some((socket, socket.begin_send()?))).collect();
        let calls = outputs.iter().map(|(socket, output)| Call::Send(socket.stream.as_fd(), output.held()));
        let results = self.caller.make(calls.collect());
        for ((socket, output), result) in outputs.into_iter().zip(results) {
            socket.end_send(output, result);
        }
    }
}

/// Lets the tasks that are ready run first. Unlike `yield_now`, it makes no system call.
async fn after_ready_tasks() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
