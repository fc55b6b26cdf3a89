//! What requests on parts of collections take and answer.

use super::{
    super::routes::{
        CARRYING, COORDINATING, KEY, LEVEL, LEVEL_HEADER, TIMEOUT, TIMEOUT_HEADER, TTL_HEADER, seconds, text,
        texts,
    },
    documents::{
        Contains, Edited, HashEdit, Items, Length, ListEdit, Members, Rank, SetEdit, SortedSetEdit, Values,
    },
};
use crate::{
    error_map::Kind,
    http::{
        problem::{INAPPLICABLE, UNSUPPORTED},
        route::{Form, Parameter, Place, ResponseSpec, Route},
    },
};
use axum::http::Method;
use serde_json::{Value, json};
use shoal_node_base::auth::Scope;
use shoal_proto::types::ValueType;

pub(super) static READ_HASH: Route = read(
    ["/hashes/{key}", "readHash", "Reads fields of a hash"],
    &[&READING, &[required("fields", NAMES, texts)]],
    &[found(&[Form::json::<Values>()])],
);

pub(super) static READ_SET: Route = read(
    ["/sets/{key}", "readSet", "Tells whether a set has some members"],
    &[&READING, &[required("members", NAMES, texts)]],
    &[found(&[Form::json::<Contains>()])],
);

pub(super) static READ_SORTED_SET: Route = read(
    ["/sorted-sets/{key}", "readSortedSet", "Reads a range of a sorted set"],
    &[
        &READING,
        &[
            optional("min", "The lowest score.", score),
            optional("max", "The highest score.", score),
            ORDER,
            optional("offset", "Skips so many members.", count),
            optional("limit", "The most members.", count),
        ],
    ],
    &[found(&[Form::json::<Members>()])],
);

pub(super) static READ_RANK: Route = read(
    ["/ranks/{key}", "readRank", "Reads the rank and the score of a member of a sorted set"],
    &[&READING, &[required("member", "Any bytes, percent-encoded.", text), ORDER]],
    &[found(&[Form::json::<Rank>()])],
);

pub(super) static READ_LIST: Route = read(
    ["/lists/{key}", "readList", "Reads a range of a list"],
    &[
        &READING,
        &[
            optional("start", "The first index; 0 by default.", index),
            optional("stop", "The last index; by default -1, the last item.", index),
        ],
    ],
    &[found(&[Form::json::<Items>()])],
);

pub(super) static READ_LENGTH: Route = read(
    ["/lengths/{key}", "readLength", "Counts the elements of a collection"],
    &[
        &READING,
        &[required("type", "The type of the collection.", || json!({ "enum": TYPES.map(ValueType::name) }))],
    ],
    &[found(&[Form::json::<Length>()])],
);

pub(super) static EDIT_HASH: Route =
    edit(["/hashes/{key}", "editHash", "Edits a hash"], &[Form::json::<HashEdit>()]);
pub(super) static EDIT_SET: Route =
    edit(["/sets/{key}", "editSet", "Edits a set"], &[Form::json::<SetEdit>()]);
pub(super) static EDIT_SORTED_SET: Route =
    edit(["/sorted-sets/{key}", "editSortedSet", "Edits a sorted set"], &[Form::json::<SortedSetEdit>()]);
pub(super) static EDIT_LIST: Route =
    edit(["/lists/{key}", "editList", "Edits a list"], &[Form::json::<ListEdit>()]);

pub(super) const TYPES: [ValueType; 4] =
    [ValueType::Hash, ValueType::Set, ValueType::SortedSet, ValueType::List];

const READING: [Parameter; 5] = [KEY, LEVEL, LEVEL_HEADER, TIMEOUT, TIMEOUT_HEADER];
const NAMES: &str = "Each percent-encoded, with commas between them.";
const ORDER: Parameter =
    optional("order", "By score; `asc` by default.", || json!({ "enum": ["asc", "desc"] }));

const fn read(
    [path, name, summary]: [&'static str; 3],
    parameters: &'static [&'static [Parameter]],
    answers: &'static [ResponseSpec],
) -> Route {
    let problems: &[&[Kind]] = &[&COORDINATING, &[INAPPLICABLE, Kind::TOO_LARGE]];
    Route {
        method: Method::GET,
        path,
        name,
        summary,
        scope: Some(Scope::Read),
        parameters,
        body: &[],
        answers,
        problems,
    }
}

const fn edit([path, name, summary]: [&'static str; 3], body: &'static [Form]) -> Route {
    const TTL: Parameter =
        optional("ttlSeconds", "When the key expires; without it the expiry stays.", seconds);
    const DONE: ResponseSpec = ResponseSpec {
        status: 200,
        about: "A quorum has the edit.",
        forms: &[Form::json::<Edited>()],
        headers: &[],
    };
    Route {
        method: Method::POST,
        path,
        name,
        summary,
        scope: Some(Scope::Write),
        parameters: &[&[KEY, TIMEOUT, TIMEOUT_HEADER, TTL, TTL_HEADER]],
        body,
        answers: &[DONE],
        problems: &[&COORDINATING, &CARRYING, &[INAPPLICABLE, UNSUPPORTED]],
    }
}

const fn found(forms: &'static [Form]) -> ResponseSpec {
    ResponseSpec { status: 200, about: "A missing key is an empty collection.", forms, headers: &[] }
}

const fn optional(name: &'static str, about: &'static str, schema: fn() -> Value) -> Parameter {
    Parameter { place: Place::Query, name, about, schema, required: false }
}

const fn required(name: &'static str, about: &'static str, schema: fn() -> Value) -> Parameter {
    Parameter { required: true, ..optional(name, about, schema) }
}

fn score() -> Value {
    json!({ "type": "number" })
}

fn count() -> Value {
    json!({ "type": "integer", "minimum": 0, "maximum": u32::MAX })
}

fn index() -> Value {
    json!({ "type": "integer", "format": "int64", "minimum": i64::MIN, "maximum": i64::MAX })
}
