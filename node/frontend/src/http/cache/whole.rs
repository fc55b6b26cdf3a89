//! Whole numbers in JSON.

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, de::Error as _};
use serde_json::Number;
use std::borrow::Cow;

/// Every JSON library keeps whole numbers exact up to this. Fencing tokens stay below it.
pub(super) const MOST_EXACT: u64 = (1 << 53) - 1;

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
