//! Commands that read a part of a value, such as one field of a hash. Where it can, an owner runs them, so that only the answer
//! travels.

use super::{
    Coordinator, CoordinatorError, GetReply, Outcome, RequestOptions, elements::is_dump, plan::Plan,
};
use crate::{limits, metrics::Operation};
use shoal_commands::program;
use shoal_proto::types::{Consistency, Decision, Key, Output, Program, ReplicaAnswer, ReplicaOp, UnixMillis};
use std::sync::{Arc, atomic::Ordering::Relaxed};
use tokio::time::Instant;

/// The answer to a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueryReply {
    /// What the command answers.
    pub output: Output,
    /// This node has read the key and found no value.
    pub is_miss: bool,
    /// What the read was worth, if this node has read the one key itself.
    pub outcome: Option<Outcome>,
}

impl From<Output> for QueryReply {
    fn from(output: Output) -> Self {
        Self { output, is_miss: false, outcome: None }
    }
}

impl RequestOptions {
    /// The same options for a later step of the request.
    pub(super) fn until(&self, deadline: Instant) -> Self {
        Self { timeout: Some(deadline.saturating_duration_since(Instant::now())), ..*self }
    }
}

impl Coordinator {
    /// Answers a query at once if this node can alone; `None` when others must be asked (use [`Coordinator::query`]).
    #[must_use]
    pub fn try_query(
        &self,
        program: &Program,
        options: &RequestOptions,
        now: UnixMillis,
    ) -> Option<Result<QueryReply, CoordinatorError>> {
        let [named] = &program.keys[..] else { return None };
        if is_dump(program) {
            let read = (program.arguments.len() == 2).then(|| self.try_get(&named.key, options, now))??;
            return Some(read.map(|read| self.dump_reply(&named.key, program, read)));
        }
        Some(self.try_get(&named.key, options, now)?.map(|read| self.query_reply(program, read, now)))
    }

    /// Runs a program that only reads, at the level of a read of its keys. Several keys are not read in one step.
    ///
    /// # Errors
    /// As [`Coordinator::get`]. An error of the program itself is an [`Output`].
    pub async fn query(
        &self,
        program: Arc<Program>,
        options: &RequestOptions,
    ) -> Result<QueryReply, CoordinatorError> {
        let deadline = self.deadline(options);
        let [named] = &program.keys[..] else {
            let values = self.get_all(&program, options, deadline).await?.into_iter().map(|read| read.value);
            let now = self.now();
            return Ok(program::inspect(&program, values, now, self.seed(now)).into());
        };
        if is_dump(&program) {
            return self.dump(&named.key, &program, options).await;
        }
        let level = self.level(Operation::Get, &named.key, options);
        if self.has_atomic_operations()
            && (level != Consistency::EachQuorum || self.regions().is_none())
            && options.session.at_least.is_none()
            && self.copied_spot(named.key.as_bytes(), level).is_none()
            && let Some(output) = self.delegate(&program, &named.key, level, deadline).await
        {
            return Ok(output.into());
        }
        let read = self.get(named.key.clone(), &options.until(deadline)).await?;
        Ok(self.query_reply(&program, read, self.now()))
    }

    /// Has an owner run the query if a read might fetch a large value. `None` leaves it to a read, with half of the time.
    async fn delegate(
        &self,
        program: &Arc<Program>,
        key: &Key,
        level: Consistency,
        deadline: Instant,
    ) -> Option<Output> {
        let view = self.cluster.view();
        let plan = Plan::new(&view, key, level).ok()?;
        let is_owner = view.my_index().is_some_and(|me| plan.owners.contains(&me));
        let deadline = deadline - deadline.saturating_duration_since(Instant::now()) / 2;
        if plan.required > 1 {
            // Other owners send their whole value whenever they are one edit ahead.
            let may_be_large =
                !is_owner || self.replicas.local.size(plan.vnode, key) > limits::SMALL_COLLECTION_BYTES;
            let is_for_leader =
                may_be_large && plan.required == Consistency::Quorum.required(plan.replicas());
            return is_for_leader.then(|| self.perform_by(program.clone(), None, deadline))?.await.ok();
        }
        if view.is_changing(plan.vnode) && level.is_quorum(plan.replicas()) {
            // A sole owner may hold an edit that its successor never gets.
            return None;
        }
        let owner = plan.owners.iter().find(|owner| !is_owner && self.replicas.can_ask(&view, **owner))?;
        let question = vec![(*owner, ReplicaOp::Query(program.clone(), self.seed(self.now())))];
        let patience = deadline.min(Instant::now() + self.config.read_patience);
        match self.replicas.ask_each(&view, Some(&plan.stamp), question, patience).await.pop()?? {
            Ok(ReplicaAnswer::Decision(Decision::Done(output))) => Some(output),
            _ => None,
        }
    }

    fn query_reply(
        &self,
        program: &Program,
        GetReply { value, outcome }: GetReply,
        now: UnixMillis,
    ) -> QueryReply {
        let is_miss = value.is_none();
        QueryReply {
            output: program::inspect(program, [value], now, self.seed(now)),
            is_miss,
            outcome: Some(outcome),
        }
    }

    /// Differs from query to query.
    fn seed(&self, now: UnixMillis) -> u64 {
        (now.0 << 20).wrapping_add(self.queries.fetch_add(1, Relaxed))
    }
}
