//! The receiving end of a link: proves the peer, then serves its requests and batches in order.

use crate::{
    Done, InboundLinks, LinkCounters, Socket,
    batch::{AnswersMut, Ops, Source},
    forwarded::Scripts,
    handshake::{HandshakeError, Identity, NONCE_BYTES, Proven},
    limits,
    message::{Reply, Request, Served, packed},
    rare,
    shares::{Cores, Spawn},
    stream::{self, BatchHead, MESSAGES_AHEAD, Message, Reader, StreamError, Writer},
};
use parking_lot::Mutex;
use rand::{Rng, rngs::StdRng};
use shoal_membership::{
    Cluster, ClusterView, LogGate,
    hooks::{buggify, crash_point, mutant, sometimes, stall, witness},
};
use shoal_proto::{
    convert::DecodeError,
    types::{Decision, Fence, NodeId, Refusal, ReplicaAnswer, ReplicaOp},
    wire::replica::v1::{self as wire, LinkRequest, LinkResponse, link_request, link_response},
};
use std::{
    pin::pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::{Instant, sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

/// The target of log lines. Operators' filters name the node.
const LOG: &str = "shoal_node::replica::server";
/// How long a stream may go on once the secret that was proven on it is dropped: peers prove another one meanwhile.
const OUTLIVED: Duration = Duration::from_secs(10);
/// How long a peer that has restarted waits in the handshake until gossip tells of it.
const SUCCESSION: Duration = Duration::from_secs(1);
/// A stream of frames ends after one to two such periods without a frame. An idle link pings, and no request takes longer.
pub(crate) const ABANDONED: Duration = Duration::from_secs(60);
/// How often a peer is told that its message is still arriving.
const PROGRESS: Duration = Duration::from_millis(100);

/// Serves what peers ask.
pub trait Handler: Clone + Send + Sync + 'static {
    /// `peer` has proven itself on a new stream.
    fn connected(&self, peer: &NodeId);

    /// Answers a request, or returns `None` and answers [later](Received::answer_later).
    fn answer(&self, stamp: Option<&Fence>, op: ReplicaOp, received: &Received<'_>) -> Option<ReplicaAnswer>;

    /// Serves a call of `peer`.
    fn answer_call(&self, peer: &NodeId, request: Request) -> Served;

    /// Adds one answer for each operation of `peer`.
    fn answer_batch(&self, peer: &NodeId, ops: &Ops, answers: &mut AnswersMut);
}

/// Where a request came from.
pub struct Received<'a> {
    /// Its coordinator.
    pub peer: &'a NodeId,
    /// How long the coordinator still waited when it sent the request.
    pub timeout: Duration,
    /// When it arrived.
    pub at: Instant,
    id: u64,
    later: &'a mpsc::Sender<Owed>,
}

/// Takes the streams that peers dial.
pub struct Server {
    identity: Identity,
    cluster: Arc<Cluster>,
    inbound: Arc<InboundLinks>,
    counters: Arc<LinkCounters>,
    // Drawn from once per connection.
    rng: Mutex<StdRng>,
    shutdown: CancellationToken,
    /// Places for streams that have still to prove themselves.
    unproven: Arc<Semaphore>,
    refusals: Mutex<LogGate>,
    cores: OnceLock<Cores>,
}

/// A stream whose peer has proven itself.
struct Session<'a, H> {
    handler: &'a H,
    cores: Option<&'a Cores>,
    me: &'a str,
    peer: NodeId,
    reader: Reader<LinkRequest>,
    writer: Writer<LinkResponse>,
    answers: AnswersMut,
    scripts: Scripts,
}

/// An answer that is given out of turn, with the id of its request.
type Owed = (u64, ReplicaAnswer);

type Ends = (Reader<LinkRequest>, Writer<LinkResponse>);

/// Whether the peer of a call has proven itself: told to whoever bounds the call until then.
#[derive(Debug, Clone, Default)]
pub struct Proof(Arc<AtomicBool>);

impl Proof {
    /// It has.
    pub fn give(&self) {
        self.0.store(true, Ordering::Release);
    }

    /// Whether it has.
    #[must_use]
    pub fn is_given(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

impl Received<'_> {
    /// Sends the answer out of turn. `None` if too many answers are owed. A [`Done`] that fails sends nothing.
    #[must_use]
    pub fn answer_later(&self) -> Option<Done> {
        let (id, place) = (self.id, self.later.clone().try_reserve_owned().ok()?);
        Some(Done::new(move |outcome| drop(outcome.map(|answer| place.send((id, answer))))))
    }
}

impl Server {
    /// Its streams take no more requests after `shutdown`.
    #[must_use]
    pub fn new(
        identity: Identity,
        cluster: Arc<Cluster>,
        inbound: Arc<InboundLinks>,
        counters: Arc<LinkCounters>,
        rng: StdRng,
        shutdown: CancellationToken,
    ) -> Self {
        let unproven = Arc::new(Semaphore::new(limits::UNPROVEN_PEERS));
        let refusals = Mutex::new(LogGate::new(limits::LOGGED_AGAIN));
        let (rng, cores) = (Mutex::new(rng), OnceLock::new());
        Self { identity, cluster, inbound, counters, rng, shutdown, unproven, refusals, cores }
    }

    /// Has later streams spread their large batches over these cores.
    pub fn use_cores(&self, cores: Vec<Spawn>) {
        self.cores.get_or_init(|| Cores::new(cores));
    }

    /// Serves a stream of frames until it ends.
    pub async fn serve_frames(&self, socket: Box<dyn Socket>, handler: &impl Handler) {
        let (reader, writer) = stream::frames(socket);
        match self.place() {
            Some(place) => self.serve((reader, writer), handler, Proof::default(), place).await,
            // The preface alone tells the peer that it need not try gRPC.
            None => drop(timeout(limits::PEER_HANDSHAKE, writer.close()).await),
        }
    }

    /// Serves a gRPC call in a task of its own, and returns its responses.
    ///
    /// # Errors
    /// When too many peers have still to prove themselves.
    pub fn serve_call(
        self: Arc<Self>,
        requests: Streaming<LinkRequest>,
        proof: Proof,
        handler: impl Handler,
    ) -> Result<ReceiverStream<Result<LinkResponse, Status>>, Box<Status>> {
        let refusal =
            || Box::new(Status::resource_exhausted("too many peers are proving themselves at once"));
        let place = self.place().ok_or_else(refusal)?;
        let (sender, responses) = mpsc::channel(MESSAGES_AHEAD);
        tokio::spawn(async move { self.serve(stream::grpc(requests, sender), &handler, proof, place).await });
        Ok(ReceiverStream::new(responses))
    }

    fn place(&self) -> Option<OwnedSemaphorePermit> {
        self.unproven.clone().try_acquire_owned().inspect_err(|_| self.counters.count_refused()).ok()
    }

    /// Counts a refusal. Returns whether it is to be logged.
    fn refused(&self) -> Option<u64> {
        self.counters.count_refused();
        self.refusals.lock().pass(Instant::now())
    }

    async fn serve(&self, mut ends: Ends, handler: &impl Handler, proof: Proof, place: OwnedSemaphorePermit) {
        let (peer, proven) = match timeout(limits::PEER_HANDSHAKE, self.shake_hands(&mut ends, &proof)).await
        {
            Ok(Ok(accepted)) => accepted,
            Ok(Err(error)) => {
                if let Some(held_back) = self.refused() {
                    tracing::warn!(target: LOG, %error, held_back, "peer refused");
                }
                let (reason, generation) = (error.to_string(), self.ended_generation(&error));
                let rejected = link_response::Body::Rejected(wire::Rejected { reason, generation });
                return drop(greet(&mut ends.1, rejected).await);
            }
            Err(_) => {
                if let Some(held_back) = self.refused() {
                    tracing::warn!(target: LOG, held_back, "peer did not prove itself in time");
                }
                return;
            }
        };
        drop(place);
        tracing::debug!(target: LOG, %peer, "peer connected");
        handler.connected(&peer);
        let _link = self.inbound.begin(peer.clone());
        let closing = async {
            tokio::select! {
                biased;
                () = self.shutdown.cancelled() => {}
                () = outlived(&self.identity, &proven) => {
                    tracing::info!(target: LOG, %peer, "peer stream closed: the secret it had proven was dropped");
                }
            }
        };
        let ((reader, writer), me) = (ends, self.identity.node_id.as_str());
        // HTTP/2 has pings of its own.
        let (has_frames, is_heard) = (writer.has_frames(), AtomicBool::new(false));
        let session = Session {
            handler,
            cores: self.cores.get(),
            me,
            peer: peer.clone(),
            reader,
            writer,
            answers: AnswersMut::default(),
            scripts: Scripts::new(),
        };
        let abandoned = pin!(abandoned(&is_heard));
        tokio::select! {
            biased;
            _ = crate::in_batches(session.run(closing, &is_heard)) => {}
            () = rare(abandoned), if has_frames => {}
        }
    }

    /// The generation for which a peer is refused, or 0. Nobody is helped past one that still runs.
    fn ended_generation(&self, error: &HandshakeError) -> u64 {
        let HandshakeError::OldIncarnation { node, known, .. } = error else { return 0 };
        let runs = self.cluster.view().members().iter().any(|it| it.node_id.as_str() == node && it.live);
        if runs { 0 } else { *known }
    }

    async fn shake_hands(
        &self,
        (reader, writer): &mut Ends,
        given: &Proof,
    ) -> Result<(NodeId, Proven), HandshakeError> {
        let Some(link_request::Body::Hello(hello)) = next(reader).await else {
            return Err(HandshakeError::Broken("expected a hello"));
        };
        let mut nonce = [0; NONCE_BYTES];
        self.rng.lock().fill_bytes(&mut nonce);
        let cluster_id = self.cluster.view().record().map_or(0, |record| record.cluster_id());
        let challenge = self.identity.by_now(&self.cluster).challenge(&hello, cluster_id, nonce)?;
        greet(writer, link_response::Body::Challenge(challenge.clone())).await?;
        let Some(link_request::Body::Proof(wire::Proof { proof })) = next(reader).await else {
            return Err(HandshakeError::Broken("expected a proof"));
        };
        let proven = self.identity.accept(&hello, &challenge, &proof)?;
        let peer = NodeId::new(&hello.node_id).map_err(|_| HandshakeError::Broken("invalid node id"))?;
        self.await_succession(&peer, hello.generation).await?;
        self.identity.check_incarnation(&self.cluster, &peer, hello.generation)?;
        // Before the peer is told, so that its first batch is not taken for more of the handshake.
        given.give();
        reader.trust();
        let welcome = LinkResponse { body: Some(link_response::Body::Welcome(wire::Welcome {})) };
        writer.end_handshake(welcome).await.map_err(|_| HandshakeError::Broken("hung up"))?;
        Ok((peer, proven))
    }

    /// A later generation displaces the known one for good. While that lives, only gossip can tell a restart from a copy.
    async fn await_succession(&self, peer: &NodeId, generation: u64) -> Result<(), HandshakeError> {
        let is_free = |view: &Arc<ClusterView>| {
            let is_known = view.members().iter().any(|it| it.node_id == *peer && it.generation >= generation);
            let lives = view.nodes().get(peer).is_some_and(|node| node.live && node.generation < generation);
            is_known || !lives || mutant::newcomer_wins()
        };
        let mut views = self.cluster.subscribe();
        match timeout(SUCCESSION, views.wait_for(is_free)).await {
            Ok(_) => Ok(()),
            Err(_) => Err(HandshakeError::Broken("another process lives under its node id")),
        }
    }
}

impl<H: Handler> Session<'_, H> {
    /// Takes requests until the peer ends them or `closing` completes, then sends the answers that are still owed.
    async fn run(
        mut self,
        closing: impl Future<Output = ()>,
        is_heard: &AtomicBool,
    ) -> Result<(), StreamError> {
        let (later, mut owed) = mpsc::channel(limits::PEER_QUEUE);
        let closing = pin!(closing);
        let (mut closing, mut arriving_since) = (rare(closing), None);
        loop {
            tokio::select! {
                biased;
                () = &mut closing => break,
                Some(reply) = owed.recv() => self.send_owed(reply, &mut owed).await?,
                message = self.reader.advance() => {
                    is_heard.store(true, Ordering::Relaxed);
                    let Ok(message) = message else { break };
                    let Some(message) = message else {
                        self.report_progress(&mut arriving_since).await?;
                        continue;
                    };
                    arriving_since = None;
                    if self.answer_all(message, &later).await.is_err() {
                        break;
                    }
                }
            }
        }
        drop(later);
        while let Some(reply) = owed.recv().await {
            self.send_owed(reply, &mut owed).await?;
        }
        self.writer.close().await;
        Ok(())
    }

    /// The sender of a long message cannot tell a thin link from a dead one. Every release takes a reply to no request as a sign of life.
    async fn report_progress(&mut self, since: &mut Option<Instant>) -> Result<(), StreamError> {
        let now = Instant::now();
        if now - *since.get_or_insert(now) >= PROGRESS {
            *since = Some(now);
            self.writer.push(wire::Reply::default());
        }
        self.writer.flush().await
    }

    /// Answers `first` and the messages that have arrived with it.
    async fn answer_all(
        &mut self,
        first: Message<LinkRequest>,
        later: &mpsc::Sender<Owed>,
    ) -> Result<(), StreamError> {
        let (at, me) = (Instant::now(), self.me);
        let is_swallowed = buggify("peer requests swallowed", me);
        stall("slow owner", me).await;
        let (mut next, mut is_awaited) = (Some(first), false);
        while let Some(message) = next {
            is_awaited |= !matches!(message, Message::Unawaited(..));
            match message {
                Message::Atomic(_, bytes) if is_swallowed => drop(self.scripts.unpack(&bytes)),
                _ if is_swallowed => {}
                Message::One(request) => {
                    witness(me, &request);
                    let head = BatchHead { id: request.id, deadline_ms: request.deadline_ms };
                    self.answer(head, decode(request.stamp, request.op), at, later);
                }
                Message::Atomic(head, bytes) => {
                    witness(me, &bytes);
                    // Later operations may name the scripts of one that cannot be read.
                    let op = self.scripts.unpack(&bytes).ok_or(StreamError::Malformed("undecodable"))?;
                    self.answer(head, Ok(op), at, later);
                }
                Message::Batch(head, bytes) | Message::Unawaited(head, bytes) => {
                    self.answer_batch(head, &Ops(bytes), at).await
                }
                Message::Handshake(_) => return Err(StreamError::Malformed("a second handshake")),
            }
            next = self.reader.buffered()?;
            if !is_swallowed
                && ((next.is_none() && is_awaited) || self.writer.unsent() >= limits::PEER_BATCH_BYTES)
            {
                crash_point("applied, not acknowledged", me).await;
                self.writer.flush().await?;
            }
        }
        Ok(())
    }

    fn answer(
        &mut self,
        BatchHead { id, deadline_ms }: BatchHead,
        request: Result<(Option<Fence>, ReplicaOp), DecodeError>,
        at: Instant,
        later: &mpsc::Sender<Owed>,
    ) {
        let timeout = Duration::from_millis(deadline_ms.into());
        let received = Received { peer: &self.peer, timeout, at, id, later };
        let answer = match request {
            _ if is_late(at, timeout) => Some(ReplicaAnswer::Refused(Refusal::Late)),
            Ok((_, ReplicaOp::Call(request))) => self.answer_call(Source::copy(&request), &received),
            Ok((stamp, op)) => self.handler.answer(stamp.as_ref(), op, &received),
            Err(error) => Some(ReplicaAnswer::Refused(Refusal::Invalid(error.to_string()))),
        };
        answer.into_iter().for_each(|answer| self.writer.push(reply(id, answer)));
    }

    /// Answers as [`Handler::answer`] does. There is no `request` if this node does not understand it.
    fn answer_call(&self, request: Option<Request>, received: &Received<'_>) -> Option<ReplicaAnswer> {
        if buggify("forwarded operation lost", self.me) {
            return None;
        }
        match request.map_or(Served::Now(None), |request| self.handler.answer_call(&self.peer, request)) {
            Served::Now(reply) => Some(called(reply)),
            Served::Later(reply) => {
                let Some(done) = received.answer_later() else {
                    return Some(ReplicaAnswer::Refused(Refusal::Overloaded));
                };
                tokio::spawn(async move { done.call(Ok(called(Some(reply.await)))) });
                None
            }
        }
    }

    /// A late batch gets no answers.
    async fn answer_batch(&mut self, BatchHead { id, deadline_ms }: BatchHead, ops: &Ops, at: Instant) {
        witness(self.me, &ops.0);
        if !is_late(at, Duration::from_millis(deadline_ms.into())) {
            match self.cores.and_then(|cores| Some((cores, cores.split(ops)?))) {
                Some((cores, shares)) => {
                    let shared = Arc::new((self.handler.clone(), self.peer.clone()));
                    let answer = move |ops: &Ops, answers: &mut AnswersMut| {
                        shared.0.answer_batch(&shared.1, ops, answers)
                    };
                    cores.answer((ops, shares), answer, &mut self.answers).await;
                }
                None => self.handler.answer_batch(&self.peer, ops, &mut self.answers),
            }
        }
        self.writer.push_batch(BatchHead { id, deadline_ms: 0 }, self.answers.as_bytes());
        self.answers.clear();
    }

    async fn send_owed(&mut self, first: Owed, owed: &mut mpsc::Receiver<Owed>) -> Result<(), StreamError> {
        // Rounds that end together share a message.
        tokio::task::yield_now().await;
        self.push_owed(first);
        while self.writer.unsent() < limits::PEER_BATCH_BYTES
            && let Ok(reply) = owed.try_recv()
        {
            self.push_owed(reply);
        }
        self.writer.flush().await
    }

    fn push_owed(&mut self, (id, answer): Owed) {
        match answer {
            ReplicaAnswer::Decision(Decision::Done(output)) if self.writer.has_frames() => {
                self.writer.push_atomic(BatchHead { id, deadline_ms: 0 }, &output);
            }
            answer => self.writer.push(reply(id, answer)),
        }
    }
}

fn is_late(arrived: Instant, timeout: Duration) -> bool {
    let is_late = arrived.elapsed() > timeout;
    if is_late {
        sometimes("late request dropped");
    }
    is_late
}

fn called(reply: Option<Reply>) -> ReplicaAnswer {
    ReplicaAnswer::Called(packed(&reply))
}

fn reply(id: u64, answer: ReplicaAnswer) -> wire::Reply {
    wire::Reply { id, answer: Some(answer.into()) }
}

fn decode(
    stamp: Option<wire::Stamp>,
    op: Option<wire::request::Op>,
) -> Result<(Option<Fence>, ReplicaOp), DecodeError> {
    let op = op.ok_or(DecodeError::Missing("operation"))?;
    Ok((stamp.map(TryInto::try_into).transpose()?, op.try_into()?))
}

/// Waits until a stream must end on which `proven` was proven.
async fn outlived(identity: &Identity, proven: &Proven) {
    let mut secrets = identity.secrets.subscribe();
    while identity.accepts(proven) {
        // An error says that nobody is left who could replace them.
        if secrets.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
    sleep(OUTLIVED).await;
}

/// Waits for a whole period in which nothing was heard.
async fn abandoned(is_heard: &AtomicBool) {
    sleep(ABANDONED).await;
    while is_heard.swap(false, Ordering::Relaxed) {
        sleep(ABANDONED).await;
    }
}

async fn next(reader: &mut Reader<LinkRequest>) -> Option<link_request::Body> {
    if let Ok(Message::Handshake(message)) = reader.next().await { message.body } else { None }
}

async fn greet(writer: &mut Writer<LinkResponse>, body: link_response::Body) -> Result<(), HandshakeError> {
    writer.greet(LinkResponse { body: Some(body) }).await.map_err(|_| HandshakeError::Broken("hung up"))
}
