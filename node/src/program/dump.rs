//! `DUMP`, `RESTORE`, and the commands by which `shoal import` writes.

use super::{
    Command, Item, ProgramError, Workspace, call, expiry::Expiry, find, is, number::integer,
    transaction::groups, words,
};
use crate::{
    limits,
    rdb::{self, Decoded, RdbError, Unsupported},
};
use bytes::Bytes;
use shoal_proto::types::{Collection, MAX_ELEMENTS, Output, Program, Value};
use std::time::Duration;

pub(super) const COMMANDS: &[Command] = &[
    Command::read("DUMP", 2, dump).offer("key", "Serializes a value in Redis's format"),
    Command::write("RESTORE", -4, restore),
    Command::write("RESTORE-ASKING", -4, restore),
    Command::new("SHOAL.REPLAY", -5, replay).offer(
        "key count command [argument ...] [count command [argument ...] ...]",
        "Repeats another server's edits of a value, all or none",
    ),
    Command::write("SHOAL.RESTORE", 4, restore_collection)
        .offer("key unix-time-milliseconds collection", "Stores a collection from SHOAL.DUMP"),
];

const BAD_FORMAT: ProgramError = ProgramError::Invalid("Bad data format");

/// What `RESTORE key ttl payload [option...]` says beside its key and payload.
pub(crate) struct RestoreOptions {
    pub(crate) replaces: bool,
    pub(crate) expiry: Expiry,
}

impl RestoreOptions {
    /// It checks `IDLETIME` and `FREQ`, and ignores them: each owner counts uses itself.
    pub(crate) fn parse(arguments: &[Bytes]) -> Result<Self, ProgramError> {
        let (mut replaces, mut is_absolute, mut has_usage) = (false, false, false);
        let mut options = words(&arguments[4..]);
        while let Some(option) = options.next() {
            if is(option, "REPLACE") {
                replaces = true;
            } else if is(option, "ABSTTL") {
                is_absolute = true;
            } else {
                check_usage(option, options.next().filter(|_| !has_usage).ok_or(ProgramError::Syntax)?)?;
                has_usage = true;
            }
        }
        Ok(Self { replaces, expiry: expiry(&arguments[2], is_absolute)? })
    }
}

fn check_usage(option: &[u8], amount: &[u8]) -> Result<(), ProgramError> {
    let idle_time = (i64::MAX, "Invalid IDLETIME value, must be >= 0");
    let frequency = (255, "Invalid FREQ value, must be >= 0 and <= 255");
    let (most, error) = super::keyword(option, &[("IDLETIME", idle_time), ("FREQ", frequency)])?;
    if (0..=most).contains(&integer(amount)?) { Ok(()) } else { Err(ProgramError::Invalid(error)) }
}

fn expiry(millis: &[u8], is_absolute: bool) -> Result<Expiry, ProgramError> {
    match integer(millis)? {
        ..0 => Err(ProgramError::Invalid("Invalid TTL value, must be >= 0")),
        0 => Ok(Expiry::Never),
        millis if is_absolute => Ok(Expiry::At(rdb::instant(millis))),
        millis => Ok(Expiry::After(Duration::from_millis(millis.unsigned_abs()))),
    }
}

/// Whether this command of `program` may build a large collection.
pub(super) fn is_slow(command: &Command, program: &Program) -> bool {
    matches!(command.name, "RESTORE" | "RESTORE-ASKING" | "SHOAL.RESTORE")
        && program.bytes() > limits::QUICK_PAYLOAD_BYTES
}

fn dump(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let Some(Item { value, .. }) = workspace.item(&arguments[1])?.cloned() else { return Ok(Output::Nil) };
    workspace.charge(work(&value))?;
    Ok(Output::Bulk(rdb::to_payload(&value, workspace.now()).into()))
}

fn restore(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let options = RestoreOptions::parse(arguments)?;
    if workspace.item(&arguments[1])?.is_some() && !options.replaces {
        return Err(ProgramError::Coded("BUSYKEY Target key name already exists."));
    }
    // Before the work, since a payload that fails has cost as much.
    workspace.charge(arguments[3].len())?;
    store(workspace, &arguments[1], rdb::from_payload(&arguments[3]), options.expiry)
}

/// Takes Shoal's own encoding, in which even the largest collection fits an argument.
fn restore_collection(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    workspace.charge(arguments[3].len())?;
    let sent = Collection::decode(&arguments[3])
        .filter(|it| it.elements().len() <= MAX_ELEMENTS)
        .ok_or(BAD_FORMAT)?;
    let decoded = rdb::validated(sent.value_type(), sent.elements().iter().collect());
    store(workspace, &arguments[1], decoded, expiry(&arguments[2], true)?)
}

fn store(
    workspace: &mut Workspace<'_>,
    key: &[u8],
    decoded: Result<Decoded, RdbError>,
    expiry: Expiry,
) -> Result<Output, ProgramError> {
    let value = match decoded {
        Ok(Ok(value)) => value,
        Err(RdbError::Checksum) => {
            return Err(ProgramError::Invalid("DUMP payload version or checksum are wrong"));
        }
        Err(_) | Ok(Err(Unsupported::Empty)) => return Err(BAD_FORMAT),
        Ok(Err(what)) => return Err(ProgramError::Described(format!("this store holds no {what}"))),
    };
    workspace.charge(work(&value))?;
    let now = workspace.now();
    let has_ended = value.collection().is_some_and(|hash| hash.live(now).next().is_none());
    let expires_at = if has_ended { Some(now) } else { expiry.instant(now, None) };
    workspace.set(key, Item { value, expires_at }).map(|()| Output::ok())
}

fn work(value: &Value) -> usize {
    value.size() + limits::ELEMENT_WORK_BYTES * value.collection().map_or(0, |it| it.elements().len())
}

/// An edit that arrives late may find its key or a field expired or evicted. It then fails, where by itself it would create
/// a part of the value without its expiry.
fn replay(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (key, mut unread, now) = (&arguments[1], arguments.len() - 2, workspace.now());
    for edit in groups(&arguments[2..]) {
        if !is_replayable(edit) || edit.get(1) != Some(key) {
            return Err(ProgramError::Syntax);
        }
        let is_whole = |item: &&Item| item.value.collection().is_none_or(|hash| hash.expired(now) == 0);
        workspace
            .item(key)?
            .filter(is_whole)
            .ok_or(ProgramError::Invalid("the key is missing, or a field has expired"))?;
        call(workspace, edit)?;
        unread -= 1 + edit.len();
    }
    if unread == 0 { Ok(Output::ok()) } else { Err(ProgramError::Syntax) }
}

/// Whether `SHOAL.REPLAY` takes the command: its effect follows from the value of its one key alone, exactly as in Redis.
#[must_use]
pub fn is_replayable(arguments: &[Bytes]) -> bool {
    const EDITS: &[&str] = &[
        "APPEND",
        "BITFIELD",
        "DECR",
        "DECRBY",
        "EXPIREAT",
        "HDEL",
        "HINCRBY",
        "HMSET",
        "HSET",
        "HSETNX",
        "INCR",
        "INCRBY",
        "LINSERT",
        "LPOP",
        "LPUSH",
        "LPUSHX",
        "LREM",
        "LSET",
        "LTRIM",
        "PERSIST",
        "PEXPIREAT",
        "RPOP",
        "RPUSH",
        "RPUSHX",
        "SADD",
        "SETBIT",
        "SETRANGE",
        "SREM",
        "ZADD",
        "ZINCRBY",
        "ZPOPMAX",
        "ZPOPMIN",
        "ZREM",
        "ZREMRANGEBYRANK",
        "ZREMRANGEBYSCORE",
    ];
    find(arguments).is_some_and(|command| EDITS.contains(&command.name))
}
