//! The links to one peer, and which of them carries what.
//!
//! All operations on a vnode take the same link, which keeps their order. So do the vnodes of one lane, whose rounds share messages.
//!
//! A link keeps the order of the operations on a key. A node opens a further link to a peer only if a core is free for it, and
//! the peer spreads a large batch over its cores by vnode. A published message waits until the other links have delivered what
//! came before it.
//!
//! **Rejected:** a link per core. It has no such order, and its batches are smaller.
//!
//! **Cost:** cores take a lock to add to a batch. With several links under load, a message takes one more round trip.

use crate::{ReplicaRequest, paxos::lane_of, transfer::has_references};
use futures::{FutureExt as _, future::BoxFuture};
use shoal_membership::ClusterView;
use shoal_node_base::limits;
use shoal_peer::{Link, payload_bytes};
use shoal_proto::types::{Arrival, Cause, ReplicaOp, Vnode};
use std::sync::Arc;

pub struct LinkSet {
    /// For the many small operations. The first also takes those that name no vnode.
    pub(super) operations: Vec<Arc<Link>>,
    /// The one of them that each lane uses.
    by_lane: Vec<Arc<Link>>,
    /// For what would hold them up.
    pub bulk: Arc<Link>,
}

impl LinkSet {
    pub(super) fn new(operations: Vec<Arc<Link>>, bulk: Arc<Link>, lanes: usize) -> Self {
        let by_lane = operations.iter().cycle().take(lanes).cloned().collect();
        Self { operations, by_lane, bulk }
    }

    /// The link for the small operations on `vnode`.
    #[inline]
    pub fn of(&self, vnode: Vnode) -> &Link {
        &self.by_lane[lane_of(vnode, self.by_lane.len())]
    }

    /// For how long the peer has owed an answer on some stream of operations.
    pub(crate) fn overdue(&self, now: tokio::time::Instant) -> std::time::Duration {
        self.operations.iter().map(|link| link.overdue(now)).max().unwrap_or_default()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Link>> {
        self.operations.iter().chain([&self.bulk])
    }

    /// Whether the small operations of every vnode would be sent.
    #[inline]
    pub(super) fn is_up(&self) -> bool {
        self.operations.iter().all(|link| link.is_up())
    }

    /// Gives `request` to the link that it belongs on.
    pub fn submit(&self, view: &ClusterView, request: ReplicaRequest) {
        let is_bulky = is_background(&request.op)
            || payload_bytes(&request.op) > limits::BULK_BYTES
            || has_references(&request.op)
            || self.bulk.writes().precede(&request.op);
        match &self.operations[..] {
            _ if is_bulky => self.bulk.submit(request),
            [only] => only.submit(request),
            all => vnode_of(view, &request.op).map_or(&*all[0], |vnode| self.of(vnode)).submit(request),
        }
    }

    /// Whether a write of `key` is under way on the bulk stream. A batch would overtake it.
    #[inline]
    pub fn has_large_write(&self, key: &[u8]) -> bool {
        self.bulk.writes().concern(key)
    }

    /// What a message on `link` has to wait for. It often tells of a write or an edit on another link, and must not overtake that.
    pub(super) fn changes_beside(&self, link: &Arc<Link>) -> Vec<BoxFuture<'static, ()>> {
        let is_other = |other: &&Arc<Link>| !Arc::ptr_eq(other, link);
        let small = self.operations.iter().filter(is_other).filter_map(|it| it.drain(limits::ORDER_PATIENCE));
        let large =
            Some(&self.bulk).filter(is_other).and_then(|it| it.writes().answered(limits::ORDER_PATIENCE));
        small.map(|it| it.boxed()).chain(large.map(|it| it.boxed())).collect()
    }
}

fn vnode_of(view: &ClusterView, op: &ReplicaOp) -> Option<Vnode> {
    match op {
        ReplicaOp::Prepare(prepare) => Some(prepare.vnode),
        ReplicaOp::Accept(accept) => Some(accept.vnode),
        _ => view.vnode_of(op.keys().next()?.as_bytes()),
    }
}

/// Whether no client waits for it, and there may be a lot of it.
fn is_background(op: &ReplicaOp) -> bool {
    matches!(
        op,
        ReplicaOp::RebuildPull { .. }
            | ReplicaOp::List(_)
            | ReplicaOp::ListEvictionRecords(_)
            | ReplicaOp::Fetch { .. }
            | ReplicaOp::Ghosts { .. }
            | ReplicaOp::Import(_, Arrival::Comparison { .. })
            | ReplicaOp::KeepHint { .. }
            | ReplicaOp::Write { cause: Cause::Round, .. }
    )
}
