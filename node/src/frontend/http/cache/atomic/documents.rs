//! The JSON of counters, locks and rate limits.

use super::super::request::MOST_TTL_SECONDS;
use crate::limits::{LOCK_MS, RATE_MS, RATE_UNITS};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, de::Error as _};
use serde_json::Number;
use std::borrow::Cow;

/// Every JSON library keeps whole numbers exact up to this. Fencing tokens stay below it.
pub(super) const MOST_EXACT: u64 = (1 << 53) - 1;

/// What to add to a counter.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Increment {
    /// 1 by default.
    pub(super) amount: Option<Whole<{ i64::MIN }, { i64::MAX as u64 }>>,
    /// For a new counter. An existing one keeps its expiry.
    pub(super) ttl_seconds: Option<Whole<1, MOST_TTL_SECONDS>>,
}

/// A counter after an increment.
#[derive(Serialize, JsonSchema)]
pub(super) struct Count {
    pub(super) value: i64,
}

/// For how many milliseconds to take a lock.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Lease {
    pub(super) ttl_ms: Whole<1, LOCK_MS>,
}

/// A lock that the caller holds.
#[derive(Serialize, JsonSchema)]
pub(super) struct Lock {
    /// The fencing token: larger than that of every earlier holder.
    pub(super) token: u64,
}

/// A rate limit, and what this request takes of it.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Limit {
    /// Units that become available in each period.
    pub(super) rate: Whole<1, RATE_UNITS>,
    /// The most units that are available at once.
    pub(super) burst: Whole<1, RATE_UNITS>,
    /// 1000 by default.
    pub(super) period_ms: Option<Whole<1, RATE_MS>>,
    /// 1 by default, at most `burst`. 0 only looks.
    pub(super) cost: Option<Whole<0, RATE_UNITS>>,
}

/// What a rate limit says to a request.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Allowance {
    pub(super) allowed: bool,
    /// Units that are available now.
    pub(super) remaining: u64,
    /// The wait until the same request is allowed; 0 if it was.
    pub(super) retry_after_ms: u64,
    /// The wait until the whole burst is available.
    pub(super) reset_after_ms: u64,
}

/// A whole number whose bounds both the parser and the schema know. JSON does not tell `60.0` from `60`.
pub(super) struct Whole<const MIN: i64, const MAX: u64>(pub(super) i64);

impl<const MIN: i64, const MAX: u64> Whole<MIN, MAX> {
    pub(super) fn unsigned(self) -> u64 {
        const { assert!(MIN >= 0) };
        self.0.cast_unsigned()
    }
}

impl<'de, const MIN: i64, const MAX: u64> Deserialize<'de> for Whole<MIN, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let number = Number::deserialize(deserializer)?;
        let exact =
            number.as_f64().filter(|number| number.fract() == 0.0 && number.abs() <= MOST_EXACT as f64);
        match number.as_i64().or(exact.map(|number| number as i64)) {
            Some(whole) if (MIN..=MAX.cast_signed()).contains(&whole) => Ok(Self(whole)),
            _ => Err(D::Error::custom(format!("expected a whole number from {MIN} to {MAX}, not {number}"))),
        }
    }
}

impl<const MIN: i64, const MAX: u64> JsonSchema for Whole<MIN, MAX> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        format!("Whole_{MIN}_{MAX}").into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "integer", "format": "int64", "minimum": MIN, "maximum": MAX })
    }
}
