//! The functions on strings whose cost does not follow from the size of their arguments.

use super::{BYTES_PER_STEP, Buffer, Natives, fail, meter, pattern::Matcher};
use mlua::{FromLua, Lua, MultiValue, Result, String as Text, Table, Value, Variadic};
use std::ops::Range;

pub(super) fn add(natives: &Natives<'_>) -> Result<()> {
    natives.add("find", find)?;
    natives.add("match", first_match)?;
    natives.add("next_match", next_match)?;
    natives.add("matches", matches)?;
    natives.add("gsub", substitute)?;
    natives.add("rep", repeat)
}

fn find(lua: &Lua, (text, pattern, from, is_plain): (Text, Text, Option<f64>, bool)) -> Result<MultiValue> {
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    let from = offset(from, text.len());
    meter::charge(lua, pattern.len())?;
    let mut matcher = Matcher::new(lua, &text, &pattern, from);
    let found = if is_plain || !pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte)) {
        let skipped = memchr::memmem::find(&text[from..], &pattern);
        meter::charge(lua, skipped.unwrap_or(text.len() - from) / BYTES_PER_STEP)?;
        skipped.map(|skipped| from + skipped..from + skipped + pattern.len())
    } else {
        matcher.next_match()?
    };
    let Some(found) = found else { return lua.pack_multi(Value::Nil) };
    lua.pack_multi((found.start + 1, found.end, MultiValue::from_vec(matcher.captures(None)?)))
}

fn first_match(lua: &Lua, (text, pattern, from): (Text, Text, Option<f64>)) -> Result<MultiValue> {
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    let mut matcher = Matcher::new(lua, &text, &pattern, offset(from, text.len()));
    match matcher.next_match()? {
        None => lua.pack_multi(Value::Nil),
        found => matcher.captures(found).map(MultiValue::from_vec),
    }
}

/// The offset at which to go on, and the captures of the first match from the offset `from` on. Nothing without a match.
fn next_match(
    lua: &Lua,
    (text, pattern, from): (Text, Text, usize),
) -> Result<(Option<usize>, Variadic<Value>)> {
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    let mut matcher = Matcher::new(lua, &text, &pattern, from);
    match matcher.next_match()? {
        None => Ok((None, Variadic::new())),
        found => Ok((Some(matcher.next_start()), matcher.captures(found)?.into())),
    }
}

/// A list with the captures of each match.
fn matches(lua: &Lua, (text, pattern, most): (Text, Text, Option<f64>)) -> Result<Table> {
    let (text, pattern, list) = (text.as_bytes(), pattern.as_bytes(), lua.create_table()?);
    let mut matcher = Matcher::new(lua, &text, &pattern, 0);
    for _ in 0..most.unwrap_or(f64::MAX) as usize {
        let Some(found) = matcher.next_match()? else { break };
        list.raw_push(lua.create_sequence_from(matcher.captures(Some(found))?)?)?;
    }
    Ok(list)
}

/// `with` is a template, or a list with the replacement of each match.
fn substitute(
    lua: &Lua,
    (text, pattern, with, most): (Text, Text, Value, Option<f64>),
) -> Result<(Text, usize)> {
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    let (mut matcher, mut result) = (Matcher::new(lua, &text, &pattern, 0), Buffer::new(lua));
    let (mut copied, mut count) = (0, 0);
    while count < most.unwrap_or(f64::MAX) as usize
        && let Some(found) = matcher.next_match()?
    {
        result.push(&text[copied..found.start])?;
        (copied, count) = (found.end, count + 1);
        match with.as_table().map(|list| list.raw_get(count)).transpose()? {
            Some(Value::Nil | Value::Boolean(false)) => result.push(&text[found])?,
            Some(replacement) => result.push_value(replacement, "a replacement")?,
            None => expand(
                &mut result,
                &Text::from_lua(with.clone(), lua)?.as_bytes(),
                &mut matcher,
                &text,
                found,
            )?,
        }
    }
    result.push(&text[copied..])?;
    Ok((result.finish()?, count))
}

fn expand(
    result: &mut Buffer<'_>,
    mut template: &[u8],
    matcher: &mut Matcher<'_>,
    text: &[u8],
    found: Range<usize>,
) -> Result<()> {
    while let Some(at) = memchr::memchr(b'%', template) {
        result.push(&template[..at])?;
        match template.get(at + 1).copied().unwrap_or(0) {
            b'0' => result.push(&text[found.clone()])?,
            digit @ b'1'..=b'9' => {
                let capture =
                    matcher.captures(Some(found.clone()))?.into_iter().nth(usize::from(digit - b'1'));
                let Some(capture) = capture else { return fail("invalid capture index") };
                result.push_value(capture, "a replacement")?;
            }
            other => result.push(&[other])?,
        }
        template = template.get(at + 2..).unwrap_or_default();
    }
    result.push(template)
}

fn repeat(lua: &Lua, (text, times): (Text, f64)) -> Result<Text> {
    let bytes = text.as_bytes().len().saturating_mul(times as usize);
    meter::check_size(lua, bytes)?;
    meter::charge(lua, bytes / BYTES_PER_STEP)?;
    lua.create_string(text.as_bytes().repeat(times as usize))
}

/// The offset of a position, which counts from 1, or from the end if it is negative.
fn offset(position: Option<f64>, length: usize) -> usize {
    let position = position.unwrap_or(1.0).trunc();
    let offset = if position < 0.0 { position + length as f64 } else { position - 1.0 };
    (offset as usize).min(length)
}
