//! What this node does with the requests of its peers.

use crate::{
    Done, InboundLinks, LocalReplica, Peers, Proof, Replicas,
    handshake::Identity,
    local::postponed::Postponed,
    transfer::{Asked, has_references},
    walks,
};
use futures::{FutureExt as _, future::BoxFuture};
use rand::rngs::StdRng;
use shoal_commands::program::Call;
use shoal_membership::hooks::buggify;
use shoal_node_base::limits;
use shoal_peer::{
    Handler, Received, Server, Socket, Spawn,
    batch::{AnswersMut, Ops, Phase},
    message::{self, Grant, KeepPop, Reply, Served},
};
use shoal_proto::{
    types::{
        Accept, Cause, Decision, Fence, MessageBatch, NodeId, OperationNumber, Prepare, Program, Refusal,
        ReplicaAnswer, ReplicaOp, UnixMillis,
    },
    wire::replica::v1::{LinkRequest, LinkResponse, replica_server::Replica},
};
use std::sync::Arc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

/// The service that peers dial, with frames or gRPC.
#[derive(Clone)]
pub struct ReplicaService {
    server: Arc<Server>,
    parts: Parts,
}

/// The parts of the node that answer.
#[derive(Clone)]
struct Parts {
    me: NodeId,
    local: Arc<LocalReplica>,
    peers: Arc<Peers>,
    leader: Option<Arc<dyn Leads>>,
    bus: Option<Arc<dyn Delivers>>,
    coordinator: Option<Arc<dyn Coordinates>>,
}

/// Gives published messages to this node's clients.
pub trait Delivers: Send + Sync {
    /// Waits for no client.
    fn receive(&self, peer: &NodeId, batch: &MessageBatch);

    /// This node has stored the `edits` of another leader.
    fn edited(&self, edits: &Accept);

    /// `peer` has opened a stream.
    fn connected(&self, peer: &NodeId);

    /// Answers a call about their subscriptions or scripts.
    fn answer(&self, peer: &NodeId, request: &message::Request) -> Option<Reply>;
}

/// Leads atomic operations. It lies with the coordinator, of which a replica knows no more than this.
pub trait Leads: Send + Sync {
    /// Answers when a round has decided the operation, or has failed.
    fn lead(&self, request: Forwarded);

    /// Runs an edit at ONE in place. `None` if it has changed nothing, and has to be [led](Self::lead).
    fn edit_at_one(&self, _call: &Call, _now: UnixMillis) -> Option<Decision> {
        None
    }
}

/// An attempt at an atomic operation, as its leader gets it.
pub struct Forwarded {
    pub program: Arc<Program>,
    pub number: OperationNumber,
    /// It needs no quorum. Between nodes, only such an operation carries a fence.
    pub is_at_one: bool,
    /// Its coordinator, if that is another node.
    pub origin: Option<NodeId>,
    pub deadline: Instant,
    pub done: Done,
}

impl ReplicaService {
    /// A service over `local`.
    #[must_use]
    pub fn new(
        identity: Identity,
        local: Arc<LocalReplica>,
        inbound: Arc<InboundLinks>,
        peers: Arc<Peers>,
        rng: StdRng,
        shutdown: CancellationToken,
    ) -> Self {
        peers.transfer_from(&local);
        peers.inbound.get_or_init(|| inbound.clone());
        let (me, cluster) = (identity.node_id.clone(), local.cluster.clone());
        let server = Arc::new(Server::new(identity, cluster, inbound, peers.counters(), rng, shutdown));
        Self { server, parts: Parts { me, local, peers, leader: None, bus: None, coordinator: None } }
    }

    /// The same service, which gives forwarded atomic operations to `leader`.
    #[doc(hidden)]
    pub fn with_leader(mut self, leader: Arc<dyn Leads>) -> Self {
        self.parts.leader = Some(leader);
        self
    }

    /// The same service, which gives published messages to `bus`.
    #[doc(hidden)]
    pub fn with_bus(mut self, bus: Arc<dyn Delivers>) -> Self {
        self.parts.bus = Some(bus);
        self
    }

    /// The same service, which passes the calls of peers about writes and pops to `coordinator`.
    #[doc(hidden)]
    pub fn with_coordinator(mut self, coordinator: Arc<dyn Coordinates>) -> Self {
        self.parts.coordinator = Some(coordinator);
        self
    }

    #[cfg(test)]
    pub(crate) fn server(&self) -> Arc<Server> {
        self.server.clone()
    }

    /// See [`Server::use_cores`].
    #[doc(hidden)]
    pub fn use_cores(&self, cores: Vec<Spawn>) {
        self.server.use_cores(cores);
    }

    /// Serves a connection that speaks frames, until it ends.
    #[doc(hidden)]
    pub async fn serve_frames(self, socket: impl Socket) {
        self.server.serve_frames(Box::new(socket), &self.parts).await;
    }
}

/// Answers the calls that concern this node's coordinator.
pub trait Coordinates: Send + Sync {
    /// Answers [`message::ConfirmWritesSince`].
    fn confirm_writes(self: Arc<Self>, since: UnixMillis) -> BoxFuture<'static, (Vec<NodeId>, bool)>;

    /// Answers [`KeepPop`].
    fn keep_pop(self: Arc<Self>, peer: &NodeId, pop: KeepPop) -> bool;

    /// Answers [`message::GetStartId`].
    fn start_id(&self) -> u64;

    /// Answers [`message::AnnounceStop`].
    fn note_stop(&self, peer: &NodeId);

    /// Answers a call about an undo log.
    fn answer_undo(self: Arc<Self>, request: message::Request) -> Served;
}

impl Parts {
    fn replicas(&self) -> Replicas {
        Replicas { local: self.local.clone(), peers: self.peers.clone() }
    }

    /// Fetches the long collections of a request, and answers it then.
    fn answer_filled(
        &self,
        stamp: Option<&Fence>,
        mut op: ReplicaOp,
        received: &Received<'_>,
    ) -> Option<ReplicaAnswer> {
        let Some(done) = received.answer_later() else {
            return Some(ReplicaAnswer::Refused(Refusal::Overloaded));
        };
        let (parts, stamp, peer) = (self.clone(), stamp.cloned(), received.peer.clone());
        tokio::spawn(async move {
            let filled = parts.replicas().fill_request(&mut op, Some(&peer)).await;
            // A request that brings values reads none.
            let handle = |()| parts.handle(stamp.as_ref(), op).map_err(|_| Refusal::Overloaded);
            done.call(Ok(filled.and_then(handle).unwrap_or_else(ReplicaAnswer::Refused)));
        });
        None
    }

    /// Answers a slow request from a thread of its own, unless its coordinator has given up by then.
    fn answer_aside(
        &self,
        stamp: Option<&Fence>,
        op: ReplicaOp,
        received: &Received<'_>,
    ) -> Option<ReplicaAnswer> {
        let Some(done) = received.answer_later() else {
            return Some(ReplicaAnswer::Refused(Refusal::Overloaded));
        };
        let (local, cores, stamp) = (self.local.clone(), self.peers.cores.clone(), stamp.cloned());
        let answered =
            async move { cores.run_aside(move || done.call(Ok(local.handle(stamp.as_ref(), op)))).await };
        tokio::spawn(tokio::time::timeout(received.timeout, answered));
        None
    }

    /// Answers a request for a page in the background, unless its coordinator has given up by then.
    fn answer_page(
        &self,
        stamp: Option<&Fence>,
        op: ReplicaOp,
        received: &Received<'_>,
    ) -> Option<ReplicaAnswer> {
        let Some(done) = received.answer_later() else {
            return Some(ReplicaAnswer::Refused(Refusal::Overloaded));
        };
        let (parts, stamp) = (self.clone(), stamp.cloned());
        let answered = self.in_background(async move {
            match parts.handle(stamp.as_ref(), op) {
                Ok(answer) => done.call(Ok(answer)),
                Err((asked, postponed)) => parts.local.finish(postponed, parts.shortening(done, asked)),
            }
        });
        tokio::spawn(tokio::time::timeout(received.timeout, answered));
        None
    }

    /// Reads a page for a peer, behind the requests of this core.
    fn in_background<T: Send + 'static>(
        &self,
        page: impl Future<Output = T> + Send + 'static,
    ) -> BoxFuture<'static, T> {
        let cores = self.peers.cores.clone();
        self.peers.cores.watch("page", async move { cores.in_background(page).await }).boxed()
    }

    /// Answers a request once a disk has done its part.
    fn answer_postponed(
        &self,
        (asked, postponed): (Asked, Box<Postponed>),
        received: &Received<'_>,
    ) -> Option<ReplicaAnswer> {
        let Some(done) = received.answer_later() else {
            return Some(ReplicaAnswer::Refused(Refusal::Overloaded));
        };
        self.local.finish(postponed, self.shortening(done, asked));
        None
    }

    /// Answers a request for this node's copies.
    fn handle(&self, stamp: Option<&Fence>, op: ReplicaOp) -> Result<ReplicaAnswer, (Asked, Box<Postponed>)> {
        let asked = Asked::of(&op);
        let edits = if let ReplicaOp::Accept(edits) = &op { Some(edits.clone()) } else { None };
        let answer = match op {
            ReplicaOp::Write { key, entry, cause: Cause::Hint } => {
                self.local.take_decided_hint(&key, stamp, &entry)
            }
            op => match self.local.try_handle(stamp, op) {
                Ok(answer) => answer,
                Err(postponed) => return Err((asked, postponed)),
            },
        };
        if let (Some(edits), ReplicaAnswer::Accepted) = (edits, &answer) {
            self.edited(&edits);
        }
        Ok(self.shortened(&asked, answer))
    }

    /// Whether the leader `peer` would build on a value that is in doubt there. Its next round finds that evicted, once it has the doubt.
    fn builds_on_doubt(&self, peer: &NodeId, Prepare { vnode, keys, .. }: &Prepare) -> bool {
        keys.iter().any(|(key, held)| {
            held.is_some_and(|held| self.local.doubts_value(|owner| owner == peer, (*vnode, key), &held))
        })
    }

    fn edited(&self, edits: &Accept) {
        self.bus.iter().for_each(|bus| bus.edited(edits));
    }

    fn shortened(&self, asked: &Asked, mut answer: ReplicaAnswer) -> ReplicaAnswer {
        self.local.shorten_answer(asked, &mut answer);
        answer
    }

    /// `done` for an answer that may have long collections.
    fn shortening(&self, done: Done, asked: Asked) -> Done {
        let parts = self.clone();
        Done::new(move |outcome| done.call(outcome.map(|answer| parts.shortened(&asked, answer))))
    }
}

impl Handler for Parts {
    fn connected(&self, peer: &NodeId) {
        // Who can reach this node can mostly be reached.
        self.peers.call(peer);
        self.bus.iter().for_each(|bus| bus.connected(peer));
    }

    fn answer(&self, stamp: Option<&Fence>, op: ReplicaOp, received: &Received<'_>) -> Option<ReplicaAnswer> {
        let refuse = |refusal| Some(ReplicaAnswer::Refused(refusal));
        if let ReplicaOp::Read { key, .. } | ReplicaOp::Peek { key, .. } | ReplicaOp::ReadVersion { key } =
            &op
        {
            self.local.note_foreign_read(key);
        }
        match (op, &self.leader) {
            (op, _) if is_lost(&op, self.me.as_str()) => None,
            (ReplicaOp::Prepare(prepare), _) if self.builds_on_doubt(received.peer, &prepare) => {
                refuse(Refusal::Starting)
            }
            (ReplicaOp::Perform(program, number), Some(leader)) => {
                let Some(done) = received.answer_later() else { return refuse(Refusal::Overloaded) };
                let done = if buggify("decision lost", self.me.as_str()) { Done::new(drop) } else { done };
                // The answer to a read has the value.
                let done = match program.keys.first().filter(|_| program.is_read()) {
                    Some(read) => self.shortening(done, Asked::Key(read.key.clone())),
                    None => done,
                };
                let origin = Some(received.peer.clone());
                let deadline = received.at + received.timeout.min(limits::REQUEST_TIMEOUT);
                leader.lead(Forwarded {
                    program,
                    number,
                    is_at_one: stamp.is_some(),
                    origin,
                    deadline,
                    done,
                });
                None
            }
            (ReplicaOp::Publish(batch), _) => {
                self.bus.iter().for_each(|bus| bus.receive(received.peer, &batch));
                Some(ReplicaAnswer::Accepted)
            }
            (ReplicaOp::Query(program, seed), _) => match self.local.query_briefly(stamp, &program, seed) {
                Ok(Some(decision)) => Some(ReplicaAnswer::Decision(decision)),
                Ok(None) => self.answer_aside(stamp, ReplicaOp::Query(program, seed), received),
                Err(refusal) => refuse(refusal),
            },
            (op, _) if is_page(&op) => self.answer_page(stamp, op, received),
            (op, _) if has_references(&op) => self.answer_filled(stamp, op, received),
            (op, _) => self.handle(stamp, op).map_or_else(|it| self.answer_postponed(it, received), Some),
        }
    }

    fn answer_call(&self, peer: &NodeId, request: message::Request) -> Served {
        use message::Request::{
            AnnounceStop, CloseUndoLog, ConfirmWrites, ConfirmWritesSince, Dial, GetEntries, GetPauses,
            GetStartId, HandOverPopular, HandOverValues, KeepPop, Lead, ListChanges, ListKeys, OpenUndoLog,
            ReadUndoLog, Refetch, ReportHits, SeesAbsent,
        };
        Served::Now(match (request, &self.coordinator) {
            (ConfirmWrites(_), Some(coordinator)) => {
                let confirmed = coordinator.clone().confirm_writes(UnixMillis::MAX);
                return Served::Later(confirmed.map(|(holders, _)| Reply::ConfirmWrites(holders)).boxed());
            }
            (ConfirmWritesSince(call), Some(coordinator)) => {
                return Served::Later(
                    coordinator.clone().confirm_writes(call.since).map(Reply::ConfirmWritesSince).boxed(),
                );
            }
            (request @ (OpenUndoLog(_) | ReadUndoLog(_) | CloseUndoLog(_)), Some(coordinator)) => {
                return coordinator.clone().answer_undo(request);
            }
            (KeepPop(pop), Some(coordinator)) => {
                Some(Reply::KeepPop(coordinator.clone().keep_pop(peer, pop)))
            }
            (GetStartId(_), Some(coordinator)) => Some(Reply::GetStartId(coordinator.start_id())),
            (AnnounceStop(_), Some(coordinator)) => {
                coordinator.note_stop(peer);
                Some(Reply::AnnounceStop(()))
            }
            (GetPauses(_), _) => Some(Reply::GetPauses(self.peers.cores.pauses.recent())),
            (Dial(call), _) => Some(Reply::Dial(self.peers.dial(&call.node))),
            (SeesAbsent(call), _) => {
                let peers = self.peers.clone();
                return Served::Later(
                    async move { Reply::SeesAbsent(peers.finds_absent(&call.owner).await) }.boxed(),
                );
            }
            (ListKeys(call), _) => {
                let replicas = self.replicas();
                let page = async move { Reply::ListKeys(replicas.serve_listing(call).await) };
                return Served::Later(self.peers.cores.watch("page", page).boxed());
            }
            // With a lease it would edit its values in doubt, and no owner could refuse.
            (Lead(call), _) if self.local.vnodes.doubts.concern(|owner| owner == peer) => {
                Some(Reply::Lead(vec![Grant::Withheld; call.claims.len()]))
            }
            (GetEntries(call), _) => {
                let (cores, core) = (self.peers.cores.clone(), call.walk.vnode.0.into());
                let page = walks::get_entries(self.local.clone(), peer.clone(), call.walk);
                let reply = async move {
                    cores.in_background_of(core, "page", page).await.unwrap_or(Reply::GetEntries(None))
                };
                return Served::Later(self.peers.cores.watch("page", reply).boxed());
            }
            (ListChanges(call), _) => {
                let (local, peer) = (self.local.clone(), peer.clone());
                let page =
                    async move { Reply::ListChanges(local.repair_source().list_changes(&peer, &call)) };
                return Served::Later(self.in_background(page));
            }
            (ReportHits(report), _) => Some(Reply::ReportHits(self.replicas().take_report(peer, report))),
            (HandOverPopular(call), _) => {
                let (replicas, peer) = (self.replicas(), peer.clone());
                let taken =
                    async move { Reply::HandOverPopular(replicas.inherit_popular(&peer, call.keys).await) };
                return Served::Later(self.in_background(taken));
            }
            (HandOverValues(call), _) => {
                let (replicas, peer) = (self.replicas(), peer.clone());
                let taken = async move { Reply::HandOverValues(replicas.inherit(&peer, call.keys).await) };
                return Served::Later(self.in_background(taken));
            }
            (Refetch(call), _) => {
                let local = self.local.clone();
                return Served::Later(
                    self.in_background(async move { Reply::Refetch(local.serve_refetch(call).await) }),
                );
            }
            (request, _) => {
                self.local.answer_call(&request).or_else(|| self.bus.as_ref()?.answer(peer, &request))
            }
        })
    }

    fn answer_batch(&self, peer: &NodeId, ops: &Ops, answers: &mut AnswersMut) {
        let me = self.me.as_str();
        let takes = |phase| match phase {
            // It comes again as a request of its own, whose keys are checked against the doubts.
            Phase::Prepare if self.local.vnodes.doubts.concern(|owner| owner == peer) => false,
            Phase::Prepare => !buggify("prepare lost", me),
            Phase::Accept => !buggify("accept lost", me),
            Phase::Guess => !buggify("prepare lost", me) && !buggify("accept lost", me),
        };
        let has_changes =
            self.local.answer_batch(ops, answers, self.leader.as_deref(), takes, |edits| self.edited(edits));
        // Reads alone may be those of a backup, which would then slow down its own scans.
        if has_changes {
            self.peers.cores.count_peer_batch();
        }
    }
}

/// Whether `op` reads a page of a rebuild, of anti-entropy or of a scan.
fn is_page(op: &ReplicaOp) -> bool {
    use ReplicaOp::{Fetch, List, ListEvictionRecords, ListKeys, RebuildPull};
    matches!(op, RebuildPull { .. } | List(_) | ListEvictionRecords(_) | Fetch { .. } | ListKeys(_))
}

/// Whether the simulation has this node lose `op`.
fn is_lost(op: &ReplicaOp, me: &str) -> bool {
    match op {
        ReplicaOp::Perform(..) => buggify("forwarded operation lost", me),
        ReplicaOp::Prepare(_) => buggify("prepare lost", me),
        ReplicaOp::Accept(_) => buggify("accept lost", me),
        _ => false,
    }
}

#[tonic::async_trait]
impl Replica for ReplicaService {
    type LinkStream = ReceiverStream<Result<LinkResponse, Status>>;

    async fn link(
        &self,
        request: Request<Streaming<LinkRequest>>,
    ) -> Result<Response<Self::LinkStream>, Status> {
        let proof = request.extensions().get::<Proof>().cloned().unwrap_or_default();
        let responses = self.server.clone().serve_call(request.into_inner(), proof, self.parts.clone());
        responses.map(Response::new).map_err(|status| *status)
    }
}
