//! Carries published messages and questions, which gateways receive as well as members.

use super::{Lane, Lanes, Peer, Peers};
use crate::{
    limits,
    replica::{Done, ReplicaRequest},
};
use bytes::Bytes;
use shoal_membership::ClusterView;
use shoal_peer::Link;
use shoal_proto::types::{
    Decision, MessageBatch, NodeId, OperationNumber, Output, Program, ReplicaAnswer, ReplicaOp, UnixMillis,
};
use std::{sync::Arc, time::Duration};
use tokio::{sync::oneshot, time::Instant};

/// How often a batch looks whether its stream stands.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

impl Peers {
    /// The members that `view` does not yet believe alive, but a new stream shows to be.
    pub(crate) fn ahead_of_gossip(&self, view: &ClusterView) -> Vec<NodeId> {
        let peers = self.peers.read();
        let doubted = peers.iter().filter(|(node, _)| view.nodes().get(*node).is_none_or(|it| !it.live));
        let shown = doubted
            .filter(|(_, peer)| peer.lanes.operations.age().is_some_and(|age| age < limits::FRESH_STREAM));
        shown.map(|(node, _)| node.clone()).collect()
    }

    /// Sends `batch` once, as soon as a stream stands. Returns false if subscribers on `target` may have missed it.
    pub(crate) async fn publish(&self, target: &NodeId, batch: MessageBatch) -> bool {
        let (link, deadline) =
            (self.link_for(target, batch.bytes()), Instant::now() + limits::PUBSUB_PATIENCE);
        if let Some(answered) = self.writes_beside(target, &link) {
            answered.await;
        }
        while !link.is_up() && Instant::now() < deadline {
            link.call();
            tokio::time::sleep(LOOK_AGAIN).await;
        }
        let (tell, told) = oneshot::channel();
        let done = Done::new(move |outcome| drop(tell.send(outcome)));
        link.submit(ReplicaRequest { stamp: None, op: ReplicaOp::Publish(batch), deadline, done });
        matches!(told.await, Ok(Ok(ReplicaAnswer::Accepted)))
    }

    /// Asks a member or a gateway about itself. The question leaves at once if a stream stands, and waits only for a first one.
    ///
    /// It travels as an atomic operation without keys.
    pub(crate) fn ask(
        &self,
        target: &NodeId,
        question: Vec<Bytes>,
        patience: Duration,
    ) -> impl Future<Output = Option<Output>> + Send + use<> {
        let program = Arc::new(Program { keys: Vec::new(), arguments: question });
        Self::ask_over(self.link_for(target, program.bytes()), program, patience)
    }

    /// The same for a question whose answer is large.
    pub(in crate::replica) fn ask_for_much(
        &self,
        target: &NodeId,
        question: Vec<Bytes>,
        patience: Duration,
    ) -> impl Future<Output = Option<Output>> + Send + use<> {
        let program = Arc::new(Program { keys: Vec::new(), arguments: question });
        Self::ask_over(self.link_for(target, usize::MAX), program, patience)
    }

    fn ask_over(
        link: Arc<Link>,
        program: Arc<Program>,
        patience: Duration,
    ) -> impl Future<Output = Option<Output>> + Send + use<> {
        let deadline = Instant::now() + patience;
        let (tell, told) = oneshot::channel();
        let done = Done::new(move |outcome| drop(tell.send(outcome)));
        let op =
            ReplicaOp::Perform(program, OperationNumber { id: 0, issued: UnixMillis(1), is_repeat: false });
        let mut request = Some(ReplicaRequest { stamp: None, op, deadline, done });
        let mut submit = move |link: &Arc<Link>| match link.protocol() {
            Some(_) => {
                if let Some(request) = request.take() {
                    link.submit(request);
                }
                true
            }
            None => false,
        };
        let mut is_sent = submit(&link);
        let answer = async move {
            while !is_sent {
                link.call();
                tokio::time::sleep(LOOK_AGAIN).await;
                is_sent = submit(&link);
            }
            told.await
        };
        async move {
            match tokio::time::timeout(patience, answer).await {
                Ok(Ok(Ok(ReplicaAnswer::Decision(Decision::Done(output))))) => Some(output),
                _ => None,
            }
        }
    }

    /// Waits for the writes on the other link to `target`. A message often tells of one, and must not overtake it.
    fn writes_beside(&self, target: &NodeId, link: &Arc<Link>) -> Option<impl Future<Output = ()> + use<>> {
        let peers = self.peers.read();
        let Lanes { operations, bulk } = &peers.get(target)?.lanes;
        let other = if Arc::ptr_eq(link, bulk) { operations } else { bulk };
        other.writes().answered(limits::ORDER_PATIENCE)
    }

    fn link_for(&self, target: &NodeId, bytes: usize) -> Arc<Link> {
        if let Some(Peer { lanes, .. }) = self.peers.read().get(target) {
            return if bytes > limits::BULK_BYTES { lanes.bulk.clone() } else { lanes.operations.clone() };
        }
        let open = || {
            let closed = self.shutdown.child_token();
            (self.open(target, Lane::Bulk, closed.clone()), closed.drop_guard())
        };
        self.gateways.write().entry(target.clone()).or_insert_with(open).0.clone()
    }
}
