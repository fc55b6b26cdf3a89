//! Fields that expire. Reads skip an expired field, and the next change of its hash drops it.

use super::{arguments, get_each};
use crate::{
    Workspace,
    collection::Result,
    expiry::{Expiry, Timing},
    flag,
    table::prelude::*,
    words,
};
use bytes::Bytes;
use shoal_proto::types::{Collection, Element, Output, UnixMillis, ValueType::Hash};

const FIELDS: &str = "key FIELDS numfields field [field ...]";
const TIMED: &str = "key time [NX | XX | GT | LT] FIELDS numfields field [field ...]";

const HGETEX_SYNTAX: &str = "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] \
     FIELDS numfields field [field ...]";

const HSETEX_SYNTAX: &str = "key [FNX | FXX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | \
     PXAT unix-time-milliseconds | KEEPTTL] FIELDS numfields field value [field value ...]";

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("HEXPIRETIME", -5, |w, a| ttl(w, a, Timing::EXAT))
        .doc(FIELDS, "Returns when fields expire, in Unix seconds")
        .flags(HASH | FAST),
    Command::read("HPEXPIRETIME", -5, |w, a| ttl(w, a, Timing::PXAT))
        .doc(FIELDS, "Returns when fields expire, in Unix milliseconds")
        .flags(HASH | FAST),
    Command::read("HPTTL", -5, |w, a| ttl(w, a, Timing::PX))
        .doc(FIELDS, "Returns how long fields have to live, in milliseconds")
        .flags(HASH | FAST),
    Command::read("HTTL", -5, |w, a| ttl(w, a, Timing::EX))
        .doc(FIELDS, "Returns how long fields have to live, in seconds")
        .flags(HASH | FAST),
    Command::write("HEXPIRE", -6, Event::hash("hexpire"), |w, a| expire(w, a, Timing::EX, "HEXPIRE"))
        .doc(TIMED, "Lets fields expire after some seconds")
        .uses(KeyUse::Update)
        .flags(HASH | FAST),
    Command::write("HEXPIREAT", -6, Event::hash("hexpire"), |w, a| expire(w, a, Timing::EXAT, "HEXPIREAT"))
        .doc(TIMED, "Lets fields expire at a Unix second")
        .uses(KeyUse::Update)
        .flags(HASH | FAST),
    Command::write("HGETDEL", -5, Event::hash("hdel"), get_and_delete)
        .doc(FIELDS, "Reads fields and deletes them")
        .uses(KeyUse::Take)
        .flags(HASH | FAST),
    Command::write("HGETEX", -5, Event::hash("hexpire"), get_and_expire)
        .doc(HGETEX_SYNTAX, "Reads fields, and changes when they expire")
        .flags(HASH | FAST),
    Command::write("HPERSIST", -5, Event::hash("hpersist"), persist)
        .doc(FIELDS, "Removes the expiry of fields")
        .uses(KeyUse::Update)
        .flags(HASH | FAST),
    Command::write("HPEXPIRE", -6, Event::hash("hexpire"), |w, a| expire(w, a, Timing::PX, "HPEXPIRE"))
        .doc(TIMED, "Lets fields expire after some milliseconds")
        .uses(KeyUse::Update)
        .flags(HASH | FAST),
    Command::write("HPEXPIREAT", -6, Event::hash("hexpire"), |w, a| expire(w, a, Timing::PXAT, "HPEXPIREAT"))
        .doc(TIMED, "Lets fields expire at a Unix millisecond")
        .uses(KeyUse::Update)
        .flags(HASH | FAST),
    Command::write("HSETEX", -6, Event::hash("hset"), set)
        .doc(HSETEX_SYNTAX, "Stores fields with an expiry")
        .uses(KeyUse::Update)
        .flags(HASH | DENY_OOM | FAST),
];

/// Redis's reply about one field.
const NO_FIELD: i64 = -2;
const NO_EXPIRY: i64 = -1;
const UNCHANGED: i64 = 0;
const CHANGED: i64 = 1;
const DELETED: i64 = 2;

fn expiry_of(field: Element<'_>) -> Option<UnixMillis> {
    field.score.map(|at| UnixMillis(at as u64))
}

/// Stores a field, or deletes it if the expiry has passed.
fn put(hash: &mut Collection, name: &[u8], value: &[u8], expiry: Expiry, now: UnixMillis) -> i64 {
    let expires_at = expiry.instant(now, hash.get(name).and_then(expiry_of));
    if expires_at.is_some_and(|at| at <= now) {
        hash.remove(name);
        return DELETED;
    }
    hash.put(Element { name, value, score: expires_at.map(|at| at.min(UnixMillis::MAX).0 as f64) });
    CHANGED
}

/// Gives each field `expiry`, unless `refusal` has an answer to its present one.
fn expire_each(
    workspace: &mut Workspace<'_>,
    key: &[u8],
    fields: &[Bytes],
    expiry: Expiry,
    refusal: impl Fn(Option<UnixMillis>) -> Option<i64>,
) -> Result<Vec<i64>> {
    let (now, held) = (workspace.now(), workspace.collection(key, Hash)?);
    workspace.gather(words(fields).filter_map(|name| held.get(name)))?;
    let answers: Vec<_> = workspace.change_named(key, Hash, fields, |hash| {
        let expire = |name| match hash.get(name).map(expiry_of).zip(held.get(name)) {
            Some((present, field)) => {
                refusal(present).unwrap_or_else(|| put(hash, name, field.value, expiry, now))
            }
            None => NO_FIELD,
        };
        Ok(words(fields).map(expire).collect())
    })?;
    match answers.iter().max() {
        Some(&DELETED) => workspace.report(key, &["hdel"]),
        Some(&CHANGED) if expiry == Expiry::Never => workspace.report(key, &["hpersist"]),
        Some(&CHANGED) => workspace.report(key, &["hexpire"]),
        _ => {}
    }
    Ok(answers)
}

fn integers(answers: impl IntoIterator<Item = i64>) -> Output {
    Output::Array(answers.into_iter().map(Output::Integer).collect())
}

fn ttl(workspace: &mut Workspace<'_>, arguments: &[Bytes], timing: Timing) -> Result {
    let (hash, now) = (workspace.collection(&arguments[1], Hash)?, workspace.now());
    let ttl =
        |name| hash.field(name, now).map_or(NO_FIELD, |field| timing.show_rounded_up(expiry_of(field), now));
    Ok(integers(words(arguments::fields(&arguments[2..])?).map(ttl)))
}

/// The key of a command, whose wrong type outranks bad arguments.
fn hash_key<'a>(workspace: &Workspace<'_>, arguments: &'a [Bytes]) -> Result<&'a [u8]> {
    workspace.collection(&arguments[1], Hash).map(|_| &arguments[1][..])
}

fn expire(
    workspace: &mut Workspace<'_>,
    arguments: &[Bytes],
    timing: Timing,
    command: &'static str,
) -> Result {
    let (key, now) = (hash_key(workspace, arguments)?, workspace.now());
    let expiry = arguments::expiry(timing, &arguments[2], now, command)?;
    let (fields, condition) = arguments::of_expire(&arguments[3..])?;
    let refusal = |present| (!condition.holds(present, expiry.instant(now, None))).then_some(UNCHANGED);
    expire_each(workspace, key, fields, expiry, refusal).map(integers)
}

fn persist(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (key, fields) = (hash_key(workspace, arguments)?, arguments::fields(&arguments[2..])?);
    expire_each(workspace, key, fields, Expiry::Never, |present| present.is_none().then_some(NO_EXPIRY))
        .map(integers)
}

fn get_and_expire(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let key = hash_key(workspace, arguments)?;
    let (fields, expiry) = arguments::of_get(&arguments[2..], workspace.now())?;
    let mut values = get_each(workspace, key, fields)?;
    if let Some(expiry) = expiry {
        let refusal =
            |present: Option<_>| (present.is_none() && expiry == Expiry::Never).then_some(NO_EXPIRY);
        let answers = expire_each(workspace, key, fields, expiry, refusal)?;
        // A field that is named twice may be gone the second time.
        values
            .iter_mut()
            .zip(answers)
            .filter(|(_, answer)| *answer == NO_FIELD)
            .for_each(|(it, _)| *it = Output::Nil);
    }
    Ok(Output::Array(values))
}

fn get_and_delete(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    workspace.change_named(&arguments[1], Hash, &arguments[2..], |hash| {
        let take = |name| {
            let value = hash.get(name).map_or(Output::Nil, |field| super::bulk(field.value));
            hash.remove(name);
            value
        };
        Ok(Output::Array(words(arguments::fields(&arguments[2..])?).map(take).collect()))
    })
}

fn set(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (key, now) = (&arguments[1], workspace.now());
    let (pairs, expiry, must_exist) = arguments::of_set(&arguments[2..], now)?;
    let answer = workspace.change_named(key, Hash, pairs, |hash| {
        let (pairs, _) = pairs.as_chunks();
        if pairs.iter().any(|[name, _]| must_exist == Some(hash.get(name).is_none())) {
            return Ok(None);
        }
        Ok(pairs.iter().map(|[name, value]| put(hash, name, value, expiry, now)).max())
    })?;
    match answer {
        Some(DELETED) => workspace.report(key, &["hset", "hdel"]),
        Some(_) if expiry.is_timed() => workspace.report(key, &["hset", "hexpire"]),
        Some(_) => workspace.report(key, &["hset"]),
        None => {}
    }
    Ok(flag(answer.is_some()))
}
