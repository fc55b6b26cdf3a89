//! Many commands of one request.

use crate::{Backend as _, Dispatcher, Reply, Translated};
use futures::StreamExt as _;
use shoal_node_base::metrics::Tally;
use shoal_node_coordinator::CoordinatorError;
use shoal_proto::types::{Key, Value};
use std::pin::pin;

/// Runs commands side by side over the owners of their keys. The answers come in the order of the commands, errors in
/// place of those that could not be translated; of the answers that carry values there are as many as `value_bytes` has
/// room for, and an error in place of each further one.
///
/// Commands on the same key keep no order. What is answered at once is counted by `tally`, which is the caller's own.
pub(crate) async fn execute_all(
    dispatcher: &Dispatcher,
    commands: Vec<Translated>,
    value_bytes: usize,
    tally: &mut Tally,
) -> Vec<Result<Reply, CoordinatorError>> {
    let mut room = Room { left: value_bytes };
    let mut answers: Vec<Option<Result<Reply, CoordinatorError>>> = Vec::with_capacity(commands.len());
    let mut waiting = Vec::new();
    let now = dispatcher.now();
    let keys = commands.iter().flatten().filter_map(|(command, _)| command.key());
    dispatcher.prefetch(&mut keys.map(Key::as_bytes));
    for (index, command) in commands.into_iter().enumerate() {
        let begun = match command {
            Ok((command, options)) => {
                dispatcher.try_execute(command, &options, now, tally).map_err(|command| (command, options))
            }
            Err(error) => Ok(Err(error)),
        };
        match begun {
            Ok(answer) => {
                answers.push(Some(room.admit(answer)));
                dispatcher.keep_replies(value_bytes - room.left);
            }
            Err((command, options)) => {
                answers.push(None);
                waiting.push((index, command, options));
            }
        }
    }
    dispatcher.conclude(tally);
    let mut running = pin!(dispatcher.execute_each(waiting));
    while let Some((index, answer)) = running.next().await {
        answers[index] = Some(room.admit(answer));
        dispatcher.keep_replies(value_bytes - room.left);
    }
    answers.into_iter().flatten().collect()
}

/// Bounds what the values of one answer take.
struct Room {
    left: usize,
}

impl Room {
    fn admit(&mut self, answer: Result<Reply, CoordinatorError>) -> Result<Reply, CoordinatorError> {
        let bytes = match &answer {
            Ok(Reply::Value(reply)) => reply.value.as_ref().map_or(0, Value::size),
            _ => 0,
        };
        if bytes > self.left {
            return Err(CoordinatorError::TooLarge(
                "the values asked for at once are too large; ask for fewer",
            ));
        }
        self.left -= bytes;
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_coordinator::{GetReply, testing::outcome};

    fn value(bytes: usize) -> Result<Reply, CoordinatorError> {
        Ok(Reply::Value(GetReply { value: Some(Value::new(vec![0; bytes]).unwrap()), outcome: outcome() }))
    }

    #[test]
    fn values_beyond_the_room_become_errors_and_smaller_ones_still_fit() {
        let mut room = Room { left: 10 };
        assert!(room.admit(value(6)).is_ok());
        assert!(matches!(room.admit(value(5)), Err(CoordinatorError::TooLarge(_))));
        assert!(room.admit(value(4)).is_ok());
        assert!(room.admit(value(0)).is_ok());
        assert!(matches!(room.admit(value(1)), Err(CoordinatorError::TooLarge(_))));
    }
}
