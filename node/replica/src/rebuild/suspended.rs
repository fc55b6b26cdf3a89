//! A node that was left behind keeps its memory of a vnode until it knows that a co-owner can replace it.
//!
//! While no pass of anti-entropy has gone on without it, the others have every tombstone that it lacks, and it goes on as after a
//! pause. A pass without it covers every write that it has acknowledged, so then any one co-owner has them all.

use super::{
    ANSWER, CoOwner, Rebuild, co_owners, my_place,
    next_step::{self, Memory},
};
use shoal_membership::ClusterView;
use shoal_node_base::{config::OnLoss, mutant};
use shoal_proto::types::{NodeId, RebuildStates, ReplicaAnswer, ReplicaOp, Vnode};
use std::collections::BTreeMap;
use tokio::time::Instant;

impl Rebuild {
    /// Keeps or gives up the memory of `vnodes`, as far as their co-owners tell. Returns whether any came further.
    pub(super) async fn judge_suspended(&mut self, view: &ClusterView, vnodes: &[Vnode]) -> bool {
        let Some(record) = view.record().filter(|_| !vnodes.is_empty()) else { return false };
        let answers = self.ask_about(view, vnodes).await;
        let states = self.replicas.local.vnodes.clone();
        let (mut kept, mut replaced, mut last_copies) = (0, 0, 0);
        for vnode in vnodes.iter().copied() {
            let Some(memory) = self.judge(view, vnode, &co_owners(view, vnode, &answers, None)) else {
                continue;
            };
            self.hopeful.remove(&vnode);
            if matches!(memory, Memory::Current | Memory::LastCopy) {
                states.reinstate(vnode, record.epoch());
                kept += 1;
                last_copies += u64::from(memory == Memory::LastCopy);
            } else {
                states.disown(vnode);
                self.forget_disowned().await;
                self.covered.extend((memory == Memory::Covered).then_some(vnode));
                replaced += 1;
            }
        }
        if kept > 0 {
            states.fall_behind();
        }
        if last_copies > 0 {
            self.metrics.rebuild_lost_vnodes.inc_by(last_copies);
            tracing::error!(vnodes = last_copies, "no co-owner has memory: going on with an old copy");
        }
        if kept + replaced > 0 {
            tracing::info!(kept, replaced, "vnodes checked after an absence");
        }
        kept + replaced > 0
    }

    fn judge(&mut self, view: &ClusterView, vnode: Vnode, others: &[CoOwner]) -> Option<Memory> {
        if my_place(view, vnode).is_none() || mutant::active("left_behind_without_agreement") {
            return Some(Memory::Replaceable);
        }
        let waited = self.hopeful.entry(vnode).or_insert_with(Instant::now).elapsed();
        let has_timed_out = waited > self.config.patience && self.config.on_loss == OnLoss::Reset;
        let own = self.replicas.local.store.watermarks(vnode);
        next_step::memory(own.sealed, own.confirmed, others, has_timed_out)
    }

    /// A co-owner adopts this node's new generation before it answers, so it confirms nothing more without this node. One with
    /// another record may be left behind itself.
    pub(super) async fn ask_about(
        &self,
        view: &ClusterView,
        vnodes: &[Vnode],
    ) -> BTreeMap<NodeId, (Vec<Vnode>, RebuildStates)> {
        let mut shared: BTreeMap<u16, Vec<Vnode>> = BTreeMap::new();
        for vnode in vnodes {
            view.co_owners(*vnode).for_each(|owner| shared.entry(owner).or_default().push(*vnode));
        }
        let (generation, number) = (self.cluster.me().generation, view.record().map(|it| it.number()));
        let begin = |vnodes| ReplicaOp::RebuildBegin { node: view.me().clone(), generation, vnodes };
        let questions = shared.iter().map(|(owner, vnodes)| (*owner, begin(vnodes.clone()))).collect();
        let answers = self.replicas.ask_each(view, None, questions, Instant::now() + ANSWER).await;
        let each = shared.into_iter().zip(answers).filter_map(|((owner, vnodes), answer)| {
            let Ok(ReplicaAnswer::RebuildStates(states)) = answer? else { return None };
            (Some(states.number) == number).then(|| (view.member(owner).node_id.clone(), (vnodes, states)))
        });
        each.collect()
    }
}
