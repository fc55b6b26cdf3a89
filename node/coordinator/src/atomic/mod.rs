//! Atomic operations: programs that read and change keys in one step. `docs/internals/PROTOCOL.md` has the rules.
//!
//! ```text
//! any node:            each -> forward: to the leader, again until there is an answer
//! first living owner:  leader -> its lane -> queue -> discovery -> driver -> flight -> courier: to the owners
//!                      round: Prepare -> evidence -> proposal -> offer: Accept
//! at ONE, or alone:    in_place: read -> run -> store, on the caller's task -> replication: to the other owners; else sync
//! ```
//!
//! # Special cases
//!
//! Both phases carry one fence, and need old and new owners while these change. They wait briefly for the owner that the coordinator
//! reads first, so that its clients read their own writes at ONE. They do without a slow one once it holds up other
//! operations. An Accept above 64 KiB waits as briefly for every living owner. [`patience`] has the lengths of all waits.
//!
//! - **Undecided edits:** Only decided edits become hints. Copies from anti-entropy and rebuilds do not count as accepted. A read
//!   at QUORUM that finds an undecided edit asks the leader. A new edit carries the receipts of an undecided base.
//! - **Rounds that change nothing:** They skip the Accept, unless the base is this region's edit and undecided or evicted, or has
//!   expired. With regions, any other expired version only has its tombstone sent to a quorum: an edit would outrank a change of
//!   expiry elsewhere. A program that cannot write needs no receipt.
//! - **Missing keys:** Owners evict settled values without a record. So a leader that may have evicted anything, or hears of an
//!   eviction, asks all living owners before it answers that a key is missing; a plain read or a guess that creates the key does
//!   not. The operation waits for a slow one in a [search](crate::full_cache::search), beside the rounds. If one is silent or may still get the evicted value as a hint, a program that may write leaves a tombstone, except with
//!   regions.
//! - **Repeats that change nothing:** They leave a receipt, which stops a first attempt that is still on its way. After another
//!   leader's round or an abandoned guess, a silent owner may hold an edit of it, so the repeat stores its keys anew. With
//!   regions it does so only over this region's edit, and else answers `maybe`.
//! - **Guesses:** A repeat is never guessed. A silent witness is joined by the other owner. A witness's receipt does not prove
//!   that the leader has accepted.
//! - **Two leaders:** One whose round another has interrupted gives way: it begins no round of that vnode until the other can have ended.
//! - **Void rounds:** A flush or a write may replace an edit that one owner has accepted. While another owner is away, its receipt
//!   leaves the operation in doubt, unless the leader knows that the round has reached fewer owners than any quorum needs.
//! - **Shared rounds:** The guesses that one lane begins in a turn share their state and messages if they have the same owners
//!   and witnesses. Each vnode keeps its own promises and receipts. Once an owner answers them differently, each goes on alone.
//! - **Dropped tombstones:** A ballot has a *floor*, the largest `settled` that the leader knows. No edit has a smaller tag, and
//!   owners refuse a floor under their own. An owner that may have dropped a newer tombstone ignores hints of edits.
//! - **Lost receipts:** An owner reports its *horizon*, the ballot up to which it may lack receipts. An older operation runs only
//!   if a quorum without that owner rules it out. A restarted owner takes over its co-owners' promises, which become its horizon.
//! - **Watched keys:** `EXEC` compares revisions. A missing key has changed if its tombstone is newer than the `WATCH`, or if the
//!   leader has dropped a newer version in the vnode.
//! - **Patches:** An edit of a collection, or of a string above 1 KiB, travels as a *patch*, its difference from the base, if
//!   that is shorter. The base of a renamed value is that of its old key, whose name then goes into the base's hash. Protocol 3
//!   has only patches of a collection on its own key. An owner that holds another version answers `LacksBase` and gets the value.
//! - **Several slots:** The coordinator sends `SHOAL.HOLD` to the owners of each key that it changes. They delay other edits of
//!   the key until `SHOAL.UNHOLD`, at most for half of the timeout. A lost hold costs another attempt, since each step is a
//!   compare-and-set.

mod all_owners;
mod courier;
mod discovery;
pub(crate) mod driver;
mod each;
pub(crate) mod evidence;
pub(crate) mod flight;
mod forward;
mod in_place;
pub(crate) mod leader;
mod leader_waits;
mod memory_check;
mod numbering;
mod offer;
mod patches;
pub(crate) mod patience;
pub(crate) mod phase;
mod proposal;
pub(crate) mod queue;
mod replication;
mod round;
#[cfg(test)]
mod round_tests;
mod sync;
#[cfg(test)]
mod tests;
mod undo_log;
mod unpublished;
mod vnode_locks;
mod void;

pub use each::AtomicRequest;
pub(super) use forward::leaders;
pub(super) use leader::Leader;

use crate::{Coordinator, CoordinatorError, RequestOptions, cross_slot::CrossSlot};
use forward::{Attempted, Forwarding};
use shoal_commands::{Cell, OUT_OF_TIME, Workspace, program, undeclared};
use shoal_membership::ClusterView;
use shoal_node_base::{limits, quota::Quotas};
use shoal_node_replica::Leads;
use shoal_proto::types::{
    Consistency, Decision, Entry, Key, Keyspace, NamedKey, OperationNumber, Output, Program, Vnode,
};
use std::{ops::ControlFlow, sync::Arc};
use tokio::time::Instant;

const TOO_LARGE: CoordinatorError =
    CoordinatorError::TooLarge("the arguments, the values or the answer of an atomic operation exceed 9 MiB");

/// Until when an operation is attempted, and at which level.
#[derive(Clone, Copy)]
pub(crate) struct Conditions {
    deadline: Instant,
    /// Its client has set no timeout, so it may [outlast](Coordinator::outlasts) that.
    may_outlast: bool,
    is_at_one: bool,
}

impl Conditions {
    /// Those of a client's request.
    pub(crate) fn of(options: &RequestOptions, deadline: Instant, is_at_one: bool) -> Self {
        Self { deadline, may_outlast: options.timeout.is_none(), is_at_one }
    }
}

impl From<Instant> for Conditions {
    fn from(deadline: Instant) -> Self {
        Self { deadline, may_outlast: false, is_at_one: false }
    }
}

impl Coordinator {
    /// Runs `program` once, at one moment between the call and its return. It takes a quorum, unless the default level of edits is
    /// ONE and `options` name no stronger one. A caller that repeats operations gives each a `number`.
    ///
    /// # Errors
    /// When no quorum answers in time; the error says whether the operation may still take effect. [`CoordinatorError::TooLate`]
    /// when owners no longer remember operations as old as `number`. An error of the program itself is an [`Output`].
    pub async fn perform(
        &self,
        program: Arc<Program>,
        number: Option<OperationNumber>,
        options: &RequestOptions,
    ) -> Result<Output, CoordinatorError> {
        self.perform_each(&[AtomicRequest { program, number, options: *options }]).await.swap_remove(0)
    }

    /// The same, where a program without keys finds them in `keyspace`.
    #[doc(hidden)]
    pub async fn perform_in(
        &self,
        keyspace: Keyspace,
        program: Arc<Program>,
        number: Option<OperationNumber>,
        options: &RequestOptions,
    ) -> Result<Output, CoordinatorError> {
        let wait = self.has_backpressure().then(|| self.charge_edits([(&*program, options)])).flatten();
        let performed = self.perform_after(None, keyspace, program, number, options).await;
        if let Some(wait) = wait {
            wait.await;
        }
        performed
    }

    /// The same after its `first` attempt, if there was one.
    async fn perform_after(
        &self,
        mut first: Option<Attempted<'_>>,
        keyspace: Keyspace,
        mut program: Arc<Program>,
        number: Option<OperationNumber>,
        options: &RequestOptions,
    ) -> Result<Output, CoordinatorError> {
        if first.is_none()
            && program.keys.len() > 1
            && !share_slot(&self.cluster.glance(), &program)
            && program::crosses_slots(&program)
        {
            return Box::pin(CrossSlot { coordinator: self }.perform(&program, self.deadline(options))).await;
        }
        let mut deadline = first.as_ref().map_or_else(|| self.deadline(options), |it| it.forwarding.deadline);
        // A longer timeout for every script would delay the change of leader for the many that are short.
        let mut may_extend = number.is_none() && options.timeout.is_none();
        let performed = loop {
            let performed = match first.take() {
                Some(first) => first.go_on().await.and_then(output),
                None if program.keys.is_empty() => {
                    match Box::pin(self.perform_here(keyspace, program.clone(), deadline)).await {
                        Ok(ControlFlow::Continue(first)) => {
                            let quotas = self.leader.quotas.get();
                            if let Some(Err(why)) = quotas.map(|it| it.admit_requests([first.key.as_bytes()]))
                            {
                                break Ok(why.into());
                            }
                            Arc::make_mut(&mut program).keys.push(first);
                            continue;
                        }
                        Ok(ControlFlow::Break(output)) => Ok(output),
                        Err(error) => Err(error),
                    }
                }
                None => {
                    self.perform_by(
                        program.clone(),
                        number,
                        Conditions::of(options, deadline, self.is_at_one(&program, options)),
                    )
                    .await
                }
            };
            if may_extend && matches!(&performed, Ok(Output::Error(why)) if why == OUT_OF_TIME) {
                let timeout = self.config.live.request_timeout() * limits::SCRIPT_EXTENSION;
                (deadline, may_extend) =
                    (self.deadline(&RequestOptions { timeout: Some(timeout), ..*options }), false);
                continue;
            }
            break performed;
        };
        self.counted(Consistency::Quorum, performed)
    }

    /// The slot of a single-slot database. Connections ask at every turn.
    #[doc(hidden)]
    #[inline]
    pub fn single_slot(&self, keyspace: Keyspace) -> Option<u16> {
        self.cluster.is_single_slot(keyspace).then(|| self.cluster.glance().single_slot(keyspace))?
    }

    /// Holds the scripts that this node leads to `quotas` from now on.
    #[doc(hidden)]
    pub fn enforce_quotas(&self, quotas: Arc<Quotas>) {
        self.leader.quotas.get_or_init(|| quotas);
    }

    /// Leads the operations that other coordinators forward to this node.
    #[doc(hidden)]
    pub fn leader(&self) -> Arc<dyn Leads> {
        self.gate.clone()
    }

    pub(crate) async fn perform_by(
        &self,
        program: Arc<Program>,
        number: Option<OperationNumber>,
        conditions: impl Into<Conditions>,
    ) -> Result<Output, CoordinatorError> {
        let conditions = conditions.into();
        self.know_time(conditions.deadline).await?;
        // The frontend has tried a slow program in place.
        if self.has_sole_owners()
            && !program::is_slow(&program)
            && let Some(performed) = self.try_perform(&program, number, false, self.now())
        {
            return performed;
        }
        let _writing = self.hot.writing(program.keys.iter().map(|named| &named.key));
        // On the bulk stream it could overtake a small write of its keys.
        if program.bytes() > limits::BULK_BYTES
            && let Some(answered) = self.await_writes()
        {
            Box::pin(answered).await;
        }
        self.forward(program.clone(), number, conditions).await.and_then(output)
    }

    /// Has the leader decide the version of a key, for a read that has found an undecided edit.
    pub(crate) async fn read_decided(
        &self,
        key: &Key,
        deadline: Instant,
    ) -> Result<Option<Entry>, CoordinatorError> {
        match self.forward(Arc::new(Program::read(key.clone())), None, deadline.into()).await? {
            Decision::Read(entry) => Ok(entry),
            _ => Err(CoordinatorError::Invalid("the leader answered a read with an output".into())),
        }
    }

    async fn forward(
        &self,
        program: Arc<Program>,
        number: Option<OperationNumber>,
        Conditions { deadline, may_outlast, is_at_one }: Conditions,
    ) -> Result<Decision, CoordinatorError> {
        let view = self.cluster.view();
        let vnode = vnode_of(&view, &program)?;
        let (now, began) = (self.now(), Instant::now());
        if let Some(first) = program.keys.first() {
            self.edited.note(
                &view,
                (vnode, first.key.as_bytes()),
                now,
                deadline.saturating_duration_since(began),
            );
        }
        let mut numbering = self.numbering(&view, now);
        let (is_clients, number) = (numbering.is_foreign(number), numbering.of(number)?);
        Forwarding { coordinator: self, program, number, is_clients, began, deadline, may_outlast, is_at_one }
            .run(&view, vnode)
            .await
    }

    /// A program without keys concerns no owner, unless it wants a key: it then goes on in the slot of the first.
    async fn perform_here(
        &self,
        keyspace: Keyspace,
        program: Arc<Program>,
        deadline: Instant,
    ) -> Result<ControlFlow<Output, NamedKey>, CoordinatorError> {
        self.know_time(deadline).await?;
        let (now, ballot) = (self.now(), self.new_tag(&self.cluster.view(), None)?);
        let left = deadline.saturating_duration_since(Instant::now());
        let (call, bus) = (program::Call::new(program), self.bus.clone());
        let output = self.leader.compute(call.is_slow(), left, move |time_limit| {
            let mut workspace = Workspace::new(&[], now, ballot, |_| Cell::default());
            workspace.time_limit = time_limit;
            workspace.subscribers = Some(&*bus);
            (call.run(&mut workspace), workspace.wanted_key().cloned(), workspace.effects.list)
        });
        let output = tokio::time::timeout(left, output).await;
        let (output, wanted, effects) =
            output.ok().flatten().ok_or(CoordinatorError::Overloaded("too many scripts are running"))?;
        if let Some(name) = wanted {
            let key = keyspace.key(&name).map_err(|why| CoordinatorError::Invalid(why.to_string()))?;
            return Ok(ControlFlow::Continue(NamedKey { name, key }));
        }
        self.bus.publish_effects(&effects);
        Ok(ControlFlow::Break(output))
    }
}

fn output(decision: Decision) -> Result<Output, CoordinatorError> {
    match decision {
        Decision::Done(output) => Ok(output),
        _ => Err(CoordinatorError::Invalid("a program needs a command".into())),
    }
}

/// The vnode of the keys of `program`, if one round can run it.
fn vnode_of(view: &ClusterView, program: &Program) -> Result<Vnode, CoordinatorError> {
    let mut keys = program.keys.iter().map(|named| named.key.as_bytes());
    if keys.len() > limits::ROUND_KEYS
        || keys.clone().map(<[u8]>::len).sum::<usize>() > limits::ROUND_KEY_BYTES
    {
        return Err(CoordinatorError::TooLarge(undeclared::TOO_MANY_KEYS));
    }
    if program.bytes() > limits::ATOMIC_BYTES {
        return Err(TOO_LARGE);
    }
    if let Some(record) = view.record().filter(|_| view.is_isolated()) {
        let (level, required, replicas) = (Consistency::Quorum, record.quorum(), record.table().replicas());
        return Err(CoordinatorError::Unavailable { level, required, available: 1, replicas, maybe: false });
    }
    // Only the ring record tells which databases have a single slot.
    match keys.next().map(|first| view.vnode_of(first)) {
        Some(None) => Err(CoordinatorError::NotReady),
        Some(Some(vnode)) if share_slot(view, program) => Ok(vnode),
        _ => Err(CoordinatorError::Invalid("an atomic operation takes keys of one hash slot".into())),
    }
}

fn share_slot(view: &ClusterView, program: &Program) -> bool {
    program
        .keys
        .windows(2)
        .all(|pair| view.slot_of(pair[0].key.as_bytes()) == view.slot_of(pair[1].key.as_bytes()))
}
