//! Pipelined edits of one slot, and changes of their keys' expiry. They run as one atomic operation, since each would wait for the round of
//! the last.
//! In a single-slot database, any commands do.

use crate::{
    coordinator::CoordinatorError,
    frontend::{
        Command, Reply,
        resp::{
            Backend,
            plan::{Terms, answer::Answer},
        },
    },
    limits,
};
use shoal_commands::{expiry, transaction::Bundle};
use shoal_membership::ring::slot;
use shoal_proto::types::{Consistency, Keyspace, NamedKey, Output, Program};
use std::time::Duration;

/// Commands that have not begun yet. The first is an atomic operation.
#[derive(Default)]
pub(in crate::frontend::resp) struct Series(pub(in crate::frontend::resp) Vec<(Command, Terms)>);

impl Series {
    /// Whether `command` may be the next one.
    pub(in crate::frontend::resp) fn takes(
        &self,
        backend: &dyn Backend,
        command: &Command,
        terms: &Terms,
    ) -> bool {
        let has_level = |(_, first): &(_, Terms)| first.options.consistency == terms.options.consistency;
        self.0.len() < limits::RESP_SERIES
            && (command.expiry_change().is_some() || self.0.first().is_none_or(has_level))
            && match command {
                Command::Perform(program, None) if terms.is_ordered => {
                    let keyspace = |named: &NamedKey| Keyspace::of(named.key.as_bytes());
                    let first = self.key().or(program.keys.first()).map(keyspace);
                    program.bytes() < limits::RESP_SHARED_BYTES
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
    pub(in crate::frontend::resp) fn shares_slot(
        &self,
        backend: &dyn Backend,
        command: &Command,
        terms: &Terms,
    ) -> bool {
        let (Some((Command::Perform(first, _), first_terms)), Command::Perform(program, None)) =
            (self.0.first(), command)
        else {
            return false;
        };
        let slot_of = |named: &NamedKey| slot(named.key.as_bytes());
        let level = |program| backend.dispatcher()?.coordinator.beyond_quorum(program, &terms.options);
        self.0.len() < limits::RESP_SERIES
            && !(terms.is_slow || terms.with_outcome || first_terms.is_ordered)
            && first_terms.options.consistency == terms.options.consistency
            && program.bytes() < limits::RESP_SHARED_BYTES
            && !program.keys.is_empty()
            && program.keys.iter().all(|named| Some(slot_of(named)) == self.key().map(slot_of))
            && level(first) == level(program)
    }

    /// All of them as one program, if there are several.
    pub(in crate::frontend::resp) fn joined(&self) -> Option<Program> {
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

    /// The answer to each, from the result of [`Series::joined`], which `took` so long.
    pub(in crate::frontend::resp) async fn answers(
        self,
        backend: &dyn Backend,
        result: Result<Reply, CoordinatorError>,
        took: Duration,
    ) -> Answer {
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
            if let Some(dispatcher) = backend.dispatcher().filter(|_| place > 0) {
                dispatcher.count_joined(&command, &terms.options, &own, took);
            }
            answers.push(terms.answer(own, backend.now()));
        }
        Answer::Each(answers)
    }

    /// Whether it has several commands of a single-slot database, or several keys.
    pub(in crate::frontend::resp) fn is_ordered(&self) -> bool {
        matches!(&self.0[..], [(_, terms), _, ..] if terms.is_ordered || self.keys().any(|it| Some(it) != self.key()))
    }

    /// Runs each command after the last has its answer.
    pub(in crate::frontend::resp) async fn one_by_one(self, backend: &dyn Backend) -> Answer {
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

/// Whether the series has changed nothing, for a reason that need not stop a change of expiry.
fn may_spare_expiry(error: &CoordinatorError) -> bool {
    use CoordinatorError::{Full, Invalid, TooLarge, Unavailable};
    matches!(error, Full { maybe: false } | Unavailable { maybe: false, .. } | Invalid(_) | TooLarge(_))
}

/// Whether the series has changed nothing, for a reason that need not stop each of its commands.
fn may_spare_some(result: &Result<Reply, CoordinatorError>) -> bool {
    use CoordinatorError::{Full, TooLarge};
    matches!(result, Ok(Reply::Performed(Output::Error(_))) | Err(Full { maybe: false } | TooLarge(_)))
}
