//! Commands that take elements off the ends of lists and sorted sets. Those that block try once here: the frontend waits.

use super::{Result, at_least, bulk, list::push, names, pairs};
use crate::{ProgramError, Workspace, is, keyword, number::timeout, table::prelude::*};
use End::{Back, Front};
use bytes::Bytes;
use shoal_proto::types::{
    EventClasses, Output,
    ValueType::{self, List, SortedSet},
};
use std::ops::Range;

const WAITING: &str = "key [key ...] timeout";

const LIST_POPPED: Event =
    Event::chosen(EventClasses::LIST, |cause| if cause.prefers("LEFT", "RIGHT") { "lpop" } else { "rpop" });
const MEMBER_POPPED: Event =
    Event::chosen(
        EventClasses::SORTED_SET,
        |cause| if cause.prefers("MIN", "MAX") { "zpopmin" } else { "zpopmax" },
    );
const ROTATED: Event =
    Event::chosen(EventClasses::LIST, |cause| if cause.is_source { "rpop" } else { "lpush" });
const MOVED: Event = Event::chosen(EventClasses::LIST, |cause| {
    let (end, left, right) = if cause.is_source { (3, "lpop", "rpop") } else { (4, "lpush", "rpush") };
    if is(&cause.arguments[end], "LEFT") { left } else { right }
});

pub(crate) const COMMANDS: &[Command] = &[
    Command::write("BLMOVE", 6, MOVED, |w, a| timeout(&a[5]).and_then(|_| move_between(w, a)))
        .doc(
            "source destination LEFT|RIGHT LEFT|RIGHT timeout",
            "Waits for an item, and moves it to another list",
        )
        .on(TWO)
        .uses_each(KeyUse::Take, KeyUse::Insert)
        .flags(LIST | DENY_OOM | BLOCKING | MOVES | POPS),
    Command::write("BLMPOP", -5, LIST_POPPED, |w, a| {
        timeout(&a[1]).and_then(|_| many_of_first(w, &a[2..], List))
    })
    .doc("timeout numkeys key [key ...] LEFT|RIGHT [COUNT count]", "Waits for items, and takes them")
    .across(COUNTED_BY_SECOND)
    .uses(KeyUse::Take)
    .flags(LIST | BLOCKING | POPS),
    Command::write("BLPOP", -3, Event::list("lpop"), |w, a| one_of_first(w, a, List, Front))
        .doc(WAITING, "Waits for items, and takes the first")
        .across(BUT_LAST)
        .uses(KeyUse::Take)
        .flags(LIST | BLOCKING | POPS),
    Command::write("BRPOP", -3, Event::list("rpop"), |w, a| one_of_first(w, a, List, Back))
        .doc(WAITING, "Waits for items, and takes the last")
        .across(BUT_LAST)
        .uses(KeyUse::Take)
        .flags(LIST | BLOCKING | POPS),
    Command::write("BRPOPLPUSH", 4, ROTATED, |w, a| {
        timeout(&a[3]).and_then(|_| move_item(w, a, Back, Front))
    })
    .doc("source destination timeout", "Waits for items, and prepends the last to another list")
    .on(TWO)
    .uses_each(KeyUse::Take, KeyUse::Insert)
    .flags(LIST | DENY_OOM | BLOCKING | MOVES | POPS),
    Command::write("BZMPOP", -5, MEMBER_POPPED, |w, a| {
        timeout(&a[1]).and_then(|_| many_of_first(w, &a[2..], SortedSet))
    })
    .doc("timeout numkeys key [key ...] MIN|MAX [COUNT count]", "Waits for members, and takes them")
    .across(COUNTED_BY_SECOND)
    .uses(KeyUse::Take)
    .flags(SORTED_SET | BLOCKING | POPS),
    Command::write("BZPOPMAX", -3, Event::sorted_set("zpopmax"), |w, a| one_of_first(w, a, SortedSet, Back))
        .doc(WAITING, "Waits for members, and takes the highest")
        .across(BUT_LAST)
        .uses(KeyUse::Take)
        .flags(SORTED_SET | BLOCKING | FAST | POPS),
    Command::write("BZPOPMIN", -3, Event::sorted_set("zpopmin"), |w, a| one_of_first(w, a, SortedSet, Front))
        .doc(WAITING, "Waits for members, and takes the lowest")
        .across(BUT_LAST)
        .uses(KeyUse::Take)
        .flags(SORTED_SET | BLOCKING | FAST | POPS),
    Command::write("LMOVE", 5, MOVED, move_between)
        .doc("source destination LEFT|RIGHT LEFT|RIGHT", "Moves an item to another list")
        .on(TWO)
        .uses_each(KeyUse::Take, KeyUse::Insert)
        .flags(LIST | DENY_OOM | MOVES | POPS),
    Command::write("LMPOP", -4, LIST_POPPED, |w, a| many_of_first(w, &a[1..], List))
        .doc("numkeys key [key ...] LEFT|RIGHT [COUNT count]", "Takes items of the first list that has any")
        .on(COUNTED)
        .uses(KeyUse::Take)
        .flags(LIST | POPS),
    Command::write("LPOP", -2, Event::list("lpop"), |w, a| items(w, a, Front, "LPOP"))
        .doc("key [count]", "Takes the first items of a list")
        .uses(KeyUse::Take)
        .flags(LIST | FAST | REPLAYABLE | POPS),
    Command::write("RPOP", -2, Event::list("rpop"), |w, a| items(w, a, Back, "RPOP"))
        .doc("key [count]", "Takes the last items of a list")
        .uses(KeyUse::Take)
        .flags(LIST | FAST | REPLAYABLE | POPS),
    Command::write("RPOPLPUSH", 3, ROTATED, |w, a| move_item(w, a, Back, Front))
        .doc("source destination", "Prepends the last item of a list to another")
        .on(TWO)
        .uses_each(KeyUse::Take, KeyUse::Insert)
        .flags(LIST | DENY_OOM | MOVES | POPS),
    Command::write("ZMPOP", -4, MEMBER_POPPED, |w, a| many_of_first(w, &a[1..], SortedSet))
        .doc(
            "numkeys key [key ...] MIN|MAX [COUNT count]",
            "Takes members of the first sorted set that has any",
        )
        .on(COUNTED)
        .uses(KeyUse::Take)
        .flags(SORTED_SET | POPS),
    Command::write("ZPOPMAX", -2, Event::sorted_set("zpopmax"), |w, a| members(w, a, Back))
        .doc("key [count]", "Takes the members with the highest scores")
        .uses(KeyUse::Take)
        .flags(SORTED_SET | FAST | REPLAYABLE | POPS),
    Command::write("ZPOPMIN", -2, Event::sorted_set("zpopmin"), |w, a| members(w, a, Front))
        .doc("key [count]", "Takes the members with the lowest scores")
        .uses(KeyUse::Take)
        .flags(SORTED_SET | FAST | REPLAYABLE | POPS),
];

/// An end of a list, or of a sorted set in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Front,
    Back,
}

impl End {
    fn named(word: &[u8], value_type: ValueType) -> Result<Self> {
        let (front, back) = if value_type == List { ("LEFT", "RIGHT") } else { ("MIN", "MAX") };
        keyword(word, &[(front, Front), (back, Back)])
    }

    /// A negative number counts from the back.
    pub(super) fn by_sign(number: i64) -> (Self, usize) {
        (if number < 0 { Back } else { Front }, number.unsigned_abs() as usize)
    }

    /// Takes up to `count` places off this end of `places`.
    pub(super) fn take(self, places: &mut Range<usize>, count: usize) -> Range<usize> {
        let (Range { start, end }, count) = (places.clone(), count.min(places.len()));
        let taken;
        (taken, *places) = match self {
            Front => (start..start + count, start + count..end),
            Back => (end - count..end, start..end - count),
        };
        taken
    }

    pub(super) fn nearest_first<T>(self, mut ascending: Vec<T>) -> Vec<T> {
        if self == Back {
            ascending.reverse();
        }
        ascending
    }
}

/// The count behind the key, if there is one. Further arguments cause `surplus`.
pub(super) fn count(arguments: &[Bytes], surplus: ProgramError) -> Result<Option<usize>> {
    match &arguments[2..] {
        [] => Ok(None),
        [count] => at_least(0, count, "value is out of range, must be positive").map(Some),
        _ => Err(surplus),
    }
}

/// Takes up to `count` items, or members with their scores.
fn pop(
    workspace: &mut Workspace<'_>,
    key: &[u8],
    value_type: ValueType,
    end: End,
    count: usize,
) -> Result<Vec<Output>> {
    let held = workspace.collection(key, value_type)?;
    let row = if value_type == List { held.elements() } else { held.by_score() };
    let places = end.take(&mut (0..row.len()), count);
    let taken = end.nearest_first(workspace.gather(row.range(places.clone()))?);
    workspace.change(key, value_type, |held| {
        if value_type == List {
            held.splice(places, None);
            return Ok(names(&taken));
        }
        held.remove_ranks(places);
        Ok(pairs(&taken, SortedSet))
    })
}

fn items(workspace: &mut Workspace<'_>, arguments: &[Bytes], end: End, command: &'static str) -> Result {
    let key = &arguments[1];
    Ok(match count(arguments, ProgramError::Arity(command))? {
        None => pop(workspace, key, List, end, 1)?.pop().unwrap_or(Output::Nil),
        Some(_) if workspace.item(key)?.is_none() => Output::NilArray,
        Some(count) => Output::Array(pop(workspace, key, List, end, count)?),
    })
}

fn members(workspace: &mut Workspace<'_>, arguments: &[Bytes], end: End) -> Result {
    let count = count(arguments, ProgramError::Syntax)?;
    pop(workspace, &arguments[1], SortedSet, end, count.unwrap_or(1)).map(if count.is_some() {
        Output::Pairs
    } else {
        Output::Array
    })
}

fn first_existing<'a>(workspace: &Workspace<'_>, keys: &'a [Bytes]) -> Result<Option<&'a Bytes>> {
    keys.iter().find_map(|key| workspace.item(key).map(|item| item.and(Some(key))).transpose()).transpose()
}

fn one_of_first(
    workspace: &mut Workspace<'_>,
    arguments: &[Bytes],
    value_type: ValueType,
    end: End,
) -> Result {
    let last = arguments.len() - 1;
    timeout(&arguments[last])?;
    let Some(key) = first_existing(workspace, &arguments[1..last])? else { return Ok(Output::NilArray) };
    Ok(Output::Array([bulk(key)].into_iter().chain(pop(workspace, key, value_type, end, 1)?).collect()))
}

/// `numkeys key... end [COUNT count]`
fn many_of_first(workspace: &mut Workspace<'_>, arguments: &[Bytes], value_type: ValueType) -> Result {
    let keys = at_least(1, &arguments[0], "numkeys should be greater than 0")?;
    let Some((keys, [end, options @ ..])) = arguments[1..].split_at_checked(keys) else {
        return Err(ProgramError::Syntax);
    };
    let end = End::named(end, value_type)?;
    let count = match options {
        [] => 1,
        [option, count] if is(option, "COUNT") => at_least(1, count, "count should be greater than 0")?,
        _ => return Err(ProgramError::Syntax),
    };
    let Some(key) = first_existing(workspace, keys)? else { return Ok(Output::NilArray) };
    let mut taken = pop(workspace, key, value_type, end, count)?;
    if value_type == SortedSet {
        taken = taken.chunks(2).map(|pair| Output::Array(pair.to_vec())).collect();
    }
    Ok(Output::Array(vec![bulk(key), Output::Array(taken)]))
}

fn move_between(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    move_item(workspace, arguments, End::named(&arguments[3], List)?, End::named(&arguments[4], List)?)
}

/// It pushes first: that may fail, and a list that rotates its only item keeps its expiry.
fn move_item(workspace: &mut Workspace<'_>, arguments: &[Bytes], from: End, to: End) -> Result {
    let source = workspace.collection(&arguments[1], List)?;
    let place = from.take(&mut (0..source.elements().len()), 1);
    let Some(item) = workspace.gather(source.elements().range(place))?.pop() else { return Ok(Output::Nil) };
    let item = Bytes::copy_from_slice(item.name);
    push(workspace, &arguments[2], std::slice::from_ref(&item), to)?;
    workspace.change(&arguments[1], List, |list| {
        list.splice(from.take(&mut (0..list.elements().len()), 1), None);
        Ok(Output::Bulk(item))
    })
}
