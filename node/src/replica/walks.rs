//! Answers the calls by which another owner copies a vnode.

use super::{LocalReplica, transfer::Asked};
use crate::limits;
use futures::FutureExt as _;
use shoal_peer::message::{Changes, Entries, ListChanges, Reply, Served, Walk};
use shoal_proto::types::{NodeId, PullCursor, RebuildPage, ReplicaAnswer, ReplicaOp};
use std::sync::Arc;

impl LocalReplica {
    /// The page that a `RebuildPull` would get, as the reply to a call.
    pub(super) fn serve_entries(self: &Arc<Self>, peer: &NodeId, walk: Walk) -> Served {
        let local = self.clone();
        match self.try_handle(None, pull(peer.clone(), walk)) {
            Ok(answer) => Served::Now(Some(self.entries_reply(answer))),
            Err(postponed) => Served::Later(
                async move { local.entries_reply(local.wait_for_disk(postponed).await) }.boxed(),
            ),
        }
    }

    fn entries_reply(&self, mut answer: ReplicaAnswer) -> Reply {
        self.shorten_answer(&Asked::Other, &mut answer);
        Reply::GetEntries(entries_of(answer, self.store.is_whole()))
    }

    pub(super) fn list_changes(&self, peer: &NodeId, call: &ListChanges) -> Option<Changes> {
        let Walk { generation, source_generation, vnode, after } = call.walk;
        self.may_be_pulled(&[vnode], source_generation).ok()?;
        // The list has no keys by which to tell what a flush has deleted. A wall clock might take for expired what lives.
        (self.is_swept() && self.time.is_trusted()).then_some(())?;
        self.cluster.observe_generation(peer, generation);
        let (listed, next) = self.store.changes(vnode, call.above, after, limits::ROUND_PAGE, self.now());
        Some(Changes { listed, next })
    }
}

/// The request of protocol 3 by which `node` gets the next page of `walk`.
pub(crate) fn pull(node: NodeId, Walk { generation, source_generation, vnode, after }: Walk) -> ReplicaOp {
    ReplicaOp::RebuildPull {
        node,
        generation,
        vnodes: vec![vnode],
        after: after.map(|hash| PullCursor { vnode, hash }),
        max_bytes: limits::REBUILD_PAGE_BYTES,
        source_generation,
        popular: false,
    }
}

/// The page in the answer to that request.
pub(crate) fn entries_of(answer: ReplicaAnswer, is_whole: bool) -> Option<Entries> {
    let ReplicaAnswer::RebuildPage(RebuildPage { entries, uses, next }) = answer else { return None };
    Some(Entries { entries, uses: uses.into(), next: next.map(|cursor| cursor.hash), is_whole })
}
