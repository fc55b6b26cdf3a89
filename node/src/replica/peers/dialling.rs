//! Finds the nodes that gossip and cannot be dialled, as behind a firewall or with a certificate that lacks their address.

use super::Peers;
use crate::{mutant, replica::Replicas};
use futures::future::join_all;
use shoal_membership::ClusterView;
use shoal_peer::message::Dial;
use shoal_proto::types::NodeId;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// So many samples in a row make a complaint. Gossip has noticed a death by then.
const SAMPLES: u8 = 5;
const MOST_SAMPLES: u8 = 30;
/// How long a member may dial a node on request, and how often it is asked meanwhile.
const DIAL: Duration = Duration::from_secs(3);
const LOOK_AGAIN: Duration = Duration::from_millis(50);
/// An earlier error may be that of an old call.
const CALLED_AGAIN: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Undialled {
    /// For how many samples in a row each member has gossiped, and been out of reach.
    samples: BTreeMap<NodeId, u8>,
    /// How many make a complaint: one for each of the members that have been out of reach together, if that is more than usual. A zone
    /// that restarts takes long to answer all calls, and the complaints of all nodes would only flood gossip meanwhile.
    needed: u8,
}

impl Undialled {
    /// Pure: takes a sample. A member that this node reaches `has_failed` if its bulk stream cannot be opened. Returns the members to complain of.
    pub(super) fn judge(
        &mut self,
        view: &ClusterView,
        has_failed: impl Fn(&NodeId) -> bool,
    ) -> BTreeSet<NodeId> {
        let counted =
            |node: &NodeId| (node.clone(), self.samples.get(node).map_or(1, |it| it.saturating_add(1)));
        let reached = view.members().iter().filter(|member| member.live).map(|member| &member.node_id);
        self.samples = unreached(view).chain(reached.filter(|node| has_failed(node))).map(counted).collect();
        let is_awaited = self.samples.values().any(|samples| *samples < self.needed);
        let together = u8::try_from(self.samples.len()).unwrap_or(u8::MAX).clamp(SAMPLES, MOST_SAMPLES);
        self.needed = if is_awaited { together.max(self.needed) } else { together };
        let is_at_fault = is_at_fault(view);
        let lasting = self.samples.iter().filter(|(_, samples)| **samples >= self.needed && !is_at_fault);
        lasting.map(|(node, _)| node.clone()).collect()
    }
}

/// The members that gossip, and are out of this node's reach.
fn unreached(view: &ClusterView) -> impl Iterator<Item = &NodeId> {
    let gossips = |node: &&NodeId| view.nodes().get(*node).is_some_and(|it| it.live);
    view.members().iter().filter(|member| !member.live).map(|member| &member.node_id).filter(gossips)
}

/// A node that cannot dial most members blames none of them.
fn is_at_fault(view: &ClusterView) -> bool {
    unreached(view).count() > view.living().len()
}

impl Peers {
    /// Why the last call to a member has failed, if no stream has stood since.
    pub(crate) fn dial_error(&self, member: &NodeId) -> Option<String> {
        self.peers.read().get(member)?.links.all().find_map(|link| link.dial_error())
    }

    /// Whether the machine of `member` has answered the last attempt, and nothing listens there.
    pub(crate) fn is_refused(&self, member: &NodeId) -> bool {
        let error = self.peers.read().get(member).and_then(|peer| peer.links.operations[0].dial_error());
        error.is_some_and(|error| error.to_lowercase().contains("connection refused"))
    }

    /// The members to which frames do not get through.
    pub(crate) fn proxied(&self) -> Vec<NodeId> {
        let peers = self.peers.read();
        let proxied =
            peers.iter().filter(|(_, peer)| peer.links.all().any(|link| link.is_up() && !link.takes_reads()));
        proxied.map(|(node, _)| node.clone()).collect()
    }

    /// Dials a member or a gateway. Returns whether nothing stands in its way, and else the last error if there is one yet.
    pub(crate) fn dial(&self, node: &NodeId) -> (bool, Option<String>) {
        let link = self.link_for(node, 0);
        if link.is_up() || is_at_fault(&self.cluster.view()) {
            return (true, None);
        }
        link.call();
        (false, link.dial_error())
    }

    /// Asks `member`, which may be this node, to dial `node`. Returns why that fails; nothing if the member does not tell.
    pub(crate) async fn dial_from(&self, member: &NodeId, node: &NodeId) -> Option<String> {
        let began = Instant::now();
        while let Some(left) = DIAL.checked_sub(began.elapsed()) {
            let reply = match member == self.cluster.view().me() {
                true => Ok(self.dial(node)),
                false => self.ask(member, Dial { node: node.clone() }, left).await,
            };
            match reply {
                Ok((true, _)) => break,
                Ok((false, Some(cause))) if began.elapsed() >= CALLED_AGAIN => return Some(cause),
                _ => sleep(LOOK_AGAIN).await,
            }
        }
        None
    }
}

impl Replicas {
    /// Asks all living members to dial those of `nodes` that are no members. The error names a node that one of them cannot, and the cause.
    pub(crate) async fn check_dialled<'a>(
        &self,
        nodes: impl IntoIterator<Item = &'a NodeId>,
    ) -> Result<(), String> {
        if mutant::trusts_new_owners() {
            return Ok(());
        }
        let view = self.local.cluster.view();
        let dial = async |member: NodeId, node: NodeId| {
            let cause = self.peers.dial_from(&member, &node).await?;
            Some(format!("{node} gossips, but {member} cannot dial its gRPC port: {cause}"))
        };
        let mut dials = Vec::new();
        for node in
            nodes.into_iter().filter(|node| view.record().is_some_and(|it| it.index_of(node).is_none()))
        {
            // Right after a start, gossip believes nobody.
            let linked = (0..).zip(view.members()).filter(|(index, _)| self.can_ask(&view, *index));
            dials.extend(linked.map(|(_, member)| dial(member.node_id.clone(), node.clone())));
        }
        join_all(dials).await.into_iter().flatten().next().map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{cluster_of, node_id};

    #[test]
    fn members_that_fail_together_get_longer_and_the_last_of_them_is_still_complained_of() {
        let (view, mut undialled) = (cluster_of(30, 3, 32).view(), Undialled::default());
        let mut complaints = |failing: usize| {
            undialled.judge(&view, |node| (1..=failing).any(|it| node_id(it) == *node)).len()
        };
        assert_eq!([10, 10, 10, 10, 10, 10, 3, 1, 1, 1].map(&mut complaints), [0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
        assert_eq!([0, 1, 1, 1, 1, 1].map(complaints), [0, 0, 0, 0, 0, 1]);
    }

    #[test]
    fn a_node_complains_of_whom_it_cannot_dial_for_long_unless_that_is_most_members() {
        let (cluster, mut undialled) = (cluster_of(3, 3, 8), Undialled::default());
        cluster.observe_reachable(&node_id(1), false);
        assert!((1..SAMPLES).all(|_| undialled.judge(&cluster.view(), |_| false).is_empty()));
        assert_eq!(undialled.judge(&cluster.view(), |_| false), [node_id(1)].into());
        cluster.observe_reachable(&node_id(2), false);
        assert!(undialled.judge(&cluster.view(), |_| false).is_empty());
    }
}
