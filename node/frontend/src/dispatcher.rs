//! One frontend's way to the coordinator: runs its commands and counts them.

mod batches;
mod logging;
mod reply_charges;
mod throttle;

pub(super) use logging::Subject;

use crate::{Backend, Command, Reply, error_map::failure_label};
use futures::{
    FutureExt as _,
    future::{BoxFuture, join_all},
    stream::{BoxStream, StreamExt as _},
};
use reply_charges::Unencoded;
use shoal_commands::program::Call;
use shoal_node_base::{
    auth::Identity,
    cores::Cores,
    metrics::{FrontendRequests, Operation, Tally},
    request_log::Caller,
};
use shoal_node_coordinator::{
    AtomicRequest, BatchedReads, Coordinator, CoordinatorError, Elements, Expiry, LeaseReply, Outcome,
    RequestOptions, ValueReader,
    operations::{ConfigEditor, Operations},
};
use shoal_proto::types::{
    Consistency, Databases, Key, Keyspace, OperationNumber, Output, Program, UnixMicros, UnixMillis, Value,
};
use std::{sync::Arc, time::Duration};
use tokio::{task::JoinHandle, time::Instant};

/// A command that others have to be asked for, with its place among those of its request.
pub type Waiting = (usize, Command, RequestOptions);

/// What a command has come to, and its place.
pub type Answered = (usize, Result<Reply, CoordinatorError>);

/// What every frontend runs its commands by. Clones count together.
#[derive(Clone)]
pub struct Dispatcher {
    pub(crate) coordinator: Arc<Coordinator>,
    requests: FrontendRequests,
    /// What [`Command::Get`] fetches of a long collection.
    elements: Elements,
    /// Whose requests it logs. The RESP frontend names none, and logs what it waits for under the names of its own commands.
    caller: Option<Arc<Caller>>,
    /// What that caller is charged for.
    unencoded: Option<Arc<Unencoded>>,
}

impl Dispatcher {
    /// A way to `coordinator` that counts in `requests`.
    #[must_use]
    pub fn new(coordinator: Arc<Coordinator>, requests: FrontendRequests) -> Self {
        Self { coordinator, requests, elements: Elements::All, caller: None, unencoded: None }
    }

    /// The same for a frontend whose plain reads tell no more of a collection than its type and its expiry.
    #[doc(hidden)]
    pub fn without_elements(self) -> Self {
        Self { elements: Elements::None, ..self }
    }

    /// The cluster's time for clients to make tags from; zero as long as the node does not know it.
    #[must_use]
    pub fn told_time(&self) -> UnixMillis {
        self.coordinator.known_time().unwrap_or_default()
    }

    /// How many requests for an operation this node has answered, at all frontends.
    #[must_use]
    pub fn answered(&self, operation: Operation) -> u64 {
        self.requests.at_all_frontends(operation)
    }

    pub(crate) fn cores(&self) -> &Cores {
        self.coordinator.cores()
    }

    /// Runs a request in a task of its own, so that it ends even if its client leaves.
    pub(crate) fn spawn<F>(
        &self,
        name: &'static str,
        request: impl FnOnce(Self) -> F,
    ) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        tokio::spawn(self.cores().watch(name, request(self.clone())))
    }

    pub(crate) fn config_editor(&self) -> &ConfigEditor {
        &self.coordinator.operations().config
    }

    /// See [`Coordinator::read_level`].
    #[must_use]
    pub fn read_level(&self, key: &[u8]) -> Consistency {
        self.coordinator.read_level(key)
    }

    /// `options` with the level that a request of `user` takes, unless they name one.
    #[inline]
    pub(crate) fn options_of<'c>(
        &self,
        user: Option<&Identity>,
        commands: impl IntoIterator<Item = &'c Command>,
        options: RequestOptions,
    ) -> RequestOptions {
        let Some((levels, of_edits)) = user.and_then(|user| Some((user.levels()?, user.edit_levels())))
        else {
            return options;
        };
        let of_user = || {
            let keys =
                |command: &'c Command| command.keys().filter_map(|key| Some((command.operation()?, key)));
            // Edits follow the level of writes, unless the user has them at ONE.
            let follows = |(operation, _): &(Operation, _)| {
                *operation != Operation::Atomic || of_edits.edit != Some(Consistency::One)
            };
            self.coordinator.level_of_user(levels, commands.into_iter().flat_map(keys).filter(follows))
        };
        RequestOptions { consistency: options.consistency.or_else(of_user), ..options }
            .with_edit_levels(of_edits)
    }

    /// The level that a read of `key` by `user` has to name.
    #[inline]
    pub(crate) fn read_level_of(&self, user: &Identity, key: &[u8]) -> Option<Consistency> {
        self.coordinator.level_of_user(user.levels()?, std::iter::once((Operation::Get, key)))
    }

    /// [`Backend::try_execute`] of a command that comes alone.
    ///
    /// # Errors
    /// The command itself, to be given to [`Dispatcher::execute`].
    pub fn try_execute_one(
        &self,
        command: Command,
        options: &RequestOptions,
    ) -> Result<Result<Reply, CoordinatorError>, Command> {
        let mut tally = self.tally();
        let answer = self.try_execute(command, options, self.now(), &mut tally);
        self.conclude(&mut tally);
        answer
    }

    /// Runs a command that was handed back over the owners of its key.
    ///
    /// # Errors
    /// What the coordinator could not do.
    pub async fn execute(
        &self,
        command: Command,
        options: &RequestOptions,
    ) -> Result<Reply, CoordinatorError> {
        let work = (self.weight(&command, options), || self.need(&command, options));
        let Some((mut permit, waited)) = self.admit(work, options.timeout).await else {
            return self.refuse(&command, options);
        };
        let answer = self.execute_admitted(command, &throttle::after(waited, *options)).await;
        permit.finish(1);
        answer
    }

    async fn execute_admitted(
        &self,
        command: Command,
        options: &RequestOptions,
    ) -> Result<Reply, CoordinatorError> {
        let command = match self.job_of(command) {
            Ok((key, job)) => return self.execute_job(key, job, options).await,
            Err(command) => command,
        };
        let (began, operation) = (Instant::now(), command.operation());
        let (level, is_dump) = (self.level(&command, options), command.is_dump());
        let subject = self.caller.as_ref().map(|_| Subject::of(&command, options));
        let answer = self.run(command, options).await;
        if is_dump {
            self.requests.read_for_backup();
        }
        // Another caller's load is no latency of this node.
        let idle = match &answer {
            Ok(Reply::Leased(reply)) if let LeaseReply::Read { waited, .. } = **reply => waited,
            _ => Duration::ZERO,
        };
        let took = began.elapsed().saturating_sub(idle);
        if let Some((operation, level)) = operation.zip(level) {
            self.note(operation, level, &answer);
            self.requests.waited(operation, level, took);
        }
        if let Some(subject) = subject {
            self.log_ended(subject, took, &answer);
        }
        self.hand_out(answer)
    }

    /// Runs atomic operations side by side. Returns their results, the outcomes of those at ALL by their places, and the time since
    /// they `began`.
    pub(crate) async fn perform_each(
        &self,
        requests: &[AtomicRequest],
        began: Instant,
    ) -> (Vec<Result<Output, CoordinatorError>>, Vec<(usize, Outcome)>, Duration) {
        let (coordinator, results) = (&self.coordinator, self.coordinator.perform_each(requests).await);
        let waits = Vec::from_iter(requests.iter().enumerate().filter_map(|(place, it)| {
            results[place].as_ref().ok()?;
            Some(coordinator.await_level(&it.program, &it.options)?.map(move |outcome| (place, outcome)))
        }));
        let (outcomes, took) = (join_all(waits).await, began.elapsed());
        let level = |it: &AtomicRequest| edit_level(coordinator.is_at_one(&it.program, &it.options));
        for (request, result) in requests.iter().zip(&results) {
            if let Err(error) = result {
                self.requests.failed_at(Operation::Atomic, level(request), failure_label(error));
            }
        }
        self.requests.waited_together(Operation::Atomic, requests.iter().map(level), took);
        (results, outcomes, took)
    }

    /// Runs an atomic operation, if this node may edit its keys in place. Nothing has happened otherwise. The caller has no other
    /// command on these keys under way.
    pub(crate) fn try_edit(
        &self,
        program: &Arc<Program>,
        number: Option<OperationNumber>,
        is_at_one: bool,
        now: UnixMillis,
        tally: &mut Tally,
    ) -> Option<Result<Reply, CoordinatorError>> {
        let answer = self.coordinator.try_perform(program, number, is_at_one, now)?.map(Reply::Performed);
        self.requests.begin(tally, program.keys[0].key.as_bytes());
        self.note(Operation::Atomic, edit_level(is_at_one), &answer);
        if let Err(error) = &answer {
            self.log_failure(tally, &Subject::of_edit(program, is_at_one), error);
        }
        self.weigh(tally.caller.as_ref(), &program.keys[0].key, || program.bytes());
        tally.answered(Operation::Atomic, edit_level(is_at_one));
        Some(answer)
    }

    /// The same for an operation that needs no [`Command`].
    pub(crate) fn try_call(
        &self,
        call: &Call,
        is_at_one: bool,
        now: UnixMillis,
        tally: &mut Tally,
    ) -> Option<Result<Output, CoordinatorError>> {
        let answer = self.coordinator.try_call(call, None, is_at_one, now)?;
        self.requests.begin(tally, call.keys[0].key.as_bytes());
        if let Err(error) = &answer {
            self.requests.failed_at(Operation::Atomic, edit_level(is_at_one), failure_label(error));
            self.log_failure(tally, &Subject::of_edit(call, is_at_one), error);
        }
        tally.answered(Operation::Atomic, edit_level(is_at_one));
        Some(answer)
    }

    /// The same for a transaction of commands on one key, which count one by one. `None` if it has changed nothing.
    pub(crate) fn try_each(
        &self,
        call: &Call,
        is_at_one: bool,
        now: UnixMillis,
        tally: &mut Tally,
    ) -> Option<Vec<Output>> {
        let Ok(Output::Array(outputs)) = self.coordinator.try_call(call, None, is_at_one, now)? else {
            return None;
        };
        for _ in &outputs {
            self.requests.begin(tally, call.keys[0].key.as_bytes());
            tally.answered(Operation::Atomic, edit_level(is_at_one));
        }
        Some(outputs)
    }

    /// Notes that a command begins.
    #[inline]
    pub(crate) fn begin(&self, command: &Command, options: &RequestOptions, tally: &mut Tally) {
        match (command.operation(), command.key()) {
            (Some(Operation::Get), Some(key)) => self.begin_read(key.as_bytes(), options.consistency, tally),
            (Some(_), Some(key)) => {
                self.requests.begin(tally, key.as_bytes());
                self.weigh(tally.caller.as_ref(), key, || command.payload_bytes());
            }
            _ => {}
        }
    }

    /// Answers a command that has begun, and counts it, if this node can alone. Writes need the `known_time`.
    #[inline(always)]
    pub(crate) fn try_begun(
        &self,
        command: &Command,
        options: &RequestOptions,
        (now, known_time): (UnixMillis, Option<UnixMicros>),
        tally: &mut Tally,
    ) -> Option<Result<Reply, CoordinatorError>> {
        let (coordinator, operation) = (&self.coordinator, command.operation()?);
        let answer = match command {
            Command::Get(key) => coordinator.try_get(key, options, now)?.map(Reply::Value),
            Command::Query(program) => {
                let answer = coordinator.try_query(program, options, now)?;
                if command.is_dump() {
                    self.requests.read_for_backup();
                }
                answer.map(Reply::Queried)
            }
            Command::Set(key, value, expiry) => {
                coordinator.try_set_at((key, value, *expiry), options, known_time?)?.map(Reply::Stored)
            }
            Command::Delete(key) => {
                coordinator.try_change(key, None, options, known_time?)?.map(Reply::Deleted)
            }
            Command::Expire(key, expiry) => {
                coordinator.try_change(key, Some(*expiry), options, known_time?)?.map(Reply::Touched)
            }
            _ => return None,
        };
        // What one owner alone answers is answered at the level that was asked for.
        let reached = answer.as_ref().ok().and_then(Reply::outcome).map(|outcome| outcome.reached);
        let level = reached.or_else(|| self.level(command, options)).unwrap_or(Consistency::One);
        tally.answered(operation, level);
        self.note(operation, level, &answer);
        if let Err(error) = &answer {
            self.log_failure(tally, &Subject::of(command, options), error);
        }
        Some(answer)
    }

    /// Tries to change the expiry of an edit in place. The reply tells no outcome.
    pub(crate) fn try_edit_expiry(
        &self,
        command: &Command,
        options: &RequestOptions,
        now: UnixMillis,
        tally: &mut Tally,
    ) -> Option<Result<Reply, CoordinatorError>> {
        let (change, level) = (command.expiry_change()?, self.level(command, options)?);
        let answer = self.coordinator.try_expire(command.key()?, change, options, now)?.map(Reply::Performed);
        self.note(Operation::Expire, level, &answer);
        tally.answered(Operation::Expire, level);
        Some(answer)
    }

    /// Counts a command that has run within the atomic operation of another.
    pub(crate) fn count_joined(
        &self,
        command: &Command,
        options: &RequestOptions,
        answer: &Result<Reply, CoordinatorError>,
        took: Duration,
    ) {
        if let Some((operation, level)) = command.operation().zip(self.level(command, options)) {
            self.note(operation, level, answer);
            self.requests.waited(operation, level, took);
        }
    }

    /// Runs a command that is no job of a batch.
    async fn run(&self, command: Command, options: &RequestOptions) -> Result<Reply, CoordinatorError> {
        let coordinator = &self.coordinator;
        let Operations { members, namespaces, keyspaces, explainer, .. } = coordinator.operations();
        match command {
            Command::Get(_)
            | Command::Set(..)
            | Command::Delete(_)
            | Command::Expire(..)
            | Command::ExpireIf(..)
            | Command::GetAndExpire(..) => unreachable!("it is a job"),
            Command::Lease(key, command) => {
                Box::pin(coordinator.lease(&key, *command, options)).await.map(Box::new).map(Reply::Leased)
            }
            Command::Perform(program, number) => {
                let output = Box::pin(coordinator.perform(program.clone(), number, options)).await?;
                if let Some(reached) = coordinator.await_level(&program, options) {
                    reached.await;
                }
                Ok(Reply::Performed(output))
            }
            Command::Query(program) => {
                Box::pin(coordinator.query(program, options)).await.map(Reply::Queried)
            }
            Command::Explain(key) => {
                let explanation = Box::pin(explainer.explain(key, options)).await?;
                Ok(Reply::Explained(Box::new(explanation)))
            }
            Command::Usage(key) => Box::pin(coordinator.usage(key, options)).await.map(Reply::Usage),
            Command::Flush { prefix, swept } => {
                Box::pin(keyspaces.flush(&prefix, swept, options)).await.map(Reply::Flushed)
            }
            Command::FlushKeyspace { keyspace, swept } => {
                Box::pin(keyspaces.flush_keyspace(keyspace, swept, options)).await.map(Reply::Flushed)
            }
            Command::SwapDatabases(a, b) => {
                Box::pin(keyspaces.swap_databases(coordinator, a, b, options)).await.map(|()| Reply::Swapped)
            }
            Command::SetNamespace(prefix, levels) => {
                Box::pin(namespaces.set(&prefix, levels, options)).await.map(Reply::Namespace)
            }
            Command::AddMember { node, replaces } => {
                Box::pin(members.add(&node, replaces.as_ref(), options)).await.map(Reply::Members)
            }
            Command::RemoveMember { node, accept_loss } => {
                Box::pin(members.remove(&node, accept_loss, options)).await.map(Reply::Members)
            }
            Command::SetReplicas(replicas) => {
                Box::pin(members.set_replicas(replicas as usize, options)).await.map(Reply::Members)
            }
            Command::Scan(_)
            | Command::ScanSlots(..)
            | Command::Survey(_)
            | Command::CountSlots(_)
            | Command::Keys(_)
            | Command::RandomKey
            | Command::Slot { .. } => Box::pin(self.list(Keyspace::FIRST, command, options)).await,
            Command::ListIn(keyspace, listing) => Box::pin(self.list(keyspace, *listing, options)).await,
        }
    }

    async fn list(
        &self,
        keyspace: Keyspace,
        listing: Command,
        options: &RequestOptions,
    ) -> Result<Reply, CoordinatorError> {
        if !matches!(listing, Command::Perform(..)) {
            self.coordinator.await_forwarded_edits().await;
        }
        let scanner = &self.coordinator.operations().scanner;
        match listing {
            Command::Scan(request) => scanner.scan_in(keyspace, &request, options).await.map(Reply::Scanned),
            Command::ScanSlots(request, slots) => {
                scanner.scan_slots(keyspace, &request, &slots, options).await.map(Reply::Scanned)
            }
            Command::Survey(request) => {
                let (page, may_lack_keys) = scanner.survey(keyspace, &request, options).await?;
                Ok(Reply::Surveyed(page, may_lack_keys))
            }
            Command::CountSlots(slots) => {
                scanner.count_slots(keyspace, &slots, options).await.map(Reply::SlotCounts)
            }
            Command::Keys(filter) => scanner.keys_in(keyspace, &filter, options).await.map(Reply::Scanned),
            Command::RandomKey => scanner.random_key_in(keyspace, options).await.map(Reply::Scanned),
            Command::Slot { slot, limit } => {
                scanner.slot_keys_in(keyspace, slot, limit, options).await.map(Reply::Slot)
            }
            Command::Perform(program, number) => {
                self.coordinator.perform_in(keyspace, program, number, options).await.map(Reply::Performed)
            }
            _ => Err(CoordinatorError::Invalid("the command lists no keys".into())),
        }
    }

    /// Counts a read that this node has answered from its store.
    #[inline]
    pub(crate) fn count_shown(&self, key: &[u8], level: Consistency, tally: &mut Tally) {
        self.begin_read(key, Some(level), tally);
        tally.answered(Operation::Get, level);
    }

    /// Counts a miss that this node has answered alone.
    #[inline]
    pub(crate) fn count_miss(&self, key: &[u8], tally: &mut Tally) {
        self.count_shown(key, Consistency::One, tally);
        self.requests.read(Operation::Get, false);
    }

    /// Notes that an edit begins that needs no [`Command`].
    #[inline]
    pub(crate) fn begin_edit(&self, key: &[u8], tally: &mut Tally) {
        self.requests.begin(tally, key);
    }

    /// Whether `command` waits for no owner but the leader of its keys, which edits them at ONE.
    #[inline]
    pub(crate) fn needs_only_leader(&self, command: &Command, options: &RequestOptions) -> bool {
        self.coordinator.are_at_one(command.keys().filter_map(|key| Some((command.operation()?, key))), options)
// A condition has a default level of its own.
&& (!matches!(command, Command::ExpireIf(..)) || self.level(command, options) == Some(Consistency::One))
    }

    /// Notes that a read begins. A sample of reads shows which keys are hot.
    #[inline]
    pub(crate) fn begin_read(&self, key: &[u8], level: Option<Consistency>, tally: &mut Tally) {
        if tally.is_sample_due() {
            self.coordinator.sample_key(key, level);
        }
        self.requests.begin(tally, key);
    }

    /// What has come of a request, before that is counted.
    fn note(&self, operation: Operation, level: Consistency, answer: &Result<Reply, CoordinatorError>) {
        match answer {
            Ok(Reply::Value(reply)) => self.requests.read(operation, reply.value.is_some()),
            Ok(Reply::Queried(reply)) => self.requests.read(operation, !reply.is_miss),
            Ok(Reply::Leased(reply)) if let LeaseReply::Read { found, .. } = &**reply => {
                self.requests.read(operation, found.value.is_some());
            }
            Ok(_) => {}
            Err(error) => self.requests.failed_at(operation, level, failure_label(error)),
        }
    }
}

#[inline]
fn edit_level(is_at_one: bool) -> Consistency {
    if is_at_one { Consistency::One } else { Consistency::Quorum }
}

/// RESP pipelines call this, and have admitted their commands themselves.
impl Backend for Dispatcher {
    fn dispatcher(&self) -> Option<&Dispatcher> {
        Some(self)
    }

    fn now(&self) -> UnixMillis {
        self.coordinator.now()
    }

    fn known_time(&self) -> Option<UnixMillis> {
        self.coordinator.known_time()
    }

    fn hears_of(&self, key: &Key) -> Option<u64> {
        self.coordinator.hears_every_change(key)
    }

    fn drop_copy(&self, key: &Key) {
        self.coordinator.hot.invalidate(key);
    }

    fn databases(&self) -> Databases {
        self.coordinator.databases()
    }

    fn single_slot(&self, keyspace: Keyspace) -> Option<u16> {
        self.coordinator.single_slot(keyspace)
    }

    fn tally(&self) -> Tally {
        let mut tally = self.requests.tally();
        tally.caller.clone_from(&self.caller);
        tally
    }

    fn level(&self, command: &Command, options: &RequestOptions) -> Option<Consistency> {
        command.operation().zip(command.key()).map(|(operation, key)| match command {
            Command::ExpireIf(..) => {
                let chosen = self.coordinator.chosen_level(operation, key, options);
                chosen.unwrap_or(Consistency::Quorum)
            }
            Command::Perform(program, _) => edit_level(self.coordinator.is_at_one(program, options)),
            _ => self.coordinator.level(operation, key, options),
        })
    }

    fn prefetch(&self, keys: &mut dyn Iterator<Item = &[u8]>) {
        self.coordinator.prefetch(keys);
    }

    fn show(
        &self,
        key: &[u8],
        level: Option<Consistency>,
        now: UnixMillis,
        tally: &mut Tally,
        look: ValueReader<'_>,
    ) -> bool {
        self.show_part(key, None, level, now, tally, look)
    }

    fn show_part(
        &self,
        key: &[u8],
        field: Option<&[u8]>,
        level: Option<Consistency>,
        now: UnixMillis,
        tally: &mut Tally,
        look: ValueReader<'_>,
    ) -> bool {
        // A monitor sees the read where it becomes a command.
        if self.monitored_caller().is_some() {
            return false;
        }
        // A value that finds no room is refused where the read becomes a command.
        let mut has_room = true;
        let shown = self.coordinator.show_part((key, field), level, now, &mut |info, pieces| {
            has_room = self.may_show(info.len);
            if has_room {
                look(info, pieces);
            }
        });
        shown.filter(|_| has_room).map(|level| self.count_shown(key, level, tally)).is_some()
    }

    fn try_set(
        &self,
        key: &Key,
        value: &Value,
        expiry: Expiry,
        options: &RequestOptions,
        now: UnixMillis,
        tally: &mut Tally,
    ) -> Option<Result<(), CoordinatorError>> {
        let command = Command::Set(key.clone(), value.clone(), expiry);
        let stored = self.try_begun(&command, options, (now, self.coordinator.known_micros()), tally)?;
        self.begin(&command, options, tally);
        Some(stored.map(drop))
    }

    fn batched_reads(&self, now: UnixMillis) -> BatchedReads {
        self.coordinator.batched_reads(now)
    }

    fn take(
        &self,
        reads: &mut BatchedReads,
        key: &[u8],
        level: Option<Consistency>,
        tally: &mut Tally,
        look: ValueReader<'_>,
    ) -> bool {
        let is_taken = self.coordinator.take(reads, key, level, look);
        if is_taken {
            self.requests.begin(tally, key);
        }
        is_taken
    }

    fn confirm<'a>(
        &'a self,
        reads: &'a mut BatchedReads,
        options: RequestOptions,
    ) -> BoxFuture<'a, Duration> {
        let confirmed = async move {
            let began = Instant::now();
            let left = self.coordinator.confirm(reads, &options).await;
            self.requests.waited_together(Operation::Get, reads.levels(), began.elapsed());
            left
        };
        confirmed.boxed()
    }

    fn try_execute(
        &self,
        command: Command,
        options: &RequestOptions,
        now: UnixMillis,
        tally: &mut Tally,
    ) -> Result<Result<Reply, CoordinatorError>, Command> {
        self.begin(&command, options, tally);
        let known_time = if command.is_read() { None } else { self.coordinator.known_micros() };
        if let Some(caller) = self.monitored_caller() {
            self.show_to_monitors(caller, &command, now);
        }
        let Some(answer) = self.try_begun(&command, options, (now, known_time), tally) else {
            return Err(command);
        };
        self.weigh_reply(&answer, || command.key().cloned());
        Ok(self.hand_out(answer))
    }

    fn conclude(&self, tally: &mut Tally) {
        self.requests.conclude(tally);
    }

    fn execute(
        &self,
        command: Command,
        options: RequestOptions,
    ) -> BoxFuture<'_, Result<Reply, CoordinatorError>> {
        async move { self.execute_admitted(command, &options).await }.boxed()
    }

    fn await_writes(&self) -> Option<BoxFuture<'static, ()>> {
        self.coordinator.await_writes().map(|answered| answered.boxed())
    }

    fn execute_each(&self, commands: Vec<Waiting>) -> BoxStream<'_, Answered> {
        self.execute_in_batches(commands, |_, _, _| 0).boxed()
    }
}
