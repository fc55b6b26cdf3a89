//! Commands that draw elements by chance.

use super::{Result, listing, members, names, pop};
use crate::{ProgramError, Workspace, is, number::integer, table::prelude::*};
use bytes::Bytes;
use shoal_proto::types::{
    Collection, Element, Output,
    ValueType::{self, Hash, Set, SortedSet},
};
use std::collections::BTreeSet;

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("HRANDFIELD", -2, |w, a| sample(w, a, Hash, Some("WITHVALUES")))
        .doc("key [count [WITHVALUES]]", "Draws fields of a hash")
        .flags(HASH),
    Command::read("SRANDMEMBER", -2, |w, a| sample(w, a, Set, None))
        .doc("key [count]", "Draws members of a set")
        .flags(SET),
    Command::read("ZRANDMEMBER", -2, |w, a| sample(w, a, SortedSet, Some("WITHSCORES")))
        .doc("key [count [WITHSCORES]]", "Draws members of a sorted set")
        .flags(SORTED_SET),
    Command::write("SPOP", -2, Event::set("spop"), take)
        .doc("key [count]", "Draws members of a set, and removes them")
        .uses(KeyUse::Take)
        .flags(SET | FAST),
];

fn sample(
    workspace: &mut Workspace<'_>,
    arguments: &[Bytes],
    value_type: ValueType,
    in_pairs: Option<&str>,
) -> Result {
    let (count, in_pairs) = match &arguments[2..] {
        [] => (None, false),
        [count] => (Some(integer(count)?), false),
        [count, option] if in_pairs.is_some_and(|word| is(option, word)) => (Some(integer(count)?), true),
        _ => return Err(ProgramError::Syntax),
    };
    if count.is_some_and(|count| count < -i64::MAX / 2) {
        return Err(ProgramError::Invalid("value is out of range"));
    }
    let mut held = workspace.collection(&arguments[1], value_type)?;
    if held.expired(workspace.now()) > 0 {
        held = Collection::of(value_type, workspace.gather(held.live(workspace.now()))?);
    }
    let drawn = draw(workspace, &held, count.unwrap_or(1))?;
    Ok(match count {
        Some(0..) if value_type == Set => Output::Array(members(drawn)),
        Some(_) => listing(&drawn, value_type, in_pairs),
        None => names(&drawn).pop().unwrap_or(Output::Nil),
    })
}

fn take(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let count = pop::count(arguments, ProgramError::Syntax)?;
    let held = workspace.collection(&arguments[1], Set)?;
    let mut drawn = draw(workspace, &held, count.unwrap_or(1) as i64)?;
    workspace.change(&arguments[1], Set, |set| {
        drawn.retain(|member| set.remove(member.name));
        Ok(if count.is_some() {
            Output::Set(members(drawn))
        } else {
            names(&drawn).pop().unwrap_or(Output::Nil)
        })
    })
}

/// Up to `count` different elements. A negative count draws exactly so many, and may repeat them.
fn draw<'a>(workspace: &mut Workspace<'_>, held: &'a Collection, count: i64) -> Result<Vec<Element<'a>>> {
    let (len, wanted) = (held.elements().len(), count.unsigned_abs() as usize);
    if len == 0 || count >= len as i64 {
        return workspace.gather(held.live(workspace.now()));
    }
    workspace.charge_elements(wanted)?;
    let places: Vec<_> = if count < 0 {
        (0..wanted).map(|_| workspace.draw(len)).collect()
    } else {
        // Floyd's algorithm.
        let mut places = BTreeSet::new();
        for last in len - wanted..len {
            if !places.insert(workspace.draw(last + 1)) {
                places.insert(last);
            }
        }
        places.into_iter().collect()
    };
    workspace.gather(places.into_iter().filter_map(|place| held.elements().get(place)))
}
