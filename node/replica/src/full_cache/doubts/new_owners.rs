//! Gives the doubts about an absent owner to the new owners of its vnodes, because the old ones may be switched off before it returns.
//!
//! That happens with each record of a change of members. Until the new owners are read, further doubts reach only the old ones.

use super::{ALL, TIMEOUT, calls::next_page};
use crate::{Replicas, new_holders};
use shoal_membership::ClusterView;
use shoal_node_base::{limits, mutant};
use shoal_proto::types::{NodeId, Vnode};
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::timeout;

pub(super) async fn follow(replicas: &Replicas) {
    let mut views = replicas.local.cluster.subscribe();
    let (mut before, mut number, mut told) = (views.borrow().clone(), None, BTreeSet::new());
    while !mutant::active("doubts_stay_with_old_owners") {
        let view = views.borrow_and_update().clone();
        let present = view.record().map(|record| record.number());
        if std::mem::replace(&mut number, present) != present {
            told.clear();
        }
        if !tell_all(replicas, (&before, &view), &mut told).await {
            _ = timeout(TIMEOUT, views.changed()).await;
            continue;
        }
        if view.record().is_none_or(|record| record.handover().is_none()) {
            before = view;
        }
        if views.changed().await.is_err() {
            return;
        }
    }
}

/// Returns whether all that hold a vnode only `after` the change have been `told`.
async fn tell_all(
    replicas: &Replicas,
    (before, after): (&ClusterView, &ClusterView),
    told: &mut BTreeSet<NodeId>,
) -> bool {
    let mut absent = replicas.local.vnodes.doubts.pending_owners();
    absent.retain(|owner| owner != after.me());
    let Some(record) = after.record().filter(|_| !absent.is_empty()) else { return true };
    let mut gains = BTreeMap::<&NodeId, BTreeSet<Vnode>>::new();
    for vnode in (0..record.table().vnodes()).map(Vnode) {
        for keeper in new_holders(before, after, vnode).filter(|it| *it != after.me() && !told.contains(it)) {
            gains.entry(keeper).or_default().insert(vnode);
        }
    }
    for (keeper, vnodes) in &gains {
        if tell(replicas, keeper, &absent, vnodes).await.is_some() {
            told.insert((*keeper).clone());
        }
    }
    gains.keys().all(|keeper| told.contains(keeper))
}

/// Gives `keeper` the doubts about the `absent` owners in these `vnodes`. `None` if it has not taken them.
async fn tell(
    replicas: &Replicas,
    keeper: &NodeId,
    absent: &[NodeId],
    vnodes: &BTreeSet<Vnode>,
) -> Option<()> {
    for owner in absent.iter().filter(|owner| *owner != keeper) {
        let mut next = Some(ALL.0);
        while let Some(from) = next {
            let mut page = replicas.local.vnodes.doubts.page(owner, from, ALL.1, limits::DOUBT_PAGE_KEYS);
            next = next_page(&page);
            page.retain(|vnode| vnodes.contains(&vnode));
            (page.is_empty() || replicas.give_doubts(keeper, owner, &page).await).then_some(())?;
        }
    }
    Some(())
}
