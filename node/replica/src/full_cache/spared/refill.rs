//! Fetches the spared keys that this owner has declined for lack of room, once it has room again.
//!
//! A quorum holds them, so the node stays ready meanwhile. It takes no part in the passes of a vnode while pages of that vnode are on
//! their way: a pass could drop a tombstone that outranks one of their entries.

use super::stalled;
use crate::{
    LocalReplica, Trust,
    rebuild::{Base, CoOwner, Job, Rebuild, Source, co_owners},
};
use shoal_membership::ClusterView;
use shoal_node_base::{limits, mutant};
use shoal_proto::types::{Entry, Key, Tag, Vnode};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};
use tokio::time::{Instant, sleep_until};

/// One part in so many of the limit stays free for clients. Otherwise no deletion would end their `OOM` errors until all keys fit.
const FREE_PART: u64 = 10;

/// The attempts of one node.
pub(crate) struct Attempts {
    next: Instant,
    pub(crate) room: Room,
    /// So much room has been too little for the keys that are left.
    too_little: u64,
}

/// The bytes that the jobs of one attempt may still store.
#[derive(Clone, Default)]
pub(crate) struct Room(Arc<AtomicU64>);

impl Attempts {
    pub(crate) fn new() -> Self {
        Self { next: Instant::now(), room: Room::default(), too_little: 0 }
    }

    /// Returns when it is time for the next one.
    pub(crate) async fn due(&self, local: &LocalReplica) {
        local.vnodes.declined.any().await;
        sleep_until(self.next).await;
    }

    /// Measures the room. Returns whether it is worth an attempt.
    fn has_room(&mut self, local: &LocalReplica) -> bool {
        let footprint = local.store.footprint();
        let room = (footprint.limit - footprint.limit / FREE_PART).saturating_sub(footprint.bytes());
        self.room.0.store(room, Relaxed);
        self.too_little = self.too_little.min(room);
        room > self.too_little && !self.room.is_used_up()
    }
}

impl Room {
    pub(crate) fn is_used_up(&self) -> bool {
        self.0.load(Relaxed) < limits::STEP_PAGE_BYTES.into()
    }

    /// Keeps the spared `entries` that fit. Returns the bytes of those that do not.
    pub(crate) fn admit(&self, local: &LocalReplica, entries: &mut Vec<(Key, Entry)>) -> u64 {
        let mut refused = 0;
        entries.retain(|(_, entry)| local.store.spares(entry));
        entries.retain(|(key, entry)| {
            let bytes = local.charge(key, entry);
            let fits = self.0.fetch_update(Relaxed, Relaxed, |room| room.checked_sub(bytes)).is_ok();
            refused += if fits { 0 } else { bytes };
            fits
        });
        refused
    }
}

impl Rebuild {
    /// Asks every co-owner once, and copies from those that are ready for as long as one step lasts.
    pub(crate) async fn fetch_declined(&mut self, view: &ClusterView) {
        let (local, began, held) = (self.replicas.local.clone(), Instant::now(), view.held_vnodes());
        self.declined.next = began + stalled::PAUSE;
        let mut vnodes = local.vnodes.declined.waiting(|vnode| held.binary_search(vnode).is_ok());
        vnodes.retain(|vnode| local.vnodes.trust(*vnode) == Trust::Ready && !view.is_changing(*vnode));
        if vnodes.is_empty() || !self.declined.has_room(&local) || mutant::active("forget_declined_keys") {
            return;
        }
        let answers = self.ask_all(view, &vnodes).await;
        let job = |vnode: &Vnode| {
            let settled = local.store.watermarks(*vnode).settled;
            let sources = sources(&co_owners(view, *vnode, &answers, None), settled)?;
            local.vnodes.declined.begin_fetch(*vnode);
            Some(Job { vnode: *vnode, base: Base::Declined, sources })
        };
        let jobs = Vec::from_iter(vnodes.iter().filter_map(job));
        let needed = BTreeMap::from_iter(jobs.iter().map(|job| (job.vnode, job.sources.len())));
        let copied = self.copy_some(view, jobs, began.elapsed()).await;
        let complete = copied.iter().filter(|it| it.complete.len() == needed[&it.vnode]);
        let complete = Vec::from_iter(complete.map(|it| it.vnode));
        local.vnodes.declined.end_fetches(&complete);
        let refused = copied.iter().filter(|it| it.refused > 0).count();
        self.declined.next = Instant::now() + stalled::PAUSE;
        if refused > 0 {
            self.declined.next += began.elapsed() * stalled::PAUSES_PER_ATTEMPT;
        }
        if refused > 0 && refused + complete.len() == vnodes.len() {
            self.declined.too_little = self.declined.room.0.load(Relaxed);
        }
    }
}

/// The co-owners that have had every tombstone up to `settled`, which this node may have dropped. `None` unless they are a majority
/// with this node, so that one of them belongs to the quorum of each key.
fn sources(others: &[CoOwner], settled: Option<Tag>) -> Option<Vec<Source>> {
    let sources = Vec::from_iter(others.iter().filter_map(|other| {
        let (generation, state) = other.answer.as_ref()?;
        (state.ready && state.confirmed >= settled)
            .then(|| Source::beside_own((other.node.clone(), *generation)))
    }));
    (2 * sources.len() >= others.len()).then_some(sources)
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::node_id;
    use shoal_proto::types::{RebuildState, WriterId};

    #[test]
    fn sources_are_a_majority_with_this_node_and_have_had_its_dropped_tombstones() {
        let tag = |ticks| Tag::from_ticks(ticks, WriterId::member(1).unwrap());
        let (current, behind, rebuilding) = (Some((true, 50)), Some((true, 49)), Some((false, 50)));
        for (answers, expected) in [
            (vec![current, current], Some(vec![0, 1])),
            (vec![behind, current], Some(vec![1])),
            (vec![behind, rebuilding], None),
            (vec![None, None], None),
            (vec![current, None, None, rebuilding], None),
            (vec![current, None, current, behind], Some(vec![0, 2])),
        ] {
            let state = |(ready, at)| RebuildState { ready, confirmed: tag(at), ..Default::default() };
            let others = Vec::from_iter(answers.iter().enumerate().map(|(place, answer)| CoOwner {
                node: node_id(place),
                answer: answer.map(|it| (1, state(it))),
                pulled: false,
            }));
            let found =
                sources(&others, tag(50)).map(|all| Vec::from_iter(all.into_iter().map(|it| it.node)));
            assert_eq!(
                found,
                expected.map(|all| Vec::from_iter(all.into_iter().map(node_id))),
                "{answers:?}"
            );
        }
    }
}
