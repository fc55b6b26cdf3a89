//! Carries published messages and calls, which gateways receive as well as members.

use super::{LinkKind, Peer, Peers};
use crate::{Done, ReplicaRequest};
use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use shoal_membership::ClusterView;
use shoal_node_base::{limits, mutant};
use shoal_peer::{
    Link,
    message::{Call, PeerError, Ping, Request, packed},
};
use shoal_proto::types::{MessageBatch, NodeId, NodeReport, ReplicaAnswer, ReplicaOp};
use std::{sync::Arc, time::Duration};
use tokio::{sync::oneshot, time::Instant};

/// How often a batch looks whether its stream stands.
const LOOK_AGAIN: Duration = Duration::from_millis(20);
/// How often the peer is pinged while a batch lacks its answer. A link takes as long to count a stream as silent, so an earlier ping
/// would not have it replaced.
const PING_EVERY: Duration = Duration::from_millis(500);
/// How long that answer may follow the reply to a ping. The ping may have taken a new stream, while the old one only stalls.
const GRACE: Duration = Duration::from_secs(1);
/// A shorter silence may be a pause under a processor quota, whose end is worth waiting for.
const LONG_SILENCE: Duration = Duration::from_secs(1);

impl Peers {
    /// The members that `view` does not yet believe alive, but a new stream shows to be.
    #[doc(hidden)]
    pub fn ahead_of_gossip(&self, view: &ClusterView) -> Vec<NodeId> {
        let peers = self.peers.read();
        let doubted = peers.iter().filter(|(node, _)| view.nodes().get(*node).is_none_or(|it| !it.live));
        let shown = doubted
            .filter(|(_, peer)| peer.links.operations[0].age().is_some_and(|age| age < limits::FRESH_STREAM));
        shown.map(|(node, _)| node.clone()).collect()
    }

    /// Sends `batch` once, as soon as a stream stands. Returns false if subscribers on `target` may have missed it.
    #[doc(hidden)]
    pub async fn publish(&self, target: &NodeId, batch: MessageBatch) -> bool {
        let deadline = Instant::now() + limits::PUBSUB_PATIENCE;
        let link = self.standing_link(target, batch.bytes(), deadline).await;
        let earlier = self.peers.read().get(target).map(|peer| peer.links.changes_beside(&link));
        join_all(earlier.unwrap_or_default()).await;
        let (is_small, (tell, told)) = (batch.bytes() <= limits::BULK_BYTES, oneshot::channel());
        let done = Done::new(move |outcome| drop(tell.send(outcome)));
        link.submit(ReplicaRequest { stamp: None, op: ReplicaOp::Publish(batch), deadline, done });
        tokio::select! {
            biased;
            outcome = told => matches!(outcome, Ok(Ok(ReplicaAnswer::Accepted))),
            // A large batch may still be on its way.
            () = await_loss(&link), if is_small => false,
        }
    }

    /// Waits until the bulk stream to `target` stands, at most for `timeout`.
    pub(crate) async fn await_bulk_stream(&self, target: &NodeId, timeout: Duration) {
        self.standing_link(target, usize::MAX, Instant::now() + timeout).await;
    }

    /// Makes a call to a member or a gateway. See [`Link::send_call`].
    #[doc(hidden)]
    pub fn ask<C: Call>(
        &self,
        target: &NodeId,
        call: C,
        timeout: Duration,
    ) -> impl Future<Output = Result<C::Reply, PeerError>> + Send + use<C> {
        let bytes = match call.clone().into() {
            // Its reply would hold up the small operations.
            Request::GetChunk(_)
            | Request::GetEntries(_)
            | Request::ListChanges(_)
            | Request::Refetch(_)
            | Request::ReadUndoLog(_) => usize::MAX,
            request => packed(&request).len(),
        };
        self.link_for(target, bytes).send_call(call, timeout)
    }

    /// Whether `target` cannot be dialled, or has been silent for `patience`.
    #[doc(hidden)]
    pub fn seems_gone(&self, target: &NodeId, patience: Duration) -> bool {
        let link = self.link_for(target, 0);
        link.dial_error().is_some() || link.silence(Instant::now()) >= patience
    }

    /// Makes a call, but does not wait for a peer that has been silent for long. So a stall holds up only the callers of its beginning.
    #[doc(hidden)]
    pub fn ask_unless_silent<C: Call>(
        &self,
        target: &NodeId,
        call: C,
        timeout: Duration,
    ) -> impl Future<Output = Option<C::Reply>> + Send + use<C> {
        let is_silent = self.link_for(target, 0).silence(Instant::now()) >= timeout.max(LONG_SILENCE);
        let reply = self.ask(target, call, timeout);
        async move { if is_silent { None } else { reply.await.ok() } }
    }

    /// Asks any node for its ring record. One that is no member by this node's record may be the only one to know the next.
    pub(crate) async fn fetch_record(&self, target: &NodeId, deadline: Instant) -> Option<ReplicaAnswer> {
        if mutant::active("fetch_only_from_members") && !self.peers.read().contains_key(target) {
            return None;
        }
        let (link, (tell, told)) = (self.link_for(target, 0), oneshot::channel());
        link.call();
        let done = Done::new(move |outcome| drop(tell.send(outcome)));
        link.submit(ReplicaRequest { stamp: None, op: ReplicaOp::RingFetch, deadline, done });
        told.await.ok()?.ok()
    }

    /// Asks any node for its report, as soon as a stream stands.
    #[doc(hidden)]
    pub async fn fetch_report(&self, target: &NodeId, deadline: Instant) -> Option<NodeReport> {
        let (link, (tell, told)) = (self.standing_link(target, 0, deadline).await, oneshot::channel());
        let done = Done::new(move |outcome| drop(tell.send(outcome)));
        link.submit(ReplicaRequest { stamp: None, op: ReplicaOp::Report, deadline, done });
        match tokio::time::timeout(deadline.saturating_duration_since(Instant::now()), told).await {
            Ok(Ok(Ok(ReplicaAnswer::Report(report)))) => Some(*report),
            _ => None,
        }
    }

    /// The link for so many `bytes`, once its stream stands or at the `deadline`.
    async fn standing_link(&self, target: &NodeId, bytes: usize, deadline: Instant) -> Arc<Link> {
        loop {
            // A node that joins or leaves meanwhile gets other links.
            let link = self.link_for(target, bytes);
            if link.is_up() || Instant::now() >= deadline {
                return link;
            }
            link.call();
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }

    pub(super) fn link_for(&self, target: &NodeId, bytes: usize) -> Arc<Link> {
        if let Some(Peer { links, .. }) = self.peers.read().get(target) {
            return if bytes > limits::BULK_BYTES { links.bulk.clone() } else { links.operations[0].clone() };
        }
        let open = || {
            let closed = self.shutdown.child_token();
            (self.open(target, LinkKind::Bulk, closed.clone()), closed.drop_guard())
        };
        self.gateways.write().entry(target.clone()).or_insert_with(open).0.clone()
    }
}

/// Ends a while after the peer has answered a later request. What it still owes of earlier batches is lost then, and must not
/// hold up the next.
async fn await_loss(link: &Arc<Link>) {
    let mut pings = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(reply) = pings.next() => if reply != Err(PeerError::NoReply) { break },
            () = tokio::time::sleep(PING_EVERY) => pings.push(link.clone().send_call(Ping, limits::PUBSUB_PATIENCE)),
        }
    }
    tokio::time::sleep(GRACE).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestReplica, VNODES};
    use futures::{
        FutureExt as _,
        future::{Either, pending, select},
    };
    use shoal_node_base::testing::eventually;
    use shoal_peer::{
        Handler, Received,
        batch::{AnswersMut, Ops},
        message::{Reply, Served},
    };
    use shoal_proto::types::{EventClasses, Fence, OwnerTable};
    use std::pin::pin;
    use tokio_util::sync::CancellationToken;

    /// Answers calls, and loses all other requests.
    #[derive(Clone)]
    struct Lossy;

    impl Handler for Lossy {
        fn connected(&self, _: &NodeId) {}

        fn answer(&self, _: Option<&Fence>, _: ReplicaOp, _: &Received<'_>) -> Option<ReplicaAnswer> {
            None
        }

        fn answer_call(&self, _: &NodeId, _: Request) -> Served {
            Served::Now(Some(Reply::Ping(())))
        }

        fn answer_batch(&self, _: &NodeId, _: &Ops, _: &mut AnswersMut) {}
    }

    /// Two members. The second is [`Lossy`], and does nothing once `freeze` is cancelled.
    async fn with_lossy_peer(freeze: CancellationToken) -> [TestReplica; 2] {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let nodes =
            [TestReplica::new(0, ""), TestReplica::new(1, &listener.local_addr().unwrap().to_string())];
        TestReplica::form_cluster(&nodes, OwnerTable::new(2, [0, 1].repeat(VNODES.into())).unwrap());
        let server = nodes[1].start().server();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let (server, freeze) = (server.clone(), freeze.clone());
                tokio::spawn(async move {
                    let serving = pin!(server.serve_frames(Box::new(socket), &Lossy));
                    if let Either::Left(_still_open) = select(pin!(freeze.cancelled()), serving).await {
                        pending::<()>().await;
                    }
                });
            }
        });
        nodes[0].start();
        eventually(|| nodes[0].peers().links().len() == 2).await;
        nodes
    }

    #[tokio::test]
    async fn a_peer_is_not_waited_for_once_it_has_been_silent_for_long() {
        let freeze = CancellationToken::new();
        let nodes = with_lossy_peer(freeze.clone()).await;
        let ask = |timeout| nodes[0].peers().ask_unless_silent(nodes[1].id(), Ping, timeout);
        while ask(limits::PUBSUB_PATIENCE).await.is_none() {}
        freeze.cancel();
        assert_eq!(ask(LOOK_AGAIN).now_or_never(), None);
        let link = nodes[0].peers().link_for(nodes[1].id(), 0);
        eventually(|| link.silence(Instant::now()) >= LONG_SILENCE).await;
        assert_eq!(ask(LOOK_AGAIN).now_or_never(), Some(None));
    }

    #[tokio::test]
    async fn a_batch_that_a_busy_stream_has_lost_is_given_up_before_it_times_out() {
        let nodes = with_lossy_peer(CancellationToken::new()).await;
        let (peers, target) = (nodes[0].peers(), nodes[1].id());
        let busy = async {
            loop {
                let _ = peers.ask(target, Ping, limits::PUBSUB_PATIENCE).await;
            }
        };
        let batch = MessageBatch { sequence: (1, 1), events: EventClasses::default(), messages: Vec::new() };
        let began = Instant::now();
        tokio::select! {
            biased;
            has_arrived = peers.publish(target, batch) => assert!(!has_arrived),
            () = busy => {}
        }
        assert!((GRACE..limits::PUBSUB_PATIENCE).contains(&began.elapsed()), "{:?}", began.elapsed());
    }
}
