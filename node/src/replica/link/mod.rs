//! One long-lived stream to one peer: connects, proves itself, carries batches, and starts over when it breaks.
//!
//! - `dial` opens streams, `carry` moves operations and answers over one after the other, `pulse` tells whether the peer answers,
//!   and `writes` which writes it has not answered yet.
//! - What is in flight is kept per link, not per stream: when secrets change, or the peer falls silent, a new stream takes
//!   over, and the answers of the one before still count.
//!
//! Large messages would delay small ones on a shared stream, so they have their own.
//!
//! **Rejected:** a call per operation, which costs HTTP/2 framing each time. Chunks of large values, which need buffers to
//! assemble them, bounds on these, and rules for chunks that never arrive.
//!
//! **Cost:** answers return on the stream of their request, so the answer to a read of a large value delays those behind it.
//! Requests on a key follow its large write on that stream, behind whatever else it carries. Both ends hold each value in
//! memory as a whole.
//!
//! If a peer owes answers for 0.5 s, the node sends further requests over a new stream. After 1 s it asks this peer last, and
//! after 3 s it closes the old stream. Requests on a closed stream fail, but may have been done.

mod carry;
mod dial;
mod echo;
mod pulse;
mod writes;

use super::{Done, LinkCounters, PeersConfig, ReplicaError, ReplicaRequest};
use crate::limits;
use dial::{Dialler, Stream};
use echo::Echo;
use hashbrown::HashMap;
use parking_lot::Mutex;
use pulse::Pulse;
use rand::rngs::StdRng;
use shoal_membership::{Cluster, LogGate};
use shoal_proto::{
    types::{Accept, Entry, Key, NodeId, ReplicaOp},
    wire::replica::v1::link_response,
};
use std::{
    collections::VecDeque,
    hash::{BuildHasherDefault, DefaultHasher},
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{Notify, mpsc},
    time::Instant,
};
use writes::{PendingWrite, PendingWrites};

/// How long connecting may take, and as long the handshake.
const CONNECT: Duration = Duration::from_secs(2);
/// How long the transport may take to connect: what the network has lost of that it sends again only after a second.
const TRANSPORT: Duration = Duration::from_millis(500);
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
/// Messages handed to the transport ahead of the wire.
const MESSAGES_AHEAD: usize = 4;

/// The handle of a link: what is queued and in flight on it.
pub(super) struct Link {
    target: NodeId,
    /// Of the links to a peer one tells the cluster whether it can be reached.
    tells: bool,
    queue: mpsc::Sender<Queued>,
    outstanding: Arc<Outstanding>,
    sent: Arc<LinkCounters>,
    up: AtomicBool,
    /// The peer protocol of the last stream; 0 before the first.
    protocol: AtomicU32,
    protocol_changed: Arc<Notify>,
    // Touched when the stream begins and when an operator asks.
    since: Mutex<Instant>,
    broken: Notify,
    /// Something has been sent: there may be deadlines to watch.
    busy: Notify,
    /// A stream is wanted now, where there is none or a silent one.
    wanted: Notify,
    /// A peer that was silent has answered.
    spoken: Notify,
}

/// Operations and bytes that wait for an answer or for the wire.
#[derive(Default)]
struct Outstanding {
    operations: AtomicUsize,
    bytes: AtomicUsize,
    writes: Arc<PendingWrites>,
}

struct Queued {
    request: ReplicaRequest,
    _slot: Slot,
}

/// What was sent and not answered. The order of a map of hashes is nobody's: see `carry::take_out`.
type InFlightById = HashMap<u64, InFlight, BuildHasherDefault<DefaultHasher>>;

struct InFlight {
    deadline: Instant,
    done: Done,
    _slot: Slot,
}

/// Gives its share of the bounds back when dropped.
struct Slot {
    bytes: usize,
    write: Option<PendingWrite>,
    outstanding: Arc<Outstanding>,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.outstanding.operations.fetch_sub(1, Ordering::Relaxed);
        self.outstanding.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        if let Some(write) = self.write.take() {
            self.outstanding.writes.end(write);
        }
    }
}

impl Link {
    /// A link to `target` and the driver that keeps it up for as long as it is polled.
    pub(super) fn new(
        target: NodeId,
        tells: bool,
        PeersConfig { identity, tls }: PeersConfig,
        cluster: Arc<Cluster>,
        sent: Arc<LinkCounters>,
        protocol_changed: Arc<Notify>,
        rng: StdRng,
    ) -> (Arc<Self>, impl Future<Output = ()> + Send + 'static) {
        let (queue, requests) = mpsc::channel(limits::PEER_QUEUE);
        let link = Arc::new(Self {
            target,
            tells,
            queue,
            outstanding: Arc::new(Outstanding {
                writes: Arc::new(PendingWrites::new(!tells)),
                ..Outstanding::default()
            }),
            sent,
            up: AtomicBool::new(false),
            protocol: AtomicU32::new(0),
            protocol_changed,
            since: Mutex::new(Instant::now()),
            broken: Notify::new(),
            busy: Notify::new(),
            wanted: Notify::new(),
            spoken: Notify::new(),
        });
        let driver = Driver {
            dialler: Dialler::new(link.target.clone(), identity, tls, cluster.clone(), rng),
            link: link.clone(),
            cluster,
            outgoing: Outgoing {
                requests,
                queued: VecDeque::with_capacity(limits::PEER_BATCH_OPS),
                last_id: 0,
                echo: Echo::default(),
            },
            in_flight: Mutex::default(),
            pulse: Mutex::default(),
        };
        (link, driver.run())
    }

    /// Sends `request`, or reports at once why not.
    pub(super) fn submit(&self, request: ReplicaRequest) {
        if !self.is_up() {
            return request.done.call(Err(ReplicaError::Unreachable));
        }
        let bytes = payload_bytes(&request.op);
        let outstanding = &self.outstanding;
        let operations = outstanding.operations.fetch_add(1, Ordering::Relaxed);
        let queued = outstanding.bytes.fetch_add(bytes, Ordering::Relaxed);
        let mut slot = Slot { bytes, write: None, outstanding: outstanding.clone() };
        if operations >= limits::PEER_QUEUE || queued > limits::PEER_QUEUE_BYTES {
            return request.done.call(Err(ReplicaError::Overloaded));
        }
        slot.write = outstanding.writes.begin(&request.op);
        if let Err(refused) = self.queue.try_send(Queued { request, _slot: slot }) {
            refused.into_inner().request.done.call(Err(ReplicaError::Overloaded));
        }
    }

    /// The writes of users that the peer has not answered yet.
    pub(super) fn writes(&self) -> &Arc<PendingWrites> {
        &self.outstanding.writes
    }

    /// Whether the stream stands.
    pub(super) fn is_up(&self) -> bool {
        self.up.load(Ordering::Acquire)
    }

    /// The peer protocol of the last stream, if there was one.
    pub(super) fn protocol(&self) -> Option<u32> {
        Some(self.protocol.load(Ordering::Relaxed)).filter(|protocol| *protocol != 0)
    }

    /// For how long the stream has stood, if it does.
    pub(super) fn age(&self) -> Option<Duration> {
        self.is_up().then(|| self.since.lock().elapsed())
    }

    /// Operations that wait for an answer or for the wire.
    pub(super) fn waiting(&self) -> usize {
        self.outstanding.operations.load(Ordering::Relaxed)
    }

    fn tell(&self, cluster: &Cluster, reachable: bool) {
        if self.tells {
            cluster.observe_reachable(&self.target, reachable);
        }
    }

    /// Has the peer called soon, unless there is a stream on which it answers.
    pub(super) fn call(&self) {
        self.wanted.notify_one();
    }

    /// Drops the stream; it is opened again.
    pub(super) fn break_stream(&self) {
        self.broken.notify_waiters();
    }
}

/// Bytes of key and value an operation carries.
pub(super) fn payload_bytes(op: &ReplicaOp) -> usize {
    match op {
        ReplicaOp::Read { key, .. }
        | ReplicaOp::ReadVersion { key }
        | ReplicaOp::Inspect { key }
        | ReplicaOp::Lease(key, _) => key.as_bytes().len(),
        ReplicaOp::Write { key, entry, .. } | ReplicaOp::KeepHint { key, entry, .. } => {
            entry_bytes(key, entry)
        }
        ReplicaOp::Import(changes, _) => changes.iter().map(|change| change.bytes()).sum(),
        ReplicaOp::Perform(program, _) | ReplicaOp::Query(program, _) => program.bytes(),
        ReplicaOp::Prepare(prepare) => prepare.keys.iter().map(|(key, _)| key.as_bytes().len()).sum(),
        ReplicaOp::Accept(accept) => accept_bytes(accept),
        ReplicaOp::Publish(batch) => batch.bytes(),
        ReplicaOp::CompareDigests(asked) => asked.bytes(),
        ReplicaOp::WriteEach(writes) => writes.bytes(),
        _ => 0,
    }
}

/// Bytes of the entries, patches and receipts of a round.
pub(crate) fn accept_bytes(accept: &Accept) -> usize {
    let entries = accept.entries.iter().map(|(key, entry)| entry_bytes(key, entry));
    entries
        .chain(accept.patches.iter().map(|patch| patch.bytes()))
        .chain(accept.receipts.iter().map(|receipt| receipt.bytes()))
        .sum()
}

fn entry_bytes(key: &Key, entry: &Entry) -> usize {
    key.as_bytes().len() + entry.value_size()
}

struct Driver {
    dialler: Dialler,
    link: Arc<Link>,
    cluster: Arc<Cluster>,
    outgoing: Outgoing,
    // Touched for an instant by the sending, the receiving and the sweeping half.
    in_flight: Mutex<InFlightById>,
    pulse: Mutex<Pulse>,
}

/// Operations on their way to the wire. Nothing of it is lost when a stream is replaced.
struct Outgoing {
    requests: mpsc::Receiver<Queued>,
    queued: VecDeque<Queued>,
    /// The number of the last operation sent.
    last_id: u64,
    echo: Echo,
}

#[derive(Debug, thiserror::Error)]
enum LinkError {
    #[error("no address known")]
    NoAddress,
    #[error("no connection within {CONNECT:?}")]
    ConnectTimeout,
    #[error("connect: {0}")]
    Connect(String),
    #[error("TLS: {0}")]
    Tls(String),
    #[error("stream: {0}")]
    Stream(#[from] Box<tonic::Status>),
    #[error("{0}")]
    Handshake(#[from] super::handshake::HandshakeError),
    #[error("refused by peer: {0}")]
    Rejected(String),
    #[error("closed by peer")]
    Closed,
    #[error("nothing heard for {STALL:?} while operations expired")]
    Stalled,
    #[error("the secret that the peer had proven was dropped")]
    Outlived,
}

impl From<tonic::Status> for LinkError {
    fn from(status: tonic::Status) -> Self {
        Self::Stream(Box::new(status))
    }
}

impl Driver {
    async fn run(mut self) {
        loop {
            let stream = self.reach().await;
            let error = self.carry(stream).await;
            self.dialler.log(&error);
        }
    }

    /// Opens a stream. What the link was still given as the last one ended has reached nobody.
    async fn reach(&mut self) -> Stream {
        let Self { dialler, link, outgoing, .. } = self;
        let mut calling = pin!(dialler.call(link));
        loop {
            tokio::select! {
                biased;
                stream = &mut calling => return stream,
                Some(late) = outgoing.requests.recv() => {
                    late.request.done.call(Err(ReplicaError::Unreachable));
                }
            }
        }
    }

    fn fail_queued(&mut self) {
        let Outgoing { requests, queued, .. } = &mut self.outgoing;
        for queued in queued.drain(..) {
            queued.request.done.call(Err(ReplicaError::Unreachable));
        }
        while let Ok(queued) = requests.try_recv() {
            queued.request.done.call(Err(ReplicaError::Unreachable));
        }
    }
}

impl LinkError {
    /// Whether the peer is there and one of the two does not want the other.
    fn is_refusal(&self) -> bool {
        matches!(self, Self::Handshake(_) | Self::Rejected(_) | Self::Tls(_))
    }

    /// Logs why there is no stream; a refusal once and then seldom, for the next attempt comes soon.
    fn log(&self, peer: &NodeId, refusals: &mut LogGate) {
        if !self.is_refusal() {
            tracing::debug!(%peer, error = %self, "peer link down");
        } else if let Some(held_back) = refusals.pass(Instant::now()) {
            tracing::warn!(%peer, error = %self, held_back, "peer link refused");
        }
    }
}

/// What an answer other than the expected one means.
fn rejection(body: Option<link_response::Body>) -> LinkError {
    match body {
        Some(link_response::Body::Rejected(rejected)) => LinkError::Rejected(rejected.reason),
        Some(_) => super::handshake::HandshakeError::Broken("message out of order").into(),
        None => LinkError::Closed,
    }
}
