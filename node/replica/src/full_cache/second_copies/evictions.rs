//! Tells the other nodes that this one has evicted values, so that they report popular keys and ask homes first.
//!
//! Only nodes of 0.1.5 need the news to find every key. Later ones [go by each answer](crate::LocalReplica::completeness).

use super::{IDLE, TIMEOUT};
use crate::Replicas;
use futures::future::join_all;
use shoal_peer::message::{AnnounceEviction, PeerError};
use std::collections::BTreeSet;

/// Once this node has evicted a value, before or after its start, tells that to each living node, and again to each that has been away.
pub(super) async fn announce(Replicas { local, peers }: &Replicas) {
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
