//! Tells which keys get another leader when the view of the cluster changes.

use crate::Coordinator;
use futures::{Stream, stream};
use shoal_membership::{Cluster, ClusterView};
use shoal_proto::types::{Key, NodeId};
use std::sync::Arc;

/// Two views by which some keys may have different leaders.
pub struct LeaderChange {
    before: Arc<ClusterView>,
    after: Arc<ClusterView>,
}

/// What decides whether a member leads, and whether it remembers what it has led.
#[derive(PartialEq, Eq)]
struct Candidate<'a> {
    is_down: bool,
    leads_last: bool,
    node: &'a NodeId,
    generation: u64,
    /// Until a restarted node is ready, others may lead in its place.
    is_ready: bool,
}

impl Coordinator {
    /// Tells whenever keys may have got other leaders.
    #[doc(hidden)]
    pub fn leader_changes(&self) -> impl Stream<Item = LeaderChange> + Send + use<> {
        LeaderChange::each(&self.cluster)
    }
}

impl LeaderChange {
    /// Yields a change for each view of `cluster` in which the members or their states differ from the last one.
    fn each(cluster: &Cluster) -> impl Stream<Item = Self> + Send + use<> {
        let mut views = cluster.subscribe();
        let first = views.borrow_and_update().clone();
        stream::unfold((views, first), async |(mut views, before)| {
            let after = views.wait_for(|view| !has_same_members(&before, view)).await.ok()?.clone();
            Some((Self { before, after: after.clone() }, (views, after)))
        })
    }

    /// Whether `key` has another leader now, or another start of the same node.
    pub fn concerns(&self, key: &Key) -> bool {
        leader(&self.before, key) != leader(&self.after, key)
    }
}

fn has_same_members(one: &ClusterView, other: &ClusterView) -> bool {
    let number = |view: &ClusterView| view.record().map(|record| record.number());
    number(one) == number(other)
        && (0..one.members().len() as u16).all(|member| candidate(one, member) == candidate(other, member))
}

/// The first owner that lives and is not slow, as in `atomic::leaders`.
fn leader<'a>(view: &'a ClusterView, key: &Key) -> Option<Candidate<'a>> {
    let owners = view.owners(view.vnode_of(key.as_bytes())?);
    owners.iter().map(|owner| candidate(view, *owner)).min_by_key(|it| (it.is_down, it.leads_last))
}

fn candidate(view: &ClusterView, index: u16) -> Candidate<'_> {
    let member = view.member(index);
    Candidate {
        is_down: !member.live,
        leads_last: view.leads_last(index),
        node: &member.node_id,
        generation: member.generation,
        is_ready: view.is_ready(index),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{FutureExt as _, StreamExt as _};
    use shoal_node_base::testing::{cluster_of, node_id};
    use std::pin::pin;

    #[test]
    fn a_death_a_return_and_a_restart_concern_only_the_keys_of_that_leader() {
        let cluster = cluster_of(3, 3, 16);
        let (view, mut changes) = (cluster.view(), pin!(LeaderChange::each(&cluster)));
        let keys = Vec::from_iter((0..64).map(|number| Key::new(format!("queue:{number}")).unwrap()));
        let is_led = |key: &&Key| view.owners(view.vnode_of(key.as_bytes()).unwrap())[0] == 1;
        let led = Vec::from_iter(keys.iter().filter(is_led));
        assert!(!led.is_empty() && led.len() < keys.len());
        let mut concerned = || {
            let change = changes.next().now_or_never()??;
            Some(Vec::from_iter(keys.iter().filter(|key| change.concerns(key))))
        };

        assert_eq!(concerned(), None);
        for is_reachable in [false, true] {
            cluster.observe_reachable(&node_id(1), is_reachable);
            assert_eq!(concerned().as_ref(), Some(&led));
        }
        cluster.observe_generation(&node_id(1), 2);
        assert_eq!(concerned().as_ref(), Some(&led));
        assert_eq!(concerned(), None);
    }
}
