//! One long-lived stream to one peer: connects, proves itself, carries batches, and starts over when it breaks.
//!
//! - `queue` holds what waits for the wire, and `flight` who waits for a batch. `older` translates a batch for gRPC.
//! - `calls` sends typed calls.
//! - `gathering` lets the writes that nobody waits for share messages, and `acks` their acknowledgements.
//! - `pace` and `handshakes` keep the many links of a large cluster from overloading its nodes.
//! - `dial` opens streams, `carry` moves operations and answers over one after the other, `pulse` tells whether the peer answers,
//!   and `writes` which writes it has not answered yet.
//! - What is in flight is kept per link, not per stream: when secrets change, or the peer falls silent, a new stream takes
//!   over, and the answers of the one before still count.
//!
//! Large messages would delay small ones on a shared stream, so they have their own.
//!
//! **Rejected:** a call per operation, which costs a task and a message each time. Chunks of large messages: only collections
//! outgrow one, and a node [fetches](crate::transfer) just the parts that it lacks.
//!
//! **Cost:** answers return on the stream of their request, so a read of a large string takes a round trip to learn which one to use.
//! Requests on a key follow its large write on that stream, behind whatever else it carries. Both ends hold each value in
//! memory as a whole.
//!
//! Bytes that arrive at either end are a sign of life. A copy on the bulk stream outlasts its timeout while they do, because it would
//! otherwise be sent again behind itself.
//!
//! If a peer owes answers and is silent for 0.5 s, the node sends further requests over a new stream, once the writes on the old one are answered
//! or have timed out. After 1 s it asks this peer last, and after 3 s it closes the old stream.
//! Requests on a closed stream fail, but may have been done.
//!
//! A large write holds its place for 3 s beyond its timeout. Published messages wait for the writes on the other stream.

mod acks;
mod calls;
mod carry;
mod dial;
mod echo;
mod flight;
mod gathering;
mod grpc;
mod handshakes;
mod pace;
mod pulse;
mod queue;
mod writes;

pub use dial::{Connect, ConnectError};
pub use flight::{Awaited, Landed, Resend, Resent, Ticket};
pub use gathering::Gathered;
pub use handshakes::Handshakes;
pub use writes::PendingWrites;

use crate::{
    Done, LinkCounters, ReplicaError,
    forwarded::Scripts,
    handshake::{HandshakeError, Identity},
    stream::StreamError,
};
use dial::Dialler;
use echo::Echo;
use flight::Flight;
use hashbrown::HashMap;
use parking_lot::Mutex;
use pulse::Pulse;
use queue::{Outstanding, Queue, Slot};
use rand::rngs::StdRng;
use shoal_membership::{Cluster, Lateness, LogGate, hooks::mutant};
use shoal_proto::types::NodeId;
use std::{
    hash::{BuildHasherDefault, DefaultHasher},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{sync::Notify, time::Instant};

/// The target of log lines. Operators' filters name the node.
const LOG: &str = "shoal_node::replica::link";
/// How long connecting may take, and as long the handshake.
const CONNECT: Duration = Duration::from_secs(2);
/// The first pause after a call; doubled up to [`BACKOFF_HIGHEST`].
const BACKOFF_LOWEST: Duration = Duration::from_millis(50);
const BACKOFF_HIGHEST: Duration = Duration::from_secs(1);
/// The shortest pause after a call while a stream is wanted.
const SPACING: Duration = Duration::from_millis(150);
/// How often expired operations are looked for.
const SWEEP: Duration = Duration::from_millis(20);
/// A peer that has owed an answer for this long is given nothing more on its stream: what there is to send has another opened.
const QUIET: Duration = Duration::from_millis(500);
/// After this long it is asked last, if it has let operations expire.
const SILENCE: Duration = Duration::from_secs(1);
/// After this long its stream is given up for a new one: the old one may be waiting out a transport's backoff.
const STALL: Duration = Duration::from_secs(3);
/// How long the answers of a stream that was replaced are waited for.
const LINGER: Duration = Duration::from_secs(10);

/// What the links of a node share.
#[derive(Clone)]
pub struct LinkParts {
    /// Whom the node claims to be.
    pub identity: Identity,
    /// Opens connections.
    pub connect: Arc<dyn Connect>,
    /// What the node knows of its cluster.
    pub cluster: Arc<Cluster>,
    /// Counts what is sent.
    pub counters: Arc<LinkCounters>,
    /// Hears when operations begin to gather.
    pub gathered: Arc<Gathered>,
    /// Bounds the handshakes under way.
    pub handshakes: Handshakes,
}

/// The handle of a link: what is queued and in flight on it.
pub struct Link {
    target: NodeId,
    is_bulk: bool,
    // Held to add one operation. No outcome is reported under it.
    queue: Mutex<Queue>,
    /// Somebody waits for what is queued.
    is_due: AtomicBool,
    due: Notify,
    /// `gathered` has heard of the writes in the last batch. It changes under the lock of the queue.
    is_gathering: AtomicBool,
    /// These two repeat what the queue's `acks` say, for those that take no lock.
    is_followed: AtomicBool,
    delayed_acks: AtomicUsize,
    gathered: Arc<Gathered>,
    outstanding: Arc<Outstanding>,
    sent: Arc<LinkCounters>,
    up: AtomicBool,
    has_frames: AtomicBool,
    /// The microseconds that the last answer took.
    last_delay: AtomicU32,
    /// The peer protocol of the last stream; 0 before the first.
    protocol: AtomicU32,
    /// The shortest time in microseconds that an answer took since [`Link::take_delay`].
    quickest: AtomicU32,
    /// Goes by the answers to batches, because other requests may wait by design. Its times count from `created`.
    lateness: Lateness,
    created: Instant,
    // Held for an instant.
    pulse: Mutex<Pulse>,
    /// When the last stream began or ended. Held for an instant.
    since: Mutex<Instant>,
    /// Why the last call has failed, until a stream stands. Held for an instant.
    dial_error: Mutex<Option<String>>,
    broken: Notify,
    /// Something has been sent, or fills have begun to gather: there may be deadlines to watch.
    busy: Notify,
    /// A stream is wanted now, where there is none or a silent one.
    wanted: Notify,
    /// A peer that was silent has answered.
    spoken: Notify,
    /// A stream stands where there was none.
    opened: Notify,
}

/// What was sent and not answered. The order of a map of hashes is nobody's: see `carry::take_out`.
type InFlightById = HashMap<u64, InFlight, BuildHasherDefault<DefaultHasher>>;

struct InFlight {
    sent: Instant,
    deadline: Instant,
    /// It carries copies that an owner needs however long they take.
    is_copy: bool,
    ack: Ack,
    waiter: Waiter,
    slot: Slot,
}

/// When the answer to a request or a batch comes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ack {
    Prompt,
    /// With a later answer. At its deadline a ping asks for it, and only then does this timeout begin.
    Delayed(Duration),
    /// That ping has been sent.
    Asked,
}

enum Waiter {
    Request(Done),
    Batch(Flight),
    /// A large write has timed out, and may still be on its way.
    Nobody,
}

impl Waiter {
    fn fail(self, error: ReplicaError) {
        match self {
            Self::Request(done) => done.call(Err(error)),
            Self::Batch(mut flight) => flight.land(Err(error)),
            Self::Nobody => {}
        }
    }
}

impl Link {
    /// A link to `target` and the driver that keeps it up for as long as it is polled. A link for bulk does not tell the cluster
    /// whether its peer can be reached.
    pub fn new(
        target: NodeId,
        is_bulk: bool,
        parts: LinkParts,
        rng: StdRng,
    ) -> (Arc<Self>, impl Future<Output = ()> + Send + 'static) {
        let LinkParts { identity, connect, cluster, counters, gathered, handshakes } = parts;
        let writes = Arc::new(PendingWrites::new(is_bulk));
        let link = Arc::new(Self {
            target,
            is_bulk,
            queue: Mutex::default(),
            is_due: AtomicBool::new(false),
            due: Notify::new(),
            is_gathering: AtomicBool::new(false),
            is_followed: AtomicBool::new(false),
            delayed_acks: AtomicUsize::new(0),
            gathered,
            outstanding: Arc::new(Outstanding { writes, ..Outstanding::default() }),
            sent: counters,
            up: AtomicBool::new(false),
            has_frames: AtomicBool::new(false),
            protocol: AtomicU32::new(0),
            quickest: AtomicU32::new(u32::MAX),
            last_delay: AtomicU32::new(0),
            lateness: Lateness::default(),
            created: Instant::now(),
            pulse: Mutex::default(),
            since: Mutex::new(Instant::now()),
            dial_error: Mutex::default(),
            broken: Notify::new(),
            busy: Notify::new(),
            wanted: Notify::new(),
            spoken: Notify::new(),
            opened: Notify::new(),
        });
        let driver = Driver {
            dialler: Dialler::new(link.target.clone(), identity, connect, cluster.clone(), handshakes, rng),
            link: link.clone(),
            cluster,
            outgoing: Outgoing::default(),
            in_flight: Mutex::default(),
        };
        (link, driver.run())
    }

    /// The writes of users that the peer has not answered yet.
    #[must_use]
    #[inline]
    pub fn writes(&self) -> &Arc<PendingWrites> {
        &self.outstanding.writes
    }

    /// Whether the stream stands.
    #[must_use]
    #[inline]
    pub fn is_up(&self) -> bool {
        self.up.load(Ordering::Acquire)
    }

    /// Whether the peer answers the reads of a batch. Over gRPC it does not.
    #[must_use]
    #[inline]
    pub fn takes_reads(&self) -> bool {
        self.has_frames.load(Ordering::Relaxed)
    }

    /// The peer protocol of the last stream, if there was one.
    fn protocol(&self) -> Option<u32> {
        Some(self.protocol.load(Ordering::Relaxed)).filter(|protocol| *protocol != 0)
    }

    /// For how long the stream has stood, if it does.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        self.is_up().then(|| self.since.lock().elapsed())
    }

    /// For how long no stream has stood.
    #[must_use]
    pub fn down_for(&self) -> Duration {
        if self.is_up() { Duration::ZERO } else { self.since.lock().elapsed() }
    }

    /// The shortest time that an answer took since the last call; `None` without answers. Queues and requests that wait by
    /// design do not raise it.
    pub fn take_delay(&self) -> Option<Duration> {
        let micros = self.quickest.swap(u32::MAX, Ordering::Relaxed);
        (micros != u32::MAX).then(|| Duration::from_micros(micros.into()))
    }

    /// How long the last answer took.
    #[must_use]
    pub fn last_delay(&self) -> Duration {
        Duration::from_micros(self.last_delay.load(Ordering::Relaxed).into())
    }

    /// Whether it was made less than `time` ago, and has had no stream yet.
    #[must_use]
    pub fn is_unproven(&self, time: Duration) -> bool {
        !self.is_up() && self.protocol().is_none() && self.created.elapsed() < time
    }

    /// How late the peer is with its answers at `now`; zero if it is prompt.
    #[must_use]
    #[inline]
    pub fn lateness(&self, now: Instant) -> Duration {
        self.lateness.at(now - self.created)
    }

    /// For how long the answer that the peer owes at `now` has been late.
    #[must_use]
    pub fn overdue(&self, now: Instant) -> Duration {
        self.lateness.overdue(now - self.created)
    }

    /// For how long the peer has owed an answer at `now`, and no byte has moved.
    #[must_use]
    pub fn silence(&self, now: Instant) -> Duration {
        self.pulse.lock().silence(now)
    }

    /// Whether a long answer is arriving at `now`. All later ones wait behind it.
    #[must_use]
    pub fn is_receiving(&self, now: Instant) -> bool {
        self.pulse.lock().is_receiving(now)
    }

    /// Whether a further request would wait behind more than one message.
    #[must_use]
    pub fn has_backlog(&self) -> bool {
        self.outstanding.bytes.load(Ordering::Relaxed) > crate::limits::PEER_BATCH_BYTES
    }

    /// How long the answer to a batch may take before the peer is late.
    #[must_use]
    #[inline]
    pub fn answer_timeout(&self) -> Duration {
        self.lateness.timeout()
    }

    /// Requests and batches that wait for an answer or for the wire.
    #[must_use]
    #[inline]
    pub fn waiting(&self) -> usize {
        self.outstanding.operations.load(Ordering::Relaxed)
    }

    fn tell(&self, cluster: &Cluster, reachable: bool) {
        if !self.is_bulk {
            cluster.observe_reachable(&self.target, reachable);
        }
    }

    /// Why the last call has failed, if no stream has stood since.
    #[must_use]
    pub fn dial_error(&self) -> Option<String> {
        self.dial_error.lock().clone()
    }

    /// A call that was to replace a standing stream says nothing of the peer, nor does one that had no address.
    fn note_failed_call(&self, cluster: &Cluster, error: &LinkError) {
        if !self.is_up()
            && !matches!(error, LinkError::NoAddress)
            && !mutant::active("count_undialled_owners")
        {
            *self.dial_error.lock() = Some(error.to_string());
            self.tell(cluster, false);
        }
    }

    /// Has the peer called soon, unless there is a stream on which it answers.
    pub fn call(&self) {
        self.wanted.notify_one();
    }

    /// Takes no further operations, and fails those that have reached nobody.
    fn close(&self) {
        self.up.store(false, Ordering::Release);
        let mut queue = self.queue.lock();
        (queue.is_open, queue.acks) = Default::default();
        let unsent = std::mem::take(&mut queue.items);
        drop(queue);
        unsent.into_iter().for_each(|queued| queued.fail(ReplicaError::Unreachable));
    }

    /// Drops the stream; it is opened again.
    pub fn break_stream(&self) {
        self.broken.notify_waiters();
    }
}

struct Driver {
    dialler: Dialler,
    link: Arc<Link>,
    cluster: Arc<Cluster>,
    outgoing: Outgoing,
    // Touched for an instant by the sending, the receiving and the sweeping half.
    in_flight: Mutex<InFlightById>,
}

/// What outlives a stream that is replaced.
#[derive(Default)]
struct Outgoing {
    /// The number of the last operation sent.
    last_id: u64,
    echo: Echo,
    /// Those of the present stream, if it remembers any.
    scripts: Option<Scripts>,
}

#[derive(Debug, thiserror::Error)]
enum LinkError {
    #[error("no address known")]
    NoAddress,
    #[error("no connection within the timeout")]
    ConnectTimeout,
    #[error("it answers a small message and no large one, so large packets may be lost: check the MTU")]
    LargePacketsLost,
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Stream(#[from] StreamError),
    #[error("{0}")]
    Handshake(#[from] HandshakeError),
    #[error("refused by peer: {0}")]
    Rejected(String),
    #[error("dropped on request")]
    Broken,
    #[error("nothing heard for {STALL:?} while operations expired")]
    Stalled,
    #[error("the secret that the peer had proven was dropped")]
    Outlived,
}

impl Driver {
    async fn run(mut self) {
        loop {
            let stream = self.dialler.call(&self.link).await;
            let error = self.carry(stream).await;
            self.dialler.log(&error);
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.link.close();
    }
}

impl LinkError {
    /// Whether the peer is there and one of the two does not want the other.
    fn is_refusal(&self) -> bool {
        matches!(self, Self::Handshake(_) | Self::Rejected(_) | Self::Connect(ConnectError::Tls(_)))
    }

    fn is_timeout(&self) -> bool {
        matches!(self, Self::ConnectTimeout | Self::LargePacketsLost)
    }

    /// Logs why there is no stream; a refusal once and then seldom, for the next attempt comes soon.
    fn log(&self, peer: &NodeId, refusals: &mut LogGate) {
        if !self.is_refusal() {
            tracing::debug!(target: LOG, %peer, error = %self, "peer link down");
        } else if let Some(held_back) = refusals.pass(Instant::now()) {
            tracing::warn!(target: LOG, %peer, error = %self, held_back, "peer link refused");
        }
    }
}
