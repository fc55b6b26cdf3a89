//! How `shoal get` prints a value of any type.

use crate::{key_commands::Finding, output};
use bytes::Bytes;
use serde_json::{Value, json};
use shoal_client::collections::Content;

/// Prints a string as it is. A collection takes a line for each element, with a tab before its value or score.
pub(crate) fn print(content: &Content) -> anyhow::Result<()> {
    let shown = output::printable;
    let lines: Vec<String> = match content {
        Content::String(bytes) => return output::bytes(bytes),
        Content::Hash(fields) => {
            fields.iter().map(|(name, value)| format!("{}\t{}", shown(name), shown(value))).collect()
        }
        Content::SortedSet(members) => {
            members.iter().map(|(name, score)| format!("{}\t{score}", shown(name))).collect()
        }
        Content::Set(names) | Content::List(names) => {
            names.iter().map(|name| shown(name).into_owned()).collect()
        }
        other => anyhow::bail!("this command cannot print a {}", other.value_type().name()),
    };
    output::line(lines.join("\n"))
}

/// The JSON of a value, under the name of its type if it is a collection.
pub(crate) fn finding(content: Option<&Content>) -> Finding<'_> {
    let field = |(name, value): &(Bytes, Bytes)| json!({ "field": text(name), "value": text(value) });
    let member = |(name, score): &(Bytes, f64)| {
        let score = if score.is_finite() { json!(score) } else { json!(score.to_string()) };
        json!({ "member": text(name), "score": score })
    };
    match content {
        Some(Content::String(bytes)) => Finding::read(Some(bytes)),
        Some(Content::Hash(fields)) => Finding::Hash(fields.iter().map(field).collect()),
        Some(Content::Set(members)) => Finding::Set(members.iter().map(text).collect()),
        Some(Content::SortedSet(members)) => Finding::Zset(members.iter().map(member).collect()),
        Some(Content::List(items)) => Finding::List(items.iter().map(text).collect()),
        _ => Finding::read(None),
    }
}

/// A string, or an array of bytes that are not UTF-8.
fn text(bytes: &Bytes) -> Value {
    str::from_utf8(bytes).map_or_else(|_| bytes.to_vec().into(), Value::from)
}
