//! Makes a cluster of the survivors of a lost majority, if an operator confirms the loss.

use super::Operations;
use crate::request::CoordinatorError;
use futures::future::join_all;
use shoal_membership::{
    ClusterView,
    ring::{
        self,
        recovery::{Recovery, Survivors, recover},
    },
};
use shoal_node_replica::{
    Replicas,
    ring::{RingLedger, tell},
};
use shoal_peer::message::ListReadyVnodes;
use shoal_proto::types::{Database, NodeId, ReplicaAnswer, ReplicaOp, RingRecord};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

/// How long members have to answer each question. Who does not counts as lost.
const ANSWER: Duration = Duration::from_secs(3);

/// What a recovery does, or has done.
#[doc(hidden)]
#[derive(Debug)]
pub struct RecoveryPlan {
    /// The new cluster, and the vnodes that it lacks.
    pub recovery: Recovery,
    /// The members that have not answered.
    pub lost_members: Vec<NodeId>,
    /// The single-slot databases that no survivor holds.
    pub lost_databases: Vec<Database>,
    /// It names this very plan.
    pub confirmation: String,
}

impl Operations {
    /// Tells what a recovery would do. With the `confirmation` of that plan, it does it.
    ///
    /// # Errors
    /// While a majority answers, and when the plan has changed.
    #[doc(hidden)]
    pub async fn recover(&self, confirmation: Option<&str>) -> Result<RecoveryPlan, CoordinatorError> {
        let (replicas, invalid) = (&self.replicas, CoordinatorError::Invalid);
        let (view, answering) = share_newest_record(replicas).await?;
        let old = view.record().ok_or(CoordinatorError::NotReady)?;
        let survivors = survivors(replicas, &view, answering).await?;
        let voters = RingLedger::voter_ids(old);
        let left = survivors.keys().filter(|member| voters.contains(&view.member(**member).node_id)).count();
        if 2 * left > voters.len() {
            let all = voters.len();
            return Err(invalid(format!(
                "{left} of {all} members answer, which is a majority: remove the others instead"
            )));
        }
        if survivors.is_empty() {
            return Err(invalid("no member answers: start a new cluster, and restore a backup".into()));
        }
        let plan = plan(old, recover(old, &survivors).map_err(|error| invalid(error.to_string()))?);
        match confirmation {
            None => {}
            Some(confirmed) if confirmed == plan.confirmation => {
                begin(replicas, &plan.recovery.record).await?
            }
            Some(_) => return Err(invalid("nothing was changed: the plan is another one by now".into())),
        }
        Ok(plan)
    }
}

/// Has all members that answer adopt the newest record among them. One that lags may trust a vnode that it has long lost.
async fn share_newest_record(replicas: &Replicas) -> Result<(Arc<ClusterView>, Vec<u16>), CoordinatorError> {
    loop {
        let view = replicas.local.cluster.view();
        let record = view.record().ok_or(CoordinatorError::NotReady)?;
        let learn = |member| (member, ReplicaOp::RingLearn(Box::new((**record).clone())));
        let questions = (0..record.members().len() as u16).map(learn).collect();
        let answers = replicas.ask_each(&view, None, questions, Instant::now() + ANSWER).await;
        let mut answering = Vec::new();
        for (answer, member) in answers.into_iter().zip(0..) {
            if let Some(Ok(ReplicaAnswer::RingState(Some(theirs)))) = answer
                && replicas.local.ring.adopt(*theirs).is_ok()
            {
                answering.push(member);
            }
        }
        if replicas.local.ring.record().is_some_and(|newest| newest.number() == record.number()) {
            return Ok((view, answering));
        }
    }
}

async fn survivors(
    replicas: &Replicas,
    view: &ClusterView,
    members: Vec<u16>,
) -> Result<Survivors, CoordinatorError> {
    let asked =
        members.iter().map(|member| replicas.ask(&view.member(*member).node_id, ListReadyVnodes, ANSWER));
    let held = members.iter().zip(join_all(asked).await).map(|(member, held)| {
        let node = &view.member(*member).node_id;
        held.map(|held| (*member, BTreeSet::from_iter(held)))
            .map_err(|_| CoordinatorError::Invalid(format!("{node} has stopped answering: try again")))
    });
    held.collect()
}

fn plan(old: &RingRecord, recovery: Recovery) -> RecoveryPlan {
    let Recovery { record, lost, incomplete } = &recovery;
    let members = old.members().iter().map(|member| member.node_id.clone());
    let is_lost = |database: &Database| {
        let slot = old.settings().single_slots().get(old.settings().databases().keyspace(*database));
        slot.is_some_and(|slot| lost.contains(&ring::vnode_of_slot(slot, old.table().vnodes())))
    };
    let shown = [ring::digest(record), lost.len() as u64, incomplete.len() as u64].map(u64::to_le_bytes);
    RecoveryPlan {
        lost_members: members.filter(|node| record.index_of(node).is_none()).collect(),
        lost_databases: Database::all().filter(is_lost).collect(),
        confirmation: format!("{:08x}", xxh3_64(shown.as_flattened()) >> 32),
        recovery,
    }
}

/// Gossip brings the record to a survivor that misses it.
async fn begin(replicas: &Replicas, record: &RingRecord) -> Result<(), CoordinatorError> {
    let unfinished = |why| CoordinatorError::Unfinished { why, maybe: true };
    replicas.local.ring.adopt(record.clone()).map_err(|error| unfinished(error.to_string()))?;
    let view = replicas.local.cluster.view();
    let members = view.members().len();
    match tell(replicas, &view, record, (0..members as u16).collect(), Instant::now() + ANSWER).await.len() {
        adopted if adopted == members => Ok(()),
        adopted => {
            Err(unfinished(format!("{adopted} of {members} survivors have saved the new record so far")))
        }
    }
}
