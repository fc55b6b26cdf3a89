//! Begins the changes of members that operators ask for; the replica's `ring` plans them, and brings them to their end.

mod unattended;

use super::{
    agreement::{Agreement, patience},
    config::default_levels,
    namespace::within_reach,
};
use crate::request::{CoordinatorError, RequestOptions};
use futures::future::{join, join_all};
use shoal_membership::{Cluster, ClusterView, hooks::sometimes, ring::change::ChangeError};
use shoal_node_replica::ring::{self, Obstacle, OutOfReach, Planner, Wishes};
use shoal_peer::message::Decommission;
use shoal_proto::types::{Member, NodeId, RingRecord};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, timeout};

/// How long a node that is removed has to hear that this was meant.
const DECOMMISSION: Duration = Duration::from_secs(1);

/// A change of the members that has begun, or was not needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MembersReply {
    /// The epoch of the record that says so.
    pub epoch: u64,
    /// Members there are, those that come and go included.
    pub members: u32,
}

/// What an operator asks for. All of it becomes one change.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Request {
    pub join: Vec<NodeId>,
    pub leave: Vec<NodeId>,
    pub replicas: Option<usize>,
    pub accepts_loss: bool,
}

/// A change that has not begun.
pub struct Preview {
    pub record: Arc<RingRecord>,
    /// The record that would begin it; `None` if there is nothing to do, or no target.
    pub next: Option<RingRecord>,
    pub obstacle: Option<String>,
}

/// Adds and removes members, and changes how many owners keys have.
pub struct Members {
    cluster: Arc<Cluster>,
    agreement: Agreement,
    planner: Planner,
    /// The record in this node's state file has given it vnodes.
    began_as_owner: bool,
}

impl Members {
    pub(super) fn new(cluster: Arc<Cluster>, agreement: Agreement, copies: usize) -> Self {
        let began_as_owner = !cluster.view().my_vnodes().is_empty();
        Self {
            cluster,
            planner: Planner { replicas: agreement.replicas.clone(), copies },
            agreement,
            began_as_owner,
        }
    }

    /// Has a node that gossip tells of become a member. It takes over its share of the keys from the others, and answers for
    /// them once it holds them. If it `replaces` a member, its share is what that one held, and that one leaves. A
    /// member whose zone or capacity has changed gets the share that it is entitled to now.
    ///
    /// # Errors
    /// When the node is unknown or gone, when it would replace no member, when it cannot take over everything from those that live, and when no majority of the
    /// members agrees by the deadline.
    pub async fn add(
        &self,
        node: &NodeId,
        replaces: Option<&NodeId>,
        options: &RequestOptions,
    ) -> Result<MembersReply, CoordinatorError> {
        let joining = [(node.clone(), self.sighted(node, options).await?)].into();
        let view = self.cluster.view();
        let is_stranger = |node: &NodeId| view.record().is_some_and(|it| it.index_of(node).is_none());
        // Once the node is a member, the command may be a repeat.
        if let Some(stranger) = replaces.filter(|it| is_stranger(it) && is_stranger(node)) {
            return Err(CoordinatorError::Invalid(ChangeError::Unknown(stranger.clone()).to_string()));
        }
        self.change(
            &Wishes { joining, leaving: replaces.into_iter().cloned().collect(), ..Wishes::default() },
            options,
        )
        .await
    }

    /// Has a member leave. The others take over what it holds, from itself if it lives; then it is a member no longer. With
    /// `accept_loss` it may be the last of too many that are gone, and keys may have fewer owners than before.
    ///
    /// # Errors
    /// When the node is no member, when too few owners would remain, and when no majority of the members agrees by the
    /// deadline.
    pub async fn remove(
        &self,
        node: &NodeId,
        accept_loss: bool,
        options: &RequestOptions,
    ) -> Result<MembersReply, CoordinatorError> {
        self.apply(
            &Request { leave: vec![node.clone()], accepts_loss: accept_loss, ..Request::default() },
            options,
        )
        .await
    }

    /// Has keys have another number of owners.
    ///
    /// # Errors
    /// When there are too few members, when a namespace is served at a level that needs more owners, when new owners could not
    /// take over everything from those that live, and when no majority of the members agrees by the deadline.
    pub async fn set_replicas(
        &self,
        replicas: usize,
        options: &RequestOptions,
    ) -> Result<MembersReply, CoordinatorError> {
        self.apply(&Request { replicas: Some(replicas), ..Request::default() }, options).await
    }

    /// Begins the change that `request` asks for.
    #[doc(hidden)]
    pub async fn apply(
        &self,
        request: &Request,
        options: &RequestOptions,
    ) -> Result<MembersReply, CoordinatorError> {
        self.change(&self.wishes(request, options).await?, options).await
    }

    /// What [`Members::apply`] would do.
    #[doc(hidden)]
    pub async fn preview(
        &self,
        request: &Request,
        options: &RequestOptions,
    ) -> Result<Preview, CoordinatorError> {
        let wishes = self.wishes(request, options).await?;
        let situation = self.planner.situation(&wishes).await;
        let record = self.cluster.view().record().cloned().ok_or(CoordinatorError::NotReady)?;
        let (next, obstacle) = match ring::aim(&record, &wishes, &situation) {
            Ok(None) if *request == Request::default() => {
                let living = situation.living.iter().filter_map(|node| record.index_of(node)).collect();
                (None, OutOfReach::of(&record, &living).map(Obstacle::OutOfReach))
            }
            Ok(next) => (next.clone(), next.and_then(|next| ring::check(&record, &next, &situation).err())),
            Err(obstacle) => (None, Some(obstacle)),
        };
        let undialled = self.planner.replicas.check_dialled(wishes.joining.keys()).await.err();
        Ok(Preview { record, next, obstacle: undialled.or(obstacle.as_ref().map(Obstacle::to_string)) })
    }

    /// An empty request stands for what the cluster would do by itself, and for the zones and capacities that members have now.
    async fn wishes(&self, request: &Request, options: &RequestOptions) -> Result<Wishes, CoordinatorError> {
        let view = self.cluster.view();
        let record = view.record().ok_or(CoordinatorError::NotReady)?;
        let Request { join, leave, replicas, accepts_loss } = request.clone();
        if join.is_empty() && leave.is_empty() && replicas.is_none() {
            let mut wishes = self.planner.wishes(None).await;
            let reshaped = ring::reshaped(&view).filter(|it| !wishes.leaving.contains(&it.node_id));
            wishes.joining.extend(Vec::from_iter(reshaped.map(|it| (it.node_id.clone(), it))));
            return Ok(Wishes { rebalances: view.members().iter().all(|member| member.live), ..wishes });
        }
        if let Some(stranger) = leave.iter().find(|node| record.index_of(node).is_none()) {
            return Err(CoordinatorError::Invalid(ChangeError::Unknown(stranger.clone()).to_string()));
        }
        if let Some(replicas) = replicas {
            let of_namespaces = record.settings().namespaces().iter().map(|namespace| namespace.levels);
            let mut levels = default_levels(record.settings().config()).chain(of_namespaces);
            levels.try_for_each(|levels| within_reach(replicas, levels))?;
        }
        let leaving = leave.into_iter().collect();
        let mut wishes = Wishes {
            leaving,
            replicas,
            accepts_loss,
            accepts_fewer_copies: accepts_loss,
            ..Wishes::default()
        };
        for node in join {
            wishes.joining.insert(node.clone(), self.sighted(&node, options).await?);
        }
        Ok(wishes)
    }

    /// The member that a living node would be. One that has just started may have yet to come into sight, and one that is slow may
    /// be out of it for a moment.
    async fn sighted(&self, node: &NodeId, options: &RequestOptions) -> Result<Member, CoordinatorError> {
        let mut views = self.cluster.subscribe();
        let lives = |view: &Arc<ClusterView>| view.is_gossiping(node);
        let _ = timeout(patience(options) / 2, views.wait_for(lives)).await;
        let info = self.cluster.view().nodes().get(node).filter(|info| info.live).cloned();
        info.map(ring::member).ok_or_else(|| CoordinatorError::Invalid(format!("no node {node} is in sight")))
    }

    /// Tells the living members of `view` that leave by `wishes` that this is meant.
    ///
    /// A node that is no member there was removed by an earlier change, maybe for its absence. It may be back to join again.
    async fn decommission(&self, view: &ClusterView, wishes: &Wishes, epoch: u64) {
        let is_member = |node: &&NodeId| view.record().is_some_and(|it| it.index_of(node).is_some());
        let leavers = wishes.leaving.difference(&wishes.absent).filter(is_member);
        let newest = self.cluster.view();
        let living = leavers.filter(|node| newest.is_gossiping(node));
        let tell = |node| self.planner.replicas.ask(node, Decommission { epoch }, DECOMMISSION);
        join_all(Vec::from_iter(living.map(tell))).await;
    }

    /// Has the members agree on the change that fulfils `wishes`, after the one that is under way, and adopt the record that
    /// begins it.
    async fn change(
        &self,
        wishes: &Wishes,
        options: &RequestOptions,
    ) -> Result<MembersReply, CoordinatorError> {
        if let Some(node) = wishes.leaving.iter().find(|node| wishes.joining.contains_key(node)) {
            return Err(CoordinatorError::Invalid(format!("{node} cannot both join and leave")));
        }
        let (mut views, began, limit) = (self.cluster.subscribe(), Instant::now(), patience(options));
        let dialled = self.planner.replicas.check_dialled(wishes.joining.keys()).await;
        dialled.map_err(|why| CoordinatorError::Invalid(format!("nothing was changed: {why}")))?;
        loop {
            views.borrow_and_update();
            let situation = self.planner.situation(wishes).await;
            let before = self.cluster.view();
            let plan = |record: &RingRecord| ring::plan(record, wishes, &situation);
            let record = self.agreement.edit(|record| plan(record).ok().flatten(), began + limit).await?;
            let (wait, error) = match plan(&record) {
                Ok(_) => {
                    sometimes("change of members begun");
                    let adopted = self.agreement.adopted(&record, began + limit);
                    join(adopted, self.decommission(&before, wishes, record.epoch())).await.0?;
                    return Ok(MembersReply {
                        epoch: record.epoch(),
                        members: record.members().len() as u32,
                    });
                }
                Err(it @ Obstacle::Change(ChangeError::UnderWay)) => (
                    limit,
                    CoordinatorError::Unfinished { why: format!("nothing was changed: {it}"), maybe: false },
                ),
                // A node that has just started has yet to hear of some members.
                Err(it @ (Obstacle::OutOfReach(_) | Obstacle::Dead(_))) => {
                    (limit / 2, CoordinatorError::Invalid(it.to_string()))
                }
                Err(it @ Obstacle::NoRoom(_)) => {
                    return Err(CoordinatorError::Invalid(format!("nothing was changed: {it}")));
                }
                Err(it) => return Err(CoordinatorError::Invalid(it.to_string())),
            };
            let left = wait.saturating_sub(began.elapsed());
            if left.is_zero() || timeout(left, views.changed()).await.is_err() {
                return Err(error);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestNode;
    use shoal_peer::message::GetStartId;

    /// The healer may replace a dead member before the newcomer with `--replace` asks for it. By then that member may be back.
    #[tokio::test]
    async fn a_late_replacement_does_not_decommission_a_node_that_has_returned() {
        let nodes = TestNode::cluster(4, 3).await;
        let (newcomer, returned) = (&nodes[2], &nodes[3]);
        let record = newcomer.replicas().local.ring.record().unwrap();
        let (members, table) = (record.members()[..3].to_vec(), record.table().clone());
        let settings = record.settings().clone();
        let healed =
            RingRecord::new(record.cluster_id(), 2, record.phase(), members, table, settings).unwrap();
        nodes.iter().for_each(|node| assert!(node.replicas().local.ring.learn(healed.clone()).unwrap()));
        // Its links to the member close. A call to a node that is no member opens another one.
        shoal_node_base::testing::eventually(|| !newcomer.peers().is_up(returned.id())).await;
        let called = async {
            while newcomer.peers().ask(returned.id(), GetStartId {}, DECOMMISSION).await.is_err() {}
        };
        tokio::time::timeout(std::time::Duration::from_secs(60), called).await.unwrap();
        let decommissioned = returned.replicas().local.vnodes.standing.lock().decommissioned.subscribe();

        let (members, options) = (&newcomer.coordinator().operations().members, RequestOptions::default());
        let reply = members.add(newcomer.id(), Some(returned.id()), &options).await.unwrap();

        assert_eq!(reply, MembersReply { epoch: 2, members: 3 });
        assert!(!decommissioned.has_changed().unwrap());
    }
}
