//! Asks every member what it knows of a key.

use super::explanation::{Explanation, Inspected, assemble};
use crate::request::{CoordinatorError, RequestOptions};
use shoal_membership::{Cluster, ClusterView};
use shoal_node_base::limits;
use shoal_node_replica::{ReplicaError, ReplicaResult, Replicas};
use shoal_proto::types::{Key, NodeId, Refusal, ReplicaAnswer, ReplicaOp};
use std::{collections::BTreeMap, sync::Arc};
use tokio::{sync::Semaphore, time::Instant};

/// Reports what every owner holds of a key.
pub struct Explainer {
    cluster: Arc<Cluster>,
    replicas: Replicas,
    places: Semaphore,
}

impl Explainer {
    pub(super) fn new(cluster: Arc<Cluster>, replicas: Replicas) -> Self {
        Self { cluster, replicas, places: Semaphore::new(limits::EXPLANATIONS) }
    }

    /// Tells what is known of a key: its owners in preference order, what each of them holds, and where hints wait. All
    /// members are asked, since hints lie on whichever coordinated a write; those that other gateways keep are not seen.
    /// Whoever does not answer soon is named. Counts as no use of the key. Of the options only the timeout is heeded,
    /// and only if it is shorter than [`limits::EXPLANATION_TIMEOUT`].
    ///
    /// # Errors
    /// Before there is a ring, and while [`limits::EXPLANATIONS`] are being made.
    pub async fn explain(&self, key: Key, options: &RequestOptions) -> Result<Explanation, CoordinatorError> {
        let _place = self
            .places
            .try_acquire()
            .map_err(|_| CoordinatorError::Overloaded("too many keys are being explained at once"))?;
        let patience = options.timeout.unwrap_or(limits::EXPLANATION_TIMEOUT);
        let deadline = Instant::now() + patience.min(limits::EXPLANATION_TIMEOUT);
        let view = self.cluster.view();
        let told = self.inspect(&view, &key, deadline).await;
        assemble(&view, key, &told, self.replicas.local.now()).ok_or(CoordinatorError::NotReady)
    }

    /// What the members, and this node if it is none, know of `key` by the deadline.
    async fn inspect(
        &self,
        view: &Arc<ClusterView>,
        key: &Key,
        deadline: Instant,
    ) -> BTreeMap<NodeId, Inspected> {
        let members = view.members();
        let ask = || ReplicaOp::Inspect { key: key.clone() };
        let questions = (0..members.len()).map(|index| (index as u16, ask())).collect();
        let answers = self.replicas.ask_each(view, None, questions, deadline).await;
        let each = members.iter().zip(answers).map(|(member, answer)| {
            (member.node_id.clone(), said(answer.unwrap_or(Err(ReplicaError::Timeout))))
        });
        let mut told: BTreeMap<NodeId, Inspected> = each.collect();
        if view.my_index().is_none() {
            let own = self.replicas.local.handle(None, ask());
            told.insert(view.me().clone(), said(Ok(own)));
        }
        told
    }
}

fn said(outcome: ReplicaResult) -> Inspected {
    match outcome {
        Ok(ReplicaAnswer::Inspection(inspection)) => Ok(inspection),
        Ok(ReplicaAnswer::Refused(Refusal::Behind { .. })) => Err("has no ring record yet".into()),
        Ok(ReplicaAnswer::Refused(Refusal::Invalid(why))) => Err(why),
        Ok(ReplicaAnswer::Refused(Refusal::Late)) => Err(ReplicaError::Timeout.to_string()),
        Ok(_) => Err("answered another kind of request".into()),
        Err(error) => Err(error.to_string()),
    }
}
