//! Lets every node know whether a member has evicted values, so that a key may be on one owner only.
//!
//! Such a member tells each node that gossip shows to it. A node that starts serves requests before that, so it asks the members.

use super::{IDLE, TIMEOUT};
use crate::replica::Replicas;
use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use shoal_peer::message::{AnnounceEviction, ClusterEvicts, PeerError};
use std::{collections::BTreeSet, time::Duration};

/// How long a node that starts waits for a member's answer. If no member knows, it then relies on announcements.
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

/// Ends the time after a start in which this node has to assume that the cluster evicts. One member that knows is enough.
pub(super) async fn ask_members(replicas: &Replicas) {
    let (mut views, popularity) = (replicas.local.cluster.subscribe(), &replicas.local.vnodes.popularity);
    let Ok(view) = views.wait_for(|view| view.record().is_some()).await.map(|view| view.clone()) else {
        return;
    };
    let members = view.members().iter().map(|member| &member.node_id);
    let mut replies =
        FuturesUnordered::from_iter(members.map(|it| replicas.ask(it, ClusterEvicts, PATIENCE)));
    while let Some(reply) = replies.next().await {
        match reply {
            Ok(Some(true)) => popularity.note_eviction(),
            Ok(Some(false)) => {}
            Ok(None) | Err(_) => continue,
        }
        break;
    }
    popularity.set_asking(false);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        assembly::testing::{NOW, TestNode},
        test_support::put_value,
    };
    use futures::FutureExt as _;

    /// Whether `node` takes the cluster to evict once it has asked, as after a start.
    async fn learns(node: &TestNode) -> bool {
        let local = &node.replicas().local;
        local.vnodes.popularity.set_asking(true);
        assert!(local.cluster_may_evict());
        ask_members(node.replicas()).await;
        local.cluster_may_evict()
    }

    #[tokio::test]
    async fn a_node_that_starts_learns_of_evictions_only_from_a_member_that_lacks_values() {
        let nodes = TestNode::cluster(3, 3).await;
        let locals = [1, 2].map(|it| &nodes[it].replicas().local);
        locals.iter().for_each(|local| local.vnodes.popularity.note_eviction());
        assert!(!learns(&nodes[0]).await);

        put_value(locals[1], "evicted");
        locals[1].store.set_max_bytes(1);
        while !locals[1].store.lacks_evicted_values() {
            locals[1].store.expire(NOW, 100);
        }
        assert!(learns(&nodes[0]).await);
    }

    #[tokio::test]
    async fn a_member_vouches_that_nobody_evicts_only_once_it_has_asked_itself() {
        let node = TestNode::alone();
        let reply = || node.replicas().ask(node.id(), ClusterEvicts, PATIENCE).now_or_never();
        node.replicas().local.vnodes.popularity.set_asking(true);
        assert_eq!(reply(), Some(Ok(None)));
        ask_members(node.replicas()).await;
        assert_eq!(reply(), Some(Ok(Some(false))));
    }
}
