//! Commands that read a part of a value, such as one field of a hash. Where it can, an owner runs them, so that only the answer
//! travels.

use crate::{
    Coordinator, CoordinatorError, Elements, Job, Outcome, Plan, RequestOptions, cross_slot::CrossSlot,
    elements::is_dump, quorum::Found,
};
use shoal_commands::{
    Item, program,
    table::{self, Route},
};
use shoal_membership::ClusterView;
use shoal_node_base::{limits, metrics::Operation};
use shoal_node_replica::{
    inspect_one, item,
    read_order::{Prospect, rank},
};
use shoal_proto::types::{
    Consistency, Decision, Entry, Key, Output, Program, ReplicaAnswer, ReplicaOp, UnixMillis, Value,
};
use std::sync::Arc;
use tokio::time::Instant;

/// The answer to a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueryReply {
    /// What the command answers.
    pub output: Output,
    /// It reads one key, which has no value.
    pub is_miss: bool,
    /// What the read was worth, if it is known.
    pub outcome: Option<Outcome>,
}

impl From<Output> for QueryReply {
    fn from(output: Output) -> Self {
        Self { output, is_miss: false, outcome: None }
    }
}

impl Job {
    /// Whether an owner can run a query.
    #[inline]
    pub fn can_query(program: &Program) -> bool {
        program.keys.len() == 1 && !is_dump(program)
    }

    /// The key and the job of such a query. It hands back any other.
    pub fn of_query(program: Arc<Program>) -> Result<(Key, Self), Arc<Program>> {
        if Self::can_query(&program) {
            Ok((program.keys[0].key.clone(), Self::Query(program)))
        } else {
            Err(program)
        }
    }
}

impl RequestOptions {
    /// The same for a request that has only so much time left.
    pub(crate) fn within(&self, left: std::time::Duration) -> Self {
        Self { timeout: Some(left), ..*self }
    }

    /// The same options for a later step of the request.
    pub(crate) fn until(&self, deadline: Instant) -> Self {
        self.within(deadline.saturating_duration_since(Instant::now()))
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
        let [named] = &program.keys[..] else { return self.query_own_copies(program, options, now).map(Ok) };
        if is_dump(program) {
            let read = (program.arguments.len() == 2).then(|| self.try_get(&named.key, options, now))??;
            // Another owner may hold what this one misses.
            let read = read.ok().filter(|read| read.value.is_some())?;
            return Some(Ok(self.dump_reply(&named.key, program, read)));
        }
        let (found, level) = self.read_here(&named.key, options, now)?;
        let output = self.inspect(program, found.entry(), now)?;
        let outcome = Some(self.read_outcome(&found, level, options));
        Some(Ok(QueryReply { output, is_miss: !found.is_live(), outcome }))
    }

    /// Answers a query on several keys, if this node's copies are enough for all and within the limits.
    fn query_own_copies(
        &self,
        program: &Program,
        options: &RequestOptions,
        now: UnixMillis,
    ) -> Option<QueryReply> {
        let mut room = (program.keys.len() <= limits::ATOMIC_KEYS).then_some(limits::CROSS_SLOT_BYTES)?;
        let values = program.keys.iter().map(|named| {
            let value = self.read_here(&named.key, options, now)?.0.value;
            room = room.checked_sub(value.as_ref().map_or(0, Value::size))?;
            Some(value.map(|value| Item { value, expires_at: None }))
        });
        let values: Vec<_> = values.collect::<Option<_>>()?;
        program::inspect_within(program, values, now, self.seed(now), limits::QUERY_WORK_BYTES)
            .map(Into::into)
    }

    /// The output of a query whose key holds `entry`. `None` if it is slow.
    #[doc(hidden)]
    #[inline]
    pub fn inspect(&self, program: &Program, entry: Option<Entry>, now: UnixMillis) -> Option<Output> {
        inspect_one(program, item(entry), now, self.seed(now), limits::QUERY_WORK_BYTES)
    }

    /// The output of a query whose keys hold `items`, from a thread of its own if it `is_slow` or turns out to be.
    pub(crate) async fn inspect_aside(
        &self,
        program: Arc<Program>,
        items: Vec<Option<Item>>,
        is_slow: bool,
    ) -> Result<Output, CoordinatorError> {
        let (now, work) = (self.now(), limits::QUERY_WORK_BYTES);
        let seed = self.seed(now);
        if !is_slow && let Some(output) = program::inspect_within(&program, items.clone(), now, seed, work) {
            return Ok(output);
        }
        let output =
            self.replicas.peers.cores.run_aside(move || program::inspect_items(&program, items, now, seed));
        output.await.ok_or(CoordinatorError::Overloaded("the query was interrupted"))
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
        let [named] = &program.keys[..] else {
            let deadline = self.deadline(options);
            if let Some(output) = self.delegate(&program, options, deadline).await {
                return Ok(output.into());
            }
            let reads = CrossSlot { coordinator: self }.get_all(&program, options, deadline).await?;
            let items = reads.into_iter().map(|read| Some(Item { value: read.value?, expires_at: None }));
            return self.inspect_aside(program, items.collect(), false).await.map(Into::into);
        };
        if is_dump(&program) {
            return self.dump(&named.key, &program, options).await;
        }
        self.run(named.key.clone(), Job::Query(program), options).await.queried(0)
    }

    /// Runs a query on one key that no owner has answered in a batch, or whose owners differ. Returns what was read, too, unless
    /// another node has done that.
    pub(crate) async fn query_elsewhere(
        &self,
        program: Arc<Program>,
        options: &RequestOptions,
    ) -> Result<(Output, Option<Found>), CoordinatorError> {
        let (key, deadline) = (&program.keys[0].key, self.deadline(options));
        let needs_elements = table::find(&program.arguments).is_none_or(|row| row.route != Route::Read);
        if needs_elements && let Some(output) = self.delegate(&program, options, deadline).await {
            return Ok((output, None));
        }
        let get = Job::Get(if needs_elements { Elements::All } else { Elements::None });
        let found = self.run(key.clone(), get, &options.until(deadline)).await.found(0)?;
        Ok((self.inspect_aside(program, vec![item(found.entry())], false).await?, Some(found)))
    }

    /// Has an owner run the query if a read might fetch a large value: it has several keys of one slot, the owners differ, or the
    /// batch could not carry the query. `None` leaves it to a read, with half of the time.
    async fn delegate(
        &self,
        program: &Arc<Program>,
        options: &RequestOptions,
        deadline: Instant,
    ) -> Option<Output> {
        let (view, key) = (self.cluster.view(), &program.keys.first()?.key);
        let level = self.level(Operation::Get, key, options);
        let is_alike = |other: &Key| {
            view.slot_of(other.as_bytes()) == view.slot_of(key.as_bytes())
                && self.level(Operation::Get, other, options) == level
                && self.copied_spot(other.as_bytes(), level).is_none()
        };
        if (level == Consistency::EachQuorum && self.regions().is_some())
            || options.session.at_least.is_some()
            || program.keys.len() > limits::ATOMIC_KEYS
            || !program.keys.iter().all(|named| is_alike(&named.key))
        {
            return None;
        }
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
        let owner = self.least_late(&view, &plan, key).filter(|_| !is_owner)?;
        let question = vec![(owner, ReplicaOp::Query(program.clone(), self.seed(self.now())))];
        let until = deadline.min(Instant::now() + self.config.read_patience);
        match self.replicas.ask_each(&view, Some(&plan.stamp), question, until).await.pop()?? {
            Ok(ReplicaAnswer::Decision(Decision::Done(output))) => Some(output),
            _ => None,
        }
    }

    /// The owner that is to run a query on `key`. Just after an edit, only the first one is sure to have that.
    fn least_late(&self, view: &Arc<ClusterView>, plan: &Plan, key: &Key) -> Option<u16> {
        let (links, now) = (self.replicas.peers.links_of(view), Instant::now());
        let follows_edit = self.edited.has(view, key.as_bytes(), self.now());
        let late = self.late_owners(&links, plan.vnode).unless(follows_edit);
        let owners = plan.owners.iter().copied().filter(|owner| self.replicas.can_ask(view, *owner));
        owners.min_by_key(|owner| {
            let (lateness, is_near) = (late.lateness(*owner, now), links.is_near(*owner, follows_edit));
            rank(view, *owner, Prospect { lateness, is_near, ..Prospect::default() })
        })
    }

    /// Differs from query to query.
    pub(crate) fn seed(&self, now: UnixMillis) -> u64 {
        (now.0 << 20).wrapping_add(self.queries.next())
    }
}
