//! `get`, `set` and their kin.

use super::{
    VERSION,
    parser::Frame,
    reads::Reads,
    request::{self, Fault, Prepared, expiry, key, line, number},
    writes::{Target, edited},
};
use crate::{Command, Reply};
use bytes::{BufMut as _, Bytes, BytesMut};
use shoal_commands::memcached::{Change, Edited, Mode, flags};
use shoal_node_coordinator::Expiry;
use shoal_proto::types::Key;
use std::fmt::Write as _;

/// The longest line before a value, its key aside, and what follows the value.
const VALUE_LINE: usize = 64;

/// How a success is told.
pub(super) enum Tell {
    Word(&'static str),
    /// By the counter's new value.
    Count,
}

/// Turns a command into what is to be done about it.
pub(super) fn prepare(name: &Bytes, arguments: &[Bytes], frame: &Frame) -> Result<Prepared, Fault> {
    let word = |command, done| Ok(Prepared::Run(command, request::Tell::Classic(Tell::Word(done))));
    match (&name[..], arguments) {
        (b"get" | b"gets", keys) if !keys.is_empty() || frame.continues() => {
            Ok(Prepared::Read(Reads::new(read(keys)?, name == "gets", None, frame.goes_on)))
        }
        (b"gat" | b"gats", [exptime, keys @ ..]) if !keys.is_empty() => {
            let expiry = expiry(exptime)?;
            Ok(Prepared::Read(Reads::new(read(keys)?, name == "gats", Some(expiry), false)))
        }
        (b"set", _) => store(Mode::Set, None, arguments, frame),
        (b"add", _) => store(Mode::Add, None, arguments, frame),
        (b"replace", _) => store(Mode::Replace, None, arguments, frame),
        (b"append", _) => store(Mode::Append, None, arguments, frame),
        (b"prepend", _) => store(Mode::Prepend, None, arguments, frame),
        (b"cas", [rest @ .., token]) => store(Mode::Set, Some(number(token)?), rest, frame),
        (b"incr" | b"decr", [counter, delta]) => count(counter, delta, name == "decr"),
        (b"delete", [name] | [name, _]) => word(Command::Delete(key(name)?), "DELETED"),
        (b"touch", [name, exptime]) => word(Command::Expire(key(name)?, expiry(exptime)?), "TOUCHED"),
        (b"flush_all", []) => Ok(Prepared::Flush(Expiry::Never)),
        (b"flush_all", [delay]) => Ok(Prepared::Flush(expiry(delay)?)),
        (b"version", _) => Ok(Prepared::Say(line(&format!("VERSION {VERSION}")))),
        (b"verbosity", _) => Ok(Prepared::Say(line("OK"))),
        (b"stats", _) => Ok(Prepared::Statistics(arguments.first().cloned())),
        (b"quit", _) => Ok(Prepared::Quit),
        (
            b"get" | b"gets" | b"gat" | b"gats" | b"incr" | b"decr" | b"delete" | b"touch" | b"flush_all",
            _,
        ) => Err(Fault::Client("bad command line format")),
        _ => Err(Fault::Unknown),
    }
}

fn read(keys: &[Bytes]) -> Result<Vec<Key>, Fault> {
    keys.iter().map(key).collect()
}

fn store(mode: Mode, token: Option<u64>, arguments: &[Bytes], frame: &Frame) -> Result<Prepared, Fault> {
    let [name, bits, exptime, _length] = arguments else {
        return Err(Fault::Client("bad command line format"));
    };
    let target = Target { key: key(name)?, token, tells_token: false };
    let store = target.store(mode, number(bits)?, &frame.data, expiry(exptime)?)?;
    Ok(Prepared::store(store, request::Tell::Classic(Tell::Word("STORED"))))
}

fn count(name: &Bytes, delta: &[u8], is_down: bool) -> Result<Prepared, Fault> {
    let target = Target { key: key(name)?, token: None, tells_token: false };
    let delta = number(delta).map_err(|_| Fault::Client("invalid numeric delta argument"))?;
    let change = Change::Count { is_down, delta, initial: None, expiry: Expiry::Keep };
    Ok(Prepared::Run(target.edit(change), request::Tell::Classic(Tell::Count)))
}

impl Tell {
    pub(super) fn write(self, reply: &Reply, output: &mut BytesMut) -> Result<(), Fault> {
        output.put_slice(&match (edited(reply)?, self) {
            (Edited::Done(_), Self::Word(done)) => line(done),
            (Edited::Done(after), Self::Count) => line(&after.number.to_string()),
            (Edited::NotStored, _) => line("NOT_STORED"),
            (Edited::Exists, _) => line("EXISTS"),
            (Edited::NotFound, _) => line("NOT_FOUND"),
            (Edited::NotNumeric, _) => return Err(Fault::NotNumeric),
        });
        Ok(())
    }
}

/// What follows all values.
pub(super) const END: &[u8] = b"END\r\n";

/// Tells of a value that was found.
pub(super) fn write_value(key: &[u8], value: &[u8], version: Option<u64>, output: &mut BytesMut) {
    let (bits, data) = flags::detach(value);
    output.reserve(key.len() + data.len() + VALUE_LINE);
    output.put_slice(b"VALUE ");
    output.put_slice(key);
    let size = data.len();
    // Only without room for them could they not be written.
    let _ = match version {
        Some(version) => write!(output, " {bits} {size} {version}"),
        None => write!(output, " {bits} {size}"),
    };
    output.put_slice(b"\r\n");
    output.put_slice(data);
    output.put_slice(b"\r\n");
}
