//! Pure: which owners a request can use, and what follows from that for quorums and stops.
//!
//! `status`, the health routes, the page, the metrics and the log all go by [`usable`].

use shoal_membership::{ClusterView, ring::change::meets_every_quorum};
use shoal_node_base::{admin::StopRisk, limits, mutant};
use shoal_node_replica::LocalReplica;
use shoal_proto::types::{Consistency, Member, NodeId, Vnode};
use std::collections::BTreeSet;

/// Those of the `reached` members whose answers count.
fn usable(view: &ClusterView, reached: BTreeSet<u16>) -> BTreeSet<u16> {
    let votes = |member: &u16| {
        let member = view.member(*member);
        let gossiped = view.nodes().get(&member.node_id);
        // Gossip may still tell of a generation whose memory is gone.
        !member.left_behind && gossiped.is_some_and(|node| node.ready && node.generation >= member.generation)
    };
    reached.into_iter().filter(votes).collect()
}

/// See [`shoal_node_base::admin::ClusterInfo::keys_without_quorum`].
pub(super) fn keys_without_quorum(view: &ClusterView) -> f64 {
    keys_without_quorum_among(view, view.living())
}

/// The share of the keys without a quorum, if this node has `reached` these members.
pub(super) fn keys_without_quorum_among(view: &ClusterView, reached: BTreeSet<u16>) -> f64 {
    if view.is_isolated() { 1.0 } else { share_without_quorum(view, &usable(view, reached)) }
}

/// The share of the vnodes of which `members` hold no quorum. While owners change, a write needs one before and after.
///
/// Any owner among them may lead an edit, so each must be able to dial a quorum. One broken link leaves both its ends one.
pub(super) fn share_without_quorum(view: &ClusterView, members: &BTreeSet<u16>) -> f64 {
    let Some(vnodes) = view.record().map(|record| record.table().vnodes()) else { return 0.0 };
    let sets = if mutant::active("check_one_owner_set") { 1 } else { usize::MAX };
    let lacks_quorum = |vnode: &Vnode| {
        let serves = |caller: Option<u16>| {
            let answers = |owner: &u16| {
                let caller =
                    if mutant::active("discount_broken_link") { view.undialled_by(*owner) } else { caller };
                members.contains(owner) && caller.is_none_or(|caller| !view.is_undialled_by(*owner, caller))
            };
            view.owner_sets(*vnode).take(sets).all(|set| has_quorum(set, answers))
        };
        let leaders = view.owners(*vnode).iter().copied().filter(|owner| members.contains(owner));
        !leaders.map(Some).chain([view.my_index()]).all(serves)
    };
    (0..vnodes).map(Vnode).filter(lacks_quorum).count() as f64 / f64::from(vnodes)
}

fn has_quorum(owners: &[u16], answers: impl Fn(&u16) -> bool) -> bool {
    owners.iter().filter(|owner| answers(owner)).count() >= Consistency::Quorum.required(owners.len())
}

/// The risk to what this node has yet to do for other owners.
pub(super) fn risk_of_pending_work(local: &LocalReplica) -> Option<StopRisk> {
    let of_second_copies = || local.owes_second_copies().then_some(StopRisk::Changing);
    risk_of_edits(local).or_else(|| risk_of_doubts(local)).or_else(of_second_copies)
}

/// The risk to acknowledged edits that no other owner has stored, although they have had the time.
fn risk_of_edits(local: &LocalReplica) -> Option<StopRisk> {
    let acceptor = local.acceptor();
    let tails = acceptor.vnodes_with_tails().into_iter().filter_map(|vnode| acceptor.tail(vnode));
    let vnodes =
        tails.filter(|it| local.now().saturating_since(it.start().millis()) > limits::LEADER_LEASE).count();
    (vnodes > 0).then_some(StopRisk::Alone(vnodes as u32))
}

/// The risk to the keys of an owner that has returned. It evicts its values in doubt for which no other owner vouches.
fn risk_of_doubts(local: &LocalReplica) -> Option<StopRisk> {
    let view = local.cluster.view();
    let has_returned = |owner: &NodeId| {
        owner != view.me() && view.members().iter().any(|member| member.live && member.node_id == *owner)
    };
    let doubts = Some(&local.vnodes.doubts).filter(|doubts| doubts.concern(has_returned))?;
    let vnodes =
        view.held_vnodes().into_iter().filter(|vnode| doubts.concern_vnode(*vnode, has_returned)).count();
    (vnodes > 0).then_some(StopRisk::Alone(vnodes as u32))
}

/// The risk if every member `stops` of which that is true.
pub(super) fn stop_risk(view: &ClusterView, stops: impl Fn(&Member) -> bool) -> Option<StopRisk> {
    stop_risk_beside(view, stops, &BTreeSet::new())
}

/// [`stop_risk`] if the members that are `leaving` were down already.
pub(crate) fn stop_risk_beside(
    view: &ClusterView,
    stops: impl Fn(&Member) -> bool,
    leaving: &BTreeSet<NodeId>,
) -> Option<StopRisk> {
    let record = view.record()?;
    let staying =
        BTreeSet::from_iter((0..).zip(record.members()).filter(|(_, it)| !stops(it)).map(|it| it.0));
    if record.handover().is_some() && staying.len() < record.members().len() {
        return Some(StopRisk::Changing);
    }
    let mut usable = usable(view, &view.living() & &staying);
    // A stop must leave a quorum to the requests of every member.
    usable.retain(|member| {
        view.undialled_by(*member).is_none() && !leaving.contains(&view.member(*member).node_id)
    });
    // Half of an even number of owners hold everything, and are no quorum. That must do only where no more stay.
    let is_safe = |owners: &[u16]| {
        owners.iter().all(|owner| staying.contains(owner))
            || (meets_every_quorum(owners, &usable)
                && has_quorum(owners, |it| usable.contains(it))
                    == has_quorum(owners, |it| staying.contains(it)))
    };
    match record.table().rows().filter(|owners| !is_safe(owners)).count() as u32 {
        0 => None,
        vnodes => Some(StopRisk::Alone(vnodes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_membership::{Cluster, NodeInfo};
    use shoal_node_base::testing::{cluster_of, handing_over, node_id};

    fn own_risk(cluster: &Cluster) -> Option<StopRisk> {
        stop_risk(&cluster.view(), |member| member.node_id == node_id(0))
    }

    #[test]
    fn while_owners_change_keys_need_a_quorum_before_and_after() {
        let share = |members: [u16; 2]| share_without_quorum(&handing_over(), &members.into());
        assert_eq!([share([0, 1]), share([0, 2]), share([0, 3])], [0.0, 1.0, 1.0]);
    }

    #[test]
    fn an_owner_counts_only_if_it_can_be_dialled_and_votes() {
        let faults: [fn(&Cluster); 4] = [
            |it| it.observe_reachable(&node_id(1), false),
            |it| it.set_complaints(&[].into(), &[node_id(1)].into()),
            |it| assert!(it.observe_generation(&node_id(1), 2)),
            |it| it.publish_record(it.view().record().unwrap().leaving_behind(1, 1).into()),
        ];
        for fault in faults {
            let cluster = cluster_of(3, 3, 8);
            cluster.set_ready(true);
            assert_eq!(own_risk(&cluster), None);
            fault(&cluster);
            assert_eq!(
                (own_risk(&cluster), keys_without_quorum(&cluster.view())),
                (Some(StopRisk::Alone(8)), 0.0)
            );
            cluster.observe_reachable(&node_id(2), false);
            assert_eq!(keys_without_quorum(&cluster.view()), 1.0);
        }
    }

    #[tokio::test]
    async fn an_owner_is_needed_until_another_has_resolved_its_doubts() {
        let nodes = shoal_node_coordinator::testing::TestNode::cluster(3, 3).await;
        let (local, owner) = (&nodes[0].replicas().local, nodes[1].id());
        let (doubts, page) =
            (&local.vnodes.doubts, shoal_node_replica::testing::doubt_about(local, owner, "*"));
        local.keep_doubts(owner, page.clone());
        assert!(risk_of_doubts(local).is_some());
        local.end_doubts(owner, &page);
        assert!(risk_of_doubts(local).is_some());
        doubts.forget_delivered(owner, doubts.delivered()[0].1);
        assert_eq!(risk_of_doubts(local), None);
    }

    #[test]
    fn the_third_of_four_owners_is_needed_for_a_quorum() {
        let cluster = cluster_of(4, 4, 8);
        assert_eq!(own_risk(&cluster), None);
        cluster.observe_reachable(&node_id(1), false);
        assert_eq!(own_risk(&cluster), Some(StopRisk::Alone(8)));
    }

    #[test]
    fn members_can_stop_together_if_they_share_no_vnode() {
        let cluster = cluster_of(6, 3, 2);
        let others = Vec::from_iter(cluster.view().nodes().values().cloned());
        cluster.observe_nodes(others.into_iter().map(|node| NodeInfo { ready: true, ..node }));
        cluster.set_ready(true);
        let view = cluster.view();
        let risk = |stopping: [u16; 2]| {
            stop_risk(&view, |member| stopping.iter().any(|it| view.member(*it).node_id == member.node_id))
        };
        let [one, other] = [0, 1].map(|vnode| view.owners(Vnode(vnode)));
        let only_in = |own: &[u16], others: &[u16]| *own.iter().find(|it| !others.contains(it)).unwrap();
        assert_eq!(risk([only_in(one, other), only_in(other, one)]), None);
        assert!(matches!(risk([one[0], one[1]]), Some(StopRisk::Alone(_))));
    }

    #[test]
    fn a_node_can_stop_while_enough_others_hold_what_it_holds() {
        let risk_beside = |members, unready: usize| {
            let cluster = cluster_of(members, 3.min(members), 8);
            let view = cluster.view();
            let others = view.nodes().values().filter(|node| node.node_id != *view.me()).cloned();
            let others = others.enumerate().map(|(i, node)| NodeInfo { ready: i >= unready, ..node });
            cluster.observe_nodes(others);
            stop_risk(&cluster.view(), |member| member.node_id == *view.me())
        };
        assert_eq!(risk_beside(3, 0), None);
        assert_eq!(
            risk_beside(3, 1),
            Some(StopRisk::Alone(8)),
            "one other may have missed a write at QUORUM"
        );
        assert_eq!((risk_beside(2, 0), risk_beside(1, 0)), (None, Some(StopRisk::Alone(8))));
        assert_eq!(stop_risk(&handing_over(), |_| true), Some(StopRisk::Changing));
        assert_eq!(stop_risk(&handing_over(), |_| false), None, "a gateway holds nothing");
    }
}
