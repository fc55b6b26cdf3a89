//! Copies what an owner has missed before keys get fewer owners. It votes meanwhile, and counts as one of its own sources.

use super::{Base, Job, Rebuild, Source, change_of, co_owners, next_step};
use crate::ring;
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_proto::types::{EditBallot, NodeId, Vnode};
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

/// This node's part in one change of members.
#[derive(Default)]
pub(super) struct CatchUp {
    change: u64,
    /// The vnodes that are left.
    behind: BTreeMap<Vnode, Behind>,
}

#[derive(Default)]
struct Behind {
    pulled: BTreeSet<NodeId>,
    /// What each co-owner had promised when it first answered. Its later rounds need a quorum of the new owners.
    promised: BTreeMap<NodeId, Option<EditBallot>>,
}

impl CatchUp {
    /// The vnodes to catch up on by `view`.
    pub(super) fn follow(&mut self, view: &ClusterView) -> Vec<Vnode> {
        let mine =
            view.record().zip(view.my_index()).and_then(|(record, me)| ring::stayers(record).remove(&me));
        if mine.is_none() || self.change != change_of(view) {
            let behind = mine.into_iter().flatten().map(|vnode| (vnode, Behind::default())).collect();
            *self = Self { change: change_of(view), behind };
        }
        self.behind.keys().copied().collect()
    }
}

impl Rebuild {
    /// Asks every co-owner once about `vnodes`, which are ready, and copies from enough. Returns whether any vnode came further.
    pub(super) async fn catch_up(&mut self, view: &ClusterView, vnodes: &[Vnode]) -> bool {
        let asked = Instant::now();
        let answers = self.ask_all(view, vnodes).await;
        let (local, mut jobs, mut advanced) = (self.replicas.local.clone(), Vec::new(), false);
        // It takes back the spared keys that it has had no room for, but nothing that it has evicted.
        let base =
            if local.store.can_fill_up() && !local.store.is_whole() { Base::WithGaps } else { Base::Whole };
        for vnode in vnodes.iter().copied() {
            let Some(behind) = self.catch_up.behind.get_mut(&vnode) else { continue };
            let co_owners = co_owners(view, vnode, &answers, Some(&behind.pulled));
            for co_owner in &co_owners {
                let Some((_, state)) = co_owner.answer.as_ref().filter(|(_, state)| state.ready) else {
                    continue;
                };
                behind.promised.entry(co_owner.node.clone()).or_insert(state.promised);
                if let Some(promised) = state.promised {
                    local.acceptor().learn_promise(vnode, promised);
                }
            }
            let stays = |node: &NodeId| {
                view.owner_sets(vnode).all(|set| set.iter().any(|it| view.member(*it).node_id == *node))
            };
            if let Some(sources) = next_step::catch_up(&co_owners, stays) {
                jobs.push(Job {
                    vnode,
                    base,
                    sources: sources.into_iter().map(Source::beside_own).collect(),
                });
                continue;
            }
            // It may lack the receipts of those rounds. Said this late, that concerns few operations that are still under way.
            for promised in behind.promised.values().flatten() {
                local.acceptor().inherit_promise(vnode, *promised);
            }
            self.catch_up.behind.remove(&vnode);
            advanced = true;
        }
        if self.catch_up.behind.is_empty() {
            sometimes("owner caught up for fewer copies");
            local.vnodes.standing.lock().progress.caught_up = self.catch_up.change;
        }
        let copied = self.copy_some(view, jobs, asked.elapsed()).await;
        self.note_refused(view, &copied, asked);
        for copied in copied {
            advanced |= !copied.complete.is_empty();
            self.catch_up.behind.entry(copied.vnode).or_default().pulled.extend(copied.complete);
        }
        advanced
    }
}
