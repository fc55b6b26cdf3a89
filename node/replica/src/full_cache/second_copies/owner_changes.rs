//! Hands over all popular keys of a vnode when one of its owners goes or comes. Reports would reach only the keys that are read
//! before the next owner goes.

use super::{IDLE, partner};
use crate::{Replicas, full_cache::homes};
use futures::future::join_all;
use shoal_membership::ClusterView;
use shoal_node_base::limits;
use shoal_peer::message::{HandOverPopular, HashedKey, PeerError, PopularKey};
use shoal_proto::types::Vnode;
use shoal_store::Store;
use std::{
    collections::BTreeMap,
    hash::{Hash as _, Hasher as _},
    time::Duration,
};
use tokio::{
    task::yield_now,
    time::{sleep, timeout},
};
use xxhash_rust::xxh3::Xxh3Default;

/// How long an owner has to fetch the keys of one message.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a node that stops hands over. Its other popular keys keep the copies of their partners.
const BEFORE_STOP: Duration = Duration::from_secs(5);
/// The pause before a handover that has failed begins again.
const RETRY: Duration = Duration::from_secs(1);

/// Hands over each vnode to its partner, and again whenever the owners that serve it have changed.
pub(super) async fn follow_owners(replicas: &Replicas) {
    let (local, mut done) = (&replicas.local, BTreeMap::new());
    while !local.cluster_evicts() {
        replicas.peers.cores.ticks.next(IDLE).await;
    }
    let mut views = local.cluster.subscribe();
    loop {
        let view = views.borrow_and_update().clone();
        done.retain(|vnode, owners| view.is_owner(*vnode) && *owners == fingerprint(&view, *vnode));
        let (mut due, mut is_complete) = (BTreeMap::<u16, Vec<Vnode>>::new(), true);
        for vnode in view.my_vnodes().into_iter().filter(|vnode| !done.contains_key(vnode)) {
            if view.is_changing(vnode) || !local.takes_part_in_refetch(&view, vnode) {
                is_complete = false;
            } else if let Some(partner) = partner(&view, vnode) {
                due.entry(partner).or_default().push(vnode);
            }
        }
        for (partner, vnodes) in due {
            let handed = hand_over(replicas, &view, partner, &vnodes).await;
            done.extend(vnodes[..handed].iter().map(|vnode| (*vnode, fingerprint(&view, *vnode))));
            is_complete &= handed == vnodes.len();
        }
        tokio::select! {
            biased;
            changed = views.changed() => if changed.is_err() { return },
            () = sleep(RETRY), if !is_complete => {}
        }
    }
}

/// Leaves this node's popular keys on two other owners, so that the next node may stop as soon as this one is back.
pub async fn before_stop(replicas: &Replicas) {
    let (view, mut due) = (replicas.local.cluster.view(), BTreeMap::<u16, Vec<Vnode>>::new());
    if !replicas.local.cluster_evicts() {
        return;
    }
    for vnode in view.my_vnodes() {
        let heirs = homes::keepers(&view, homes::others_serving(&view, vnode));
        heirs.for_each(|heir| due.entry(heir).or_default().push(vnode));
    }
    let each = Vec::from_iter(due.iter().map(|(heir, vnodes)| hand_over(replicas, &view, *heir, vnodes)));
    if timeout(BEFORE_STOP, join_all(each)).await.is_err() {
        tracing::info!("this node stops before it has handed over all its popular keys");
    }
}

/// Returns how many of `vnodes` the member `to` has taken.
async fn hand_over(
    Replicas { local, peers }: &Replicas,
    view: &ClusterView,
    to: u16,
    vnodes: &[Vnode],
) -> usize {
    let popular = |key: HashedKey| Some(PopularKey { key, hits: local.store.popular_hits(key.1)? });
    let send = |keys| peers.ask(&view.member(to).node_id, HandOverPopular { keys }, TIMEOUT);
    send_pages(&local.store, vnodes, popular, send).await
}

/// Sends what it `picks` of the values of `vnodes`, until a page is not taken. Returns how many of the vnodes are done.
pub(super) async fn send_pages<K, F: Future<Output = Result<bool, PeerError>>>(
    store: &Store,
    vnodes: &[Vnode],
    picks: impl Fn(HashedKey) -> Option<K>,
    send: impl Fn(Vec<K>) -> F,
) -> usize {
    let (mut keys, mut taken, mut walked, mut after) = (Vec::new(), 0, 0, None);
    while let Some(&vnode) = vnodes.get(walked) {
        let hashes = store.hashes(vnode, after, limits::REFETCH_KEYS);
        keys.extend(hashes.iter().filter_map(|hash| picks((vnode, *hash))));
        after = hashes.get(limits::REFETCH_KEYS - 1).copied();
        walked += usize::from(after.is_none());
        if keys.len() >= limits::REFETCH_KEYS || (walked == vnodes.len() && !keys.is_empty()) {
            match send(std::mem::take(&mut keys)).await {
                Ok(true) => taken = walked,
                Ok(false) | Err(PeerError::NoReply) => return taken,
                Err(PeerError::UnknownCall) => break,
            }
        } else if !hashes.is_empty() {
            yield_now().await;
        }
    }
    vnodes.len()
}

/// Changes when another owner of `vnode` begins or ceases to serve it, or has lost its memory.
fn fingerprint(view: &ClusterView, vnode: Vnode) -> u64 {
    let mut hasher = Xxh3Default::new();
    for member in homes::others_serving(view, vnode).map(|owner| view.member(owner)) {
        (member.node_id.as_str(), member.generation).hash(&mut hasher);
    }
    hasher.finish()
}
