//! Lists. [`pop`](super::pop) takes items off their ends.

use super::{
    Result, at_least, bulk, len, names, number, operand, places,
    pop::End::{self, Back, Front},
};
use crate::{ProgramError, Workspace, is, keyword, limits, number::integer, table::prelude::*, words};
use bytes::Bytes;
use shoal_proto::types::{Collection, Output, ValueType::List};
use std::ops::Range;

const ITEMS: &str = "key element [element ...]";

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("LINDEX", 3, get).doc("key index", "Reads an item of a list").flags(LIST),
    Command::read("LLEN", 2, |w, a| len(w, &a[1], List))
        .doc("key", "Counts the items of a list")
        .uses(KeyUse::Inspect)
        .flags(LIST | FAST),
    Command::read("LPOS", -3, position)
        .doc("key element [RANK rank] [COUNT count] [MAXLEN len]", "Finds an item in a list")
        .flags(LIST),
    Command::read("LRANGE", 4, range).doc("key start stop", "Reads a part of a list").flags(LIST),
    Command::write("LINSERT", 5, Event::list("linsert"), insert)
        .doc("key BEFORE|AFTER pivot element", "Inserts an item beside another")
        .uses(KeyUse::Insert)
        .flags(LIST | DENY_OOM | REPLAYABLE),
    Command::write("LPUSH", -3, Event::list("lpush"), |w, a| push(w, &a[1], &a[2..], Front))
        .doc(ITEMS, "Prepends items to a list")
        .uses(KeyUse::Insert)
        .flags(LIST | DENY_OOM | FAST | BATCHABLE | REPLAYABLE),
    Command::write("LPUSHX", -3, Event::list("lpush"), |w, a| push_to_existing(w, a, Front))
        .doc(ITEMS, "Prepends items to a list that exists")
        .uses(KeyUse::Insert)
        .flags(LIST | DENY_OOM | FAST | REPLAYABLE),
    Command::write("LREM", 4, Event::list("lrem"), remove)
        .doc("key count element", "Removes equal items from a list")
        .uses(KeyUse::Trim)
        .flags(LIST | REPLAYABLE),
    Command::write("LSET", 4, Event::list("lset"), set)
        .doc("key index element", "Replaces an item of a list")
        .uses(KeyUse::Update)
        .flags(LIST | DENY_OOM | REPLAYABLE),
    Command::write("LTRIM", 4, Event::list("ltrim"), trim)
        .doc("key start stop", "Keeps only a part of a list")
        .uses(KeyUse::Trim)
        .flags(LIST | REPLAYABLE),
    Command::write("RPUSH", -3, Event::list("rpush"), |w, a| push(w, &a[1], &a[2..], Back))
        .doc(ITEMS, "Appends items to a list")
        .uses(KeyUse::Insert)
        .flags(LIST | DENY_OOM | FAST | BATCHABLE | REPLAYABLE),
    Command::write("RPUSHX", -3, Event::list("rpush"), |w, a| push_to_existing(w, a, Back))
        .doc(ITEMS, "Appends items to a list that exists")
        .uses(KeyUse::Insert)
        .flags(LIST | DENY_OOM | FAST | REPLAYABLE),
];

pub(super) fn push(workspace: &mut Workspace<'_>, key: &[u8], items: &[Bytes], end: End) -> Result {
    workspace.change(key, List, |list| {
        let len = list.elements().len();
        match end {
            Front => list.splice(0..0, words(items).rev()),
            Back => list.splice(len..len, words(items)),
        }
        Ok(number(len + items.len()))
    })
}

fn push_to_existing(workspace: &mut Workspace<'_>, arguments: &[Bytes], end: End) -> Result {
    match workspace.item(&arguments[1])? {
        Some(_) => push(workspace, &arguments[1], &arguments[2..], end),
        None => Ok(number(0)),
    }
}

/// The one place that an index names, or none.
fn place(list: &Collection, index: &[u8]) -> Result<Range<usize>> {
    integer(index).map(|index| places(list.elements().len(), index, index))
}

fn get(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let list = workspace.collection(&arguments[1], List)?;
    if list.elements().is_empty() {
        return Ok(Output::Nil);
    }
    let found = workspace.gather(list.elements().range(place(&list, &arguments[2])?))?;
    Ok(found.first().map_or(Output::Nil, |item| bulk(item.name)))
}

fn set(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    workspace.item(&arguments[1])?.ok_or(ProgramError::Invalid("no such key"))?;
    workspace.change(&arguments[1], List, |list| {
        let place = Some(place(list, &arguments[2])?).filter(|place| !place.is_empty());
        list.splice(place.ok_or(ProgramError::Invalid("index out of range"))?, words(&arguments[3..]));
        Ok(Output::ok())
    })
}

fn range(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (start, stop) = (integer(&arguments[2])?, integer(&arguments[3])?);
    let list = workspace.collection(&arguments[1], List)?;
    let items = list.elements().range(places(list.elements().len(), start, stop));
    Ok(Output::Array(names(&workspace.gather(items)?)))
}

fn trim(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (start, stop) = (integer(&arguments[2])?, integer(&arguments[3])?);
    let exists = workspace.change(&arguments[1], List, |list| {
        let len = list.elements().len();
        let kept = places(len, start, stop);
        list.splice(kept.end..len, None);
        list.splice(0..kept.start, None);
        Ok(len > 0)
    })?;
    if exists {
        workspace.report(&arguments[1], &["ltrim"]);
    }
    Ok(Output::ok())
}

/// The places of at most `count` items that equal `item`, among the `depth` nearest to an end; the nearest first.
fn find(
    workspace: &mut Workspace<'_>,
    key: &[u8],
    item: &[u8],
    (from, depth): (End, usize),
    count: usize,
) -> Result<Vec<usize>> {
    /// Items are packed, so a search from the back reads forward in strides. Short ones come first, since queues
    /// find their item near the end.
    const STRIDES: (usize, usize) = (4, 256);
    let (list, mut found) = (workspace.collection(key, List)?, Vec::new());
    let mut unread = from.take(&mut (0..list.elements().len()), depth);
    let ((mut length, longest), mut done) = (STRIDES, 0);
    while !unread.is_empty() && found.len() < count {
        let stride = from.take(&mut unread, length);
        length = longest.min(4 * length);
        let items = Vec::from_iter(list.elements().range(stride.clone()));
        let work = items.iter().map(|item| limits::ELEMENT_WORK_BYTES + item.name.len()).sum();
        workspace.charge_pass(done, work)?;
        done += work;
        let equal = stride.zip(items).filter(|(_, other)| other.name == item).map(|(place, _)| place);
        found.extend(from.nearest_first(equal.collect()));
    }
    found.truncate(count);
    Ok(found)
}

/// A count in which 0 means all.
fn or_all(count: usize) -> usize {
    if count == 0 { usize::MAX } else { count }
}

fn insert(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (key, offset) = (&arguments[1], keyword(&arguments[2], &[("BEFORE", 0), ("AFTER", 1)])?);
    let Some(pivot) = find(workspace, key, &arguments[3], (Front, usize::MAX), 1)?.pop() else {
        return Ok(Output::Integer(workspace.item(key)?.map_or(0, |_| -1)));
    };
    workspace.change(key, List, |list| {
        list.splice(pivot + offset..pivot + offset, words(&arguments[4..]));
        Ok(number(list.elements().len()))
    })
}

fn remove(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (from, count) = End::by_sign(integer(&arguments[2])?);
    let mut found = find(workspace, &arguments[1], &arguments[3], (from, usize::MAX), or_all(count))?;
    found.sort_unstable();
    workspace.change(&arguments[1], List, |list| {
        found
            .chunk_by(|a, b| a + 1 == *b)
            .rev()
            .for_each(|run| list.splice(run[0]..run[0] + run.len(), None));
        Ok(number(found.len()))
    })
}

fn position(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    const ZERO_RANK: &str = "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to \
                             start from the end of the list";
    let (mut options, mut rank, mut count, mut depth) = (words(&arguments[3..]), 1, None, 0);
    while let Some(option) = options.next() {
        match operand(&mut options)? {
            b"0" if is(option, "RANK") => return Err(ProgramError::Invalid(ZERO_RANK)),
            text if is(option, "RANK") => rank = integer(text)?,
            text if is(option, "COUNT") => count = Some(at_least(0, text, "COUNT can't be negative")?),
            text if is(option, "MAXLEN") => depth = at_least(0, text, "MAXLEN can't be negative")?,
            _ => return Err(ProgramError::Syntax),
        }
    }
    let (from, rank) = End::by_sign(rank);
    let skipped = rank - 1;
    let wanted = skipped.saturating_add(count.map_or(1, or_all));
    let found = find(workspace, &arguments[1], &arguments[2], (from, or_all(depth)), wanted)?;
    let mut found = found.into_iter().skip(skipped).map(number);
    Ok(if count.is_some() { Output::Array(found.collect()) } else { found.next().unwrap_or(Output::Nil) })
}
