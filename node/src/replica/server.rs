//! What this node does with the requests of its peers.

use super::{
    Activity, Done, InboundLinks, LocalReplica, Nearby, Peers, Proof, Replicas,
    flash::Postponed,
    handshake::Identity,
    room::{PROGRESS, ROOM},
    transfer::{Asked, has_references},
};
use crate::limits;
use bytes::Bytes;
use futures::future::BoxFuture;
use rand::rngs::StdRng;
use shoal_membership::hooks::buggify;
use shoal_peer::{
    Handler, Received, Server, Socket, Spawn,
    batch::{AnswersMut, Ops, Phase},
};
use shoal_proto::{
    types::{
        Cause, Decision, Fence, MessageBatch, NodeId, OperationNumber, Output, Program, Refusal,
        ReplicaAnswer, ReplicaOp,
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
pub(crate) trait Delivers: Send + Sync {
    /// Waits for no client.
    fn receive(&self, peer: &NodeId, batch: &MessageBatch);

    /// Answers the question of a peer about them.
    fn answer(&self, question: &[Bytes]) -> Output;
}

/// Leads atomic operations. It lies with the coordinator, of which a replica knows no more than this.
pub(crate) trait Leads: Send + Sync {
    /// Answers when a round has decided the operation, or has failed.
    fn lead(self: Arc<Self>, request: Forwarded);
}

/// An attempt at an atomic operation, as its leader gets it.
pub(crate) struct Forwarded {
    pub(crate) program: Arc<Program>,
    pub(crate) number: OperationNumber,
    /// Its coordinator, if that is another node.
    pub(crate) origin: Option<NodeId>,
    pub(crate) deadline: Instant,
    pub(crate) done: Done,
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
        let (me, cluster) = (identity.node_id.clone(), local.cluster.clone());
        let server = Arc::new(Server::new(identity, cluster, inbound, peers.counters(), rng, shutdown));
        Self { server, parts: Parts { me, local, peers, leader: None, bus: None, coordinator: None } }
    }

    /// The same service, which gives forwarded atomic operations to `leader`.
    pub(crate) fn with_leader(mut self, leader: Arc<dyn Leads>) -> Self {
        self.parts.leader = Some(leader);
        self
    }

    /// The same service, which gives published messages to `bus`.
    pub(crate) fn with_bus(mut self, bus: Arc<dyn Delivers>) -> Self {
        self.parts.bus = Some(bus);
        self
    }

    /// The same service, which passes the questions of peers about writes and pops to `coordinator`.
    pub(crate) fn with_coordinator(mut self, coordinator: Arc<dyn Coordinates>) -> Self {
        self.parts.coordinator = Some(coordinator);
        self
    }

    /// See [`Server::use_cores`].
    pub(crate) fn use_cores(&self, cores: Vec<Spawn>) {
        self.server.use_cores(cores);
    }

    /// Serves a connection that speaks frames, until it ends.
    pub(crate) async fn serve_frames(self, socket: impl Socket) {
        self.server.serve_frames(Box::new(socket), &self.parts).await;
    }
}

/// Asks a node how many keys it holds of each keyspace.
pub(crate) const KEYSPACE_SIZES: &str = "SIZES";

/// Asks a node for its numbers of compression and flash.
pub(crate) const TIERS: &str = "TIERS";

/// Asks a node which members hold all the writes that it has sent.
pub(crate) const CONFIRM: &str = "CONFIRM";

/// Asks a node to undo a blocking pop if the sender dies.
pub(crate) const KEEP_POP: &str = "POP";

/// Asks a node for the number that tells its present start from others.
pub(crate) const START: &str = "START";

/// Answers the questions that concern this node's coordinator.
pub(crate) trait Coordinates: Send + Sync {
    /// Answers [`CONFIRM`].
    fn confirm(self: Arc<Self>) -> BoxFuture<'static, Output>;

    /// Answers [`KEEP_POP`]: whether it has room.
    fn keep_pop(self: Arc<Self>, peer: &NodeId, words: &[Bytes]) -> bool;

    /// Answers [`START`].
    fn start(&self) -> u64;
}

impl Parts {
    /// See [`Peers::ask`].
    fn answer_question(&self, question: &[Bytes], received: &Received<'_>) -> Option<ReplicaAnswer> {
        let answer = |output| ReplicaAnswer::Decision(Decision::Done(output));
        Some(answer(match (question, &self.coordinator) {
            ([name], _) if name == KEYSPACE_SIZES => Output::Array(
                self.local.store.keyspace_sizes().map(|it| Output::Integer(it.entries as i64)).into(),
            ),
            ([name], _) if name == TIERS => Output::Bulk(self.local.store.tier_stats().to_bytes().into()),
            ([name], _) if name == ROOM => self.local.tell_room(),
            ([name], _) if name == PROGRESS => self.local.tell_progress(),
            ([name, wanted], _) if name == Nearby::QUESTION => self.local.answer_transfer(wanted),
            ([name, keys @ ..], _) if let Some(asked) = Activity::named(name) => {
                self.local.activity(asked, keys)
            }
            ([name, words @ ..], Some(coordinator)) if name == KEEP_POP => {
                Output::Integer(coordinator.clone().keep_pop(received.peer, words).into())
            }
            ([name], Some(coordinator)) if name == START => Output::Integer(coordinator.start() as i64),
            ([name], Some(coordinator)) if name == CONFIRM => {
                let Some(done) = received.answer_later() else {
                    return Some(ReplicaAnswer::Refused(Refusal::Overloaded));
                };
                let confirmed = coordinator.clone().confirm();
                tokio::spawn(async move { done.call(Ok(answer(confirmed.await))) });
                return None;
            }
            _ => self.bus.as_ref().map_or(Output::Nil, |bus| bus.answer(question)),
        }))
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
            let replicas = Replicas { local: parts.local.clone(), peers: parts.peers.clone() };
            let filled = replicas.fill_request(&mut op, Some(&peer)).await;
            // A request that brings values reads none.
            let handle = |()| parts.handle(stamp.as_ref(), op).map_err(|_| Refusal::Overloaded);
            done.call(Ok(filled.and_then(handle).unwrap_or_else(ReplicaAnswer::Refused)));
        });
        None
    }

    /// Answers a request once flash has given its values.
    fn answer_loaded(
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
        let answer = match op {
            ReplicaOp::Write { key, entry, cause: Cause::Hint } => {
                self.local.take_decided_hint(&key, stamp, &entry)
            }
            op => match self.local.try_handle(stamp, op) {
                Ok(answer) => answer,
                Err(postponed) => return Err((asked, postponed)),
            },
        };
        Ok(self.shortened(&asked, answer))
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
    }

    fn answer(&self, stamp: Option<&Fence>, op: ReplicaOp, received: &Received<'_>) -> Option<ReplicaAnswer> {
        let refuse = |refusal| Some(ReplicaAnswer::Refused(refusal));
        match (op, &self.leader) {
            (op, _) if is_lost(&op, self.me.as_str()) => None,
            (ReplicaOp::Perform(question, _), _) if question.keys.is_empty() => {
                self.answer_question(&question.arguments, received)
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
                let deadline = received.at + received.patience.min(limits::REQUEST_TIMEOUT);
                leader.clone().lead(Forwarded { program, number, origin, deadline, done });
                None
            }
            (ReplicaOp::Publish(batch), _) => {
                self.bus.iter().for_each(|bus| bus.receive(received.peer, &batch));
                Some(ReplicaAnswer::Accepted)
            }
            (op, _) if has_references(&op) => self.answer_filled(stamp, op, received),
            (op, _) => self.handle(stamp, op).map_or_else(|it| self.answer_loaded(it, received), Some),
        }
    }

    fn answer_batch(&self, ops: &Ops, answers: &mut AnswersMut) {
        let me = self.me.as_str();
        self.local.answer_batch(ops, answers, |phase| match phase {
            Phase::Prepare => !buggify("prepare lost", me),
            Phase::Accept => !buggify("accept lost", me),
            Phase::Guess => !buggify("prepare lost", me) && !buggify("accept lost", me),
        });
    }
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
