//! Pure: answers of the coordinator as HTTP.

use super::{
    super::problem::{INAPPLICABLE, PRECONDITION_FAILED, Problem},
    accept::{BYTES, Format, JSON},
    condition::{etag, is_known},
    content::Content,
};
use crate::STREAM_NEEDS_RESP;
use axum::{
    body::Body,
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use schemars::JsonSchema;
use serde::Serialize;
use shoal_commands::compare::Swapped;
use shoal_node_coordinator::{Buffers, ExistedReply, GetReply, Outcome, wrong_type};
use shoal_proto::types::{Collection, Consistency, Tag, UnixMillis, Value, ValueType};

const VERSION: HeaderName = HeaderName::from_static("shoal-version");
const REACHED: HeaderName = HeaderName::from_static("shoal-reached");
const ASKED: HeaderName = HeaderName::from_static("shoal-asked");
const ANSWERED: HeaderName = HeaderName::from_static("shoal-answered");
const SUPERSEDED_BY: HeaderName = HeaderName::from_static("shoal-superseded-by");
const FLAGS: HeaderName = HeaderName::from_static("shoal-flags");
const EXPIRES_AT: HeaderName = HeaderName::from_static("shoal-expires-at");
const TTL_MS: HeaderName = HeaderName::from_static("shoal-ttl-ms");

/// An answer has no more unless something is amiss.
const USUAL_HEADERS: usize = 12;

/// A value that is text.
#[derive(Serialize, JsonSchema)]
pub(super) struct Read<'a> {
    value: &'a str,
}

/// A string or a collection.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
pub(super) enum AnyValue<'a> {
    String(Read<'a>),
    Collection(Content<'a>),
}

/// What became of a write.
#[derive(Serialize, JsonSchema)]
pub(super) struct Written {
    status: Done,
    /// Of a delete: whether an owner that answered had a value.
    #[serde(skip_serializing_if = "Option::is_none")]
    existed: Option<bool>,
}

/// What was done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Done {
    Stored,
    Touched,
    Deleted,
}

/// To a read: the value, nothing new, or a miss.
pub(super) fn value(
    mut reply: GetReply,
    format: Format,
    asked: &HeaderMap,
    buffers: &Buffers,
    now: impl FnOnce() -> UnixMillis,
) -> Result<Response, Problem> {
    let mut headers = outcome(&reply.outcome);
    headers.insert(
        header::VARY,
        HeaderValue::from_static("accept, authorization, shoal-consistency, shoal-session"),
    );
    let Some(value) = reply.value else { return Err(Problem::miss().with_headers(headers)) };
    let collection = value.collection().map(|collection| (collection, now()));
    if let Some((collection, now)) = collection {
        if collection.value_type() == ValueType::Stream {
            return Err(Problem::new(INAPPLICABLE, STREAM_NEEDS_RESP));
        }
        if matches!(format, Format::Bytes) {
            only_string(Some(&value))?;
        }
        end_with_next_field(&mut reply.outcome, collection, now);
    }
    headers.insert(header::CACHE_CONTROL, keep(&reply.outcome));
    if let Some(etag) = etag(reply.outcome.revision, reply.outcome.expires_at) {
        let known = is_known(asked, &etag);
        headers.extend(HeaderValue::try_from(etag).map(|etag| (header::ETAG, etag)));
        if known {
            return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
        }
    }
    let (media_type, body) = match (format, collection) {
        (_, Some((collection, now))) => {
            (JSON, buffers.hold(json(&AnyValue::Collection(Content::of(collection, now)?))?)?)
        }
        (Format::Bytes, None) => (BYTES, buffers.hold(value.into_bytes())?),
        (Format::Json, None) => {
            let Some(value) = text(&value) else {
                return Err(Problem::not_acceptable(
                    "the value is not UTF-8, so JSON cannot hold it: ask for it with the header 'Accept: application/octet-stream'",
                )
                .with_headers(headers));
            };
            (JSON, buffers.hold(json(&AnyValue::String(Read { value }))?)?)
        }
    };
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    let mut response = Response::new(Body::from(body));
    *response.headers_mut() = headers;
    Ok(response)
}

/// A hash keeps its revision when a field expires, so the client's copy and its entity tag must end then.
fn end_with_next_field(outcome: &mut Outcome, collection: &Collection, now: UnixMillis) {
    if collection.value_type() == ValueType::Hash
        && let Some(at) = collection.by_score().get(collection.expired(now)).and_then(|field| field.score)
    {
        let at = UnixMillis(at as u64).min(outcome.expires_at.unwrap_or(UnixMillis::MAX));
        (outcome.expires_at, outcome.ttl) = (Some(at), Some(at.saturating_since(now)));
    }
}

/// Refuses a collection.
pub(super) fn only_string(value: Option<&Value>) -> Result<(), Problem> {
    wrong_type(value)
        .map_or(Ok(()), |why| Err(Problem::new(INAPPLICABLE, why + "; ask for it alone, as JSON")))
}

pub(super) fn stored(headers: HeaderMap) -> Result<Response, Problem> {
    written(StatusCode::CREATED, headers, Done::Stored, None)
}

pub(super) fn replaced(headers: HeaderMap) -> Response {
    (StatusCode::NO_CONTENT, headers).into_response()
}

pub(super) fn deleted(headers: HeaderMap, existed: bool) -> Result<Response, Problem> {
    written(StatusCode::OK, headers, Done::Deleted, Some(existed))
}

pub(super) fn touched(reply: &ExistedReply) -> Result<Response, Problem> {
    if !reply.existed {
        return Err(Problem::miss().with_headers(outcome(&reply.outcome)));
    }
    written(StatusCode::OK, outcome(&reply.outcome), Done::Touched, None)
}

fn written(
    status: StatusCode,
    mut headers: HeaderMap,
    done: Done,
    existed: Option<bool>,
) -> Result<Response, Problem> {
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(JSON));
    Ok((status, headers, json(&Written { status: done, existed })?).into_response())
}

/// The headers of a conditional write, or that its condition does not hold.
pub(super) fn swapped(swapped: Option<Swapped>) -> Result<HeaderMap, Problem> {
    let unmet = || Problem::new(PRECONDITION_FAILED, "the key does not hold what the condition names");
    let Swapped { revision, expires_at } = swapped.ok_or_else(unmet)?;
    let mut headers = HeaderMap::new();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(REACHED, HeaderValue::from_static(Consistency::Quorum.name()));
    headers.extend(expires_at.map(|at| (EXPIRES_AT, at.0.into())));
    headers.extend(etag(revision, expires_at).and_then(|etag| Some((header::ETAG, etag.try_into().ok()?))));
    Ok(headers)
}

/// What an answer was worth.
pub(super) fn outcome(outcome: &Outcome) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(USUAL_HEADERS);
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(REACHED, HeaderValue::from_static(outcome.reached.name()));
    let numbers = [
        (ASKED, Some(outcome.asked.into())),
        (ANSWERED, Some(outcome.answered.into())),
        (VERSION, outcome.tag.map(Tag::to_bits)),
        (SUPERSEDED_BY, outcome.superseded_by.map(Tag::to_bits)),
        (EXPIRES_AT, outcome.expires_at.map(|at| at.0)),
        (TTL_MS, outcome.ttl.map(|ttl| ttl.as_millis() as u64)),
    ];
    headers.extend(numbers.into_iter().filter_map(|(name, number)| Some((name, number?.into()))));
    let raised: Vec<&str> = outcome.flags().collect();
    if !raised.is_empty() {
        headers.extend(HeaderValue::try_from(raised.join(",")).map(|flags| (FLAGS, flags)));
    }
    headers
}

/// How long the client may use this value without asking again. Never longer than it lives, never at a level that
/// promises more than ONE does, and never for others: the next one may not be allowed to read it.
fn keep(outcome: &Outcome) -> HeaderValue {
    let kept = outcome.ttl.filter(|_| matches!(outcome.reached, Consistency::One | Consistency::LocalOne));
    // Digits and letters are text that every header takes.
    kept.and_then(|ttl| HeaderValue::try_from(format!("private, max-age={}", ttl.as_secs())).ok())
        .unwrap_or(HeaderValue::from_static("private, no-cache"))
}

/// The value's text, if it is one.
pub(super) fn text(value: &Value) -> Option<&str> {
    std::str::from_utf8(value.as_bytes()).ok()
}

pub(super) fn json(document: &impl Serialize) -> Result<Vec<u8>, Problem> {
    serde_json::to_vec(document).map_err(|error| Problem::internal(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    use std::time::Duration;

    #[test]
    fn a_value_may_be_kept_no_longer_than_it_lives_and_at_one_alone() {
        let kept = |reached, ttl: Option<u64>| {
            let ttl = ttl.map(Duration::from_millis);
            let value = keep(&Outcome { reached, ttl, ..shoal_node_coordinator::testing::outcome() });
            value.to_str().unwrap().to_owned()
        };
        assert_eq!(kept(Consistency::One, Some(61_999)), "private, max-age=61");
        assert_eq!(kept(Consistency::One, Some(0)), "private, max-age=0");
        assert_eq!(kept(Consistency::One, None), "private, no-cache");
        assert_eq!(kept(Consistency::LocalOne, Some(2_000)), "private, max-age=2");
        for level in Consistency::LEVELS.into_iter().filter(|level| level.required(3) > 1) {
            assert_eq!(kept(level, Some(60_000)), "private, no-cache", "{level}");
        }
    }
}
