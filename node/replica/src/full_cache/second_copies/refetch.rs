//! Fetches values that this node has evicted from an owner that still holds them, and serves such refetches.
//!
//! `node/store/src/eviction/refetch.rs` has the rules that keep an old value from coming back. Here both owners also make sure that
//! their memory is trusted under one fence, and that no flush covers the value. The target skips a value that is in
//! [doubt](crate::full_cache::doubts) on the source, which may not know that yet.

use crate::{
    LocalReplica, Nearby, Need, Replicas,
    local::{batch::admits, owns},
};
use shoal_membership::{
    ClusterView,
    hooks::{sometimes, stall},
};
use shoal_node_base::{limits, mutant};
use shoal_peer::{
    batch::fence,
    message::{HashedKey, Refetch, Refetched},
};
use shoal_proto::types::{NodeId, Tag, Trust, Vnode, WriterId};
use shoal_store::{self, Held, Loads};
use std::{sync::atomic::Ordering::Relaxed, time::Duration};
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(2);

/// What has come of one page.
pub(super) struct Page {
    /// For so many of the keys.
    pub(super) answered: usize,
    pub(super) bytes: usize,
    /// It has refused a value that it may take later, as when the source has yet to finish a pass of anti-entropy.
    pub(super) may_repeat: bool,
}

impl Replicas {
    /// Refetches a page of `keys` from `source`. `None` without an answer.
    pub(super) async fn refetch(&self, source: &NodeId, keys: &[HashedKey]) -> Option<Page> {
        let (local, keys) = (&self.local, &keys[..keys.len().min(limits::REFETCH_KEYS)]);
        let (view, began) = (local.cluster.view(), Instant::now());
        let awaited = Vec::from_iter(keys.iter().enumerate().filter_map(|(place, &(vnode, hash))| {
            let refetch = local
                .takes_part_in_refetch(&view, vnode)
                .then(|| local.store.begin_refetch(vnode, hash))??;
            Some((place, refetch, fence(&view, vnode)))
        }));
        if awaited.is_empty() {
            return Some(Page { answered: keys.len(), bytes: 0, may_repeat: false });
        }
        let clock = Tag::from_ticks(local.clock.ticks(), WriterId::client(u64::MAX))?;
        let asked = awaited.iter().map(|(place, _, fence)| (keys[*place], *fence)).collect();
        let page = self.peers.ask(source, Refetch { clock, keys: asked }, TIMEOUT).await.ok()?;
        stall("slow refetch", view.me().as_str()).await;
        let answered = awaited.get(page.len().max(1)).map_or(keys.len(), |(place, ..)| *place);
        let (mut bytes, mut may_repeat) = (0, false);
        for ((_, refetch, fence), copy) in awaited.iter().zip(page) {
            let Some(mut copy) = copy else { continue };
            if copy.entry.value().is_some_and(|value| value.is_reference()) {
                self.fill(&copy.key, &mut copy.entry, Need::Page, &Nearby::new(self, Some(source)))
                    .await
                    .ok()?;
            }
            bytes += copy.key.as_bytes().len() + copy.entry.value_size();
            let sealed = local.store.watermarks(refetch.vnode).sealed;
            if view.is_changing(refetch.vnode) {
                // No pass runs under this fence, and the next one lists this owner again.
                copy.confirmed = copy.confirmed.max(sealed);
            }
            // A doubt that was delivered while a slow copy travelled may be forgotten by now.
            let is_late = local.vnodes.doubts.has_forgotten_since(began);
            let is_in_doubt = is_late
                || local.doubts_value(|it| it == source, (refetch.vnode, &copy.key), &copy.entry.rank());
            may_repeat |= is_late;
            if !is_in_doubt || mutant::active("refetch_without_doubt") {
                may_repeat |= !local.store_refetched(refetch, *fence, &copy) && copy.confirmed < sealed;
            }
        }
        local.vnodes.popularity.refetched_bytes.fetch_add(bytes as u64, Relaxed);
        Some(Page { answered, bytes, may_repeat })
    }
}

impl LocalReplica {
    /// Whether this node's memory and watermarks of `vnode` are those that the other owners count on, or will after a change of
    /// members.
    ///
    /// A snapshot stays unchecked while a co-owner is dead. A change does not wait for that, as its new owners rebuild from this memory anyway.
    pub(crate) fn takes_part_in_refetch(&self, view: &ClusterView, vnode: Vnode) -> bool {
        let members_change = || view.record().is_some_and(|record| record.handover().is_some());
        self.vnodes.trust(vnode) == Trust::Ready
            && owns(view, vnode)
            && !self.vnodes.is_behind()
            && (!self.vnodes.is_unchecked(vnode) || members_change())
            && self.time.is_trusted()
    }

    /// Whether this node takes part in refetches of `vnode` by the newest view, which must have this `fence`.
    pub(crate) fn refetches_under(&self, vnode: Vnode, fence: u64) -> bool {
        let view = self.cluster.glance();
        admits(&view, vnode, fence) && self.takes_part_in_refetch(&view, vnode)
    }

    /// Answers [`Refetch`].
    pub(crate) async fn serve_refetch(&self, Refetch { clock, keys }: Refetch) -> Vec<Option<Refetched>> {
        let (view, now, mut bytes, mut found) = (self.cluster.view(), self.now(), 0, Vec::new());
        self.clock.observe(clock);
        for ((vnode, hash), fence) in keys.into_iter().take(limits::REFETCH_KEYS) {
            // A round may take a key for missing without the owners that are not read.
            let is_source = admits(&view, vnode, fence)
                && view.is_owner(vnode)
                && self.takes_part_in_refetch(&view, vnode);
            let copy = is_source.then(|| self.store.serve_refetch(vnode, hash, clock, now)).flatten();
            let copy = copy.filter(|(_, held, _)| self.acceptor().is_confirmed(vnode, &held.rank()));
            bytes += copy.as_ref().map_or(0, |(key, held, _)| key.as_bytes().len() + held.value_size());
            if bytes > limits::REFETCH_PAGE_BYTES && !found.is_empty() {
                break;
            }
            found.push(copy);
        }
        let mut loads = Loads::of(found.iter().flatten().filter_map(|(_, held, _)| match held {
            Held::Stub(stub) => Some(*stub),
            Held::Entry(_) => None,
        }));
        self.store.load(&mut loads).await;
        let copies = found.into_iter().map(|copy| {
            let (key, held, confirmed) = copy?;
            let mut entry = loads.entry(held)?;
            self.shorten_entry(&key, &mut entry);
            Some(Refetched { key, entry, confirmed })
        });
        copies.collect()
    }

    fn store_refetched(&self, refetch: &shoal_store::Refetch<'_>, fence: u64, copy: &Refetched) -> bool {
        let (Refetched { key, entry, confirmed }, vnode) = (copy, refetch.vnode);
        // No round may find the key missing meanwhile.
        let _agreeing = self.lanes().agreeing(vnode);
        let (view, rank) = (self.cluster.view(), entry.rank());
        let is_valid = admits(&view, vnode, fence)
            && self.takes_part_in_refetch(&view, vnode)
            && !self.is_gone(&view, key.as_bytes(), rank.tag);
        self.clock.observe(rank.stamp());
        // A node that stops may be writing its snapshot.
        let is_stored =
            is_valid && !self.vnodes.is_stopping() && refetch.finish(key, entry, *confirmed, self.now());
        if is_stored {
            sometimes("popular value refetched");
            self.vnodes.popularity.refetched.fetch_add(1, Relaxed);
            self.tell_leases(vnode, || refetch.hash, &rank);
            self.reconsider(&view, vnode, key, rank.tag);
        }
        is_stored
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{NOW, TestReplica, doubt_about, put_value};
    use futures::poll;
    use std::pin::pin;

    /// An owner that returns hands over its popular keys at once, before it has been told of a listing.
    #[tokio::test]
    async fn a_value_in_doubt_is_not_refetched_from_an_owner_that_lacks_its_doubt() {
        let nodes = TestReplica::cluster(3, 3).await;
        let (target, source) = (nodes[0].replicas(), nodes[1].id());
        let (key, vnode) = put_value(&nodes[1].replicas().local, "page:1");
        let keys = [(vnode, target.local.hash(&target.local.cluster.view(), &key))];
        let holds = || target.local.store.peek(vnode, &key, NOW).is_some();
        let doubt = doubt_about(&target.local, source, "page:*");

        let (local, doubts) = (&target.local, &target.local.vnodes.doubts);
        let forget = || doubts.delivered().iter().for_each(|(owner, at)| doubts.forget_delivered(owner, *at));

        // The doubt is raised while the value travels. It may be delivered too, and even forgotten.
        for steps in 0..3 {
            let mut under_way = pin!(target.refetch(source, &keys));
            assert!(poll!(&mut under_way).is_pending());
            local.keep_doubts(source, doubt.clone());
            (steps > 0).then(|| local.end_doubts(source, &doubt));
            (steps > 1).then(forget);
            assert!(under_way.await.is_some() && !holds());
            local.end_doubts(source, &doubt);
            forget();
        }

        // Doubts about other keys or another owner cost no second copy.
        local.keep_doubts(source, doubt_about(local, source, "user:*"));
        local.keep_doubts(nodes[2].id(), doubt_about(local, nodes[2].id(), "*"));
        assert!(target.refetch(source, &keys).await.is_some() && holds());
    }
}
