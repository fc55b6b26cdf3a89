//! The session that a caller carries from request to request.

use super::translate::{Fault, Request};
use crate::{Command, Reply, Translated};
use bytes::Bytes;
use shoal_node_coordinator::{CoordinatorError, RequestOptions};
use shoal_proto::types::{Key, Session, Tag};
use shoal_proto::wire::kv::v1::{self as kv, operation::Op, operation_result::Result as Answer};

/// One request of a session.
pub(super) struct Visit {
    session: Session,
    key: Key,
}

/// Holds `request` to the session with this token, if there is one.
pub(super) fn join(token: Option<Bytes>, request: &mut Request) -> Result<Option<Visit>, Fault> {
    let (Some(token), Ok((command, options))) = (token, request) else { return Ok(None) };
    let session = decode(&token)?;
    Ok(hold(&session, command, options).map(|key| Visit { session, key }))
}

/// The token of an operation's session.
pub(super) fn take(operation: &mut kv::Operation) -> Option<Bytes> {
    match operation.op.as_mut()? {
        Op::Get(get) => get.session.take(),
        Op::Set(set) => set.session.take(),
        Op::Delete(delete) => delete.session.take(),
        Op::Expire(expire) => expire.session.take(),
    }
}

/// The session after the request, for the caller to keep.
pub(super) fn after(visit: Option<Visit>, outcome: Option<&kv::Outcome>) -> Option<Bytes> {
    let Visit { mut session, key } = visit?;
    if let Some(tag) = outcome.and_then(|outcome| Tag::from_bits(outcome.tag)) {
        session.note(key.as_bytes(), tag);
    }
    Some(session.encode().into())
}

/// Adds the session to the answer of an operation.
pub(super) fn tell(visit: Option<Visit>, mut result: kv::OperationResult) -> kv::OperationResult {
    let (session, outcome) = match &mut result.result {
        Some(Answer::Get(get)) => (&mut get.session, &get.outcome),
        Some(Answer::Set(set)) => (&mut set.session, &set.outcome),
        Some(Answer::Delete(delete)) => (&mut delete.session, &delete.outcome),
        Some(Answer::Expire(expire)) => (&mut expire.session, &expire.outcome),
        Some(Answer::Failure(_)) | None => return result,
    };
    *session = after(visit, outcome.as_ref());
    result
}

/// A batch of a session.
pub(super) struct VisitOfMany {
    session: Session,
    /// Parallel to the operations; `None` of those that could not be translated.
    keys: Vec<Option<Key>>,
}

/// Holds all `operations` to the session with this token, if there is one.
pub(super) fn join_all(
    token: Option<Bytes>,
    operations: &mut [Translated],
) -> Result<Option<VisitOfMany>, Fault> {
    let Some(token) = token else { return Ok(None) };
    let session = decode(&token)?;
    let each = |operation: &mut Translated| {
        let (command, options) = operation.as_mut().ok()?;
        hold(&session, command, options)
    };
    let keys = operations.iter_mut().map(each).collect();
    Ok(Some(VisitOfMany { session, keys }))
}

/// The session after the batch.
pub(super) fn after_all(
    visit: Option<VisitOfMany>,
    answers: &[Result<Reply, CoordinatorError>],
) -> Option<Bytes> {
    let VisitOfMany { mut session, keys } = visit?;
    for (key, answer) in keys.iter().zip(answers) {
        let tag = answer.as_ref().ok().and_then(Reply::outcome).and_then(|outcome| outcome.tag);
        if let (Some(key), Some(tag)) = (key, tag) {
            session.note(key.as_bytes(), tag);
        }
    }
    Some(session.encode().into())
}

fn decode(token: &[u8]) -> Result<Session, Fault> {
    Session::decode(token).map_err(|error| Fault { field: "session", why: format!("session: {error}") })
}

fn hold(session: &Session, command: &Command, options: &mut RequestOptions) -> Option<Key> {
    let key = command.key()?;
    options.session = session.of(key.as_bytes());
    Some(key.clone())
}
