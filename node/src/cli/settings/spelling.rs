//! Pure: brings the ways in which people write a value to the one that its setting reads.

use super::declare::Setting;
use figment::value::Value;

/// What TOML, YAML and Redis have for the two positions of a switch.
const ON: [&str; 4] = ["true", "yes", "on", "1"];
const OFF: [&str; 4] = ["false", "no", "off", "0"];

/// The value as text. A table stays one, and is refused later, unless its setting has names.
pub(super) fn canonical(setting: &Setting, value: &Value) -> Value {
    let text = show(value);
    let is_among = |words: [&str; 4]| words.iter().any(|word| word.eq_ignore_ascii_case(text.trim()));
    match (setting.name, setting.value_name) {
        ("regions", _) => named(None, value).into(),
        _ if has_table(value) => value.clone(),
        (_, "BOOL") if is_among(ON) => "true".into(),
        (_, "BOOL") if is_among(OFF) => "false".into(),
        ("compression" | "log", _) if is_among(OFF) => "off".into(),
        _ => text.into(),
    }
}

fn has_table(value: &Value) -> bool {
    value.as_dict().is_some() || value.as_array().is_some_and(|values| values.iter().any(has_table))
}

/// Writes `{ us = ["a", "b"] }` as `us=a,us=b`.
fn named(name: Option<&str>, value: &Value) -> String {
    match (name, value) {
        (None, Value::Dict(_, table)) => {
            Vec::from_iter(table.iter().map(|(name, it)| named(Some(name), it))).join(",")
        }
        (_, Value::Array(_, values)) => Vec::from_iter(values.iter().map(|it| named(name, it))).join(","),
        (Some(name), _) => format!("{name}={}", show(value)),
        (None, _) => show(value),
    }
}

/// A value as its user wrote it.
pub(super) fn show(value: &Value) -> String {
    match value {
        Value::String(_, text) => text.clone(),
        Value::Bool(_, value) => value.to_string(),
        Value::Array(_, values) => values.iter().map(show).collect::<Vec<_>>().join(","),
        Value::Num(_, number) => number
            .to_i128()
            .map(|n| n.to_string())
            .or_else(|| number.to_u128().map(|n| n.to_string()))
            .or_else(|| number.to_f64().map(|n| n.to_string()))
            .unwrap_or_default(),
        Value::Dict(..) => "a table".into(),
        other => other.to_actual().to_string(),
    }
}
