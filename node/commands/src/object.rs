//! `OBJECT` and `MEMORY`: how values are stored.

use crate::{
    ProgramError, Workspace, is,
    number::integer,
    table::{keys::SECOND, prelude::*},
};
use bytes::Bytes;
use shoal_proto::types::{Collection, Output, Value, ValueType};

/// The store's overhead for an entry, and for its expiry.
const ENTRY_BYTES: usize = 38;
const EXPIRY_BYTES: usize = 12;
const NO_REPORT: &str = "MEMORY has USAGE and STATS: the metrics show more of a node's memory";

pub(crate) const COMMANDS: &[Command] = &[
    Command::container("MEMORY", "Shows the memory of a key or of this node", MEMORY),
    Command::container("OBJECT", "Describes how a value is stored", OBJECT).group("generic"),
];

const MEMORY: &[Command] = &[
    Command::refused("MEMORY|DOCTOR", NO_REPORT),
    Command::refused("MEMORY|MALLOC-STATS", NO_REPORT),
    Command::refused("MEMORY|PURGE", NO_REPORT),
    Command::node("MEMORY|STATS", 2, Handler::MemoryStats)
        .doc("", "Returns the memory of this node by purpose"),
    Command::node("MEMORY|USAGE", -3, Handler::MemoryUsage)
        .doc("key [SAMPLES count]", "Returns the bytes that each owner counts for a key")
        .script_code(estimate_usage)
        .on(SECOND)
        .uses(KeyUse::Inspect)
        .flags(READ_ONLY),
    Command::help("MEMORY|HELP"),
];

const OBJECT: &[Command] = &[
    Command::new("OBJECT|ENCODING", 3, Route::Read)
        .doc("key", "Returns the encoding that Redis would use")
        .script_code(|w, a| describe(w, a, |value| Output::Bulk(encoding(value).into())))
        .on(SECOND)
        .uses(KeyUse::Inspect)
        .flags(KEYSPACE | READ_ONLY),
    Command::node("OBJECT|FREQ", 3, Handler::Frequency)
        .doc("key", "Returns how often the key was used lately, at most 15, under a policy that counts")
        .on(SECOND)
        .uses(KeyUse::Inspect)
        .flags(KEYSPACE | READ_ONLY),
    Command::node("OBJECT|IDLETIME", 3, Handler::IdleTime)
        .doc("key", "Returns the seconds since the key was last read or written, or fewer")
        .on(SECOND)
        .uses(KeyUse::Inspect)
        .flags(KEYSPACE | READ_ONLY),
    Command::new("OBJECT|REFCOUNT", 3, Route::Read)
        .doc("key", "Returns 1 for a key that exists")
        .script_code(|w, a| describe(w, a, |_| Output::Integer(1)))
        .on(SECOND)
        .uses(KeyUse::Inspect)
        .flags(KEYSPACE | READ_ONLY),
    Command::help("OBJECT|HELP").flags(KEYSPACE),
];

/// Checks the options of `MEMORY USAGE`. The result needs no samples.
///
/// # Errors
/// Unless they are none, or `SAMPLES count`.
pub fn check_samples(options: &[Bytes]) -> Result<(), ProgramError> {
    match options {
        [] => Ok(()),
        [samples, count] if is(samples, "SAMPLES") && integer(count)? >= 0 => Ok(()),
        _ => Err(ProgramError::Syntax),
    }
}

/// `MEMORY USAGE` in a script, where the value may not be stored yet.
fn estimate_usage(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    check_samples(&arguments[3..])?;
    let key = &arguments[2];
    let Some(item) = workspace.item(key)? else { return Ok(Output::Nil) };
    let value = item.value.collection().map_or(item.value.size(), Collection::memory);
    let bytes = ENTRY_BYTES + key.len() + value + item.expires_at.map_or(0, |_| EXPIRY_BYTES);
    Ok(Output::Integer(bytes as i64))
}

/// `OBJECT subcommand key`
fn describe(
    workspace: &Workspace<'_>,
    arguments: &[Bytes],
    of: fn(&Value) -> Output,
) -> Result<Output, ProgramError> {
    Ok(workspace.item(&arguments[2])?.map_or(Output::Nil, |item| of(&item.value)))
}

/// How Redis would keep the value: an integer as a number, a short text beside its key.
fn encoding(value: &Value) -> &'static str {
    const EMBEDDED_BYTES: usize = 44;
    let bytes = value.page(0);
    if let Some(collection) = value.collection() {
        collection_encoding(collection)
    } else if integer(bytes).is_ok() {
        "int"
    } else if bytes.len() <= EMBEDDED_BYTES {
        "embstr"
    } else {
        "raw"
    }
}

/// The same for a collection, by the default settings of Redis.
fn collection_encoding(collection: &Collection) -> &'static str {
    // A reference to a long collection has no elements to look at.
    let (elements, is_short) = (collection.elements(), !collection.is_reference());
    let is_packed = is_short
        && collection.is_small()
        && elements.iter().all(|it| it.name.len().max(it.value.len()) <= 64);
    match collection.value_type() {
        ValueType::Stream => "stream",
        ValueType::List if collection.size() <= 8192 => "listpack",
        ValueType::List => "quicklist",
        ValueType::Set
            if is_short && elements.len() <= 512 && elements.iter().all(|it| integer(it.name).is_ok()) =>
        {
            "intset"
        }
        _ if is_packed => "listpack",
        ValueType::SortedSet => "skiplist",
        _ => "hashtable",
    }
}
