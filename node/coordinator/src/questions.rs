//! Answers the calls of peers to this coordinator.

use crate::{Confirmation, Coordinator, Redelivery};
use futures::{FutureExt as _, future::BoxFuture};
use shoal_node_replica::Coordinates;
use shoal_peer::message::{KeepPop, Request, Served};
use shoal_proto::types::{NodeId, UnixMillis};
use std::sync::Arc;

impl Coordinates for Coordinator {
    fn confirm_writes(self: Arc<Self>, since: UnixMillis) -> BoxFuture<'static, (Vec<NodeId>, bool)> {
        async move { Confirmation { coordinator: &self, since }.confirmed().await }.boxed()
    }

    fn keep_pop(self: Arc<Self>, peer: &NodeId, pop: KeepPop) -> bool {
        Redelivery { coordinator: &self }.keep_pop_of(peer, pop)
    }

    fn start_id(&self) -> u64 {
        self.numbering(&self.cluster.view(), UnixMillis::default()).start()
    }

    fn note_stop(&self, peer: &NodeId) {
        let view = self.cluster.view();
        if let Some(member) = view.record().and_then(|record| record.index_of(peer)) {
            self.stopping_leader.note(member, self.now());
            self.forwarded.note_stop(&view, member);
        }
    }

    fn answer_undo(self: Arc<Self>, request: Request) -> Served {
        self.serve_undo(request)
    }
}
