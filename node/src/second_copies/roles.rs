//! Tells the store which cold keys it keeps: its role in each vnode, and the default levels of keys.

use super::{IDLE, TIMEOUT};
use crate::{
    replica::{Replicas, Role, owners, pacing::rest_after},
    runtime_config::RuntimeConfig,
};
use futures::future::{join, join_all};
use shoal_membership::ClusterView;
use shoal_peer::message::{LacksEvicted, PeerError};
use shoal_proto::types::{Consistency, Version};
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::watch;

pub(super) async fn follow(replicas: &Replicas, live: Arc<RuntimeConfig>) {
    let (cluster, store) = (replicas.local.cluster.clone(), &replicas.local.store);
    store.follow_default_levels(move |key, version| takes_quorum(&cluster.glance(), &live, key, version));
    let (found, has_old_nodes) = watch::channel(false);
    join(follow_views(replicas, has_old_nodes), find_old_nodes(replicas, found)).await;
}

/// Whether a request that names no level takes a quorum to make such a `version` of `key`.
fn takes_quorum(view: &ClusterView, live: &RuntimeConfig, key: &[u8], version: &Version) -> bool {
    let Some(settings) = view.record().map(|record| record.settings()) else { return true };
    let level = match version.ballot() {
        Some(_) => settings.edit_levels_of(key).edit.unwrap_or(Consistency::Quorum),
        None => settings.level_of(key, |levels| levels.write).unwrap_or_else(|| live.write_consistency()),
    };
    level != Consistency::One
}

async fn follow_views(Replicas { local, .. }: &Replicas, mut has_old_nodes: watch::Receiver<bool>) {
    let mut views = local.cluster.subscribe();
    loop {
        let view = views.borrow_and_update().clone();
        // A coordinator of 0.1.4 takes an evicted edit for a miss. With misses at ONE it does not go on to the home either.
        let least = match *has_old_nodes.borrow_and_update() {
            true if view.record().is_some_and(|it| it.settings().has_misses_at_one()) => Role::Home,
            true => Role::Partner,
            false => Role::Other,
        };
        if let Some(me) = view.my_index().filter(|_| view.members().len() > 1 || local.store.has_regions()) {
            local.store.share_keys(|vnode| owners::role(&view, vnode, me).min(least));
        }
        tokio::select! {
            biased;
            Ok(()) = views.changed() => {}
            Ok(()) = has_old_nodes.changed() => {}
            else => return,
        }
    }
}

/// Once the cluster evicts, tells whether a living member or gateway runs 0.1.4. It asks each start of a node with a call that 0.1.4 lacks.
async fn find_old_nodes(Replicas { local, peers }: &Replicas, found: watch::Sender<bool>) {
    while !local.cluster_evicts() {
        peers.cores.ticks.next(IDLE).await;
    }
    let (mut is_old, mut views) = (BTreeMap::new(), local.cluster.subscribe());
    loop {
        let view = views.borrow_and_update().clone();
        is_old.retain(|(node, start), _| {
            view.nodes().get(node).is_some_and(|it| it.live && it.generation == *start)
        });
        let others = view.nodes().values().filter(|node| node.live && node.node_id != *view.me());
        let starts = others.map(|node| (node.node_id.clone(), node.generation));
        let unknown = Vec::from_iter(starts.filter(|start| !is_old.contains_key(start)));
        let replies = join_all(unknown.iter().map(|(node, _)| peers.ask(node, LacksEvicted, TIMEOUT))).await;
        let knows_all = !replies.contains(&Err(PeerError::NoReply));
        let answered =
            unknown.into_iter().zip(replies).filter(|(_, reply)| *reply != Err(PeerError::NoReply));
        is_old.extend(answered.map(|(start, reply)| (start, reply == Err(PeerError::UnknownCall))));
        let has_any = is_old.values().any(|it| *it);
        found.send_if_modified(|told| std::mem::replace(told, has_any) != has_any);
        join(rest_after(&view), peers.cores.ticks.next(IDLE)).await;
        if knows_all && views.changed().await.is_err() {
            return;
        }
    }
}
