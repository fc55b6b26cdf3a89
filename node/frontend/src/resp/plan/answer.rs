//! What clients are answered.

use super::{ReplyContext, outcome};
use crate::{
    Reply,
    error_map::resp_error,
    resp::{
        pipeline::budget::{Budget, Share},
        wire::{
            output::Output,
            writer::{Protocol, Writer},
        },
    },
};
use bytes::Bytes;
use shoal_commands::{TOO_MUCH, WRONG_TYPE};
use shoal_node_base::limits;
use shoal_node_coordinator::{CoordinatorError, Outcome};
use shoal_proto::types::{self, Key, Value};
use std::sync::Arc;

/// An answer, ready to be written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::resp) enum Answer {
    /// To who does not want to be answered.
    Nothing,
    Ok,
    Integer(i64),
    /// A value, or null.
    Value(Option<Value>),
    Values(Vec<Option<Value>>),
    /// That of a program.
    Output(types::Output),
    Error(CoordinatorError),
    /// What cannot be told, as Redis says it.
    Untold(&'static str),
    /// Replies as they are sent.
    Encoded(Bytes),
    /// Those to several requests.
    Each(Vec<Answer>),
    /// With what it was worth, because the client wants to know.
    WithOutcomes(Box<AnswerWithOutcomes>),
}

/// An answer and the outcome of each of its commands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::resp) struct AnswerWithOutcomes {
    answer: Answer,
    outcomes: Vec<Outcome>,
}

impl Answer {
    pub(in crate::resp) const NULL: Self = Self::Value(None);

    /// What most commands answer: the string, the output, whether the key existed, or OK.
    #[inline]
    pub(in crate::resp) fn of(reply: Reply) -> Self {
        match reply {
            Reply::Stored(_) => Self::Ok,
            Reply::Deleted(reply) | Reply::Touched(reply) => Self::Integer(reply.existed.into()),
            Reply::Performed(output) => Self::Output(output),
            Reply::Queried(reply) => Self::Output(reply.output),
            reply => Self::of_string(reply, Self::Value),
        }
    }

    /// OK, whatever the reply.
    pub(in crate::resp) fn ok(_: Reply, _: ReplyContext) -> Self {
        Self::Ok
    }

    /// The string that was read, or null, as `MGET` answers.
    pub(in crate::resp) fn string_or_null(reply: Reply, _: ReplyContext) -> Self {
        Self::Value(reply.into_value().filter(|value| value.collection().is_none()))
    }

    /// What `answer` makes of the value that was read, unless that is a collection.
    pub(in crate::resp) fn of_string(reply: Reply, answer: impl FnOnce(Option<Value>) -> Self) -> Self {
        match reply.into_value() {
            Some(value) if value.collection().is_some() => Self::Untold(WRONG_TYPE),
            value => answer(value),
        }
    }

    /// Whether the key existed: 1 or 0.
    pub(in crate::resp) fn existed(reply: Reply, _: ReplyContext) -> Self {
        Self::Integer(i64::from(match reply {
            Reply::Deleted(reply) | Reply::Touched(reply) => reply.existed,
            Reply::Performed(output) => return Self::Output(output),
            reply => reply.into_value().is_some(),
        }))
    }

    /// The output of a program.
    pub(in crate::resp) fn performed(reply: Reply, _: ReplyContext) -> Self {
        match reply {
            Reply::Performed(output) => Self::Output(output),
            Reply::Queried(reply) => Self::Output(reply.output),
            _ => Self::NULL,
        }
    }

    /// A number, or null.
    pub(in crate::resp) fn number(number: Option<u64>) -> Self {
        number.map_or(Self::NULL, |number| Self::Integer(i64::try_from(number).unwrap_or(i64::MAX)))
    }

    pub(in crate::resp) fn keys(keys: Vec<Key>) -> Self {
        Self::Values(keys.into_iter().map(|key| Value::new(key.into_bytes()).ok()).collect())
    }

    /// Whatever else `write` writes.
    pub(in crate::resp) fn written(context: ReplyContext, write: impl FnOnce(&mut Writer<'_>)) -> Self {
        let mut output = Output::default();
        write(&mut Writer::new(&mut output, context.protocol));
        Self::Encoded(output.to_vec().into())
    }
}

impl Reply {
    /// The value that was read, if there is one.
    pub(in crate::resp) fn into_value(self) -> Option<Value> {
        if let Self::Value(reply) = self { reply.value } else { None }
    }
}

impl Answer {
    /// This answer with what it was worth.
    pub(in crate::resp) fn with_outcomes(self, outcomes: Vec<Outcome>) -> Self {
        Self::WithOutcomes(Box::new(AnswerWithOutcomes { answer: self, outcomes }))
    }

    /// What the coordinator could not do; of several commands, for the first.
    #[inline]
    pub(in crate::resp) fn failure(&self) -> Option<&CoordinatorError> {
        match self {
            Self::Error(error) => Some(error),
            Self::Each(answers) if let Some(Self::Error(error)) = answers.first() => Some(error),
            _ => None,
        }
    }

    /// About how many bytes it takes once it is written; what can only be short counts nothing.
    pub(in crate::resp) fn len(&self) -> usize {
        match self {
            Self::Values(values) => values
                .iter()
                .map(|value| value.as_ref().map_or(0, |v| v.as_bytes().len()) + FRAME_BYTES)
                .sum(),
            Self::Each(answers) => answers.iter().map(Self::len).sum(),
            Self::WithOutcomes(told) => told.answer.len(),
            Self::Value(Some(value)) => value.as_bytes().len(),
            Self::Output(output) => output.bytes(),
            Self::Encoded(replies) => replies.len(),
            _ => 0,
        }
    }

    pub(in crate::resp) fn write(&self, writer: &mut Writer<'_>) {
        match self {
            Self::WithOutcomes(told) => {
                outcome::write(&told.outcomes, writer, |writer| told.answer.write(writer));
            }
            Self::Nothing => {}
            Self::Ok => writer.ok(),
            Self::Integer(value) => writer.integer(*value),
            Self::Value(value) => write_value(value.as_ref(), writer),
            Self::Values(values) => {
                writer.array(values.len());
                values.iter().for_each(|value| write_value(value.as_ref(), writer));
            }
            Self::Output(output) => write_output(output, writer),
            Self::Error(error) => writer.error(&resp_error(error)),
            Self::Untold(why) => writer.error(why),
            Self::Encoded(replies) => writer.encoded_shared(replies),
            Self::Each(answers) => answers.iter().for_each(|answer| answer.write(writer)),
        }
    }
}

/// The header and the end of a value take less.
const FRAME_BYTES: usize = 32;

fn write_value(value: Option<&Value>, writer: &mut Writer<'_>) {
    match value {
        Some(value) => writer.value(value),
        None => writer.null(),
    }
}

pub(in crate::resp) fn write_output(output: &types::Output, writer: &mut Writer<'_>) {
    use types::Output::{Array, Map, Pairs, Set};
    let nests = write_head(output, writer);
    let (Array(items) | Pairs(items) | Set(items) | Map(items)) = output else { return };
    for pair in items.chunks(2) {
        if nests {
            writer.array(2);
        }
        pair.iter().for_each(|item| write_output(item, writer));
    }
}

/// Writes all of `output` but its items. Returns whether each two of these form an array.
#[inline]
pub(super) fn write_head(output: &types::Output, writer: &mut Writer<'_>) -> bool {
    use types::Output::{Array, Bulk, Double, Error, Integer, Map, Nil, NilArray, Pairs, Set, Status};
    let nests = matches!(output, Pairs(_)) && writer.protocol() == Protocol::Resp3;
    match output {
        Nil => writer.null(),
        NilArray => writer.null_array(),
        Integer(number) => writer.integer(*number),
        Double(text) => writer.double(text),
        Bulk(bytes) => writer.shared(bytes),
        Status(text) => writer.simple(text),
        Error(text) => writer.error(text),
        Pairs(items) if nests => writer.array(items.len() / 2),
        Array(items) | Pairs(items) => writer.array(items.len()),
        Set(items) => writer.set(items.len()),
        Map(items) => writer.map(items.len() / 2),
    }
    nests
}

/// Puts together the answers of many commands: numbers are added up, values stand in an array, and anything else, as OK, is the same for
/// all. The first error in the order of the keys is the answer of all.
#[derive(Debug)]
pub(in crate::resp) struct Gathering {
    len: usize,
    /// The answer to all, unless it is their values.
    all: Answer,
    /// Empty until the first comes.
    values: Vec<Option<Value>>,
    /// In order of the commands; empty unless the client wants to know.
    outcomes: Vec<Option<Outcome>>,
    error: Option<(usize, CoordinatorError)>,
    share: Share,
}

impl Gathering {
    /// Expects `len` answers at most, whose values take their share of `budget`.
    pub(in crate::resp) fn new(len: usize, budget: &Arc<Budget>) -> Self {
        let (all, share) = (Answer::Nothing, Share::of(budget));
        Self { len, all, values: Vec::new(), outcomes: Vec::new(), error: None, share }
    }

    /// Takes the answer of the command at `index`.
    pub(in crate::resp) fn add(&mut self, index: usize, answer: Answer) {
        match answer {
            Answer::WithOutcomes(told) => {
                if self.outcomes.len() <= index {
                    self.outcomes.resize(index + 1, None);
                }
                self.outcomes[index] = told.outcomes.into_iter().next();
                self.add(index, told.answer);
            }
            Answer::Error(error) => self.fail(index, error),
            _ if self.error.is_some() => {}
            Answer::Value(value) => {
                let bytes = value.as_ref().map_or(0, |value| value.as_bytes().len() + FRAME_BYTES);
                if self.share.bytes() + bytes > limits::RESP_ANSWER_BYTES {
                    self.fail(index, CoordinatorError::TooLarge(TOO_MUCH));
                } else {
                    self.share.resize(self.share.bytes() + bytes);
                    self.values.resize(self.len, None);
                    self.values[index] = value;
                }
            }
            Answer::Integer(number) => {
                let sum = if let Answer::Integer(sum) = self.all { sum } else { 0 };
                self.all = Answer::Integer(sum + number);
            }
            other => self.all = other,
        }
    }

    /// Whether there is no room for its values beside those of other answers.
    pub(in crate::resp) fn is_crowded(&self) -> bool {
        self.share.is_crowded()
    }

    fn fail(&mut self, index: usize, error: CoordinatorError) {
        if self.error.as_ref().is_none_or(|(first, _)| index < *first) {
            self.error = Some((index, error));
        }
        self.values = Vec::new();
        self.share.resize(0);
    }

    /// The answer to all, with its share of the budget.
    pub(in crate::resp) fn finish(self) -> (Answer, Share) {
        let answer = match self.error {
            Some((_, error)) => Answer::Error(error),
            None if self.values.is_empty() => self.all,
            None => Answer::Values(self.values),
        };
        let outcomes: Vec<Outcome> = self.outcomes.into_iter().flatten().collect();
        let is_told = !outcomes.is_empty() && !matches!(answer, Answer::Error(_));
        (if is_told { answer.with_outcomes(outcomes) } else { answer }, self.share)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resp::testing::value;

    #[test]
    fn many_answers_are_counted_or_kept_in_order_and_the_first_error_speaks_for_all() {
        let gather = |answers: Vec<(usize, Answer)>| {
            let mut gathering = Gathering::new(answers.len(), &Arc::default());
            answers.into_iter().for_each(|(index, answer)| gathering.add(index, answer));
            gathering.finish().0
        };
        let (a, b) = (Answer::Value(Some(value("a"))), Answer::Value(None));
        assert_eq!(
            gather(vec![(1, b.clone()), (0, a.clone())]),
            Answer::Values(vec![Some(value("a")), None])
        );
        assert_eq!(gather(vec![(0, Answer::Integer(1)), (1, Answer::Integer(1))]), Answer::Integer(2));
        assert_eq!(gather(vec![(0, Answer::Ok), (1, Answer::Ok)]), Answer::Ok);
        let error = |text| Answer::Error(CoordinatorError::Overloaded(text));
        assert_eq!(gather(vec![(2, error("late")), (0, a), (1, error("early")), (3, b)]), error("early"));
    }
}
