//! Pipelined changes of one key. They run as one atomic operation, since each would wait for the round of the last.

use super::{answer::Answer, plan::Terms};
use crate::{coordinator::CoordinatorError, frontend::Reply, limits};
use shoal_commands::transaction::Bundle;
use shoal_proto::types::{Output, Program, UnixMillis};
use std::sync::Arc;

/// Operations on one key that have not begun yet.
#[derive(Default)]
pub(super) struct Series(pub(super) Vec<(Arc<Program>, Terms)>);

impl Series {
    /// Whether the operation may be the next one.
    pub(super) fn takes(&self, program: &Program, terms: &Terms) -> bool {
        terms.is_batchable
            && program.bytes() < limits::RESP_SHARED_BYTES
            && self.0.len() < limits::RESP_SERIES
            && self.0.first().is_none_or(|(first, _)| first.keys == program.keys)
    }

    /// All of them as one program, if there are several.
    pub(super) fn joined(&self) -> Option<Program> {
        let mut bundle = (self.0.len() > 1).then(Bundle::default)?;
        self.0.iter().try_for_each(|(program, _)| bundle.push(program))?;
        bundle.finish(&[])
    }

    /// The answer to each, from the result of [`Series::joined`].
    pub(super) fn answers(&self, result: Result<Reply, CoordinatorError>, now: UnixMillis) -> Answer {
        let own = |place: usize| match &result {
            Ok(Reply::Performed(Output::Array(outputs))) => {
                Ok(Reply::Performed(outputs.get(place).cloned().unwrap_or(Output::Nil)))
            }
            failure => failure.clone(),
        };
        Answer::Each(
            self.0.iter().enumerate().map(|(place, (_, terms))| terms.answer(own(place), now)).collect(),
        )
    }
}
