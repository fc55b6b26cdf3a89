//! Keeps a full cluster warm through the loss of a node: each popular key stays on two owners, and a cold one on its home.
//!
//! ```text
//! hits -> the store marks a key as popular -> reports: to its partner -> replica/popular.rs: keep it, or refetch it
//! an owner goes or comes                   -> handover: all popular keys of its vnodes, the same way
//! ```
//!
//! `replica/owners.rs` chooses homes and partners, and `roles` tells them to the store. Other regions get the reports too. No member gets a
//! message until some member announces that it has evicted a value. `docs/operate/MEMORY.md` has the promises.

mod handover;
mod reports;
mod roles;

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
use shoal_proto::types::Vnode;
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
    let replicas = &replicas;
    let work = join4(
        roles::follow(replicas, live),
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

/// The owner that is told of the keys which are popular here.
fn partner(view: &ClusterView, vnode: Vnode) -> Option<u16> {
    owners::own_partner(view, vnode).filter(|_| !mutant::active("keep_hits_to_itself"))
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
