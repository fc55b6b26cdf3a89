//! The worker that measures the usage of quotas in the store, and exchanges it with all nodes.

use bytes::Bytes;
use shoal_membership::ClusterView;
use shoal_node_base::{limits, quota::Quotas};
use shoal_node_coordinator::pubsub::Bus;
use shoal_node_replica::LocalReplica;
use shoal_proto::types::{Message, MessageKind};
use std::sync::Arc;
use tokio::time::{Instant, sleep};

/// Runs until it is dropped. It does nothing while there is no quota.
pub(super) async fn exchange(quotas: Arc<Quotas>, local: Arc<LocalReplica>, bus: Arc<Bus>) {
    bus.serve_quotas(quotas.clone());
    let (mut measured, mut reported) = (Arc::<[Bytes]>::default(), Instant::now());
    loop {
        let meters = quotas.meters();
        if !meters.prefixes().eq(measured.iter()) {
            measured = meters.prefixes().cloned().collect();
            local.store.measure_prefixes(&measured);
            while local.store.count_prefixes() {
                tokio::task::yield_now().await;
            }
        }
        if measured.is_empty() {
            quotas.changed().await;
            reported = Instant::now();
            continue;
        }
        sleep(limits::QUOTA_REPORT_EVERY).await;
        let (view, elapsed) =
            (local.cluster.view(), std::mem::replace(&mut reported, Instant::now()).elapsed());
        let copies = view.record().map_or(1, |record| record.table().replicas() as u64);
        let report = meters.report(usage(&local, &view, copies), copies, elapsed);
        bus.tell_peers(&Message::new(MessageKind::QuotaUsage, view.me().as_str().as_bytes(), &report));
    }
}

/// This node's part of the bytes of all `copies` under each prefix. Where owners evict, keys have fewer copies than that, so the copy on
/// the first owner stands for all. No other owner takes over that count, which would overlap with the first one's last report.
fn usage(local: &LocalReplica, view: &ClusterView, copies: u64) -> Vec<u64> {
    let mut vnodes = view.held_vnodes();
    if !local.cluster_evicts() {
        return local.store.prefix_bytes(&vnodes);
    }
    vnodes.retain(|vnode| view.owners(*vnode).first().copied() == view.my_index());
    local.store.prefix_bytes(&vnodes).into_iter().map(|bytes| bytes * copies).collect()
}
