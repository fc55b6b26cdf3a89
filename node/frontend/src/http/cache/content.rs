//! Collections and their elements as JSON.

use super::super::problem::Problem;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use schemars::JsonSchema;
use serde::Serialize;
use shoal_proto::types::{Collection, Element, UnixMillis, ValueType};
use std::collections::BTreeMap;

/// A whole collection.
#[derive(Serialize, JsonSchema)]
#[serde(tag = "type", rename_all = "lowercase")]
pub(super) enum Content<'a> {
    Hash { fields: BTreeMap<&'a str, Text> },
    Set { members: Vec<Text> },
    Zset { members: Vec<Member> },
    List { items: Vec<Text> },
}

impl<'a> Content<'a> {
    /// # Errors
    /// When the name of a field is no text.
    pub(super) fn of(collection: &'a Collection, now: UnixMillis) -> Result<Self, Problem> {
        let (live, name) = (collection.live(now), |it: Element<'_>| Text::of(it.name));
        Ok(match collection.value_type() {
            ValueType::Hash => {
                let fields: Option<_> =
                    live.map(|it| Some((str::from_utf8(it.name).ok()?, Text::of(it.value)))).collect();
                let why =
                    "the name of a field is not UTF-8, so JSON cannot hold it: ask /hashes for single fields";
                Self::Hash { fields: fields.ok_or_else(|| Problem::not_acceptable(why))? }
            }
            ValueType::Set => Self::Set { members: live.map(name).collect() },
            ValueType::SortedSet => Self::Zset {
                members: live.map(|it| Member::of(it.name, it.score.unwrap_or_default())).collect(),
            },
            _ => Self::List { items: live.map(name).collect() },
        })
    }
}

/// A string, or bytes that are not UTF-8.
// A refusal would lose the items that a pop has taken.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
pub(super) enum Text {
    Utf8(String),
    Bytes { base64: String },
}

impl Text {
    pub(super) fn of(bytes: impl AsRef<[u8]>) -> Self {
        match str::from_utf8(bytes.as_ref()) {
            Ok(text) => Self::Utf8(text.to_owned()),
            Err(_) => Self::Bytes { base64: STANDARD.encode(&bytes) },
        }
    }
}

/// A number, `"inf"` or `"-inf"`.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
pub(super) enum Score {
    Finite(f64),
    Infinite(String),
}

impl From<f64> for Score {
    fn from(score: f64) -> Self {
        if score.is_finite() { Self::Finite(score) } else { Self::Infinite(score.to_string()) }
    }
}

/// A member of a sorted set.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "ScoredMember")]
pub(super) struct Member {
    member: Text,
    score: Score,
}

impl Member {
    pub(super) fn of(name: &[u8], score: f64) -> Self {
        Self { member: Text::of(name), score: score.into() }
    }
}
