//! Runs a plan that has no connection, and so no neighbours.

use crate::{
    Backend as _, Dispatcher,
    resp::plan::{
        Commands, Plan,
        answer::{Answer, Gathering},
    },
};
use std::sync::Arc;

impl Plan {
    /// Unlike a batch, it leaves an error of the coordinator unencoded.
    pub(in crate::resp) async fn run_alone(self, dispatcher: &Dispatcher) -> Answer {
        let Self { commands, terms, .. } = self;
        match commands {
            Commands::One(command) => {
                let result = match dispatcher.try_execute_one(command, &terms.options) {
                    Ok(result) => result,
                    Err(command) => dispatcher.execute(command, &terms.options).await,
                };
                terms.answer_in_any_size(dispatcher, result).await
            }
            Commands::Many(commands) => {
                let (mut gathering, mut rest) = (Gathering::new(commands.len(), &Arc::default()), Vec::new());
                for (index, command) in commands.into_iter().enumerate() {
                    match dispatcher.try_execute_one(command, &terms.options) {
                        Ok(result) => gathering.add(index, terms.answer(result, dispatcher.now())),
                        Err(command) => rest.push((index, command, terms.options)),
                    }
                }
                super::gather(dispatcher, gathering, rest, &terms, false).await.finish().0
            }
        }
    }
}
