//! Counts the owners that hold all earlier writes, for `WAIT`.
//!
//! A write leaves its coordinator, and an edit its leader. So every living member sends each other one a ping, which follows all
//! that it has sent. A member holds everything if it answers them all, none keeps a hint for it, and it has nothing left to rebuild.

use super::{Coordinator, RequestOptions, order_timeout};
use futures::{FutureExt as _, future::join_all};
use shoal_membership::{ClusterView, ring};
use shoal_peer::message::{ConfirmWrites, Ping};
use shoal_proto::types::{Keyspace, NodeId, Vnode};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The pause between two counts.
const PAUSE: Duration = Duration::from_millis(20);

/// Asks the members what they hold of earlier writes.
pub(crate) struct Confirmation<'a> {
    pub(crate) coordinator: &'a Coordinator,
}

impl Coordinator {
    /// Waits a little until the owners have the edits at ONE that this node has just forwarded. A listing asks no leaders.
    pub(crate) async fn await_forwarded_edits(&self) {
        let patience = self.config.read_patience;
        if self.now() < self.replicas.local.vnodes.lag.noted().saturating_add(patience) {
            let _ = tokio::time::timeout(
                patience,
                Confirmation { coordinator: self }.holders(&self.cluster.view()),
            )
            .await;
        }
    }

    pub(super) fn confirmation_timeout(&self) -> Duration {
        order_timeout(self.timeout(&RequestOptions::default()))
    }
}

impl Confirmation<'_> {
    /// How many owners beside one hold the earlier writes of `keyspace`, in the vnode that has the fewest. It counts again until they are
    /// `wanted`, or all, or `timeout` is over.
    pub(crate) async fn await_copies(&self, keyspace: Keyspace, wanted: usize, timeout: Duration) -> usize {
        let deadline = Instant::now() + timeout;
        loop {
            let view = self.coordinator.cluster.view();
            let Some(table) = view.record().map(|record| record.table()) else { return 0 };
            let holders = self.holders(&view).await;
            let count = |vnode| view.owners(vnode).iter().filter(|owner| holders.contains(owner)).count();
            let owners = match view.single_slot(keyspace) {
                Some(slot) => count(ring::vnode_of_slot(slot, table.vnodes())),
                None => (0..table.vnodes()).map(Vnode).map(count).min().unwrap_or(0),
            };
            if owners > wanted || owners == table.replicas() || Instant::now() + PAUSE > deadline {
                return owners.saturating_sub(1);
            }
            sleep(PAUSE).await;
        }
    }

    /// The members that hold what any living member has sent.
    async fn holders(&self, view: &ClusterView) -> Vec<u16> {
        let timeout = 2 * self.coordinator.confirmation_timeout();
        let asked =
            others(view).map(|node| self.coordinator.replicas.peers.ask(node, ConfirmWrites, timeout));
        let (mut lists, own) = futures::join!(join_all(Vec::from_iter(asked)), self.confirmed());
        lists.push(Ok(own));
        let holds = |member: &u16| {
            let node = &view.member(*member).node_id;
            view.nodes().get(node).is_some_and(|node| node.ready)
                && lists.iter().flatten().all(|list| list.contains(node))
        };
        view.living().into_iter().filter(holds).collect()
    }

    /// This node and the members that hold all that it has sent.
    pub(super) async fn confirmed(&self) -> Vec<NodeId> {
        if let Some(answered) = self.coordinator.await_writes() {
            answered.await;
        }
        let (view, timeout) = (self.coordinator.cluster.view(), self.coordinator.confirmation_timeout());
        let asked = others(&view).map(|node| {
            let answer = self.coordinator.replicas.peers.ask(node, Ping, timeout);
            answer
                .map(move |answer| (answer.is_ok() && !self.coordinator.hints.has_any(node)).then_some(node))
        });
        join_all(Vec::from_iter(asked)).await.into_iter().flatten().chain([view.me()]).cloned().collect()
    }
}

/// The living members beside this node.
fn others(view: &ClusterView) -> impl Iterator<Item = &NodeId> {
    view.members()
        .iter()
        .filter(|member| member.live && member.node_id != *view.me())
        .map(|member| &member.node_id)
}
