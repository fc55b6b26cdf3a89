//! What leases take and answer.

use super::super::{
    accept::BYTES,
    answer::Read,
    body::StoredDocument,
    routes::{
        CARRYING, CHANGING, COORDINATING, KEY, LEVEL, LEVEL_HEADER, OUTCOME, TIMEOUT, TIMEOUT_HEADER,
        TTL_HEADER, TTL_SECONDS, count, header,
    },
    whole::MOST_EXACT,
};
use crate::http::{
    problem::{INAPPLICABLE, LEASE_LOST, NOT_ACCEPTABLE, PRECONDITION_FAILED, UNSUPPORTED},
    route::{Form, Header, Parameter, Place, ResponseSpec, Route},
};
use axum::http::Method;
use serde_json::{Value, json};
use shoal_node_base::{
    auth::Scope,
    limits::{LEASE_MS, LEASE_WAIT_MS},
};

pub(super) static ACQUIRE: Route = Route {
    method: Method::POST,
    path: "/leases/{key}",
    name: "acquireLease",
    summary: "Reads a value, or lets one caller load it",
    scope: Some(Scope::Write),
    parameters: &[&COMMON, &[LEVEL, LEVEL_HEADER, FOR, EARLY, WAIT]],
    body: &[],
    answers: &[
        ResponseSpec {
            status: 200,
            about: "The present value.",
            forms: &[Form::json::<Read<'_>>(), Form::plain(BYTES)],
            headers: &[&STATE, &OUTCOME],
        },
        ResponseSpec {
            status: 204,
            about: "The key has no value.",
            forms: &[],
            headers: &[&STATE, &OUTCOME],
        },
    ],
    problems: &[&COORDINATING, &[NOT_ACCEPTABLE, INAPPLICABLE, UNSUPPORTED]],
};

pub(super) static FILL: Route = Route {
    method: Method::PUT,
    path: "/leases/{key}",
    name: "fillLease",
    summary: "Stores a loaded value, unless the key has changed since its lease began",
    scope: Some(Scope::Write),
    parameters: &[&COMMON, &[LEVEL, LEVEL_HEADER, TOKEN, TTL_SECONDS, TTL_HEADER]],
    body: &[Form::json::<StoredDocument>(), Form::plain(BYTES)],
    answers: &[ResponseSpec { status: 204, about: "The value is stored.", forms: &[], headers: &[&OUTCOME] }],
    problems: &[&COORDINATING, &CHANGING, &CARRYING, &[LEASE_LOST, PRECONDITION_FAILED]],
};

pub(super) static EXTEND: Route = Route {
    method: Method::PATCH,
    path: "/leases/{key}",
    name: "extendLease",
    summary: "Changes when a lease expires",
    scope: Some(Scope::Write),
    parameters: &[&COMMON, &[TOKEN, FOR]],
    body: &[],
    answers: &[ResponseSpec {
        status: 204,
        about: "The caller still holds the lease.",
        forms: &[],
        headers: &[],
    }],
    problems: &[&COORDINATING, &[LEASE_LOST, UNSUPPORTED]],
};

pub(super) static RELEASE: Route = Route {
    method: Method::DELETE,
    path: "/leases/{key}",
    name: "releaseLease",
    summary: "Gives a lease back",
    scope: Some(Scope::Write),
    parameters: &[&COMMON, &[TOKEN]],
    body: &[],
    answers: &[ResponseSpec { status: 204, about: "The next caller may load.", forms: &[], headers: &[] }],
    problems: &[&COORDINATING, &[LEASE_LOST, UNSUPPORTED]],
};

const COMMON: [Parameter; 3] = [KEY, TIMEOUT, TIMEOUT_HEADER];

const STATE: [Header; 2] = [
    header(
        "Shoal-Lease",
        "Who loads: nobody (`hit`), the caller (`granted`), another caller (`taken`), or nobody yet (`busy`).",
        || json!({ "enum": ["hit", "granted", "taken", "busy"] }),
        true,
    ),
    header("Shoal-Lease-Token", "The token of a granted lease.", count, false),
];

pub(super) const FOR: Parameter =
    optional("forMs", "How long the lease lasts; 5000 by default.", || range(1, LEASE_MS));
pub(super) const EARLY: Parameter =
    optional("earlyMs", "A value with less time to live is loaded again.", || range(0, u64::MAX));
pub(super) const WAIT: Parameter =
    optional("waitMs", "How long a miss waits for the value or the lease.", || range(0, LEASE_WAIT_MS));
pub(super) const TOKEN: Parameter =
    Parameter { required: true, ..optional("token", "The `Shoal-Lease-Token`.", || range(1, MOST_EXACT)) };

const fn optional(name: &'static str, about: &'static str, schema: fn() -> Value) -> Parameter {
    Parameter { place: Place::Query, name, about, schema, required: false }
}

fn range(least: u64, most: u64) -> Value {
    json!({ "type": "integer", "minimum": least, "maximum": most })
}
