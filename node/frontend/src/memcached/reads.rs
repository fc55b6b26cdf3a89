//! `get` of any number of keys: a few are read at a time, and their values written before others are read.

use super::{
    classic::{END, write_value},
    connection::Connection,
    request::{CommandResult, Fault},
};
use crate::{Backend as _, Command, Reply};
use bytes::{BufMut as _, BytesMut};
use futures::StreamExt as _;
use shoal_node_base::{auth::Scope, limits};
use shoal_node_coordinator::{Expiry, GetReply, RequestOptions};
use shoal_proto::types::{Key, Tag, Value};
use std::{collections::VecDeque, pin::pin};

/// How many keys are read together: as many as there was room for, and then more again.
pub(super) struct Pace(usize);

impl Default for Pace {
    fn default() -> Self {
        Self(limits::BATCH_IN_FLIGHT)
    }
}

impl Pace {
    pub(super) fn next(&self) -> usize {
        self.0
    }

    /// Takes note that of so many there was room for so many.
    fn went(&mut self, asked: usize, answered: usize) {
        self.0 = if answered < asked { answered.max(1) } else { (2 * self.0).min(limits::BATCH_IN_FLIGHT) };
    }
}

/// Keys whose values are still to be told.
pub(super) struct Reads {
    keys: VecDeque<Key>,
    /// Versions are told, too.
    versions: bool,
    /// When the values expire from now on, if that is to change.
    expiry: Option<Expiry>,
    /// More of the line follows in another frame.
    goes_on: bool,
}

impl Reads {
    pub(super) fn new(keys: Vec<Key>, versions: bool, expiry: Option<Expiry>, goes_on: bool) -> Self {
        Self { keys: keys.into(), versions, expiry, goes_on }
    }

    pub(super) fn goes_on(&self) -> bool {
        self.goes_on
    }

    /// What a client must be allowed to do for it.
    pub(super) fn scope(&self) -> Scope {
        if self.expiry.is_some() { Scope::Write } else { Scope::Read }
    }

    /// What is to be read next, so many at most.
    pub(super) fn next(&self, count: usize) -> Vec<Command> {
        let command = |key: &Key| match self.expiry {
            Some(expiry) => Command::GetAndExpire(key.clone(), expiry),
            None => Command::Get(key.clone()),
        };
        self.keys.iter().take(count).map(command).collect()
    }

    /// Tells the answers to the first of those that were to be read; says whether they were the last.
    ///
    /// # Errors
    /// The first that is among the answers. It ends them: what is missing would look like a miss.
    pub(super) fn write(
        &mut self,
        answers: Vec<CommandResult>,
        output: &mut BytesMut,
    ) -> Result<bool, Fault> {
        let replies: Vec<Reply> = answers.into_iter().collect::<Result<_, _>>()?;
        for (key, reply) in self.keys.drain(..replies.len()).zip(replies) {
            let Reply::Value(GetReply { value: Some(value), outcome }) = reply else { continue };
            if value.collection().is_some() {
                continue;
            }
            let version = self.versions.then(|| outcome.revision.map_or(0, Tag::to_bits));
            write_value(key.as_bytes(), value.as_bytes(), version, output);
        }
        let is_done = self.keys.is_empty();
        if is_done && !self.goes_on {
            output.put_slice(END);
        }
        Ok(is_done)
    }
}

impl Connection<'_> {
    /// Runs reads side by side, and returns the answers to the first of them: to as many as there is room for. That is at least
    /// one if there is but one, and it fits.
    pub(super) async fn read_first(&mut self, commands: Vec<Command>) -> Vec<CommandResult> {
        let (dispatcher, user, tally) = (&self.dispatcher, self.identity.as_ref(), &mut self.tally);
        let (asked, mut room) = (commands.len(), limits::BATCH_VALUE_BYTES);
        let mut admit = |answer: CommandResult| {
            let bytes = match &answer {
                Ok(Reply::Value(reply)) => reply.value.as_ref().map_or(0, Value::size),
                _ => 0,
            };
            room = room.checked_sub(bytes)?;
            Some(answer)
        };
        let (mut answers, mut waiting) = (Vec::with_capacity(commands.len()), Vec::new());
        let now = dispatcher.now();
        dispatcher.prefetch(&mut commands.iter().filter_map(Command::key).map(Key::as_bytes));
        for (place, command) in commands.into_iter().enumerate() {
            let options = dispatcher.options_of(user, [&command], RequestOptions::default());
            let answer = match dispatcher.try_execute(command, &options, now, tally) {
                Ok(answer) => admit(answer.map_err(Fault::from)),
                Err(command) => {
                    answers.push(None);
                    waiting.push((place, command, options));
                    continue;
                }
            };
            let is_full = answer.is_none();
            answers.push(answer);
            if is_full {
                break;
            }
        }
        dispatcher.conclude(tally);
        let keys = Vec::from_iter(waiting.iter().map(|(place, command, _)| (*place, command.key().cloned())));
        let key = |place| keys.iter().find(|(at, _)| *at == place)?.1.as_ref();
        let mut running = pin!(dispatcher.execute_each(waiting));
        while let Some((place, answer)) = running.next().await {
            answers[place] = admit(answer.map_err(|error| Fault::naming(dispatcher, error, key(place))));
            dispatcher.keep_replies(limits::BATCH_VALUE_BYTES);
        }
        let answers = Vec::from_iter(answers.into_iter().map_while(|answer| answer));
        self.pace.went(asked, answers.len());
        answers
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_coordinator::{CoordinatorError, testing::outcome};

    fn value(bytes: &'static str) -> CommandResult {
        Ok(Reply::Value(GetReply { value: Some(Value::new(bytes).unwrap()), outcome: outcome() }))
    }

    #[test]
    fn values_are_told_as_they_come_and_an_error_ends_them() {
        let keys = ["a", "b", "c"].map(|key| Key::new(key).unwrap());
        let (mut reads, mut output) = (Reads::new(keys.to_vec(), false, None, false), BytesMut::new());
        assert_eq!(reads.next(2), keys[..2].iter().cloned().map(Command::Get).collect::<Vec<_>>());
        assert_eq!(reads.write(vec![value("1")], &mut output), Ok(false));
        assert_eq!(reads.next(9), keys[1..].iter().cloned().map(Command::Get).collect::<Vec<_>>());
        let failed = reads.write(vec![value("2"), Err(CoordinatorError::NotReady.into())], &mut output);
        assert_eq!(failed, Err(CoordinatorError::NotReady.into()));
        assert_eq!(reads.write(vec![value("2"), value("3")], &mut output), Ok(true));
        assert_eq!(output, "VALUE a 0 1\r\n1\r\nVALUE b 0 1\r\n2\r\nVALUE c 0 1\r\n3\r\nEND\r\n");
    }

    #[test]
    fn as_many_are_read_together_as_there_was_room_for() {
        let mut pace = Pace::default();
        let mut after = |asked, answered| {
            pace.went(asked, answered);
            pace.next()
        };
        assert_eq!([after(1_024, 0), after(1, 1), after(2, 2), after(4, 3), after(1, 1)], [1, 2, 4, 3, 6]);
        assert_eq!((0..20).map(|_| after(1, 1)).last(), Some(limits::BATCH_IN_FLIGHT));
    }
}
