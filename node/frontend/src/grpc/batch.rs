//! Batch calls, as one operation per key.

use super::translate::{Fault, expiry, key, options};
use crate::{Command, Dispatcher, Reply, Translated, error_map};
use shoal_node_base::limits;
use shoal_node_coordinator::{CoordinatorError, RequestOptions};
use shoal_proto::types::{Key, Tag, UnixMillis, Value};
use shoal_proto::wire::kv::v1 as kv;

type ItemResult = Result<Reply, CoordinatorError>;

// ---- requests ----

pub(super) fn get(request: kv::BatchGetRequest) -> Result<Vec<Translated>, Fault> {
    let options = common("keys", request.keys.len(), request.consistency, request.deadline_ms)?;
    Ok(request.keys.into_iter().map(|bytes| Ok((Command::Get(key(bytes)?), options))).collect())
}

pub(super) fn set(request: kv::BatchSetRequest, now: UnixMillis) -> Result<Vec<Translated>, Fault> {
    let common = common("entries", request.entries.len(), request.consistency, request.deadline_ms)?;
    let translate = |entry: kv::batch_set_request::Entry| {
        let value = Value::new(entry.value).map_err(|error| CoordinatorError::Invalid(error.to_string()))?;
        let options = RequestOptions { tag: Tag::from_bits(entry.tag), ..common };
        Ok((Command::Set(key(entry.key)?, value, expiry(entry.ttl_ms, now)?), options))
    };
    Ok(request.entries.into_iter().map(translate).collect())
}

pub(super) fn delete(request: kv::BatchDeleteRequest) -> Result<Vec<Translated>, Fault> {
    let options = common("keys", request.keys.len(), request.consistency, request.deadline_ms)?;
    Ok(request.keys.into_iter().map(|bytes| Ok((Command::Delete(key(bytes)?), options))).collect())
}

fn common(
    field: &'static str,
    keys: usize,
    consistency: i32,
    deadline_ms: u32,
) -> Result<RequestOptions, Fault> {
    if keys > limits::BATCH_KEYS {
        let why = format!("batch of {keys} keys exceeds the limit of {}", limits::BATCH_KEYS);
        return Err(Fault { field, why });
    }
    options(consistency, deadline_ms, 0)
}

// ---- answers ----

pub(super) fn keys(operations: &[Translated]) -> Vec<Option<Key>> {
    operations.iter().map(|operation| operation.as_ref().ok()?.0.key().cloned()).collect()
}

/// Makes an `item` of each answer. A failure names the missing owners of its key.
pub(super) fn items<T>(
    dispatcher: &Dispatcher,
    answers: Vec<ItemResult>,
    keys: &[Option<Key>],
    item: fn(Result<Reply, kv::Failure>) -> T,
) -> Vec<T> {
    let each = answers.into_iter().zip(keys);
    each.map(|(answer, key)| item(answer.map_err(|error| failure(dispatcher, &error, key.as_ref()))))
        .collect()
}

fn failure(dispatcher: &Dispatcher, error: &CoordinatorError, key: Option<&Key>) -> kv::Failure {
    kv::Failure { message: format!("{error}{}", dispatcher.missing(error, key)), ..error_map::failure(error) }
}

/// The result of one operation of a pipeline. A failure names the missing owners of its `key`.
pub(super) fn result(
    dispatcher: &Dispatcher,
    id: u64,
    answer: ItemResult,
    key: Option<&Key>,
) -> kv::OperationResult {
    let Err(error) = &answer else { return super::translate::result(id, answer) };
    kv::OperationResult {
        id,
        result: Some(kv::operation_result::Result::Failure(failure(dispatcher, error, key))),
    }
}

pub(super) fn got(answer: Result<Reply, kv::Failure>) -> kv::batch_get_response::Item {
    use kv::batch_get_response::{Item, item::Result};
    let result = match answer {
        Ok(Reply::Value(reply)) => {
            reply.try_into().map_or_else(|error| Result::Failure(error_map::failure(&error)), Result::Answer)
        }
        Ok(_) => Result::Failure(mismatch()),
        Err(failure) => Result::Failure(failure),
    };
    Item { result: Some(result) }
}

pub(super) fn stored(answer: Result<Reply, kv::Failure>) -> kv::batch_set_response::Item {
    use kv::batch_set_response::{Item, item::Result};
    let result = match answer {
        Ok(Reply::Stored(reply)) => Result::Answer(reply.into()),
        Ok(_) => Result::Failure(mismatch()),
        Err(failure) => Result::Failure(failure),
    };
    Item { result: Some(result) }
}

pub(super) fn deleted(answer: Result<Reply, kv::Failure>) -> kv::batch_delete_response::Item {
    use kv::batch_delete_response::{Item, item::Result};
    let result = match answer {
        Ok(Reply::Deleted(reply)) => Result::Answer(reply.into()),
        Ok(_) => Result::Failure(mismatch()),
        Err(failure) => Result::Failure(failure),
    };
    Item { result: Some(result) }
}

pub(super) fn mismatch() -> kv::Failure {
    kv::Failure { message: super::MISMATCH.into(), ..kv::Failure::default() }
}
