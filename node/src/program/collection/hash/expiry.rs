//! Fields that expire. Reads skip an expired field, and the next change of its hash drops it.

use super::get_each;
use crate::program::{
    Command, ProgramError, Workspace,
    collection::{Result, at_least},
    expiry::{Expiry, Timing},
    flag, is,
    number::integer,
    options::{expiry_condition, timing},
    words,
};
use bytes::Bytes;
use shoal_proto::types::{Collection, Element, Output, UnixMillis, ValueType::Hash};

const FIELDS: &str = "key FIELDS numfields field [field ...]";
const TIMED: &str = "key time [NX | XX | GT | LT] FIELDS numfields field [field ...]";

pub(in crate::program) const COMMANDS: &[Command] = &[
    Command::read("HEXPIRETIME", -5, |w, a| ttl(w, a, Timing::EXAT))
        .offer(FIELDS, "Tells when fields expire, in Unix seconds"),
    Command::read("HPEXPIRETIME", -5, |w, a| ttl(w, a, Timing::PXAT))
        .offer(FIELDS, "Tells when fields expire, in Unix milliseconds"),
    Command::read("HPTTL", -5, |w, a| ttl(w, a, Timing::PX))
        .offer(FIELDS, "Tells how long fields have to live, in milliseconds"),
    Command::read("HTTL", -5, |w, a| ttl(w, a, Timing::EX))
        .offer(FIELDS, "Tells how long fields have to live, in seconds"),
    Command::write("HEXPIRE", -6, |w, a| expire(w, a, Timing::EX, "HEXPIRE"))
        .offer(TIMED, "Lets fields expire after some seconds"),
    Command::write("HEXPIREAT", -6, |w, a| expire(w, a, Timing::EXAT, "HEXPIREAT"))
        .offer(TIMED, "Lets fields expire at a Unix second"),
    Command::write("HGETDEL", -5, get_and_delete).offer(FIELDS, "Reads fields and deletes them"),
    Command::write("HGETEX", -5, get_and_expire).offer(
        "key [EX|PX|EXAT|PXAT time | PERSIST] FIELDS numfields field [field ...]",
        "Reads fields, and changes when they expire",
    ),
    Command::write("HPERSIST", -5, persist).offer(FIELDS, "Removes the expiry of fields"),
    Command::write("HPEXPIRE", -6, |w, a| expire(w, a, Timing::PX, "HPEXPIRE"))
        .offer(TIMED, "Lets fields expire after some milliseconds"),
    Command::write("HPEXPIREAT", -6, |w, a| expire(w, a, Timing::PXAT, "HPEXPIREAT"))
        .offer(TIMED, "Lets fields expire at a Unix millisecond"),
    Command::write("HSETEX", -6, set).offer(
        "key [FNX | FXX] [EX|PX|EXAT|PXAT time | KEEPTTL] FIELDS numfields field value [field value ...]",
        "Stores fields with an expiry",
    ),
];

/// What Redis answers about one field.
const NO_FIELD: i64 = -2;
const NO_EXPIRY: i64 = -1;
const UNCHANGED: i64 = 0;
const CHANGED: i64 = 1;
const DELETED: i64 = 2;

/// Splits at most `options` words from what follows `FIELDS numfields`, where a field takes `width` words.
fn split(arguments: &[Bytes], options: usize, width: usize) -> Result<(&[Bytes], &[Bytes])> {
    let at = words(arguments).take(options + 1).position(|word| is(word, "FIELDS"));
    let Some((options, [_, count, fields @ ..])) = at.map(|at| arguments.split_at(at)) else {
        return Err(ProgramError::Invalid(
            "Mandatory argument FIELDS is missing or not at the right position",
        ));
    };
    if at_least(1, count, "Parameter `numFields` should be greater than 0")?.checked_mul(width)
        != Some(fields.len())
    {
        return Err(ProgramError::Invalid("The `numfields` parameter must match the number of arguments"));
    }
    Ok((options, fields))
}

/// Unlike `SET`, these commands take 0, which deletes the field.
fn parse_expiry(timing: Timing, amount: &[u8], now: UnixMillis, command: &'static str) -> Result<Expiry> {
    if integer(amount)? < 0 {
        return Err(ProgramError::Invalid("invalid expire time, must be >= 0"));
    }
    Ok(timing.future(amount, now, command)?.unwrap_or(Expiry::At(now)))
}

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
) -> Result {
    let (now, held) = (workspace.now(), workspace.collection(key, Hash)?);
    workspace.gather(words(fields).filter_map(|name| held.get(name)))?;
    workspace.change(key, Hash, |hash| {
        let expire = |name| match hash.get(name).map(expiry_of).zip(held.get(name)) {
            Some((present, field)) => {
                refusal(present).unwrap_or_else(|| put(hash, name, field.value, expiry, now))
            }
            None => NO_FIELD,
        };
        Ok(Output::Array(words(fields).map(expire).map(Output::Integer).collect()))
    })
}

fn ttl(workspace: &mut Workspace<'_>, arguments: &[Bytes], timing: Timing) -> Result {
    let (hash, now) = (workspace.collection(&arguments[1], Hash)?, workspace.now());
    let ttl =
        |name| hash.field(name, now).map_or(NO_FIELD, |field| timing.show_rounded_up(expiry_of(field), now));
    Ok(Output::Array(words(split(&arguments[2..], 0, 1)?.1).map(ttl).map(Output::Integer).collect()))
}

fn expire(
    workspace: &mut Workspace<'_>,
    arguments: &[Bytes],
    timing: Timing,
    command: &'static str,
) -> Result {
    let now = workspace.now();
    let expiry = parse_expiry(timing, &arguments[2], now, command)?;
    let (options, fields) = split(&arguments[3..], 1, 1)?;
    let condition = expiry_condition(words(options))?.unwrap_or_default();
    let refusal = |present| (!condition.holds(present, expiry.instant(now, None))).then_some(UNCHANGED);
    expire_each(workspace, &arguments[1], fields, expiry, refusal)
}

fn persist(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (_, fields) = split(&arguments[2..], 0, 1)?;
    expire_each(workspace, &arguments[1], fields, Expiry::Never, |present| {
        present.is_none().then_some(NO_EXPIRY)
    })
}

fn get_and_expire(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (options, fields) = split(&arguments[2..], 2, 1)?;
    let expiry = match options {
        [] => Expiry::Keep,
        [option] if is(option, "PERSIST") => Expiry::Never,
        [option, amount] => parse_expiry(timing(option)?, amount, workspace.now(), "HGETEX")?,
        _ => return Err(ProgramError::Syntax),
    };
    let values = get_each(workspace, &arguments[1], fields)?;
    expire_each(workspace, &arguments[1], fields, expiry, |_| None).map(|_| values)
}

fn get_and_delete(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (_, fields) = split(&arguments[2..], 0, 1)?;
    workspace.change(&arguments[1], Hash, |hash| {
        let take = |name| {
            let value = hash.get(name).map_or(Output::Nil, |field| super::bulk(field.value));
            hash.remove(name);
            value
        };
        Ok(Output::Array(words(fields).map(take).collect()))
    })
}

fn set(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let ((options, fields), now) = (split(&arguments[2..], 3, 2)?, workspace.now());
    let [none_exist, all_exist] = ["FNX", "FXX"].map(|option| words(options).any(|word| is(word, option)));
    let others: Vec<_> =
        words(options).filter(|word| !is(word, if none_exist { "FNX" } else { "FXX" })).collect();
    let expiry = match others[..] {
        [] => Expiry::Never,
        [option] if is(option, "KEEPTTL") => Expiry::Keep,
        [option, amount] => parse_expiry(timing(option)?, amount, now, "HSETEX")?,
        _ => return Err(ProgramError::Syntax),
    };
    workspace.change(&arguments[1], Hash, |hash| {
        let (fields, _) = fields.as_chunks();
        if fields.iter().any(|[name, _]| if hash.get(name).is_some() { none_exist } else { all_exist }) {
            return Ok(flag(false));
        }
        for [name, value] in fields {
            put(hash, name, value, expiry, now);
        }
        Ok(flag(true))
    })
}
