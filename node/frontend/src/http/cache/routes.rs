//! What the cache takes and answers over REST.

use super::super::{
    problem::{
        BODY_TOO_SLOW, Document, INAPPLICABLE, INTERNAL, MISS, NOT_ACCEPTABLE, PRECONDITION_FAILED,
        QUOTA_EXCEEDED, UNSUPPORTED, UNSUPPORTED_MEDIA_TYPE,
    },
    route::{Form, Header, Parameter, Place, ResponseSpec, Route},
};
use super::{
    accept::BYTES,
    answer::{AnyValue, Written},
    body::{DeletedManyDocument, StoredDocument, StoredManyDocument, TouchedDocument},
    many::{Found, Results},
    request::MOST_TTL_SECONDS,
};
use crate::error_map::Kind;
use axum::http::Method;
use serde_json::{Value, json};
use shoal_node_base::{auth::Scope, limits};
use shoal_proto::types::Consistency;

pub(super) static READ: Route = Route {
    method: Method::GET,
    path: "/cache/{key}",
    name: "read",
    summary: "Reads a value",
    scope: Some(Scope::Read),
    parameters: &[&[KEY], &CHOICES, &[IF_NONE_MATCH]],
    body: &[],
    answers: &[
        ResponseSpec {
            status: 200,
            about: "The value, as JSON if it is text or a collection, or as it is.",
            forms: &[Form::json::<AnyValue<'_>>(), Form::plain(BYTES)],
            headers: &[&[CACHE_CONTROL, ETAG, VARY], &OUTCOME],
        },
        ResponseSpec {
            status: 304,
            about: "The value that the client has already.",
            forms: &[],
            headers: &[&[CACHE_CONTROL, ETAG, VARY], &OUTCOME],
        },
        NO_VALUE,
    ],
    problems: &[&COORDINATING, &[MISS, NOT_ACCEPTABLE, INAPPLICABLE]],
};

pub(super) static CREATE: Route = Route {
    method: Method::POST,
    path: "/cache/{key}",
    name: "store",
    summary: "Stores a value",
    scope: Some(Scope::Write),
    parameters: &[&[KEY], &CHOICES, &[TTL_SECONDS, TTL_HEADER], &CONDITIONS],
    body: &[Form::json::<StoredDocument>(), Form::plain(BYTES)],
    answers: &[written(201, "The value is stored.")],
    problems: &[&COORDINATING, &CHANGING, &CARRYING, &[PRECONDITION_FAILED]],
};

pub(super) static REPLACE: Route = Route {
    method: Method::PUT,
    path: "/cache/{key}",
    name: "replace",
    summary: "Stores a value, and says no more than that",
    scope: Some(Scope::Write),
    parameters: &[&[KEY], &CHOICES, &[TTL_SECONDS, TTL_HEADER], &CONDITIONS],
    body: &[Form::json::<StoredDocument>(), Form::plain(BYTES)],
    answers: &[ResponseSpec { status: 204, about: "The value is stored.", forms: &[], headers: OF_ONE }],
    problems: &[&COORDINATING, &CHANGING, &CARRYING, &[PRECONDITION_FAILED]],
};

pub(super) static TOUCH: Route = Route {
    method: Method::PATCH,
    path: "/cache/{key}",
    name: "touch",
    summary: "Changes when a value expires",
    scope: Some(Scope::Write),
    parameters: &[&[KEY], &CHOICES],
    body: &[Form::json::<TouchedDocument>()],
    answers: &[written(200, "The value expires at another time."), NO_VALUE],
    problems: &[&COORDINATING, &CHANGING, &CARRYING, &[MISS]],
};

pub(super) static DELETE: Route = Route {
    method: Method::DELETE,
    path: "/cache/{key}",
    name: "delete",
    summary: "Deletes a key, whether it has a value or not",
    scope: Some(Scope::Write),
    parameters: &[&[KEY], &CHOICES, &CONDITIONS],
    body: &[],
    answers: &[written(200, "The key has no value.")],
    problems: &[&COORDINATING, &CHANGING, &[PRECONDITION_FAILED, Kind::OUT_OF_MEMORY]],
};

pub(super) static READ_MANY: Route = Route {
    method: Method::GET,
    path: "/cache",
    name: "readMany",
    summary: "Reads many values, all of them text",
    scope: Some(Scope::Read),
    parameters: &[&[KEYS], &CHOICES],
    body: &[],
    answers: &[ResponseSpec {
        status: 200,
        about: "Every key, with `null` for one without a value.",
        forms: &[Form::json::<Found>()],
        headers: &[&OUTCOME],
    }],
    problems: &[&COORDINATING, &[NOT_ACCEPTABLE, INAPPLICABLE, Kind::TOO_LARGE]],
};

pub(super) static STORE_MANY: Route = Route {
    method: Method::POST,
    path: "/cache",
    name: "storeMany",
    summary: "Stores many values",
    scope: Some(Scope::Write),
    parameters: &[&CHOICES],
    body: &[Form::json::<StoredManyDocument>()],
    answers: &[
        many(200, "All values are stored.", &[&OUTCOME]),
        many(207, "Some values may not be stored: see each key.", &[&OUTCOME_IF_ANY]),
    ],
    problems: &[&COORDINATING, &CHANGING, &CARRYING],
};

pub(super) static DELETE_MANY: Route = Route {
    method: Method::DELETE,
    path: "/cache",
    name: "deleteMany",
    summary: "Deletes many keys, whether they have values or not",
    scope: Some(Scope::Write),
    parameters: &[&CHOICES],
    body: &[Form::json::<DeletedManyDocument>()],
    answers: &[
        many(200, "No key has a value.", &[&OUTCOME]),
        many(207, "Some keys may still have one: see each key.", &[&OUTCOME_IF_ANY]),
    ],
    problems: &[&COORDINATING, &CHANGING, &CARRYING],
};

/// What may go wrong with every request.
pub(super) const COORDINATING: [Kind; 8] = [
    QUOTA_EXCEEDED,
    Kind::INVALID,
    INTERNAL,
    Kind::NOT_READY,
    Kind::OVERLOADED,
    Kind::UNAVAILABLE,
    Kind::SESSION_UNMET,
    Kind::TIMEOUT,
];
/// What may, of more than that, with a write.
pub(super) const CHANGING: [Kind; 3] = [UNSUPPORTED, Kind::FLUSHED, Kind::TOO_LATE];
/// And what may with one that carries something.
pub(super) const CARRYING: [Kind; 4] =
    [BODY_TOO_SLOW, Kind::TOO_LARGE, UNSUPPORTED_MEDIA_TYPE, Kind::OUT_OF_MEMORY];

const NO_VALUE: ResponseSpec = ResponseSpec {
    status: MISS.status,
    about: "The key has no value.",
    forms: &[Form::problem::<Document>()],
    headers: &[&OUTCOME],
};

/// Of an answer to a write of one key.
const OF_ONE: &[&[Header]] = &[&[LOCATION, NEW_ETAG], &OUTCOME_IF_ANY];
const WRITTEN: &[Form] = &[Form::json::<Written>()];
const RESULTS: &[Form] = &[Form::json::<Results>()];

const fn written(status: u16, about: &'static str) -> ResponseSpec {
    ResponseSpec { status, about, forms: WRITTEN, headers: OF_ONE }
}

const fn many(status: u16, about: &'static str, headers: &'static [&'static [Header]]) -> ResponseSpec {
    ResponseSpec { status, about, forms: RESULTS, headers }
}

pub(super) const KEY: Parameter = Parameter {
    place: Place::Path,
    name: "key",
    about: "Any bytes, percent-encoded as one segment; the empty key is an empty segment.",
    schema: text,
    required: true,
};

const KEYS: Parameter = Parameter {
    place: Place::Query,
    name: "keys",
    about: "Keys that are text, each percent-encoded, with commas between them.",
    schema: texts,
    required: true,
};

pub(super) const TTL_SECONDS: Parameter = Parameter {
    place: Place::Query,
    name: "ttlSeconds",
    about: "When the value expires, unless the body says it; without either it stays.",
    schema: seconds,
    required: false,
};

pub(super) const TTL_HEADER: Parameter = Parameter {
    place: Place::Header,
    name: "Shoal-Ttl-Seconds",
    about: "The same as `ttlSeconds`, which it must not contradict.",
    schema: seconds,
    required: false,
};

const IF_NONE_MATCH: Parameter = Parameter {
    place: Place::Header,
    name: "If-None-Match",
    about: "The `ETag` of a value that the client has already.",
    schema: text,
    required: false,
};

pub(super) const LEVEL: Parameter = Parameter {
    place: Place::Query,
    name: "consistency",
    about: "The consistency level; else the namespace's default, then the node's, or QUORUM to delete.",
    schema: level,
    required: false,
};

pub(super) const LEVEL_HEADER: Parameter = Parameter {
    place: Place::Header,
    name: "Shoal-Consistency",
    about: "The same as `consistency`, which it must not contradict.",
    schema: level,
    required: false,
};

pub(super) const TIMEOUT: Parameter = Parameter {
    place: Place::Query,
    name: "timeoutMs",
    about: "How long the owners have to answer, up to a minute; without it the node's default.",
    schema: millis,
    required: false,
};

pub(super) const TIMEOUT_HEADER: Parameter = Parameter {
    place: Place::Header,
    name: "Shoal-Timeout-Ms",
    about: "The same as `timeoutMs`, which it must not contradict.",
    schema: millis,
    required: false,
};

/// They make a write an atomic operation, which takes a quorum at every level.
const CONDITIONS: [Parameter; 2] = [
    Parameter {
        place: Place::Header,
        name: "If-Match",
        about: "Writes only if the value has one of these `ETag`s; with `*`, only if the key has a value.",
        schema: text,
        required: false,
    },
    Parameter {
        place: Place::Header,
        name: "If-None-Match",
        about: "Writes only if the key has no value.",
        schema: || json!({ "enum": ["*"] }),
        required: false,
    },
];

/// How many owners must take part, how long they have for it, and what the client has seen. Query and header must agree.
const CHOICES: [Parameter; 5] = [
    LEVEL,
    LEVEL_HEADER,
    TIMEOUT,
    TIMEOUT_HEADER,
    Parameter {
        place: Place::Header,
        name: "Shoal-Session",
        about: "`new`, or what the last answer said under this name: a read returns no less than the client has seen.",
        schema: session,
        required: false,
    },
];

/// What an answer was worth.
pub(super) const OUTCOME: [Header; 9] = outcome(true);
/// The same where everything may have failed, or the write may have a condition.
const OUTCOME_IF_ANY: [Header; 9] = outcome(false);

const fn outcome(always: bool) -> [Header; 9] {
    [
        header("Shoal-Reached", "The level that was met.", reached, always),
        header("Shoal-Asked", "Owners that were asked.", count, always),
        header("Shoal-Answered", "Owners whose answers were counted.", count, always),
        header("Shoal-Version", "The tag of the version read or written.", count, false),
        header("Shoal-Superseded-By", "The tag of a newer version that stood in the way.", count, false),
        header(
            "Shoal-Flags",
            "Of `repaired`, `hinted`, `degraded`, `superseded`, `unknown`, `session_unknown` those that hold.",
            text,
            false,
        ),
        header("Shoal-Expires-At", "When the version expires, in Unix milliseconds.", count, false),
        header("Shoal-Ttl-Ms", "How long that is from now.", count, false),
        header("Shoal-Session", "What the client has seen by now, for its next request.", session, false),
    ]
}

const LOCATION: Header =
    header("Location", "The key by itself: what a client keeps of it is out of date.", text, false);
const ETAG: Header = header("ETag", "Names version and expiry.", text, true);
const NEW_ETAG: Header = header("ETag", "Names the value that a conditional write has stored.", text, false);
const CACHE_CONTROL: Header = header("Cache-Control", "What the client may keep, and how long.", text, true);
const VARY: Header = header("Vary", "What the answer depends on.", text, true);

pub(super) const fn header(
    name: &'static str,
    about: &'static str,
    schema: fn() -> Value,
    always: bool,
) -> Header {
    Header { name, about, schema, always }
}

pub(super) fn texts() -> Value {
    json!({ "type": "array", "items": text(), "minItems": 1, "maxItems": limits::BATCH_KEYS })
}

pub(super) fn text() -> Value {
    json!({ "type": "string" })
}

fn session() -> Value {
    json!({ "type": "string", "format": "shoal-session" })
}

pub(super) fn count() -> Value {
    json!({ "type": "integer", "minimum": 0 })
}

fn millis() -> Value {
    json!({ "type": "integer", "minimum": 1, "maximum": u64::MAX })
}

pub(super) fn seconds() -> Value {
    json!({ "type": "integer", "minimum": 1, "maximum": MOST_TTL_SECONDS })
}

fn reached() -> Value {
    json!({ "enum": Consistency::LEVELS.map(Consistency::name) })
}

fn level() -> Value {
    json!({ "enum": Consistency::LEVELS.map(|level| level.name().to_ascii_lowercase()) })
}
