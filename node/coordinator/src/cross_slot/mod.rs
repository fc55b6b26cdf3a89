//! Commands such as `SUNIONSTORE` on keys of several hash slots, which no round can take together.
//!
//! The coordinator holds the keys that the command may change, so that other atomic operations on them wait (`hold`, `gate`). It
//! reads all keys, runs the command, and stores each changed key by a compare-and-set. A destination is stored before its source,
//! so an interrupted move leaves two copies, never none. If a step is refused, the coordinator restores the destination and
//! begins anew.

mod gate;
mod hold;

pub(super) use gate::Gate;

use crate::{Coordinator, CoordinatorError, GetReply, RequestOptions, quorum::Found};
use futures::future::try_join_all;
use hold::Hold;
use shoal_commands::{CROSS_SLOT, Cell, Item, Workspace, blocking, effect::Effect, is, program, replace};
use shoal_node_base::limits;
use shoal_proto::types::{Consistency, Key, Output, Program, Tag, UnixMillis, Value};
use std::sync::Arc;
use tokio::time::Instant;

const TOO_LARGE: CoordinatorError =
    CoordinatorError::TooLarge("a command combines at most 256 keys with values of 64 MiB together");

/// The change of one key.
struct Step<'a> {
    key: &'a Key,
    before: &'a GetReply,
    after: Option<Item>,
    /// It adds data, which a move does not.
    needs_room: bool,
}

/// Runs commands on keys of several slots.
pub(crate) struct CrossSlot<'a> {
    pub(crate) coordinator: &'a Coordinator,
}

impl CrossSlot<'_> {
    /// Reads all keys of `program`.
    pub(crate) async fn get_all(
        &self,
        program: &Program,
        options: &RequestOptions,
        deadline: Instant,
    ) -> Result<Vec<GetReply>, CoordinatorError> {
        read_all(
            program,
            |key| async move { self.coordinator.get(key.clone(), &options.until(deadline)).await },
        )
        .await
    }

    /// Runs a program whose keys differ from each other.
    pub(crate) async fn perform(
        &self,
        program: &Program,
        deadline: Instant,
    ) -> Result<Output, CoordinatorError> {
        if program.keys.len() > limits::ATOMIC_KEYS {
            return Err(TOO_LARGE);
        }
        if let Some(pops) = blocking::of(program).and_then(|(form, _)| form.split(program)) {
            return self.pop_first(pops, deadline).await;
        }
        self.coordinator.know_time(deadline).await?;
        // A later attempt could time out between its steps, and leave two copies.
        let last_start = deadline - deadline.saturating_duration_since(Instant::now()) / 2;
        loop {
            if let Some(output) = self.try_across(program, deadline).await? {
                return Ok(output);
            }
            if Instant::now() >= last_start {
                let why =
                    "other clients kept changing the keys of the command; it has changed nothing".into();
                return Err(CoordinatorError::Unfinished { why, maybe: false });
            }
        }
    }

    /// Runs pops until one finds an element.
    async fn pop_first(&self, pops: Vec<Program>, deadline: Instant) -> Result<Output, CoordinatorError> {
        for pop in pops {
            match self.coordinator.perform_by(Arc::new(pop), None, deadline).await? {
                Output::NilArray => {}
                output => return Ok(output),
            }
        }
        Ok(Output::NilArray)
    }

    /// `None` if another client has changed a key first. The command has then changed nothing.
    async fn try_across(
        &self,
        program: &Program,
        deadline: Instant,
    ) -> Result<Option<Output>, CoordinatorError> {
        let mut holds = Vec::new();
        // In ascending order, so that no two commands wait for each other.
        for key in program::changed_keys(program) {
            holds.extend(Hold::take(self.coordinator, key, deadline).await);
        }
        let is_held = |key: &Key| holds.iter().any(|hold| hold.key == key);
        let reads = read_all(program, |key| self.read_base(key, is_held(key), deadline)).await?;
        let (output, steps, effects) = steps(program, &reads, self.coordinator.now());
        if steps.is_empty() {
            drop(holds);
            return Ok(self.misses_stand(program, &reads, deadline).await?.then_some(output));
        }
        let mut stored = None;
        for step in steps.iter().rev() {
            // Half a move is worse than a late answer.
            let deadline = if stored.is_some() {
                self.coordinator.deadline(&RequestOptions::default())
            } else {
                deadline
            };
            let result =
                self.replace(step.key, step.before, step.after.as_ref(), step.needs_room, deadline).await;
            match (result, stored) {
                (Ok(true), _) => stored = Some(step),
                (result, None) => return result.map(|_| None),
                (Err(error), Some(_)) if may_take_effect(&error) => return Err(interrupted(&error)),
                (result, Some(destination)) => {
                    self.undo(destination).await.map_err(|error| interrupted(&error))?;
                    return result.map(|_| None);
                }
            }
        }
        self.coordinator.bus.publish_effects(&effects);
        Ok(Some(output))
    }

    /// Whether the keys that `program` might have changed, and has found missing, are missing for good.
    async fn misses_stand(
        &self,
        program: &Program,
        reads: &[GetReply],
        deadline: Instant,
    ) -> Result<bool, CoordinatorError> {
        let changed = program::changed_keys(program);
        for (named, read) in program.keys.iter().zip(reads) {
            if read.value.is_none()
                && changed.contains(&named.key)
                && !self.coordinator.stays_missing(&named.key, deadline).await?
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads a key at QUORUM. The leader reads a held key, behind the operations that it had queued before the hold.
    async fn read_base(
        &self,
        key: &Key,
        is_held: bool,
        deadline: Instant,
    ) -> Result<GetReply, CoordinatorError> {
        let options = RequestOptions { consistency: Some(Consistency::Quorum), ..RequestOptions::default() };
        if !is_held {
            return self.coordinator.search(key, &options.until(deadline)).await;
        }
        let entry = self
            .coordinator
            .counted(Consistency::Quorum, self.coordinator.read_decided(key, deadline).await)?;
        let mut found = Found::default().holding(entry);
        if found.value.as_ref().is_some_and(Value::is_reference) {
            self.coordinator.fetch_elements(key, &mut found, deadline).await?;
        }
        Ok(self.coordinator.get_reply(found, Consistency::Quorum, &options))
    }

    /// Stores `item` unless the key has changed since `read`. Returns whether it did.
    async fn replace(
        &self,
        key: &Key,
        read: &GetReply,
        item: Option<&Item>,
        needs_room: bool,
        deadline: Instant,
    ) -> Result<bool, CoordinatorError> {
        let perform = |program| self.coordinator.perform_by(Arc::new(program), None, deadline);
        let base = read.outcome.revision.zip(read.value.as_ref());
        let patch =
            base.zip(item).and_then(|(base, item)| replace::patch(key.clone(), base, item, needs_room));
        // If the leader answers the patch with an error, it gets the whole value.
        if let Some(patch) = patch
            && let Output::Integer(stored) = perform(patch).await?
        {
            return Ok(stored == 1);
        }
        let whole = replace::program(key.clone(), base.map(|(revision, _)| revision), item, needs_room);
        Ok(perform(whole).await? == Output::Integer(1))
    }

    /// Restores what `step` has replaced. It has a timeout of its own, since the command may have used up its time.
    async fn undo(&self, step: &Step<'_>) -> Result<(), CoordinatorError> {
        let deadline = self.coordinator.deadline(&RequestOptions::default());
        let read = self.read_base(step.key, false, deadline).await?;
        let before = item(step.before);
        if item(&read) == step.after
            && self.replace(step.key, &read, before.as_ref(), false, deadline).await?
        {
            return Ok(());
        }
        Err(CoordinatorError::Unfinished { why: "other clients have changed both keys".into(), maybe: true })
    }
}

/// Reads the keys of `program`, a few at a time.
async fn read_all<'a, F: Future<Output = Result<GetReply, CoordinatorError>>>(
    program: &'a Program,
    read: impl Fn(&'a Key) -> F,
) -> Result<Vec<GetReply>, CoordinatorError> {
    let mut reads: Vec<GetReply> = Vec::new();
    for keys in program.keys.chunks(limits::CROSS_SLOT_READS) {
        let begun: Vec<F> = keys.iter().map(|named| read(&named.key)).collect();
        reads.extend(try_join_all(begun).await?);
        let bytes: usize = reads.iter().flat_map(|read| &read.value).map(Value::size).sum();
        if bytes > limits::CROSS_SLOT_BYTES || program.keys.len() > limits::ATOMIC_KEYS {
            return Err(TOO_LARGE);
        }
    }
    Ok(reads)
}

/// What `program` answers after `reads` of its keys, the keys that it changes, and its events.
fn steps<'a>(
    program: &'a Program,
    reads: &'a [GetReply],
    now: UnixMillis,
) -> (Output, Vec<Step<'a>>, Vec<Effect>) {
    // Strings serve as locks and counters, whose users rely on one step. An empty one is only a marker, such as
    // Spring Session renames at a login.
    if is(&program.arguments[0], "RENAME") && reads[0].value.as_ref().is_some_and(|it| it.string_len() > 0) {
        return (Output::Error(CROSS_SLOT.into()), Vec::new(), Vec::new());
    }
    let mut items = reads.iter().map(item);
    let mut workspace = Workspace::new(&program.keys, now, Tag::FIRST, |_| Cell {
        item: items.next().flatten(),
        ..Cell::default()
    });
    workspace.raises_events = true;
    let output = program::call(&mut workspace, &program.arguments).unwrap_or_else(Output::from);
    let changed = workspace.cells().zip(reads).filter(|((_, cell), _)| cell.is_changed);
    let steps = changed.map(|((named, cell), before)| Step {
        key: &named.key,
        before,
        after: cell.item.clone(),
        needs_room: workspace.needs_room(named),
    });
    (output, steps.collect(), workspace.effects.list)
}

fn item(read: &GetReply) -> Option<Item> {
    Some(Item { value: read.value.clone()?, expires_at: read.outcome.expires_at })
}

fn may_take_effect(error: &CoordinatorError) -> bool {
    use CoordinatorError::{Full, Timeout, TooLate, Unavailable, Unfinished};
    matches!(
        error,
        Full { maybe: true }
            | Timeout { maybe: true, .. }
            | TooLate { maybe: true }
            | Unavailable { maybe: true, .. }
            | Unfinished { maybe: true, .. }
    )
}

fn interrupted(error: &CoordinatorError) -> CoordinatorError {
    let why = format!("the command has changed its destination, and perhaps not its source: {error}");
    CoordinatorError::Unfinished { why, maybe: true }
}
