//! Tells the simulator's timeline of each call, with its arguments and its answer. Other builds tell nothing, because values do not
//! belong into logs.

use crate::{ClientError, call::Answer, trace};
use shoal_proto::wire::kv::v1::operation::Op;

/// A call that is under way. If it is dropped, the timeline shows it without an answer.
pub(crate) struct OpenCall(#[cfg(madsim)] tracing::Span);

#[cfg(madsim)]
impl OpenCall {
    pub(crate) fn begin(key: &[u8], writes: bool, request: impl FnOnce() -> String) -> Self {
        Self(
            tracing::trace_span!(target: "shoal_client::timeline", "call", key = %key.escape_ascii(), writes, request = %request()),
        )
    }

    pub(crate) fn end<T>(self, result: Result<&T, &ClientError>, show: fn(&T) -> String) {
        if !self.0.is_disabled() {
            let (answer, maybe) =
                (result.map_or_else(ToString::to_string, show), result.err().map(ClientError::maybe));
            tracing::trace!(target: "shoal_client::timeline", parent: &self.0, %answer, maybe);
        }
    }
}

#[cfg(not(madsim))]
impl OpenCall {
    #[inline]
    pub(crate) fn begin(_: &[u8], _: bool, _: impl FnOnce() -> String) -> Self {
        Self()
    }

    #[inline]
    pub(crate) fn end<T>(self, _: Result<&T, &ClientError>, _: fn(&T) -> String) {}
}

/// One line for a request. `level` is as on the wire.
pub(crate) fn request(name: &str, key: &[u8], arguments: &str, level: i32) -> String {
    format!("{name} {} {arguments}", key.escape_ascii()).trim_end().to_owned() + &trace::at(level)
}

pub(crate) fn plain_request(op: &Op) -> String {
    let arguments = match op {
        Op::Set(set) => value(Some(&set.value)) + &ttl(set.ttl_ms),
        Op::Expire(expire) if expire.ttl_ms == 0 => "never".to_owned(),
        Op::Expire(expire) => format!("in {} ms", expire.ttl_ms),
        Op::Get(_) | Op::Delete(_) => String::new(),
    };
    let (name, key, level) = trace::describe(op);
    request(name, key, &arguments, level)
}

pub(crate) fn plain_answer(answer: &Answer) -> String {
    let result = match answer {
        Answer::Get(found) => value(found.value.as_deref()),
        Answer::Delete(deleted) if !deleted.existed => "ok, found no value".to_owned(),
        Answer::Expire(changed) if !changed.existed => "found no value".to_owned(),
        _ => "ok".to_owned(),
    };
    result + &trace::version(answer)
}

/// The beginning of a value.
pub(crate) fn value(value: Option<&[u8]>) -> String {
    const SHOWN: usize = 60;
    match value {
        None => "miss".to_owned(),
        Some(bytes) if bytes.len() > SHOWN => {
            format!("\"{}\"... ({} bytes)", bytes[..SHOWN].escape_ascii(), bytes.len())
        }
        Some(bytes) => format!("\"{}\"", bytes.escape_ascii()),
    }
}

pub(crate) fn ttl(millis: u64) -> String {
    if millis == 0 { String::new() } else { format!(" for {millis} ms") }
}

/// One of the alternatives of a message, with its fields. An answer without any only acknowledges.
pub(crate) fn fields(choice: Option<&impl std::fmt::Debug>) -> String {
    choice.map_or_else(|| "ok".to_owned(), |choice| format!("{choice:?}"))
}
