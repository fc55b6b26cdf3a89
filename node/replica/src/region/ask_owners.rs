//! Asks the owners of a vnode in this region, all under one stamp.

use crate::{Done, Outcomes, ReplicaRequest, Replicas, anti_entropy::mend::Page};
use shoal_membership::ClusterView;
use shoal_node_base::limits;
use shoal_proto::types::{
    Arrival, Change, Entry, Key, Listing, ReplicaAnswer, ReplicaOp, Summarize, Vnode, VnodeSummary,
};
use std::sync::Arc;
use tokio::time::{Instant, timeout};

pub(super) struct Owners<'a> {
    replicas: &'a Replicas,
    view: Arc<ClusterView>,
    pub(super) vnode: Vnode,
    /// In preference order, without those that are left behind.
    pub(super) members: Vec<u16>,
}

impl<'a> Owners<'a> {
    /// `None` if the ring has no such vnode.
    pub(super) fn of(replicas: &'a Replicas, vnode: u32) -> Option<Self> {
        let view = replicas.local.cluster.view();
        let vnode = (vnode < u32::from(view.record()?.table().vnodes())).then_some(Vnode(vnode as u16))?;
        let members = view.owners(vnode).iter().copied().filter(|it| !view.member(*it).left_behind).collect();
        Some(Self { replicas, view, vnode, members })
    }

    /// Whether this node compares the vnode now. A comparison needs every owner, as anti-entropy does.
    pub(super) fn are_led_here(&self) -> bool {
        let local = &self.replicas.local;
        self.members.first().is_some_and(|first| Some(*first) == self.view.my_index())
            && !self.view.is_changing(self.vnode)
            && local.repair_source().covers_left_behind(
                &self.view,
                self.vnode,
                local.store.watermarks(self.vnode).settled,
            )
            && self.members.iter().all(|owner| self.replicas.can_ask(&self.view, *owner))
    }

    /// `answers`, if every owner has given one.
    pub(super) fn all<T>(&self, answers: Vec<T>) -> Option<Vec<T>> {
        (answers.len() == self.members.len()).then_some(answers)
    }

    /// `answers`, if most owners have given one.
    pub(super) fn most<T>(&self, answers: Vec<T>) -> Option<Vec<T>> {
        (2 * answers.len() > self.members.len()).then_some(answers)
    }

    pub(super) async fn summarize(&self, asked: Summarize) -> Vec<VnodeSummary> {
        let answers = self.ask(&self.members, ReplicaOp::Summarize(Box::new(asked))).await;
        answers
            .into_iter()
            .filter_map(|it| if let ReplicaAnswer::Summary(summary) = it { Some(*summary) } else { None })
            .collect()
    }

    pub(super) async fn list(&self, listing: Listing) -> Vec<Page> {
        let page = |answer| match answer {
            ReplicaAnswer::Listed { page, more } => Some(Page { listed: page, more }),
            _ => None,
        };
        self.ask(&self.members, ReplicaOp::List(listing)).await.into_iter().filter_map(page).collect()
    }

    /// Entries from the first owner that answers, and how many of `hashes` they answer.
    pub(super) async fn fetch(&self, hashes: Vec<u64>, max_bytes: u32) -> Option<(Vec<(Key, Entry)>, u32)> {
        let op = ReplicaOp::Fetch { vnode: self.vnode, hashes, max_bytes };
        for owner in &self.members {
            if let Some(ReplicaAnswer::Fetched { entries, answered }) =
                self.ask(&[*owner], op.clone()).await.pop()
            {
                return Some((entries, answered));
            }
        }
        None
    }

    /// `None` unless every owner has taken the changes.
    pub(super) async fn import(&self, changes: Vec<Change>, arrival: Arrival) -> Option<()> {
        let answers = self.ask(&self.members, ReplicaOp::Import(changes.into(), arrival)).await;
        self.all(answers).map(drop)
    }

    /// Sends copies to all owners, old and new. Returns whether a quorum of each has them. Anti-entropy brings them to the rest.
    pub(super) async fn copy(&self, changes: &Arc<[Change]>) -> bool {
        let (holders, mut outcomes) = (self.view.holders(self.vnode), Outcomes::default());
        for owner in holders.iter().copied() {
            let request = ReplicaRequest {
                stamp: self.view.stamp(self.vnode),
                op: ReplicaOp::Import(changes.clone(), Arrival::Copy),
                deadline: Instant::now() + limits::ROUND_ANSWER,
                done: Done::new(outcomes.of(owner)),
            };
            self.replicas.submit(&self.view, owner, request);
        }
        let mut taken = Vec::new();
        for _ in 0..holders.len() {
            let Ok((owner, outcome)) = timeout(limits::ROUND_ANSWER, outcomes.next()).await else { break };
            taken.extend(outcome.ok().and_then(|answer| self.unless_refused(answer)).map(|_| owner));
            let has_quorum =
                |set: &[u16]| 2 * set.iter().filter(|it| taken.contains(*it)).count() > set.len();
            if self.view.owner_sets(self.vnode).all(has_quorum) {
                return true;
            }
        }
        false
    }

    /// The answers of those `owners` that do what `op` asks.
    async fn ask(&self, owners: &[u16], op: ReplicaOp) -> Vec<ReplicaAnswer> {
        let questions = owners.iter().map(|owner| (*owner, op.clone())).collect();
        let (stamp, deadline) = (self.view.stamp(self.vnode), Instant::now() + limits::ROUND_ANSWER);
        let answers = self.replicas.ask_each(&self.view, stamp.as_ref(), questions, deadline).await;
        answers.into_iter().filter_map(|answer| self.unless_refused(answer?.ok()?)).collect()
    }

    fn unless_refused(&self, answer: ReplicaAnswer) -> Option<ReplicaAnswer> {
        let ReplicaAnswer::Refused(refusal) = answer else { return Some(answer) };
        self.replicas.local.learn(&self.view, self.vnode, refusal);
        None
    }
}
