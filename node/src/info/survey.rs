//! Asks every other node how it is.

use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared, join_all},
};
use parking_lot::Mutex;
use shoal_node_base::limits;
use shoal_node_replica::{Done, Peers, ReplicaRequest};
use shoal_peer::message::Call;
use shoal_proto::types::{NodeId, NodeReport, ReplicaAnswer, ReplicaOp};
use std::{collections::BTreeMap, sync::Arc};
use tokio::{sync::mpsc, time::Instant};

/// Answers that are, or will be, the same for everyone who waits.
type Answers<T> = Shared<BoxFuture<'static, T>>;

/// One survey at a time, whose outcome all who ask share while it is fresh.
#[derive(Default)]
pub(super) struct Survey<T> {
    latest: Mutex<Option<(Instant, Answers<T>)>>,
}

impl<T: Clone> Survey<T> {
    /// The answers of the latest survey, or else of `ask`.
    pub(super) fn answers(&self, ask: impl Future<Output = T> + Send + 'static) -> Answers<T> {
        let mut latest = self.latest.lock();
        latest.take_if(|(began, _)| began.elapsed() >= limits::REPORT_LIFE);
        latest.get_or_insert_with(|| (Instant::now(), ask.boxed().shared())).1.clone()
    }
}

/// What those of `nodes` report that a stream leads to and that answer in time.
pub(super) async fn ask(peers: Arc<Peers>, nodes: Vec<NodeId>) -> BTreeMap<NodeId, NodeReport> {
    let deadline = Instant::now() + limits::REPORT_TIMEOUT;
    let (told, mut answers) = mpsc::channel(nodes.len().max(1));
    for node in nodes {
        let (told, from) = (told.clone(), node.clone());
        // The channel has room for every node; after the deadline nobody listens.
        let done = Done::new(move |outcome| drop(told.try_send((from, outcome))));
        peers.submit(&node, ReplicaRequest { stamp: None, op: ReplicaOp::Report, deadline, done });
    }
    drop(told);
    let mut reports = BTreeMap::new();
    let left = || deadline.saturating_duration_since(Instant::now());
    while let Ok(Some((from, outcome))) = tokio::time::timeout(left(), answers.recv()).await {
        if let Ok(ReplicaAnswer::Report(report)) = outcome {
            reports.insert(from, *report);
        }
    }
    reports
}

/// What those of `gateways` report that answer in time. Their streams are opened on demand.
pub(super) async fn ask_gateways(peers: Arc<Peers>, gateways: Vec<NodeId>) -> BTreeMap<NodeId, NodeReport> {
    let deadline = Instant::now() + limits::REPORT_TIMEOUT;
    let ask = async |node: NodeId| peers.fetch_report(&node, deadline).await.map(|report| (node, report));
    let mut reports = BTreeMap::new();
    reports.extend(join_all(gateways.into_iter().map(ask)).await.into_iter().flatten());
    reports
}

/// The replies of those of `nodes` that know the call, and answer in time.
pub(super) async fn call_each<C: Call>(
    peers: Arc<Peers>,
    nodes: Vec<NodeId>,
    call: C,
) -> Vec<(NodeId, C::Reply)> {
    let replies = join_all(nodes.iter().map(|node| peers.ask(node, call.clone(), limits::REPORT_TIMEOUT)));
    let replies = replies.await;
    nodes.into_iter().zip(replies).filter_map(|(node, reply)| Some((node, reply.ok()?))).collect()
}
