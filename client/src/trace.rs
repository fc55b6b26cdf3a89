//! Logs each call with its result, at the level `trace` of the target `shoal_client::calls`. Values are left out.

use crate::{ClientError, call::Answer};
use shoal_proto::{
    types::Tag,
    wire::kv::v1::{self as kv, operation::Op},
};
use std::fmt::Display;

const TARGET: &str = "shoal_client::calls";

/// The name, the key and the level of a call.
pub(crate) fn describe(op: &Op) -> (&'static str, &[u8], i32) {
    match op {
        Op::Get(it) => ("get", &it.key, it.consistency),
        Op::Set(it) => ("set", &it.key, it.consistency),
        Op::Delete(it) => ("delete", &it.key, it.consistency),
        Op::Expire(it) => ("expire", &it.key, it.consistency),
    }
}

/// An answer in one word.
pub(crate) fn summary(answer: &Answer) -> &'static str {
    match answer {
        Answer::Get(found) if found.value.is_some() => "hit",
        Answer::Get(_) => "miss",
        _ => "ok",
    }
}

/// What a call asks for, if calls are logged.
#[inline]
pub(crate) fn request(op: &Op) -> Option<Box<str>> {
    tracing::enabled!(target: TARGET, tracing::Level::TRACE).then(|| {
        let (verb, key, level) = describe(op);
        format!("{verb} {}{}", key.escape_ascii(), at(level)).into()
    })
}

/// Logs a call of [`request`].
#[cold]
pub(crate) fn answer(request: &str, answer: &Result<Answer, ClientError>) {
    call(request, answer.as_ref().map(|answer| format!("{}{}", summary(answer), version(answer))));
}

/// The version that an answer names, and what has happened to it.
pub(crate) fn version(answer: &Answer) -> String {
    let outcome = crate::call::outcome(answer).unwrap_or_default();
    let tag = Tag::from_bits(outcome.tag).map(|tag| format!(", version {tag:?}"));
    let flags = [
        (outcome.hinted, ", hinted"),
        (outcome.repaired, ", repaired"),
        (outcome.superseded_by > 0, ", superseded"),
    ];
    let flags: String = flags.into_iter().filter_map(|(is_set, flag)| is_set.then_some(flag)).collect();
    tag.unwrap_or_default() + &flags
}

/// Logs any call.
pub(crate) fn call(request: impl Display, result: Result<impl Display, &ClientError>) {
    match result {
        Ok(answer) => tracing::trace!(target: TARGET, "{request}: {answer}"),
        Err(error) => tracing::trace!(target: TARGET, "{request}: {error}"),
    }
}

pub(crate) fn at(level: i32) -> String {
    kv::Consistency::level(level).ok().flatten().map(|level| format!(" at {level}")).unwrap_or_default()
}
