//! `DUMP`, `RESTORE`, and the commands by which `shoal import` writes.

use crate::{
    Cell, Item, ProgramError, Workspace,
    expiry::Expiry,
    is, limits,
    number::integer,
    program::call,
    rdb::{self, Decoded, RdbError, Unsupported},
    table::{self, prelude::*},
    transaction::groups,
    words,
};
use bytes::Bytes;
use shoal_proto::types::{Collection, Gap, MAX_ELEMENTS, Output, Program, Tag, UnixMillis, Value, ValueType};
use std::time::Duration;

/// What a change of expiry answers for a field that the hash lacks.
const NO_FIELD: Output = Output::Integer(-2);

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("DUMP", 2, dump).doc("key", "Serializes a value in Redis's format").flags(KEYSPACE),
    Command::write("RESTORE", -4, Event::generic("restore"), restore)
        .doc(
            "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
            "Stores a value from DUMP",
        )
        .uses(KeyUse::Overwrite)
        .flags(KEYSPACE | DANGEROUS | DENY_OOM | DECODES)
        .route(Route::Plain(Plain::Restore)),
    Command::write("RESTORE-ASKING", -4, Event::generic("restore"), restore)
        .doc(
            "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
            "Stores a value from DUMP, as RESTORE does",
        )
        .uses(KeyUse::Overwrite)
        .flags(KEYSPACE | DANGEROUS | DENY_OOM | ASKING | DECODES)
        .group("server")
        .route(Route::Plain(Plain::Restore)),
    Command::internal("SHOAL.REPLAY", -5, Event::NONE, replay)
        .doc(
            "key count command [argument ...] [count command [argument ...] ...]",
            "Repeats another server's edits of a value, all or none",
        )
        .flags(KEYSPACE | WRITE | ADMIN | DENY_OOM)
        .route(Route::Atomic),
    Command::write("SHOAL.RESTORE", 4, Event::generic("restore"), restore_collection)
        .doc("key unix-time-milliseconds collection", "Stores a collection from SHOAL.DUMP")
        .flags(KEYSPACE | DANGEROUS | DENY_OOM | DECODES),
    Command::read(WITH_EXPIRY, -2, dump_with_expiry)
        .doc(
            "key [revision row place]",
            "Reads the type, the encoding and the expiry of a value, or a chunk of it",
        )
        .flags(KEYSPACE | NO_SCRIPT)
        .route(Route::Query),
];

/// Before an edit of `SHOAL.REPLAY`: its key has no expiry, so it may be missing.
pub const MAY_CREATE: &str = "CREATE";
/// Before an edit of `SHOAL.REPLAY`: its output is part of the answer.
pub const WITH_OUTPUT: &str = "OUTPUT";

/// The command by which backups read. Its coordinator runs it.
pub const WITH_EXPIRY: &str = "SHOAL.DUMP";

const BAD_FORMAT: ProgramError = ProgramError::Invalid("Bad data format");

/// The TTL and the options of `RESTORE key ttl payload [option...]`.
pub struct RestoreOptions {
    /// The value replaces any other.
    pub replaces: bool,
    /// The expiry of the value.
    pub expiry: Expiry,
}

impl RestoreOptions {
    /// It checks `IDLETIME` and `FREQ`, and ignores them: each owner counts uses itself.
    pub fn parse(arguments: &[Bytes]) -> Result<Self, ProgramError> {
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
    let (most, error) = crate::keyword(option, &[("IDLETIME", idle_time), ("FREQ", frequency)])?;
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

fn dump(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let Some(Item { value, .. }) = workspace.item(&arguments[1])?.cloned() else { return Ok(Output::Nil) };
    workspace.charge(work(&value))?;
    Ok(Output::Bulk(rdb::to_payload(&value, workspace.now()).into()))
}

/// One read gives a backup the value and the expiry of the same version. Of a collection beyond one message it gives the reference, and
/// the revision by which to ask for its chunks.
fn dump_with_expiry(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let [_, key] = arguments else { return Err(ProgramError::Syntax) };
    let Some(Item { value, expires_at }) = workspace.item(key)?.cloned() else { return Ok(Output::Nil) };
    let revision = if value.is_oversized() { workspace.revision(key)? } else { None };
    let value = if value.is_oversized() { value.shortened() } else { value };
    let parts = [
        Output::Status(value.value_type().name().into()),
        Output::Bulk(value.collection().map_or_else(|| value.to_bytes(), |it| it.encode().into())),
        Output::Integer(expires_at.map_or(0, |at| at.0.cast_signed())),
    ];
    let revision = revision.map(|revision| Output::Integer(revision.to_bits().cast_signed()));
    Ok(Output::Array(parts.into_iter().chain(revision).collect()))
}

/// What `SHOAL.DUMP` answers for a key that holds `cell`.
#[must_use]
pub fn of_cell(program: &Program, cell: &Cell, now: UnixMillis) -> Output {
    let mut workspace = Workspace::new(&program.keys, now, Tag::FIRST, |_| cell.clone());
    dump_with_expiry(&mut workspace, &program.arguments).unwrap_or_else(Output::from)
}

/// The revision and the elements that `SHOAL.DUMP key revision row place` asks for: all from that place on.
#[must_use]
pub fn wanted_chunk(arguments: &[Bytes]) -> Option<(Tag, Gap)> {
    let [_, _, revision, row, place] = arguments else { return None };
    let (by_score, place) = (integer(row).ok()? != 0, integer(place).ok()?.try_into().ok()?);
    let revision = Tag::from_bits(integer(revision).ok()?.cast_unsigned())?;
    Some((revision, Gap { by_score, place, removed: 0, added: u32::MAX }))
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
    let decoded = match sent.value_type() {
        ValueType::Stream => rdb::validated_stream(sent),
        value_type => rdb::validated(value_type, sent.elements().iter().collect()),
    };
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

/// An edit that arrives late may find its key expired or evicted. It then fails, where by itself it would create a part of the value
/// without its expiry. As on a replica of Redis, no field expires meanwhile: the source deletes it, unless it has renewed it.
fn replay(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    const MISSING: ProgramError = ProgramError::Invalid("the key or a field is missing");
    let (key, mut unread, mut outputs) = (&arguments[1], arguments.len() - 2, Vec::new());
    for group in groups(&arguments[2..]) {
        let [may_create, with_output] =
            [MAY_CREATE, WITH_OUTPUT].map(|option| group.first().is_some_and(|word| is(word, option)));
        let edit = &group[usize::from(may_create || with_output)..];
        if replayed_key(edit) != Some(key) {
            return Err(ProgramError::Syntax);
        }
        if workspace.item(key)?.is_none() && !may_create {
            return Err(MISSING);
        }
        if table::find(edit).is_some_and(|row| row.has(HASH)) {
            let output = workspace.as_of(UnixMillis(0), |workspace| call(workspace, edit))?;
            if matches!(output, Output::Array(codes) if codes.contains(&NO_FIELD)) {
                return Err(MISSING);
            }
        } else {
            outputs.extend(Some(call(workspace, edit)?).filter(|_| with_output));
        }
        unread -= 1 + group.len();
    }
    match unread {
        0 if outputs.is_empty() => Ok(Output::ok()),
        0 => Ok(Output::Array(outputs)),
        _ => Err(ProgramError::Syntax),
    }
}

/// Whether `SHOAL.REPLAY` takes the command: its effect follows from the value of its one key alone, exactly as in Redis.
#[must_use]
pub fn is_replayable(arguments: &[Bytes]) -> bool {
    replayed_key(arguments).is_some()
}

/// The key of such a command.
#[doc(hidden)]
#[must_use]
pub fn replayed_key(arguments: &[Bytes]) -> Option<&Bytes> {
    let row = table::find(arguments)?;
    let is_replayable = match (row.name, arguments) {
        ("HPEXPIREAT" | "HPERSIST", _) => true,
        ("HSETEX", [_, _, rest @ ..]) => {
            !rest.iter().take_while(|word| !is(word, "FIELDS")).any(|word| is(word, "EX") || is(word, "PX"))
        }
        ("LMOVE" | "RPOPLPUSH", [_, from, to, ..]) => from == to,
        _ => row.has(REPLAYABLE),
    };
    arguments.get(row.keys.first as usize).filter(|_| is_replayable)
}
