//! Pipelined changes of one key and of its expiry. They run as one atomic operation, since each would wait for the round of the last.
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
                _ => {
                    self.key().is_some_and(|named| command.key() == Some(&named.key))
                        && may_be_edit(backend, command, terms)
                }
            }
    }

    /// All of them as one program, if there are several.
    pub(in crate::frontend::resp) fn joined(&self) -> Option<Program> {
        let mut bundle = (self.0.len() > 1).then(Bundle::default)?;
        for (command, _) in &self.0 {
            if let Command::Perform(program, _) = command {
                bundle.push(program)?;
            } else {
                let (expiry, condition) = command.expiry_change()?;
                bundle.push(&expiry::program(self.key()?.clone(), expiry, condition))?;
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

    /// Whether it has several commands of a single-slot database.
    pub(in crate::frontend::resp) fn is_ordered(&self) -> bool {
        matches!(&self.0[..], [(_, terms), _, ..] if terms.is_ordered)
    }

    /// Runs each command after the last has its answer.
    pub(in crate::frontend::resp) async fn one_by_one(self, backend: &dyn Backend) -> Answer {
        let mut answers = Vec::with_capacity(self.0.len());
        for (command, terms) in self.0 {
            answers.push(terms.answer(backend.execute(command, terms.options).await, backend.now()));
        }
        Answer::Each(answers)
    }

    fn key(&self) -> Option<&NamedKey> {
        if let Some((Command::Perform(first, _), _)) = self.0.first() { first.keys.first() } else { None }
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
