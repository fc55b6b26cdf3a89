//! `SORT`. The patterns of `BY` and `GET` name undeclared keys, which must share the slot of the sorted key.

use super::{Result, operand, pop::End};
use crate::{
    CROSS_SLOT, ProgramError, Workspace, float, is, limits, number::integer, table::prelude::*, words,
};
use bytes::Bytes;
use shoal_proto::types::{
    Collection, Element, Output,
    ValueType::{Hash, List, Set, SortedSet},
};

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("SORT_RO", -2, |w, a| sort(w, a, false))
        .doc(
            "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]",
            "Sorts a list, a set or a sorted set",
        )
        .flags(SET | SORTED_SET | LIST | DANGEROUS | MOVABLE_KEYS | PATTERNS)
        .group("generic"),
    Command::write("SORT", -2, Event::list("sortstore"), |w, a| sort(w, a, true))
        .doc(
            "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA] [STORE destination]",
            "Sorts a collection, and may store the result",
        )
        .across(FIRST.and(Movable::StoredFrom(2, &["STORE"])))
        .uses_each(KeyUse::Read, KeyUse::Overwrite)
        .flags(SET | SORTED_SET | LIST | DANGEROUS | DENY_OOM | PATTERNS)
        .group("generic"),
];

#[derive(Default)]
struct Options<'a> {
    keeps_order: bool,
    is_alphabetic: bool,
    is_descending: bool,
    offset: usize,
    count: Option<usize>,
    by: Option<&'a [u8]>,
    gets: Vec<&'a [u8]>,
    destination: Option<&'a [u8]>,
}

impl<'a> Options<'a> {
    fn parse(arguments: &'a [Bytes], may_store: bool) -> Result<Self> {
        let (mut options, mut words) = (Self::default(), words(arguments));
        while let Some(word) = words.next() {
            match word {
                _ if is(word, "ASC") || is(word, "DESC") => options.is_descending = is(word, "DESC"),
                _ if is(word, "ALPHA") => options.is_alphabetic = true,
                _ if is(word, "LIMIT") && words.len() >= 2 => {
                    options.offset = integer(operand(&mut words)?)?.try_into().unwrap_or(0);
                    options.count = integer(operand(&mut words)?)?.try_into().ok();
                }
                _ if is(word, "STORE") && may_store => options.destination = Some(operand(&mut words)?),
                _ if is(word, "BY") => match operand(&mut words)? {
                    pattern if pattern.contains(&b'*') => options.by = Some(pattern),
                    _ => options.keeps_order = true,
                },
                _ if is(word, "GET") => options.gets.push(operand(&mut words)?),
                _ => return Err(ProgramError::Syntax),
            }
        }
        Ok(options)
    }

    fn end(&self) -> End {
        if self.is_descending { End::Back } else { End::Front }
    }
}

fn sort(workspace: &mut Workspace<'_>, arguments: &[Bytes], may_store: bool) -> Result {
    let options = Options::parse(&arguments[2..], may_store)?;
    let held = workspace.any_collection(&arguments[1], &[List, Set, SortedSet])?;
    let names = match options.keeps_order && held.value_type() != Set {
        true => stored_page(workspace, &held, &options)?,
        false => sorted_page(workspace, &held, &options)?,
    };
    let (patterns, mut items) =
        (if options.gets.is_empty() { vec![ITSELF] } else { options.gets }, Vec::new());
    for name in names {
        for pattern in &patterns {
            items.push(look_up(workspace, pattern, name)?);
        }
    }
    match options.destination {
        Some(key) => {
            let items = items.iter().map(|item| Element::named(item.as_deref().unwrap_or_default()));
            workspace.overwrite(key, List, items.collect())
        }
        None => Ok(Output::Array(items.into_iter().map(|it| it.map_or(Output::Nil, Output::Bulk)).collect())),
    }
}

/// The names that `LIMIT` picks from a list or a sorted set as it is stored.
fn stored_page<'a>(
    workspace: &mut Workspace<'_>,
    held: &'a Collection,
    options: &Options<'_>,
) -> Result<Vec<&'a [u8]>> {
    let all = if held.value_type() == SortedSet { held.by_score() } else { held.elements() };
    let first = options.offset.min(all.len());
    let end = first.saturating_add(options.count.unwrap_or(usize::MAX)).min(all.len());
    let places = if options.is_descending { all.len() - end..all.len() - first } else { first..end };
    let names = workspace.gather(all.range(places))?.into_iter().map(|element| element.name);
    Ok(options.end().nearest_first(names.collect()))
}

/// The names that it picks after sorting.
fn sorted_page<'a>(
    workspace: &mut Workspace<'_>,
    held: &'a Collection,
    options: &Options<'_>,
) -> Result<Vec<&'a [u8]>> {
    let mut weighted = Vec::new();
    for Element { name, .. } in workspace.gather(held.live(workspace.now()))? {
        let by = options.by.filter(|_| !options.keeps_order);
        let found = by.map(|pattern| look_up(workspace, pattern, name)).transpose()?;
        let text = found.as_ref().map_or(Some(name), |found| found.as_deref());
        let number = match text.filter(|_| !options.is_alphabetic && !options.keeps_order) {
            Some(text) => float::double(text)
                .or(Err(ProgramError::Invalid("One or more scores can't be converted into double")))?,
            None => 0.0,
        };
        weighted.push((number + 0.0, found.flatten().filter(|_| options.is_alphabetic), name));
    }
    weighted.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then_with(|| (&a.1, a.2).cmp(&(&b.1, b.2))));
    let names = options.end().nearest_first(weighted).into_iter().map(|(.., name)| name);
    Ok(names.skip(options.offset).take(options.count.unwrap_or(usize::MAX)).collect())
}

/// The pattern that stands for the element itself.
const ITSELF: &[u8] = b"#";

/// What `pattern` names with `element` in the place of its first `*`: a string, or with `->field` a field of a hash.
fn look_up(workspace: &mut Workspace<'_>, pattern: &[u8], element: &[u8]) -> Result<Option<Bytes>> {
    workspace.charge(limits::ELEMENT_WORK_BYTES + pattern.len() + element.len())?;
    if pattern == ITSELF {
        return Ok(Some(Bytes::copy_from_slice(element)));
    }
    let Some(star) = pattern.iter().position(|byte| *byte == b'*') else { return Ok(None) };
    let (before, after) = (&pattern[..star], &pattern[star + 1..]);
    let arrow = after.windows(2).position(|pair| pair == b"->").filter(|at| at + 2 < after.len());
    let name = [before, element, &after[..arrow.unwrap_or(after.len())]].concat();
    workspace.reach(&name).map_err(|error| match error {
        ProgramError::UndeclaredKey => ProgramError::Coded(CROSS_SLOT),
        other => other,
    })?;
    let Some(item) = workspace.item(&name)? else { return Ok(None) };
    let found = match (arrow, item.value.collection()) {
        (None, None) => Some(item.value.to_bytes()),
        (Some(at), Some(hash)) if hash.value_type() == Hash => {
            hash.field(&after[at + 2..], workspace.now()).map(|field| Bytes::copy_from_slice(field.value))
        }
        _ => None,
    };
    workspace.charge(found.as_ref().map_or(0, Bytes::len)).map(|()| found)
}
