//! One node as the client talks to it.

use crate::ClientError;
use crate::breaker::Breaker;
use crate::call::Job;
use crate::config::{ClientConfig, QUEUED_CALLS};
use crate::driver;
use crate::heard::Heard;
use crate::link::{Dialler, Manner};
use crate::router::Experience;
use crate::stats::Counters;
use parking_lot::Mutex;
use shoal_membership::Lateness;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tonic::transport::Channel;

/// A node's streams, how much is in flight on them, and whether it is worth asking. Dropping it ends the streams once
/// what was sent is answered.
pub(crate) struct Node {
    pub(crate) address: String,
    streams: Vec<Stream>,
    turn: AtomicUsize,
    room: Arc<Semaphore>,
    // Held for a few instructions; never across an await.
    breaker: Mutex<Breaker>,
    manner: Manner,
    /// A client that hedges after a fixed time avoids no node, and probes none.
    tracks_lateness: bool,
    heard: Arc<Heard>,
    counters: Arc<Counters>,
}

#[derive(Default)]
struct Stream {
    jobs: OnceLock<mpsc::Sender<Job>>,
    lateness: Arc<Lateness>,
}

/// The right to have one more call in flight to a node.
pub(crate) type Room = OwnedSemaphorePermit;

impl Node {
    pub(crate) fn new(
        address: String,
        config: &ClientConfig,
        heard: Arc<Heard>,
        counters: Arc<Counters>,
    ) -> Self {
        Self {
            address,
            streams: (0..config.streams()).map(|_| Stream::default()).collect(),
            turn: AtomicUsize::new(0),
            room: Arc::new(Semaphore::new(config.in_flight())),
            breaker: Mutex::default(),
            manner: config.into(),
            tracks_lateness: config.hedge_after.is_none(),
            heard,
            counters,
        }
    }

    /// Takes room for a call, if there is any.
    pub(crate) fn try_room(&self) -> Option<Room> {
        self.room.clone().try_acquire_owned().ok()
    }

    /// Waits for room for a call.
    pub(crate) async fn room(&self) -> Option<Room> {
        self.room.clone().acquire_owned().await.ok()
    }

    /// Hands a job to a stream; false, and the job is dropped, when too many wait there.
    pub(crate) fn try_submit(&self, job: Job) -> bool {
        self.stream().try_send(job).is_ok()
    }

    /// Hands a job to a stream once fewer wait there.
    pub(crate) async fn submit(&self, job: Job) {
        // Should the stream's task be gone, the job is dropped and its ticket says so.
        let _ = self.stream().send(job).await;
    }

    /// A live connection for unary calls.
    pub(crate) async fn channel(&self) -> Result<Channel, ClientError> {
        let (reply, channel) = oneshot::channel();
        self.submit(Job::Channel(reply)).await;
        channel.await.unwrap_or_else(|_| {
            let why = ClientError::Disconnected { maybe: false }.to_string();
            Err(ClientError::Connect { attempts: vec![(self.address.clone(), why)] })
        })
    }

    /// How many calls wait for the message that the next one would travel in.
    pub(crate) fn queued(&self) -> usize {
        let stream = &self.streams[self.turn.load(Ordering::Relaxed) % self.streams.len()];
        stream.jobs.get().map_or(0, |jobs| QUEUED_CALLS - jobs.capacity())
    }

    /// The next stream in turn. Its task is started by the first job.
    fn stream(&self) -> &mpsc::Sender<Job> {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let stream = &self.streams[turn % self.streams.len()];
        stream.jobs.get_or_init(|| {
            let (jobs, queue) = mpsc::channel(QUEUED_CALLS);
            let dialler = Dialler::within(self.heard.clone(), self.address.clone(), self.manner.clone());
            self.counters.streams_opened.count();
            let lateness = self.tracks_lateness.then(|| stream.lateness.clone());
            tokio::spawn(driver::run(dialler, None, queue, self.heard.clone(), lateness));
            jobs
        })
    }

    /// What calls to it have come to of late.
    pub(crate) fn experience(&self, now: Duration) -> Experience {
        let breaker = self.breaker.lock();
        if breaker.is_open(now) {
            Experience::Bad
        } else if breaker.is_answering(now) {
            Experience::Good
        } else {
            Experience::None
        }
    }

    /// How late it is with its answers at `now`; zero if it is prompt.
    pub(crate) fn lateness(&self, now: Duration) -> Duration {
        self.streams.iter().map(|stream| stream.lateness.at(now)).max().unwrap_or_default()
    }

    /// Whether a long answer is arriving from it.
    pub(crate) fn is_sending(&self) -> bool {
        self.streams.iter().any(|stream| stream.lateness.is_arriving(self.heard.now()))
    }

    /// How long an answer may take before it is late.
    pub(crate) fn answer_timeout(&self) -> Duration {
        self.streams.iter().map(|stream| stream.lateness.timeout()).min().unwrap_or_default()
    }

    pub(crate) fn on_call(&self, now: Duration) {
        self.breaker.lock().on_call(now);
    }

    pub(crate) fn on_success(&self, now: Duration) {
        self.breaker.lock().on_success(now);
    }

    pub(crate) fn on_failure(&self) {
        let opened = self.breaker.lock().on_failure(self.heard.now());
        self.opened(opened);
    }

    pub(crate) fn on_unreachable(&self) {
        let opened = self.breaker.lock().on_unreachable(self.heard.now());
        self.opened(opened);
    }

    fn opened(&self, opened: bool) {
        if opened {
            tracing::debug!(address = self.address, "breaker opened");
            self.counters.breaker_openings.count();
        }
    }
}
