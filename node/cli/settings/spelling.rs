//! Pure: brings the ways in which people write a value to the one that its setting reads.

use super::declare::Setting;
use toml::de::DeValue;

/// What TOML, YAML and Redis have for the two positions of a switch.
const ON: [&str; 4] = ["true", "yes", "on", "1"];
const OFF: [&str; 4] = ["false", "no", "off", "0"];

/// How a table is shown where a value is expected.
pub(super) const TABLE: &str = "a table";

/// Replaces the synonyms of `true`, `false` and `off`.
pub(super) fn canonical(setting: &Setting, text: String) -> String {
    let is_among = |words: [&str; 4]| words.iter().any(|word| word.eq_ignore_ascii_case(text.trim()));
    match (setting.name, setting.value_name) {
        (_, "BOOL") if is_among(ON) => "true".into(),
        (_, "BOOL") if is_among(OFF) => "false".into(),
        ("compression" | "log", _) if is_among(OFF) => "off".into(),
        _ => text,
    }
}

/// A value of a file as the text of a flag. A table has none, unless its setting has names.
pub(super) fn text_of(setting: &Setting, value: &DeValue<'_>) -> Option<String> {
    match setting.name {
        "regions" => Some(named(None, value)),
        _ => (!has_table(value)).then(|| show(value)),
    }
}

fn has_table(value: &DeValue<'_>) -> bool {
    value.is_table() || value.as_array().is_some_and(|values| values.iter().any(|it| has_table(it.get_ref())))
}

/// Writes `{ us = ["a", "b"] }` as `us=a,us=b`.
fn named(name: Option<&str>, value: &DeValue<'_>) -> String {
    match (name, value) {
        (None, DeValue::Table(table)) => {
            Vec::from_iter(table.iter().map(|(name, it)| named(Some(name.get_ref()), it.get_ref()))).join(",")
        }
        (_, DeValue::Array(values)) => {
            Vec::from_iter(values.iter().map(|it| named(name, it.get_ref()))).join(",")
        }
        (Some(name), _) => format!("{name}={}", show(value)),
        (None, _) => show(value),
    }
}

fn show(value: &DeValue<'_>) -> String {
    match value {
        DeValue::String(text) => text.to_string(),
        DeValue::Boolean(value) => value.to_string(),
        DeValue::Integer(number) => i128::from_str_radix(number.as_str(), number.radix())
            .map_or_else(|_| number.to_string(), |number| number.to_string()),
        // `1e3` and `1000.0` are whole numbers, too.
        DeValue::Float(number) => {
            number.as_str().parse::<f64>().map_or_else(|_| number.to_string(), |number| number.to_string())
        }
        DeValue::Datetime(time) => time.to_string(),
        DeValue::Array(values) => Vec::from_iter(values.iter().map(|it| show(it.get_ref()))).join(","),
        DeValue::Table(_) => TABLE.into(),
    }
}
