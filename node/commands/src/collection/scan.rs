//! Walks over a collection by a cursor.

use super::{Result, bulk, members, names, operand};
use crate::{
    ProgramError, Workspace, float,
    glob::Glob,
    is, limits,
    number::{cursor, scan_count},
    table::prelude::*,
    words,
};
use bytes::Bytes;
use shoal_proto::types::{
    Element, Output,
    ValueType::{self, Hash, Set, SortedSet},
};

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("HSCAN", -3, |w, a| scan(w, a, Hash, Some("NOVALUES")))
        .doc("key cursor [MATCH pattern] [COUNT count] [NOVALUES]", "Walks over a hash")
        .flags(HASH),
    Command::read("SSCAN", -3, |w, a| scan(w, a, Set, None))
        .doc("key cursor [MATCH pattern] [COUNT count]", "Walks over a set")
        .flags(SET),
    Command::read("ZSCAN", -3, |w, a| scan(w, a, SortedSet, Some("NOSCORES")))
        .doc("key cursor [MATCH pattern] [COUNT count] [NOSCORES]", "Walks over a sorted set")
        .flags(SORTED_SET),
];

/// `names_only` is the option that leaves out values or scores.
fn scan(
    workspace: &mut Workspace<'_>,
    arguments: &[Bytes],
    value_type: ValueType,
    names_only: Option<&str>,
) -> Result {
    let (from, held) = (cursor(&arguments[2])?, workspace.collection(&arguments[1], value_type)?);
    let (mut pattern, mut count, mut in_pairs) = (None, 10, names_only.is_some());
    // Without the key, Redis does not look at the options.
    let mut options = words(if held.elements().is_empty() { &[] } else { &arguments[3..] });
    while let Some(option) = options.next() {
        match option {
            _ if is(option, "MATCH") => pattern = Some(operand(&mut options)?),
            _ if is(option, "COUNT") => count = scan_count(operand(&mut options)?)?,
            _ if names_only.is_some_and(|word| is(option, word)) => in_pairs = false,
            _ if is(option, "NOVALUES") => {
                return Err(ProgramError::Invalid("NOVALUES option can only be used in HSCAN"));
            }
            _ => return Err(ProgramError::Syntax),
        }
    }
    if pattern.is_some_and(|pattern| pattern.len() > limits::SCAN_PATTERN_BYTES) {
        return Err(ProgramError::NotWithin(
            "the length of the pattern",
            0..=limits::SCAN_PATTERN_BYTES as u64,
        ));
    }
    let (glob, (places, next)) = (pattern.map(Glob::new), held.scan(from, count as usize));
    let row = if held.is_small() && value_type == SortedSet { held.by_score() } else { held.elements() };
    let mut found = workspace.gather(row.range(places))?;
    found.retain(|it| {
        held.is_live(it, workspace.now()) && glob.as_ref().is_none_or(|glob| glob.is_match(it.name))
    });
    let second = |element: &Element<'_>| match element.score.filter(|_| value_type == SortedSet) {
        Some(score) => Output::Bulk(float::text(score).into()),
        None => bulk(element.value),
    };
    let page = match value_type {
        Set => members(found),
        _ if in_pairs => found.iter().flat_map(|element| [bulk(element.name), second(element)]).collect(),
        _ => names(&found),
    };
    Ok(Output::Array(vec![Output::Bulk(next.to_string().into()), Output::Array(page)]))
}
