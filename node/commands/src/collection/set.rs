//! Sets.

use super::{Result, len, members, number, remove};
use crate::{Workspace, flag, table::prelude::*, words};
use bytes::Bytes;
use shoal_proto::types::{Element, EventClasses, Output, ValueType::Set};

const MEMBERS: &str = "key member [member ...]";

const MOVED: Event = Event::chosen(EventClasses::SET, |cause| if cause.is_source { "srem" } else { "sadd" });

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("SCARD", 2, |w, a| len(w, &a[1], Set))
        .doc("key", "Counts the members of a set")
        .uses(KeyUse::Inspect)
        .flags(SET | FAST),
    Command::read("SISMEMBER", 3, |w, a| Ok(flag(w.collection(&a[1], Set)?.get(&a[2]).is_some())))
        .doc("key member", "Checks whether a set has a member")
        .uses(KeyUse::Inspect)
        .flags(SET | FAST),
    Command::read("SMEMBERS", 2, all).doc("key", "Lists the members of a set").flags(SET),
    Command::read("SMISMEMBER", -3, has_each)
        .doc(MEMBERS, "Checks for each member whether a set has it")
        .flags(SET | FAST),
    Command::write("SADD", -3, Event::set("sadd"), |w, a| add(w, &a[1], &a[2..]))
        .doc(MEMBERS, "Adds members to a set")
        .uses(KeyUse::Insert)
        .flags(SET | DENY_OOM | FAST | BATCHABLE | REPLAYABLE),
    Command::write("SMOVE", 4, MOVED, move_member)
        .doc("source destination member", "Moves a member to another set")
        .across(TWO)
        .uses_each(KeyUse::Take, KeyUse::Insert)
        .flags(SET | FAST | MOVES),
    Command::write("SREM", -3, Event::set("srem"), |w, a| remove(w, a, Set))
        .doc(MEMBERS, "Removes members from a set")
        .uses(KeyUse::Trim)
        .flags(SET | FAST | BATCHABLE | REPLAYABLE),
];

fn all(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let set = workspace.collection(&arguments[1], Set)?;
    Ok(Output::Set(members(workspace.gather(set.elements().iter())?)))
}

fn has_each(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let set = workspace.collection(&arguments[1], Set)?;
    Ok(Output::Array(words(&arguments[2..]).map(|member| flag(set.get(member).is_some())).collect()))
}

fn add(workspace: &mut Workspace<'_>, key: &[u8], members: &[Bytes]) -> Result {
    workspace.change(key, Set, |set| {
        Ok(number(words(members).filter(|member| set.put(Element::named(member))).count()))
    })
}

fn move_member(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (source, destination, member) = (&arguments[1], &arguments[2], &arguments[3]);
    let set = workspace.collection(source, Set)?;
    if !set.elements().is_empty() {
        workspace.collection(destination, Set)?;
    }
    let is_member = set.get(member).is_some();
    if is_member && source != destination {
        add(workspace, destination, &arguments[3..])?;
        workspace.change(source, Set, |set| Ok(set.remove(member)))?;
    }
    Ok(flag(is_member))
}
