//! Begins changes of the members; `ring` brings them to their end.

use super::{
    agreement::{Agreement, patience},
    config::default_levels,
    namespace::within_reach,
};
use crate::{
    request::{CoordinatorError, RequestOptions},
    ring::{check_room, stayers},
};
use shoal_membership::{
    Cluster, ClusterView, NodeInfo,
    hooks::sometimes,
    ring::change::{self, ChangeError},
};
use shoal_proto::types::{Member, NodeId, RingRecord, WriterId};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::{Instant, timeout};

/// A change of the members that has begun, or was not needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MembersReply {
    /// The epoch of the record that says so.
    pub epoch: u64,
    /// Members there are, those that come and go included.
    pub members: u32,
}

/// Adds and removes members, and changes how many owners keys have.
pub struct Members {
    cluster: Arc<Cluster>,
    agreement: Agreement,
    /// Owners that keys are to have, once there are as many members.
    replicas: usize,
}

impl Members {
    pub(super) fn new(cluster: Arc<Cluster>, agreement: Agreement, replicas: usize) -> Self {
        Self { cluster, agreement, replicas }
    }

    /// Has a node that gossip tells of become a member. It takes over its share of the keys from the others, and answers for
    /// them once it holds them. If it `replaces` a member, its share is what that one held, and that one leaves. A
    /// member whose zone or capacity has changed gets the share that it is entitled to now.
    ///
    /// # Errors
    /// When the node is unknown or gone, when it cannot take over everything from those that live, and when no majority of the
    /// members agrees by the deadline.
    pub async fn add(
        &self,
        node: &NodeId,
        replaces: Option<&NodeId>,
        options: &RequestOptions,
    ) -> Result<MembersReply, CoordinatorError> {
        let info = self.sighted(node, options).await?;
        let newcomer = Member {
            node_id: info.node_id,
            generation_floor: info.generation,
            writer_id: WriterId::client(0),
            zone: info.zone,
            capacity: info.capacity,
            peer_address: info.addresses.grpc,
            left_behind: false,
        };
        if replaces.is_some() {
            self.refuse_loss(options).await?;
        }
        let join = |record: &RingRecord| {
            let old = replaces.and_then(|old| record.index_of(old));
            match (record.index_of(node), replaces.zip(old)) {
                (None, None) => change::join(record, newcomer.clone(), self.replicas).map(Some),
                (None, Some((old, _))) => change::replace(record, old, newcomer.clone()).map(Some),
                (Some(_), Some((old, index))) if !change::is_leaving(record, index) => {
                    change::leave(record, old).map(Some)
                }
                (Some(_), None) if !change::fits(record, &newcomer) => {
                    change::reshape(record, &newcomer).map(Some)
                }
                (Some(_), _) => Ok(None),
            }
        };
        self.change_members(join, Some(node), options).await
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
        let view = self.cluster.view();
        let record = view.record().ok_or(CoordinatorError::NotReady)?;
        if record.index_of(node).is_none() {
            return Err(CoordinatorError::Invalid(ChangeError::Unknown(node.clone()).to_string()));
        }
        let replicas = record.table().replicas();
        if !accept_loss && !change::keeps_replicas(record) {
            let left = replicas - 1;
            return Err(CoordinatorError::Invalid(format!(
                "keys would have {left} owners instead of {replicas}; add another node first, or accept that"
            )));
        }
        if !accept_loss {
            self.refuse_loss(options).await?;
        }
        let is_cut_off = accept_loss && (out_of_reach(&view) > 0 || cannot_catch_up(&view, record, node));
        let leave = |record: &RingRecord| match record.index_of(node) {
            Some(_) if is_cut_off => change::cut_off(record, node).map(Some),
            Some(member) if !change::is_leaving(record, member) => change::leave(record, node).map(Some),
            _ => Ok(None),
        };
        self.change_members(leave, None, options).await
    }

    /// Has keys have another number of owners: more at once, fewer by one, after which it is to be asked for again.
    ///
    /// # Errors
    /// When there are too few members, when a namespace is served at a level that needs more owners, when new owners could not
    /// take over everything from those that live, and when no majority of the members agrees by the deadline.
    pub async fn set_replicas(
        &self,
        replicas: usize,
        options: &RequestOptions,
    ) -> Result<MembersReply, CoordinatorError> {
        let view = self.cluster.view();
        let record = view.record().ok_or(CoordinatorError::NotReady)?;
        default_levels(record.settings().config()).try_for_each(|levels| within_reach(replicas, levels))?;
        for namespace in record.settings().namespaces() {
            within_reach(replicas, namespace.levels)?;
        }
        self.refuse_loss(options).await?;
        let resize = |record: &RingRecord| match change::has_size(record, replicas) {
            true => Ok(None),
            false => change::resize(record, replicas).map(Some),
        };
        self.change_members(resize, None, options).await
    }

    /// Has this node leave, and returns once the others have taken over what it held.
    ///
    /// # Errors
    /// As [`Members::remove`], and when that takes longer than `patience`.
    pub async fn leave(&self, patience: Duration) -> Result<(), CoordinatorError> {
        let mut views = self.cluster.subscribe();
        let me = self.cluster.me().node_id;
        let left = async {
            while self.cluster.view().my_index().is_some() {
                match self.remove(&me, false, &RequestOptions::default()).await {
                    Err(CoordinatorError::Unfinished { .. }) => continue,
                    begun => begun?,
                };
                // Unless the change is given up, because one that takes over is gone: then it is tried again.
                let is_over =
                    |view: &Arc<ClusterView>| view.record().is_none_or(|record| record.handover().is_none());
                let _ = views.wait_for(is_over).await;
            }
            Ok(())
        };
        let late =
            || CoordinatorError::Unfinished { why: format!("not done within {patience:?}"), maybe: true };
        timeout(patience, left).await.unwrap_or_else(|_| Err(late()))
    }

    /// What a living node says of itself. One that has just started may have yet to come into sight, and one that is slow may be out
    /// of it for a moment.
    async fn sighted(&self, node: &NodeId, options: &RequestOptions) -> Result<NodeInfo, CoordinatorError> {
        let mut views = self.cluster.subscribe();
        let lives = |view: &Arc<ClusterView>| view.nodes().get(node).is_some_and(|info| info.live);
        let _ = timeout(patience(options) / 2, views.wait_for(lives)).await;
        let info = self.cluster.view().nodes().get(node).filter(|info| info.live).cloned();
        info.ok_or_else(|| CoordinatorError::Invalid(format!("no node {node} is in sight")))
    }

    /// Refuses a change in which something might be lost, unless enough owners come into sight: a node that has just started has
    /// yet to hear of some.
    async fn refuse_loss(&self, options: &RequestOptions) -> Result<(), CoordinatorError> {
        let mut views = self.cluster.subscribe();
        let all_in_reach = views.wait_for(|view| out_of_reach(view) == 0);
        if timeout(patience(options) / 2, all_in_reach).await.is_ok() {
            return Ok(());
        }
        let lost = out_of_reach(&self.cluster.view());
        Err(CoordinatorError::Invalid(format!(
            "of {lost} vnodes too few owners live to take over everything from; wait for them, or accept the loss"
        )))
    }

    /// Has the members agree on a change, after the one that is under way, and adopt the record that begins it. A change
    /// that does not fit is refused.
    async fn change_members(
        &self,
        change: impl Fn(&RingRecord) -> Result<Option<RingRecord>, ChangeError>,
        newcomer: Option<&NodeId>,
        options: &RequestOptions,
    ) -> Result<MembersReply, CoordinatorError> {
        let deadline = Instant::now() + patience(options);
        let mut views = self.cluster.subscribe();
        let is_needed = self.cluster.view().record().is_some_and(|record| change(record) != Ok(None));
        let rooms = match is_needed {
            true => self.agreement.replicas.rooms(newcomer, patience(options) / 4).await,
            false => BTreeMap::new(),
        };
        let obstacle = |begun: &RingRecord| match rooms.iter().find(|(_, room)| room.is_none()) {
            Some((node, _)) if !stayers(begun).is_empty() => Some(format!(
                "{node} runs an older release, which may lose writes when keys get fewer owners: upgrade it first"
            )),
            _ => check_room(begun, &rooms).err().map(|error| error.to_string()),
        };
        loop {
            views.borrow_and_update();
            let begin =
                |record: &RingRecord| change(record).ok().flatten().filter(|it| obstacle(it).is_none());
            let record = self.agreement.edit(begin, deadline).await?;
            match change(&record) {
                Ok(Some(begun)) if let Some(why) = obstacle(&begun) => {
                    return Err(CoordinatorError::Invalid(format!("nothing was changed: {why}")));
                }
                Ok(_) => {
                    sometimes("change of members begun");
                    self.agreement.adopted(&record, deadline).await?;
                    return Ok(MembersReply {
                        epoch: record.epoch(),
                        members: record.members().len() as u32,
                    });
                }
                Err(ChangeError::UnderWay) => {
                    let left = deadline.saturating_duration_since(Instant::now());
                    if timeout(left, views.changed()).await.is_err() {
                        let why = format!("nothing was changed: {}", ChangeError::UnderWay);
                        return Err(CoordinatorError::Unfinished { why, maybe: false });
                    }
                }
                Err(error) => return Err(CoordinatorError::Invalid(error.to_string())),
            }
        }
    }
}

/// Of how many vnodes too few owners live, as this node sees them, to take over everything from.
fn out_of_reach(view: &ClusterView) -> usize {
    view.record().map_or(0, |record| change::out_of_reach(record, &view.living()))
}

/// Whether keys would get fewer owners, and those that stay would wait in vain for the memory of a dead `leaver`.
fn cannot_catch_up(view: &ClusterView, record: &RingRecord, leaver: &NodeId) -> bool {
    let mut sources = view.living();
    let is_dead = record.index_of(leaver).is_some_and(|leaver| !sources.contains(&leaver));
    sources.retain(|member| view.nodes().get(&view.member(*member).node_id).is_some_and(|node| node.ready));
    is_dead && !change::keeps_replicas(record) && change::out_of_reach(record, &sources) > 0
}
