//! What an operator asks of the nodes.

use super::{Cluster, POLL};
use shoal_node::coordinator::RequestOptions;
use shoal_proto::types::Phase;
use std::{sync::atomic::Ordering::Relaxed, time::Duration};
use tokio::time::{sleep, timeout};

/// How long one node may take to begin a change of the members, and how long all may until it is done.
const CHANGE_PATIENCE: Duration = Duration::from_secs(3);
const CHANGE_LIMIT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy)]
pub(crate) enum Order {
    /// A node becomes a member, perhaps in the place of another.
    Add(usize, Option<usize>),
    Remove(usize),
    Copies(usize),
}

impl Cluster {
    /// Has a node tell what a recovery would lose, and confirms that.
    pub(crate) async fn recover(&self, node: usize) {
        let Some(coordinator) = self.node(node).map(|running| running.coordinator()) else {
            return;
        };
        let Ok(plan) = coordinator.operations().recover(None).await else { return };
        let recovered = coordinator.operations().recover(Some(&plan.confirmation)).await;
        tracing::info!(node, error = ?recovered.err(), "recovery");
    }

    /// Asks one node after the other for a change. Returns whether one has begun it.
    pub(crate) async fn begin(&self, order: Order) -> bool {
        for asked in self.nodes() {
            if self.order(asked, order).await {
                return true;
            }
        }
        false
    }

    /// Asks the nodes of a region until the change is done, or for [`CHANGE_LIMIT`]. Returns whether it is done.
    pub(crate) async fn change(&self, region: usize, order: Order) -> bool {
        let changed = async {
            for asked in self.region(region).into_iter().cycle() {
                sleep(POLL).await;
                // Some may not have heard of the last change, and the others all be down.
                let Some(record) = self.newest_record(region) else { continue };
                let (epoch, phase) = record.number();
                if self.newest_epochs[region].fetch_max(epoch, Relaxed) > epoch {
                    continue;
                }
                let is_member = |node: usize| record.index_of(&self.id(node)).is_some();
                let is_done = match order {
                    Order::Add(node, old) => is_member(node) && !old.is_some_and(is_member),
                    Order::Remove(node) => !is_member(node),
                    Order::Copies(copies) => record.table().replicas() == copies,
                };
                if phase == Phase::New && is_done {
                    return;
                }
                self.order(asked, order).await;
            }
        };
        timeout(CHANGE_LIMIT, changed)
            .await
            .inspect_err(|_| tracing::info!(?order, "no change in time"))
            .is_ok()
    }

    /// Returns whether the node has begun the change. The call runs on its machine, because it opens links.
    async fn order(&self, asked: usize, order: Order) -> bool {
        let Some(coordinator) = self.node(asked).map(|running| running.coordinator()) else {
            return false;
        };
        let ids = Vec::from_iter((0..self.size()).map(|node| self.id(node)));
        let options = RequestOptions { timeout: Some(CHANGE_PATIENCE), ..RequestOptions::default() };
        // A paused machine must not act on an order that was given up.
        let (_waiting, mut given_up) = tokio::sync::oneshot::channel::<()>();
        let begun = self.host(asked).spawn(async move {
            let members = &coordinator.operations().members;
            let begin = async {
                match order {
                    Order::Add(node, old) => {
                        members.add(&ids[node], old.map(|old| &ids[old]), &options).await
                    }
                    Order::Remove(node) => members.remove(&ids[node], false, &options).await,
                    Order::Copies(copies) => members.set_replicas(copies, &options).await,
                }
            };
            let begun = tokio::select! {
                biased;
                _ = &mut given_up => return false,
                begun = Box::pin(begin) => begun,
            };
            tracing::debug!(target: "journal", ?order, ?begun, "change of members");
            begun.is_ok()
        });
        matches!(timeout(2 * CHANGE_PATIENCE, begun).await, Ok(Ok(true)))
    }
}
