//! Runs a command of a single-slot database as an ordinary database would, if its values or its answer exceed one atomic operation.
//! A listing also runs that way if the leader has had no room for some keys.

use crate::{
    Reply,
    resp::{
        Backend,
        plan::{
            Commands, Plan, Terms,
            answer::{Answer, Gathering},
        },
    },
};
use shoal_node_coordinator::CoordinatorError;
use std::sync::Arc;

impl Terms {
    /// Whether the plain plan has to take over after `result`. The operation has then changed nothing.
    #[inline]
    pub(super) fn is_oversized<T>(&self, result: &Result<T, CoordinatorError>) -> bool {
        self.plain.is_some() && matches!(result, Err(CoordinatorError::TooLarge(_)))
    }

    /// The answer to the command whose operation has had `result`. Nothing else of its connection may be under way.
    pub(super) async fn answer_in_any_size(
        &self,
        backend: &dyn Backend,
        result: Result<Reply, CoordinatorError>,
    ) -> Answer {
        let Some(plain) = self.plain.as_ref().filter(|_| self.is_oversized(&result)) else {
            return self.answer(result, backend.now());
        };
        let Plan { commands, terms, .. } = Plan::clone(plain);
        let terms = Self { translate: terms.translate, plain: None, ..self.clone() };
        match commands {
            Commands::One(command) => {
                terms.answer(backend.execute(command, terms.options).await, backend.now())
            }
            Commands::Many(commands) => {
                let gathering = Gathering::new(commands.len(), &Arc::default());
                let each = commands.into_iter().enumerate().map(|(index, it)| (index, it, terms.options));
                super::gather(backend, gathering, each.collect(), &terms, false).await.finish().0
            }
        }
    }
}
