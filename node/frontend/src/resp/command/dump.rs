//! Commands on serialized values.

use super::{Row, atomic, error::CommandError};
use crate::{
    Command,
    resp::{
        plan::{Plan, TranslateReply, answer::Answer},
        wire::request::Request,
    },
};
use shoal_commands::{
    dump::RestoreOptions,
    rdb::{self, Format},
};
use shoal_proto::types::{Key, Output};
use std::sync::Arc;

pub(super) const NAME: &str = "DUMP";

/// A string that replaces any value is a plain write. A collection is always the result of an atomic operation.
pub(super) fn restore(row: Row, request: &Request) -> Result<Plan, CommandError> {
    if rdb::is_string(request.argument(3))
        && let Ok(RestoreOptions { replaces: true, expiry }) = RestoreOptions::parse(&request.to_vec())
        && let Ok(Ok(value)) = rdb::from_payload(request.argument(3))
    {
        return Ok(Plan::one(Command::Set(Key::new(request.shared(1))?, value, expiry), Answer::ok));
    }
    atomic::perform(row, request)
}

/// Owners answer `DUMP` in Valkey's format, whatever their release and settings. The client's node converts that.
pub(super) fn in_format(output: Output, format: Format) -> Output {
    let Output::Bulk(payload) = output else { return output };
    Output::Bulk(rdb::convert_payload(&payload, format).map_or(payload, Into::into))
}

/// Answers `DUMP` outside an atomic transaction.
pub(super) fn answer_in(format: Format) -> TranslateReply {
    TranslateReply::Capturing(Arc::new(move |reply, context| match Answer::performed(reply, context) {
        Answer::Output(output) => Answer::Output(in_format(output, format)),
        other => other,
    }))
}
