//! The JSON of requests on parts of collections.

use super::super::{
    content::{Member, Score, Text},
    list::{List, Object},
    request::MOST_TTL_SECONDS,
    whole::Whole,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

type Signed = Whole<{ i64::MIN }, { i64::MAX as u64 }>;
type Count = Whole<0, { u32::MAX as u64 }>;

/// One edit of a hash.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) enum HashEdit {
    /// Answers `stored`.
    #[serde(rename_all = "camelCase")]
    Set {
        fields: Object<String>,
        /// Without it these fields live as long as the key.
        ttl_seconds: Option<Whole<1, MOST_TTL_SECONDS>>,
    },
    /// Answers `removed`.
    Remove(List<String>),
    /// Answers `value`. A missing field counts from 0.
    Increment { field: String, amount: Signed },
}

/// One edit of a set.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) enum SetEdit {
    /// Answers `added`.
    Add(List<String>),
    /// Answers `removed`.
    Remove(List<String>),
}

/// One edit of a sorted set.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) enum SortedSetEdit {
    /// Members and their scores. Answers `added`.
    Add(Object<f64>),
    /// Answers `removed`.
    Remove(List<String>),
    /// Answers `score`. A missing member counts from 0.
    Increment { member: String, amount: f64 },
}

/// One edit of a list.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) enum ListEdit {
    /// Pushes the items one by one. Answers `length`.
    PushFront(List<String>),
    /// Answers `length`.
    PushBack(List<String>),
    /// Takes up to so many items. Answers `items`.
    PopFront(Count),
    /// Takes up to so many items, the last first. Answers `items`.
    PopBack(Count),
    /// Keeps the items from `start` to `stop`; the last is -1. Answers `trimmed`.
    Trim { start: Signed, stop: Signed },
}

/// What an edit has done.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) enum Edited {
    Stored(bool),
    Trimmed(bool),
    /// The elements that are new.
    Added(i64),
    /// The elements that existed.
    Removed(i64),
    Length(i64),
    Value(i64),
    Score(Score),
    Items(Vec<Text>),
}

/// One value for each field of the request; `null` for a missing one.
#[derive(Serialize, JsonSchema)]
pub(super) struct Values {
    pub(super) values: Vec<Option<Text>>,
}

/// One answer for each member of the request.
#[derive(Serialize, JsonSchema)]
pub(super) struct Contains {
    pub(super) contains: Vec<bool>,
}

/// A range of a sorted set.
#[derive(Serialize, JsonSchema)]
pub(super) struct Members {
    pub(super) members: Vec<Member>,
}

/// Both are `null` for a missing member.
#[derive(Serialize, JsonSchema)]
pub(super) struct Rank {
    pub(super) rank: Option<u64>,
    pub(super) score: Option<Score>,
}

/// A range of a list.
#[derive(Serialize, JsonSchema)]
pub(super) struct Items {
    pub(super) items: Vec<Text>,
}

/// How many elements a collection has.
#[derive(Serialize, JsonSchema)]
pub(super) struct Length {
    pub(super) length: i64,
}
