//! Lets every node know whether a member has evicted values, so that a key may be on one owner only.
//!
//! Such a member tells each node that gossip shows to it. A node that starts serves requests before that, so it asks the members.

use super::{IDLE, TIMEOUT};
use crate::replica::Replicas;
use futures::future::join_all;
use shoal_peer::message::{AnnounceEviction, LacksEvicted, PeerError};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{Instant, sleep_until};

/// How long a node that starts waits for a member's answer. With 0.1.4 a member gives none, but makes its announcement meanwhile.
const PATIENCE: Duration = Duration::from_secs(2);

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

/// Ends the time after a start in which this node has to assume that the cluster evicts.
pub(super) async fn ask_members(replicas: &Replicas) {
    let (mut views, popularity) = (replicas.local.cluster.subscribe(), &replicas.local.vnodes.popularity);
    let Ok(view) = views.wait_for(|view| view.record().is_some()).await.map(|view| view.clone()) else {
        return;
    };
    let deadline = Instant::now() + PATIENCE;
    let ask = async |member| match replicas.ask(member, LacksEvicted, PATIENCE).await {
        Ok(true) => popularity.note_eviction(),
        Ok(false) => {}
        Err(_) => sleep_until(deadline).await,
    };
    join_all(Vec::from_iter(view.members().iter().map(|member| ask(&member.node_id)))).await;
    popularity.set_asking(false);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::assembly::testing::TestNode;

    #[tokio::test]
    async fn a_node_that_starts_assumes_evictions_until_all_members_have_answered_or_had_their_time() {
        let nodes = TestNode::cluster(3, 3).await;
        let (replicas, began) = (nodes[0].replicas(), Instant::now());
        nodes[0].unplug(nodes[2].id());
        replicas.local.vnodes.popularity.set_asking(true);
        assert!(replicas.local.cluster_may_evict() && !replicas.local.cluster_evicts());

        ask_members(replicas).await;
        assert!(began.elapsed() >= PATIENCE && !replicas.local.cluster_may_evict());
    }
}
