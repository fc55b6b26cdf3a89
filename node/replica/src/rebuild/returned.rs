//! Copies what a node has missed while it was stopped with a snapshot, frozen or cut off.
//!
//! No quorum depends on it: the node votes meanwhile. But it is not ready, and reads ask it last, so that those at ONE are not stale.
//! What it cannot get is left to anti-entropy.
//!
//! It takes no part in anti-entropy meanwhile, and gives up after 5 s without progress.

use super::{Base, Job, Rebuild, Source, co_owners, next_step};
use crate::{LocalReplica, Replicas, Trust};
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_node_base::mutant;
use shoal_proto::types::{NodeId, Vnode};
use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    time::Duration,
};
use tokio::time::Instant;

/// Hints make up for a shorter absence.
const AWAY: Duration = Duration::from_secs(10);
/// How often the node looks whether it is in touch with the others.
const LOOK: Duration = Duration::from_millis(500);
/// It does without the co-owners from which it gets nothing for so long.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The catch-up after one return.
pub(super) struct Returned {
    /// See [`VnodeStates::returns`](crate::VnodeStates::returns).
    returns: u32,
    /// The vnodes that are left, with the co-owners that are copied.
    left: BTreeMap<Vnode, BTreeSet<NodeId>>,
    advanced: Instant,
}

impl Returned {
    pub(super) fn new() -> Self {
        Self { returns: 0, left: BTreeMap::new(), advanced: Instant::now() }
    }

    /// The vnodes to catch up on. The node is behind no longer if there are none.
    pub(super) fn follow(&mut self, local: &LocalReplica, view: &ClusterView) -> Vec<Vnode> {
        let returns = local.vnodes.returns();
        if returns != self.returns {
            let left = view.held_vnodes().into_iter().map(|vnode| (vnode, BTreeSet::new())).collect();
            *self = Self { returns, left, advanced: Instant::now() };
        }
        // The others are rebuilt anyway.
        self.left.retain(|vnode, _| local.vnodes.trust(*vnode) == Trust::Ready);
        if self.left.is_empty() || mutant::skips_catch_up() {
            local.vnodes.catch_up(std::mem::take(&mut self.returns));
        }
        self.left.keys().copied().collect()
    }
}

impl Rebuild {
    /// Asks every co-owner once about `vnodes`, and copies from all that are ready. Returns whether any vnode came further.
    pub(super) async fn catch_up_after_return(&mut self, view: &ClusterView, vnodes: &[Vnode]) -> bool {
        let asked = Instant::now();
        let (answers, mut jobs) = (self.ask_all(view, vnodes).await, Vec::new());
        self.returned.left.retain(|vnode, pulled| {
            let Some(sources) = next_step::after_return(&co_owners(view, *vnode, &answers, Some(pulled)))
            else {
                return false;
            };
            let sources = sources.into_iter().map(Source::beside_own).collect();
            jobs.push(Job { vnode: *vnode, base: Base::Voting, sources });
            true
        });
        let mut advanced = self.returned.left.len() < vnodes.len();
        for copied in self.copy_some(view, jobs, asked.elapsed()).await {
            advanced |= !copied.complete.is_empty();
            self.returned.left.entry(copied.vnode).or_default().extend(copied.complete);
        }
        if advanced {
            sometimes("owner caught up after its return");
            self.returned.advanced = Instant::now();
        } else if self.returned.advanced.elapsed() > TIMEOUT {
            self.returned.left.clear();
        }
        advanced
    }
}

/// Has the node fall behind whenever it is back in touch with members that have gone on without it.
pub(super) async fn watch(Replicas { local, peers }: &Replicas) -> Infallible {
    // A start has nothing to catch up on, or knows that it has.
    let mut in_touch = None;
    loop {
        peers.cores.ticks.next(LOOK).await;
        let view = local.cluster.view();
        let (living, Some(me)) = (view.living(), view.my_index()) else { continue };
        if 2 * living.len() <= view.members().len() {
            continue;
        }
        let was_away = in_touch.replace(local.time.deadline(AWAY)).is_some_and(|until| until.has_passed());
        if was_away && living.iter().any(|member| *member != me && view.is_ready(*member)) {
            local.vnodes.fall_behind();
            local.cluster.set_ready(false);
        }
    }
}
