//! Which owner a read at ONE asks first, so that a node's clients see their own atomic operations.
//!
//! An edit is answered before the third owner has it. So its round also waits for the owner that the coordinator [ranks](rank) first,
//! and the coordinator keeps to that owner for a while, even if it is late. Other reads prefer, among equals, an owner to which a message is about to leave.

use shoal_membership::{ClusterView, ring::SLOTS};
use shoal_node_replica::read_order::{Prospect, is_near, rank};
use shoal_proto::types::{UnixMillis, Vnode};
use std::{
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::Duration,
};

/// For so long after its deadline an edit may be on its way to the other owners.
const SPREAD: Duration = Duration::from_secs(2);

/// The owners that the reads of a coordinator may ask first: itself, and another unless it can always answer. A gateway is no `member`.
pub(crate) fn read_first_by(view: &ClusterView, vnode: Vnode, member: Option<u16>) -> [Option<u16>; 2] {
    let owners = view.owners(vnode);
    let own = member.filter(|member| owners.contains(member));
    if own.is_some_and(|own| view.is_ready(own)) {
        return [own, None];
    }
    let others = owners.iter().copied().filter(|owner| Some(*owner) != own);
    [
        own,
        others.min_by_key(|owner| {
            rank(view, *owner, Prospect { is_near: is_near(view, member, *owner), ..Prospect::default() })
        }),
    ]
}

/// The second until which reads keep to the first owner: for each hash slot, and the latest of all.
pub(crate) struct EditedSlots {
    until: Box<[AtomicU32]>,
    latest: AtomicU32,
}

impl EditedSlots {
    pub(crate) fn new() -> Self {
        Self { until: (0..SLOTS).map(|_| AtomicU32::new(0)).collect(), latest: AtomicU32::new(0) }
    }

    /// Notes an atomic operation on `key` that begins `now`.
    #[inline]
    pub(crate) fn note(
        &self,
        view: &ClusterView,
        (vnode, key): (Vnode, &[u8]),
        now: UnixMillis,
        timeout: Duration,
    ) {
        if view.is_owner(vnode) && view.my_index().is_some_and(|me| view.is_ready(me)) {
            return;
        }
        let until = second(now).saturating_add((timeout + SPREAD).as_secs() as u32 + 1);
        // A load leaves the cache line shared between cores.
        for mark in [&self.until[usize::from(view.slot_of(key))], &self.latest] {
            if mark.load(Relaxed) < until {
                mark.fetch_max(until, Relaxed);
            }
        }
    }

    /// Whether some owner of `key` may still lack an edit that this node has coordinated.
    #[inline]
    pub(crate) fn has(&self, view: &ClusterView, key: &[u8], now: UnixMillis) -> bool {
        let now = second(now);
        now < self.latest.load(Relaxed) && now < self.until[usize::from(view.slot_of(key))].load(Relaxed)
    }
}

/// Since 2001, so that it fits for as long as tags do.
fn second(time: UnixMillis) -> u32 {
    (time.0 / 1_000).saturating_sub(1_000_000_000) as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::{cluster_of, node_id};

    #[test]
    fn a_round_waits_for_the_owner_that_its_coordinator_reads() {
        let cluster = cluster_of(5, 3, 4);
        cluster.set_ready(false);
        let first = |member| read_first_by(&cluster.view(), Vnode(0), member);
        assert_eq!(first(Some(2)), [Some(2), None]);
        assert_eq!([first(Some(4)), first(None)], [[None, Some(1)]; 2], "the first owner is not ready");
        cluster.observe_reachable(&node_id(1), false);
        assert_eq!(first(Some(0)), [Some(0), Some(2)]);
    }

    #[test]
    fn reads_keep_to_that_owner_only_in_an_edited_slot_and_for_a_while() {
        let (slots, view) = (EditedSlots::new(), cluster_of(5, 3, 4).view());
        let at = |seconds: u64| UnixMillis(1_700_000_000_000 + 1_000 * seconds);
        slots.note(&view, (Vnode(1), b"{a}1"), at(0), Duration::from_secs(1));
        assert!(slots.has(&view, b"{a}2", at(3)));
        assert!(!slots.has(&view, b"b", at(3)) && !slots.has(&view, b"{a}1", at(4)));
    }
}
