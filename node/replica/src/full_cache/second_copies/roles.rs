//! Tells the store which cold keys it keeps: its role in each vnode.

use super::{IDLE, TIMEOUT};
use crate::{Replicas, Role, full_cache::homes, pacing::rest_after};
use futures::future::{join, join_all};
use shoal_membership::ClusterView;
use shoal_peer::message::{LacksEvicted, PeerError};
use std::collections::BTreeMap;
use tokio::sync::watch;

pub(super) async fn follow(replicas: &Replicas) {
    let (found, has_old_nodes) = watch::channel(false);
    join(follow_views(replicas, has_old_nodes), find_old_nodes(replicas, found)).await;
}

async fn follow_views(
    replicas @ Replicas { local, peers }: &Replicas,
    mut has_old_nodes: watch::Receiver<bool>,
) {
    let mut views = local.cluster.subscribe();
    loop {
        let view = views.borrow_and_update().clone();
        // A coordinator of 0.1.4 takes an evicted edit for a miss. With misses at ONE it does not go on to the home either.
        let least = match *has_old_nodes.borrow_and_update() {
            true if view.record().is_some_and(|it| it.settings().has_misses_at_one()) => Role::Home,
            true => Role::Partner,
            false => Role::Other,
        };
        let unknown = unknown_members(replicas, &view);
        if let Some(me) = view.my_index().filter(|_| view.members().len() > 1 || local.store.has_regions()) {
            local.store.share_keys_as_stand_in(
                |vnode| homes::role(&view, vnode, me, &unknown).min(least),
                |vnode| homes::lasting_role(&view, vnode, me).min(least),
            );
        }
        tokio::select! {
            biased;
            Ok(()) = views.changed() => {}
            Ok(()) = has_old_nodes.changed() => {}
            () = peers.cores.ticks.next(IDLE), if !unknown.is_empty() => {}
            else => return,
        }
    }
}

/// The members that gossip does not believe alive, although this node reaches them or has only begun to dial them.
fn unknown_members(replicas: &Replicas, view: &ClusterView) -> Vec<u16> {
    let may_live =
        |member| replicas.lives(view, member) || replicas.peers.is_new(&view.member(member).node_id);
    (0..view.members().len() as u16)
        .filter(|member| !view.member(*member).live && may_live(*member))
        .collect()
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
