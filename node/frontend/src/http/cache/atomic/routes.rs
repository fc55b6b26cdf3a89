//! What counters, locks and rate limits take and answer.

use super::{
    super::routes::{CARRYING, COORDINATING, KEY, TIMEOUT, TIMEOUT_HEADER, count, header},
    super::whole::MOST_EXACT,
    documents::{Allowance, Count, Increment, Lease, Limit, Lock},
};
use crate::{
    error_map::Kind,
    http::{
        problem::{Document, INAPPLICABLE, LOCK_LOST, LOCKED, UNSUPPORTED},
        route::{Form, Parameter, Place, ResponseSpec, Route},
    },
};
use axum::http::Method;
use serde_json::json;
use shoal_node_base::auth::Scope;

pub(super) static INCREMENT: Route = Route {
    method: Method::POST,
    path: "/counters/{key}",
    name: "increment",
    summary: "Adds to a counter, which starts from 0",
    scope: Some(Scope::Write),
    parameters: &[&COMMON],
    body: &[Form::json::<Increment>()],
    answers: &[ResponseSpec {
        status: 200,
        about: "The sum.",
        forms: &[Form::json::<Count>()],
        headers: &[],
    }],
    problems: &[&COORDINATING, &CARRYING, &PERFORMING],
};

pub(super) static LOCK: Route = Route {
    method: Method::POST,
    path: "/locks/{key}",
    name: "lock",
    summary: "Takes a lock unless it is held",
    scope: Some(Scope::Write),
    parameters: &[&COMMON],
    body: &[Form::json::<Lease>()],
    answers: &[ResponseSpec {
        status: 200,
        about: "The caller holds the lock.",
        forms: &[Form::json::<Lock>()],
        headers: &[],
    }],
    problems: &[&COORDINATING, &CARRYING, &PERFORMING, &[LOCKED]],
};

pub(super) static RENEW: Route = Route {
    method: Method::PATCH,
    path: "/locks/{key}",
    name: "renew",
    summary: "Changes when a held lock expires",
    scope: Some(Scope::Write),
    parameters: &[&COMMON, &[TOKEN]],
    body: &[Form::json::<Lease>()],
    answers: &[ResponseSpec {
        status: 204,
        about: "The caller still holds the lock.",
        forms: &[],
        headers: &[],
    }],
    problems: &[&COORDINATING, &CARRYING, &PERFORMING, &[LOCK_LOST]],
};

pub(super) static UNLOCK: Route = Route {
    method: Method::DELETE,
    path: "/locks/{key}",
    name: "unlock",
    summary: "Frees a held lock",
    scope: Some(Scope::Write),
    parameters: &[&COMMON, &[TOKEN]],
    body: &[],
    answers: &[ResponseSpec { status: 204, about: "The lock is free.", forms: &[], headers: &[] }],
    problems: &[&COORDINATING, &PERFORMING, &[LOCK_LOST, Kind::OUT_OF_MEMORY]],
};

pub(super) static LIMIT: Route = Route {
    method: Method::POST,
    path: "/limits/{key}",
    name: "rateLimit",
    summary: "Takes units of a rate limit if enough are available",
    scope: Some(Scope::Write),
    parameters: &[&COMMON],
    body: &[Form::json::<Limit>()],
    answers: &[
        ResponseSpec {
            status: 200,
            about: "The units are taken.",
            forms: &[Form::json::<Allowance>()],
            headers: &[],
        },
        ResponseSpec {
            status: 429,
            about: "Too few units are available; none are taken. A problem instead names a quota of the key.",
            forms: &[Form::json::<Allowance>(), Form::problem::<Document>()],
            headers: &[&[header("Retry-After", "`retryAfterMs`, rounded up to seconds.", count, true)]],
        },
    ],
    problems: &[&COORDINATING, &CARRYING, &PERFORMING],
};

const COMMON: [Parameter; 3] = [KEY, TIMEOUT, TIMEOUT_HEADER];
const PERFORMING: [Kind; 2] = [INAPPLICABLE, UNSUPPORTED];

pub(super) const TOKEN: Parameter = Parameter {
    place: Place::Query,
    name: "token",
    about: "The fencing token that came with the lock.",
    schema: || json!({ "type": "integer", "format": "int64", "minimum": 1, "maximum": MOST_EXACT }),
    required: true,
};
