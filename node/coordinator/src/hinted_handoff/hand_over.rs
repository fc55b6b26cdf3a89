//! What a node that stops does with its hints. Those whose targets can be reached are replayed as ever; the others go to a
//! member that keeps them from then on.

use super::{Hints, ROUND};
use shoal_membership::{Cluster, ClusterView};
use shoal_node_replica::Replicas;
use shoal_proto::types::{Key, NodeId, ReplicaAnswer, ReplicaOp};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

impl Hints {
    /// Returns once no hint is left, nobody is there to take any, or `timeout` is over. What is left goes with the node.
    /// [`Hints::replay`] must go on meanwhile.
    pub async fn hand_over(&self, replicas: &Replicas, cluster: &Cluster, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        let mut round = 0;
        while self.size().0 > 0 && replicas.peers.up_count() > 0 && Instant::now() < deadline {
            let view = cluster.view();
            for target in self.targets() {
                let place = view.record().and_then(|record| record.index_of(&target));
                if place.is_some_and(|place| !is_there(replicas, &view, place)) {
                    self.move_away(&target, replicas, &view, round, deadline).await;
                }
            }
            round += 1;
            tokio::time::sleep(ROUND.min(deadline.saturating_duration_since(Instant::now()))).await;
        }
        let (hints, bytes) = self.size();
        if hints > 0 {
            tracing::warn!(hints, bytes, "hints are lost: nobody could take them in time");
        }
    }

    /// Gives all hints for `target` to others, as far as they take them.
    async fn move_away(
        &self,
        target: &NodeId,
        replicas: &Replicas,
        view: &Arc<ClusterView>,
        round: usize,
        deadline: Instant,
    ) {
        let mut after: Option<Key> = None;
        while Instant::now() < deadline {
            let batch = self.next_batch(target, after.as_ref(), replicas.local.now());
            let Some((last, _)) = batch.last() else { return };
            after = Some(last.clone());
            let given = batch.into_iter().filter_map(|(key, entry)| {
                let keeper = keeper(view, &key, target, round, |member| is_there(replicas, view, member))?;
                Some((keeper, key, entry))
            });
            let given: Vec<_> = given.collect();
            let questions = given.iter().map(|(keeper, key, entry)| {
                let (node, key, entry) = (target.clone(), key.clone(), entry.clone());
                (*keeper, ReplicaOp::KeepHint { node, key, entry })
            });
            let answers = replicas.ask_each(view, None, questions.collect(), deadline).await;
            for ((_, key, entry), answer) in given.iter().zip(answers) {
                if let Some(Ok(ReplicaAnswer::HintKept)) = answer {
                    self.settle(target, key, entry.version());
                }
            }
        }
    }
}

/// Whether a member can take hints now.
fn is_there(replicas: &Replicas, view: &ClusterView, member: u16) -> bool {
    replicas.can_ask(view, member) && view.member(member).live
}

/// Who is to keep a hint of `key` for `target`: the first owner that can be asked, or else any member; each round the next
/// of them, since one may have no room.
fn keeper(
    view: &ClusterView,
    key: &Key,
    target: &NodeId,
    round: usize,
    can_ask: impl Fn(u16) -> bool,
) -> Option<u16> {
    let owners = view.vnode_of(key.as_bytes()).map(|vnode| view.owners(vnode)).unwrap_or_default();
    let others = (0..view.members().len() as u16).filter(|member| !owners.contains(member));
    let may_keep = |member: &u16| {
        Some(*member) != view.my_index() && view.member(*member).node_id != *target && can_ask(*member)
    };
    let keepers: Vec<u16> = owners.iter().copied().chain(others).filter(may_keep).collect();
    keepers.get(round % keepers.len().max(1)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::{node_id, view_of};

    #[test]
    fn owners_keep_hints_before_others_and_never_their_target_or_this_node() {
        // This is n0, and of n0 to n4 the key belongs to n0, n1 and n2.
        let view = view_of(5, 3, 1);
        let key = Key::new("k").unwrap();
        let chosen = |round, away: &[u16]| keeper(&view, &key, &node_id(1), round, |m| !away.contains(&m));
        assert_eq!([0, 1, 2, 3].map(|round| chosen(round, &[])), [Some(2), Some(3), Some(4), Some(2)]);
        assert_eq!(chosen(0, &[2]), Some(3));
        assert_eq!(chosen(0, &[2, 3, 4]), None);
    }
}
