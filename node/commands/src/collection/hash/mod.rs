//! Hashes.

mod arguments;
pub(crate) mod expiry;

use super::{Result, bulk, len, names, number, pairs, remove};
use crate::{ProgramError, Workspace, flag, float, number::integer, table::prelude::*};
use bytes::Bytes;
use shoal_proto::types::{Collection, Element, Output, ValueType::Hash};

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("HEXISTS", 3, |w, a| field(w, a, |value| flag(value.is_some())))
        .doc("key field", "Checks whether a hash has a field")
        .uses(KeyUse::Inspect)
        .flags(HASH | FAST),
    Command::read("HGET", 3, |w, a| field(w, a, |value| value.map_or(Output::Nil, bulk)))
        .doc("key field", "Reads a field")
        .flags(HASH | FAST | FIELD),
    Command::read("HGETALL", 2, |w, a| all(w, a, |fields| Output::Map(pairs(fields, Hash))))
        .doc("key", "Reads all fields with their values")
        .flags(HASH),
    Command::read("HKEYS", 2, |w, a| all(w, a, |fields| Output::Array(names(fields))))
        .doc("key", "Lists the fields of a hash")
        .flags(HASH),
    Command::read("HLEN", 2, |w, a| len(w, &a[1], Hash))
        .doc("key", "Counts the fields of a hash")
        .uses(KeyUse::Inspect)
        .flags(HASH | FAST),
    Command::read("HMGET", -3, |w, a| get_each(w, &a[1], &a[2..]).map(Output::Array))
        .doc("key field [field ...]", "Reads several fields")
        .flags(HASH | FAST),
    Command::read("HSTRLEN", 3, |w, a| field(w, a, |value| number(value.map_or(0, <[u8]>::len))))
        .doc("key field", "Returns the length of a field's value")
        .uses(KeyUse::Inspect)
        .flags(HASH | FAST),
    Command::read("HVALS", 2, |w, a| all(w, a, values)).doc("key", "Lists the values of a hash").flags(HASH),
    Command::write("HDEL", -3, Event::hash("hdel"), |w, a| remove(w, a, Hash))
        .doc("key field [field ...]", "Deletes fields")
        .uses(KeyUse::Trim)
        .flags(HASH | FAST | BATCHABLE | REPLAYABLE),
    Command::write("HINCRBY", 4, Event::hash("hincrby"), add)
        .doc("key field increment", "Adds to the integer in a field")
        .flags(HASH | DENY_OOM | FAST | BATCHABLE | REPLAYABLE),
    Command::write("HINCRBYFLOAT", 4, Event::hash("hincrbyfloat"), add_float)
        .doc("key field increment", "Adds to the decimal number in a field")
        .flags(HASH | DENY_OOM | FAST),
    Command::write("HMSET", -4, Event::hash("hset"), |w, a| set(w, a, "HMSET").map(|_| Output::ok()))
        .doc("key field value [field value ...]", "Stores fields")
        .uses(KeyUse::Update)
        .flags(HASH | DENY_OOM | FAST | BATCHABLE | REPLAYABLE),
    Command::write("HSET", -4, Event::hash("hset"), |w, a| set(w, a, "HSET"))
        .doc("key field value [field value ...]", "Stores fields, and counts the new ones")
        .uses(KeyUse::Update)
        .flags(HASH | DENY_OOM | FAST | BATCHABLE | REPLAYABLE),
    Command::write("HSETNX", 4, Event::hash("hset"), set_new)
        .doc("key field value", "Stores a field unless it exists")
        .uses(KeyUse::Insert)
        .flags(HASH | DENY_OOM | FAST | BATCHABLE | REPLAYABLE),
];

fn field(workspace: &mut Workspace<'_>, arguments: &[Bytes], answer: fn(Option<&[u8]>) -> Output) -> Result {
    let hash = workspace.collection(&arguments[1], Hash)?;
    let output = answer(hash.field(&arguments[2], workspace.now()).map(|field| field.value));
    workspace.charge(output.bytes()).map(|()| output)
}

fn get_each(workspace: &mut Workspace<'_>, key: &[u8], fields: &[Bytes]) -> Result<Vec<Output>> {
    let hash = workspace.collection(key, Hash)?;
    let get = |name: &Bytes| match hash.field(name, workspace.now()) {
        Some(field) => workspace.charge(field.value.len()).map(|()| bulk(field.value)),
        None => Ok(Output::Nil),
    };
    fields.iter().map(get).collect()
}

fn all(workspace: &mut Workspace<'_>, arguments: &[Bytes], answer: fn(&[Element<'_>]) -> Output) -> Result {
    let hash = workspace.collection(&arguments[1], Hash)?;
    Ok(answer(&workspace.gather(hash.live(workspace.now()))?))
}

fn values(fields: &[Element<'_>]) -> Output {
    Output::Array(fields.iter().map(|field| bulk(field.value)).collect())
}

fn set(workspace: &mut Workspace<'_>, arguments: &[Bytes], command: &'static str) -> Result {
    let (fields, []) = arguments[2..].as_chunks() else { return Err(ProgramError::Arity(command)) };
    let added = workspace.change_named(&arguments[1], Hash, &arguments[2..], |hash| {
        Ok(fields.iter().filter(|[name, value]| hash.put(Element { name, value, score: None })).count())
    })?;
    workspace.report(&arguments[1], &["hset"]);
    Ok(number(added))
}

fn set_new(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let field = Element { name: &arguments[2], value: &arguments[3], score: None };
    workspace.change_named(&arguments[1], Hash, &arguments[2..], |hash| {
        Ok(flag(hash.get(field.name).is_none() && hash.put(field)))
    })
}

fn add(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let amount = integer(&arguments[3])?;
    let add = |held: &[u8]| {
        let count = integer(held).or(Err(ProgramError::Invalid("hash value is not an integer")))?;
        count.checked_add(amount).ok_or(ProgramError::Overflow)
    };
    let sum = workspace
        .change_named(&arguments[1], Hash, &arguments[2..], |hash| count(hash, &arguments[2], add))?;
    workspace.report(&arguments[1], &["hincrby"]);
    Ok(Output::Integer(sum))
}

fn add_float(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    if float::double(&arguments[3])?.is_infinite() {
        return Err(ProgramError::Invalid("value is NaN or Infinity"));
    }
    let add = |held: &[u8]| {
        float::double(held).or(Err(ProgramError::Invalid("hash value is not a float")))?;
        float::sum(held, &arguments[3])
    };
    let sum = workspace
        .change_named(&arguments[1], Hash, &arguments[2..], |hash| count(hash, &arguments[2], add))?;
    workspace.report(&arguments[1], &["hincrbyfloat"]);
    Ok(Output::Bulk(sum.into()))
}

/// A missing field counts from 0. The expiry stays.
fn count<T: ToString>(hash: &mut Collection, name: &[u8], add: impl FnOnce(&[u8]) -> Result<T>) -> Result<T> {
    let Element { value, score, .. } = hash.get(name).unwrap_or(Element { name, value: b"0", score: None });
    let sum = add(value)?;
    hash.put(Element { name, value: sum.to_string().as_bytes(), score });
    Ok(sum)
}
