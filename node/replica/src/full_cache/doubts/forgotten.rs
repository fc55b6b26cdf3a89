//! Raises a doubt for an absent owner once this node has forgotten a write from the time of that absence.
//!
//! A busy cache evicts a value that was written at ONE, and then drops its eviction record. Hints are bounded too, so nothing may be left
//! to outrank the older value on the absent owner. Only the home of a vnode judges this, because it keeps new values longest. An owner that
//! another one reaches is not absent.
//!
//! A doubt costs the owner its cold keys, so one that is back gets none. The store keeps the records that it has missed instead, until
//! anti-entropy has brought them (`node/store/src/eviction/absences.rs`).

use crate::{Replicas, full_cache::homes::home};
use shoal_membership::{ClusterView, view::MemberView};
use shoal_peer::message::{Doubt, TagRange};
use shoal_proto::types::{NodeId, UnixMillis};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::Instant;

/// How often a node that evicts looks at the other members.
const LOOK: Duration = Duration::from_millis(200);
/// How often any other node looks whether it has begun to evict.
const IDLE: Duration = Duration::from_secs(1);

pub(super) async fn watch(replicas: &Replicas) {
    let (local, mut silent_since) = (&replicas.local, BTreeMap::<NodeId, UnixMillis>::new());
    while !local.store.lacks_evicted_values() {
        replicas.peers.cores.ticks.next(IDLE).await;
    }
    local.time.wait_trusted().await;
    loop {
        let (view, before) = (local.cluster.view(), std::mem::take(&mut silent_since));
        let mut absent = Vec::new();
        for (member, node) in (0..).zip(view.members().iter().map(|it| &it.node_id)) {
            let is_absent = !replicas.lives(&view, member) || !replicas.can_ask(&view, member);
            // Gossip takes seconds to notice a pause, and the member misses the writes of those too.
            let overdue = overdue(replicas, &view, member);
            if !is_absent && overdue < LOOK {
                if let Some(since) = before.get(node) {
                    // Its absence may have begun just after the look before.
                    let began = UnixMillis(since.0.saturating_sub(LOOK.as_millis() as u64));
                    local.store.note_absence(began..=local.now());
                }
                continue;
            }
            let began = UnixMillis(local.now().0.saturating_sub(overdue.as_millis() as u64));
            let since = before.get(node).copied().unwrap_or(began);
            silent_since.insert(node.clone(), since);
            absent.extend(is_absent.then_some((member, since)));
        }
        // A member that is left behind loses its cold keys anyway.
        let is_awaited = |it: &MemberView| !it.left_behind && silent_since.contains_key(&it.node_id);
        local.store.set_open_absence(view.members().iter().any(is_awaited));
        for (member, since) in absent {
            doubt_if_forgotten(replicas, &view, member, since).await;
        }
        replicas.peers.cores.ticks.next(LOOK).await;
    }
}

fn overdue(replicas: &Replicas, view: &Arc<ClusterView>, member: u16) -> Duration {
    replicas.peers.links_of(view).to(member).map_or(Duration::ZERO, |links| links.overdue(Instant::now()))
}

async fn doubt_if_forgotten(replicas: &Replicas, view: &ClusterView, absent: u16, since: UnixMillis) {
    let (local, mut vnodes) = (&replicas.local, view.my_vnodes());
    // In a minority, this node is the one that is absent.
    let is_minority =
        |owners: &[u16]| 2 * owners.iter().filter(|it| view.member(**it).live).count() < owners.len();
    vnodes.retain(|vnode| {
        local.store.newest_dropped(*vnode).is_some_and(|tag| tag.millis() > since)
            && view.owners(*vnode).contains(&absent)
            && !is_minority(view.owners(*vnode))
            && home(view, *vnode) == view.my_index()
    });
    let Some(first) = vnodes.first() else { return };
    let witnesses = view.co_owners(*first).filter(|it| *it != absent && replicas.can_ask(view, *it));
    let witnesses = Vec::from_iter(witnesses.chain(view.my_index()));
    // A flush drops versions too, but the ring record tells the owner of that.
    if let Some(through) = local.store.newest_forgotten().filter(|tag| tag.millis() > since)
        && !matches!(replicas.who_reaches(view, &witnesses, absent).await, Ok(Some(_)))
    {
        let vnodes = vnodes.into_iter().map(|vnode| (vnode, TagRange { above: None, through })).collect();
        let owner = &view.member(absent).node_id;
        local.keep_doubts(owner, Doubt { owner: owner.clone(), keys: None, vnodes }.into());
    }
}
