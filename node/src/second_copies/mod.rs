//! Keeps a full cluster warm through the loss of a node: each popular key stays on two owners, and a cold one on its home.
//!
//! ```text
//! hits -> the store marks a key as popular -> reports: to its partner -> replica/popular.rs: keep it, or refetch it
//! an owner goes or comes                   -> handover: all popular keys of its vnodes, the same way
//! ```
//!
//! `replica/owners.rs` chooses homes and partners. Other regions get the reports too. No member gets a message until some member announces that it has evicted a value.
//! `docs/operate/MEMORY.md` has the promises.

mod handover;
mod reports;

pub(crate) use handover::before_stop;

use crate::{
    metrics::Metrics,
    mutant,
    region::Regions,
    replica::{Replicas, owners},
    runtime_config::RuntimeConfig,
};
use futures::future::{join_all, join4};
use shoal_membership::ClusterView;
use shoal_peer::message::{AnnounceEviction, PeerError};
use shoal_proto::types::{Consistency, Version, Vnode};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

/// How often an idle part of this work looks for more. The store wakes nobody, which would cost each hit and each eviction.
const IDLE: Duration = Duration::from_millis(100);
/// How long another node has to answer a report or an announcement.
const TIMEOUT: Duration = Duration::from_millis(500);

/// Works until `shutdown`.
pub(crate) async fn run(
    replicas: Replicas,
    regions: Option<Arc<Regions>>,
    live: Arc<RuntimeConfig>,
    metrics: Arc<Metrics>,
    shutdown: CancellationToken,
) {
    let (replicas, cluster) = (&replicas, replicas.local.cluster.clone());
    replicas
        .local
        .store
        .follow_default_levels(move |key, version| takes_quorum(&cluster.glance(), &live, key, version));
    let work = join4(
        follow_roles(replicas),
        announce_eviction(replicas),
        reports::send_each(replicas, regions.as_deref(), &metrics),
        replicas.peers.cores.in_background(handover::follow_owners(replicas)),
    );
    tokio::select! {
        biased;
        () = shutdown.cancelled() => {}
        _ = work => {}
    }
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

/// The owner that is told of the keys which are popular here.
fn partner(view: &ClusterView, vnode: Vnode) -> Option<u16> {
    owners::own_partner(view, vnode).filter(|_| !mutant::active("keep_hits_to_itself"))
}

/// Tells the store which cold keys it keeps.
async fn follow_roles(Replicas { local, .. }: &Replicas) {
    let mut views = local.cluster.subscribe();
    loop {
        let view = views.borrow_and_update().clone();
        if let Some(me) = view.my_index().filter(|_| view.members().len() > 1 || local.store.has_regions()) {
            local.store.share_keys(|vnode| owners::role(&view, vnode, me));
        }
        if views.changed().await.is_err() {
            return;
        }
    }
}

/// Once this node has evicted a value, before or after its start, tells that to each living node, and again to each that has been away.
async fn announce_eviction(Replicas { local, peers }: &Replicas) {
    while !local.store.evicts_shared_keys() && !local.store.lacks_evicted_values() {
        peers.cores.ticks.next(IDLE).await;
    }
    local.vnodes.popularity.note_eviction();
    let (mut told, mut views) = (BTreeSet::new(), local.cluster.subscribe());
    loop {
        let view = views.borrow_and_update().clone();
        let others = view.nodes().values().filter(|node| node.live && node.node_id != *view.me());
        let others =
            BTreeSet::from_iter(others.map(|node| (node.node_id.clone(), node.generation, node.ready)));
        told.retain(|node| others.contains(node));
        let untold = Vec::from_iter(others.difference(&told).cloned());
        let replies =
            join_all(untold.iter().map(|(node, ..)| peers.ask(node, AnnounceEviction, TIMEOUT))).await;
        told.extend(
            untold.into_iter().zip(replies).filter(|it| it.1 != Err(PeerError::NoReply)).map(|it| it.0),
        );
        if told == others && views.changed().await.is_err() {
            return;
        }
        peers.cores.ticks.next(IDLE).await;
    }
}
