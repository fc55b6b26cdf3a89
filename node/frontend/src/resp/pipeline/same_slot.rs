//! Pipelined edits of one slot, and changes of their keys' expiry. They run as one atomic operation, since each would wait for the
//! round of the last. In a single-slot database, any commands but listings do.

use super::{Pipeline, budget::Share};
use crate::{
    Command, Dispatcher, Reply,
    resp::{
        Backend, RespFrontend,
        plan::{Commands, Plan, Terms, answer::Answer},
    },
};
use futures::FutureExt as _;
use shoal_commands::{expiry, transaction::Bundle};
use shoal_membership::ring::slot;
use shoal_node_base::{limits, mutant};
use shoal_node_coordinator::CoordinatorError;
use shoal_proto::types::{Consistency, Keyspace, NamedKey, Output, Program};
use std::{mem, sync::Arc, time::Duration};

/// Commands that have not begun yet. The first is an atomic operation.
#[derive(Default)]
pub(super) struct SameSlotBatch(Vec<(Command, Terms)>);

impl<'a> Pipeline<'a> {
    /// Whether `plan` joins the edits of one slot that have gathered.
    pub(super) fn joins_same_slot(&self, plan: &Plan) -> bool {
        let Commands::One(command) = &plan.commands else { return false };
        // A run on different keys is quicker side by side, since an operation on several takes a second round trip.
        let would_wait = || {
            (self.running.is_empty() && self.atomic_batch.is_empty() && !self.overlap.is_continued_by(plan))
                || self.waits_for_gathered_edits(plan)
        };
        !self.same_slot.is_empty()
            && (self.same_slot.takes(self.backend, command, &plan.terms)
                || (would_wait() && self.same_slot.shares_slot(self.frontend, command, &plan.terms)))
    }

    /// Whether `plan` is a change of expiry that joins them. It then counts as a part of the edit before it.
    pub(in crate::resp) fn joins_edit(&self, plan: &Plan) -> bool {
        plan.program().is_none() && self.joins_same_slot(plan)
    }

    /// Starts the edits that have gathered. One that has stayed alone joins the atomic batch.
    #[inline]
    pub(super) fn end_same_slot(&mut self, dispatcher: &'a Dispatcher) {
        if self.same_slot.0.len() > 1 {
            self.end_atomic_batch(dispatcher);
            self.perform_same_slot(dispatcher);
        } else if let Some((alone, terms)) = self.same_slot.0.pop() {
            self.execute(dispatcher, alone, terms);
        }
    }

    fn perform_same_slot(&mut self, dispatcher: &'a Dispatcher) {
        let batch = mem::take(&mut self.same_slot);
        let Some(joined) = batch.joined() else {
            if batch.is_ordered() {
                let share = Share::of(&self.budget);
                let done = batch.one_by_one(self.backend).map(|answers| share.charge(answers));
                return self.push(done.boxed());
            }
            return batch.0.into_iter().for_each(|(alone, terms)| self.execute(dispatcher, alone, terms));
        };
        let (command, (_, terms)) = (Command::Perform(Arc::new(joined), None), &batch.0[0]);
        let (share, waited) = (Share::of(&self.budget), self.wait_for(&command, terms));
        let is_at_one =
            batch.0.iter().all(|(command, terms)| dispatcher.needs_only_leader(command, &terms.options));
        let options = if is_at_one || mutant::active("level_of_first_command") {
            terms.options
        } else {
            terms.options.editing_at_one(false)
        };
        let done = self.backend.execute(command, options).then(async move |result| {
            let answers = batch.answers(dispatcher, result, waited.began.elapsed()).await;
            waited.end(answers.failure());
            share.charge(answers)
        });
        self.push(done.boxed());
    }
}

impl SameSlotBatch {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    #[inline]
    pub(super) fn push(&mut self, command: Command, terms: Terms) {
        self.0.push((command, terms));
    }

    /// Whether `command` may be the next one.
    pub(super) fn takes(&self, backend: &dyn Backend, command: &Command, terms: &Terms) -> bool {
        let has_level = |(_, first): &(_, Terms)| first.options.consistency == terms.options.consistency;
        self.0.len() < limits::RESP_SERIES
            && (command.expiry_change().is_some() || self.0.first().is_none_or(has_level))
            && match command {
                Command::Perform(program, None) if terms.is_ordered => {
                    let keyspace = |named: &NamedKey| Keyspace::of(named.key.as_bytes());
                    let first = self.key().or(program.keys.first()).map(keyspace);
                    // A leader would take a joined listing for part of a transaction, and never leave it to its plain plan.
                    !terms.plain.as_deref().is_some_and(Plan::lists_keys)
                        && program.bytes() < limits::RESP_SHARED_BYTES
                        && program.keys.iter().all(|named| Some(keyspace(named)) == first)
                }
                Command::Perform(program, None) => {
                    terms.is_batchable
                        && program.bytes() < limits::RESP_SHARED_BYTES
                        && self.key().is_none_or(|key| std::slice::from_ref(key) == program.keys)
                }
                _ => self.key_of(command).is_some() && may_be_edit(backend, command, terms),
            }
    }

    /// Whether `command` may follow although it has other keys. Slow commands may not, since all share the limits of one operation.
    fn shares_slot(&self, frontend: &RespFrontend, command: &Command, terms: &Terms) -> bool {
        let (Some((Command::Perform(first, _), first_terms)), Command::Perform(program, None)) =
            (self.0.first(), command)
        else {
            return false;
        };
        let slot_of = |named: &NamedKey| slot(named.key.as_bytes());
        let level = |program| frontend.coordination().beyond_quorum(program, &terms.options);
        self.0.len() < limits::RESP_SERIES
            && !(terms.is_slow || terms.with_outcome || first_terms.is_ordered)
            && first_terms.options.consistency == terms.options.consistency
            && program.bytes() < limits::RESP_SHARED_BYTES
            && !program.keys.is_empty()
            && program.keys.iter().all(|named| Some(slot_of(named)) == self.key().map(slot_of))
            && level(first) == level(program)
    }

    /// All of them as one program, if there are several.
    fn joined(&self) -> Option<Program> {
        let mut bundle = (self.0.len() > 1).then(Bundle::default)?;
        for (command, _) in &self.0 {
            if let Command::Perform(program, _) = command {
                bundle.push(program)?;
            } else {
                let (expiry, condition) = command.expiry_change()?;
                bundle.push(&expiry::program(self.key_of(command)?.clone(), expiry, condition))?;
            }
        }
        bundle.finish(&[])
    }

    /// The answer to each, from the result of [`Self::joined`], which `took` so long.
    async fn answers(
        self,
        dispatcher: &Dispatcher,
        result: Result<Reply, CoordinatorError>,
        took: Duration,
    ) -> Answer {
        let backend: &dyn Backend = dispatcher;
        if self.is_ordered() && may_spare_some(&result) {
            return self.one_by_one(backend).await;
        }
        let mut answers = Vec::with_capacity(self.0.len());
        for (place, (command, terms)) in self.0.into_iter().enumerate() {
            let own = match &result {
                Ok(Reply::Performed(Output::Array(outputs))) => {
                    Ok(Reply::Performed(outputs.get(place).cloned().unwrap_or(Output::Nil)))
                }
                Err(error) if command.expiry_change().is_some() && may_spare_expiry(error) => {
                    answers.push(terms.answer(backend.execute(command, terms.options).await, backend.now()));
                    continue;
                }
                failure => failure.clone(),
            };
            // The joined operation has counted for the first.
            if place > 0 {
                dispatcher.count_joined(&command, &terms.options, &own, took);
            }
            answers.push(terms.answer(own, backend.now()));
        }
        Answer::Each(answers)
    }

    /// Whether it has several commands of a single-slot database, or several keys.
    fn is_ordered(&self) -> bool {
        matches!(&self.0[..], [(_, terms), _, ..] if terms.is_ordered || self.keys().any(|it| Some(it) != self.key()))
    }

    /// Runs each command after the last has its answer.
    async fn one_by_one(self, backend: &dyn Backend) -> Answer {
        let mut answers = Vec::with_capacity(self.0.len());
        for (command, terms) in self.0 {
            answers
                .push(terms.answer_in_any_size(backend, backend.execute(command, terms.options).await).await);
        }
        Answer::Each(answers)
    }

    fn key(&self) -> Option<&NamedKey> {
        if let Some((Command::Perform(first, _), _)) = self.0.first() { first.keys.first() } else { None }
    }

    /// The key of `command`, if an edit has it.
    fn key_of(&self, command: &Command) -> Option<&NamedKey> {
        self.keys().find(|named| command.key() == Some(&named.key))
    }

    fn keys(&self) -> impl Iterator<Item = &NamedKey> {
        self.0.iter().flat_map(|(command, _)| match command {
            Command::Perform(program, _) => &program.keys[..],
            _ => &[],
        })
    }
}

/// Whether `command` is a change of expiry for which an edit will do. An edit reaches a quorum, and tells no outcome.
pub(super) fn may_be_edit(backend: &dyn Backend, command: &Command, terms: &Terms) -> bool {
    command.expiry_change().is_some()
        && !terms.with_outcome
        && matches!(
            backend.level(command, &terms.options),
            None | Some(Consistency::One | Consistency::Quorum)
        )
}

/// Whether the joined operation has changed nothing, for a reason that need not stop a change of expiry.
fn may_spare_expiry(error: &CoordinatorError) -> bool {
    use CoordinatorError::{Full, Invalid, TooLarge, Unavailable};
    matches!(error, Full { maybe: false } | Unavailable { maybe: false, .. } | Invalid(_) | TooLarge(_))
}

/// Whether the joined operation has changed nothing, for a reason that need not stop each of its commands.
fn may_spare_some(result: &Result<Reply, CoordinatorError>) -> bool {
    use CoordinatorError::{Full, TooLarge};
    matches!(result, Ok(Reply::Performed(Output::Error(_))) | Err(Full { maybe: false } | TooLarge(_)))
}
