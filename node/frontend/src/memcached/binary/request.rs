//! What a packet asks for, and how the answer to it is told.

use super::{
    super::{
        parser::Data,
        request::{CommandResult, Fault, MAX_KEY_BYTES, expiry_of},
        writes::{Store, Target, edited},
    },
    packet::{Head, Packet},
};
use crate::{Command, Reply};
use bytes::{Buf as _, Bytes, BytesMut};
use shoal_commands::memcached::{Change, Edited, Mode, flags};
use shoal_node_coordinator::{Expiry, GetReply};
use shoal_proto::types::{Key, Tag};

/// What a request comes to.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::memcached) enum Asked {
    /// Run this.
    Run(Command),
    /// Delete the old value, since the new one is too large.
    Drop(Command),
    /// Drop all keys, at once or later.
    Flush(Expiry),
    /// Say that it was done, or this.
    Say(&'static str),
    /// Tell the node's counters, of this kind.
    Statistics(Option<Bytes>),
    /// Tell how clients can prove who they are.
    Mechanisms,
    /// Let in a user by its name and its secret.
    Prove(Bytes),
    /// Close the connection.
    Quit,
}

/// What opcodes stand for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verb {
    Get,
    GetAndTouch,
    Store(Mode),
    Increment,
    Decrement,
    Delete,
    Touch,
    Flush,
    Noop,
    Version,
    Statistics,
    Verbosity,
    Quit,
    Mechanisms,
    Prove,
}

/// How an answer is told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Manner {
    /// Always.
    Plain,
    /// With the key.
    Keyed,
    /// Not if it is what was to be expected.
    Quiet,
    /// Both.
    QuietKeyed,
}

impl Head {
    fn verb(self) -> Option<(Verb, Manner)> {
        use Manner::{Keyed, Plain, Quiet, QuietKeyed};
        Some(match self.opcode {
            0x00 => (Verb::Get, Plain),
            0x01 => (Verb::Store(Mode::Set), Plain),
            0x02 => (Verb::Store(Mode::Add), Plain),
            0x03 => (Verb::Store(Mode::Replace), Plain),
            0x04 => (Verb::Delete, Plain),
            0x05 => (Verb::Increment, Plain),
            0x06 => (Verb::Decrement, Plain),
            0x07 => (Verb::Quit, Plain),
            0x08 => (Verb::Flush, Plain),
            0x09 => (Verb::Get, Quiet),
            0x0a => (Verb::Noop, Plain),
            0x0b => (Verb::Version, Plain),
            0x0c => (Verb::Get, Keyed),
            0x0d => (Verb::Get, QuietKeyed),
            0x0e => (Verb::Store(Mode::Append), Plain),
            0x0f => (Verb::Store(Mode::Prepend), Plain),
            0x10 => (Verb::Statistics, Plain),
            0x11 => (Verb::Store(Mode::Set), Quiet),
            0x12 => (Verb::Store(Mode::Add), Quiet),
            0x13 => (Verb::Store(Mode::Replace), Quiet),
            0x14 => (Verb::Delete, Quiet),
            0x15 => (Verb::Increment, Quiet),
            0x16 => (Verb::Decrement, Quiet),
            0x17 => (Verb::Quit, Quiet),
            0x18 => (Verb::Flush, Quiet),
            0x19 => (Verb::Store(Mode::Append), Quiet),
            0x1a => (Verb::Store(Mode::Prepend), Quiet),
            0x1b => (Verb::Verbosity, Plain),
            0x1c => (Verb::Touch, Plain),
            0x1d => (Verb::GetAndTouch, Plain),
            0x1e => (Verb::GetAndTouch, Quiet),
            0x20 => (Verb::Mechanisms, Plain),
            0x21 => (Verb::Prove, Plain),
            0x23 => (Verb::GetAndTouch, Keyed),
            0x24 => (Verb::GetAndTouch, QuietKeyed),
            _ => return None,
        })
    }

    /// Whether it is a read and no more.
    pub(super) fn is_get(self) -> bool {
        matches!(self.verb(), Some((Verb::Get, _)))
    }

    fn is_quiet(self) -> bool {
        matches!(self.verb(), Some((_, Manner::Quiet | Manner::QuietKeyed)))
    }

    fn is_keyed(self) -> bool {
        matches!(self.verb(), Some((_, Manner::Keyed | Manner::QuietKeyed)))
    }
}

const DONE: u16 = 0x00;
const NOT_FOUND: u16 = 0x01;
const EXISTS: u16 = 0x02;
const NOT_STORED: u16 = 0x05;
/// The expiry of a counter that is not to be created.
const NO_INITIAL: u32 = u32::MAX;
const INVALID: Fault = Fault::Client("invalid arguments");

/// Turns a packet into what is to be done about it.
pub(in crate::memcached) fn prepare(packet: &Packet) -> Result<Asked, Fault> {
    let (verb, _) = packet.head.verb().ok_or(Fault::Unknown)?;
    let (extras, has_value) = match verb {
        Verb::Store(Mode::Append | Mode::Prepend) => (&[0][..], true),
        Verb::Store(_) => (&[8][..], true),
        Verb::Increment | Verb::Decrement => (&[20][..], false),
        Verb::Touch | Verb::GetAndTouch | Verb::Verbosity => (&[4][..], false),
        Verb::Flush => (&[0, 4][..], false),
        Verb::Prove => (&[0][..], true),
        _ => (&[0][..], false),
    };
    let has_none = matches!(&packet.value, Data::Whole(value) if value.is_empty());
    if !extras.contains(&packet.extras.len()) || !(has_value || has_none) {
        return Err(INVALID);
    }
    let key = || {
        let key = Key::new(packet.key.clone()).ok();
        key.filter(|key| (1..=MAX_KEY_BYTES).contains(&key.as_bytes().len())).ok_or(INVALID)
    };
    let token = Some(packet.version).filter(|token| *token != 0);
    let target = || key().map(|key| Target { key, token, tells_token: !packet.head.is_quiet() });
    let mut extras = packet.extras.clone();
    Ok(match verb {
        Verb::Get => Asked::Run(Command::Get(key()?)),
        Verb::GetAndTouch => Asked::Run(Command::GetAndExpire(key()?, expiry_of(extras.get_u32().into()))),
        Verb::Touch => Asked::Run(Command::Expire(key()?, expiry_of(extras.get_u32().into()))),
        Verb::Store(mode) => store(target()?, mode, extras, &packet.value)?,
        Verb::Increment | Verb::Decrement => {
            Asked::Run(target()?.edit(count(verb == Verb::Decrement, extras)))
        }
        Verb::Delete => Asked::Run(target()?.delete()),
        Verb::Flush if extras.is_empty() => Asked::Flush(Expiry::Never),
        Verb::Flush => Asked::Flush(expiry_of(extras.get_u32().into())),
        Verb::Statistics => Asked::Statistics(Some(packet.key.clone()).filter(|kind| !kind.is_empty())),
        Verb::Version => Asked::Say(super::super::VERSION),
        Verb::Noop | Verb::Verbosity => Asked::Say(""),
        Verb::Quit => Asked::Quit,
        Verb::Mechanisms => Asked::Mechanisms,
        Verb::Prove => match &packet.value {
            Data::Whole(shown) if packet.key == "PLAIN" => Asked::Prove(shown.clone()),
            _ => return Err(INVALID),
        },
    })
}

fn store(target: Target, mode: Mode, mut extras: Bytes, data: &Data) -> Result<Asked, Fault> {
    // In this protocol a token turns `add` into `cas`.
    let mode = if mode == Mode::Add && target.token.is_some() { Mode::Set } else { mode };
    let (bits, exptime) = if extras.is_empty() { (0, 0) } else { (extras.get_u32(), extras.get_u32()) };
    Ok(match target.store(mode, bits, data, expiry_of(exptime.into()))? {
        Store::Run(command) => Asked::Run(command),
        Store::Drop(command) => Asked::Drop(command),
    })
}

fn count(is_down: bool, mut extras: Bytes) -> Change {
    let (delta, first, exptime) = (extras.get_u64(), extras.get_u64(), extras.get_u32());
    let initial = (exptime != NO_INITIAL).then(|| (first, expiry_of(exptime.into())));
    Change::Count { is_down, delta, initial, expiry: Expiry::Keep }
}

impl Head {
    /// Tells what came of a command for `key`.
    pub(in crate::memcached) fn tell(self, key: &[u8], answer: CommandResult, output: &mut BytesMut) {
        let key = if self.is_keyed() { key } else { &[] };
        match answer {
            Ok(Reply::Value(GetReply { value: Some(value), outcome })) if value.collection().is_none() => {
                let (bits, data) = flags::detach(value.as_bytes());
                let version = outcome.revision.map_or(0, Tag::to_bits);
                self.answer(DONE, version, [&bits.to_be_bytes(), key, data], output);
            }
            Ok(Reply::Value(_)) if self.is_quiet() => {}
            Ok(Reply::Value(_)) if self.is_keyed() => self.answer(NOT_FOUND, 0, [&[], key, &[]], output),
            Ok(Reply::Value(_)) => self.missed(output),
            Ok(reply) => match edited(&reply) {
                Ok(edited) => self.tell_write(edited, output),
                Err(fault) => self.refuse(&fault, output),
            },
            Err(fault) => self.refuse(&fault, output),
        }
    }

    fn tell_write(self, edited: Edited, output: &mut BytesMut) {
        match (edited, self.verb().map(|(verb, _)| verb)) {
            (Edited::Done(_), _) if self.is_quiet() => {}
            (Edited::Done(after), Some(Verb::Increment | Verb::Decrement)) => {
                self.answer(DONE, after.token, [&[], &[], &after.number.to_be_bytes()], output);
            }
            (Edited::Done(after), _) => self.answer(DONE, after.token, [&[]; 3], output),
            (Edited::Exists, _) | (Edited::NotStored, Some(Verb::Store(Mode::Add))) => {
                self.answer(EXISTS, 0, [&[], &[], b"Data exists for key."], output);
            }
            (Edited::NotFound, _) | (Edited::NotStored, Some(Verb::Store(Mode::Replace))) => {
                self.missed(output)
            }
            (Edited::NotStored, _) => self.answer(NOT_STORED, 0, [&[], &[], b"Not stored."], output),
            (Edited::NotNumeric, _) => self.refuse(&Fault::NotNumeric, output),
        }
    }

    fn missed(self, output: &mut BytesMut) {
        self.answer(NOT_FOUND, 0, [&[], &[], b"Not found"], output);
    }

    /// Tells that it was done, and `words` if there are any.
    pub(in crate::memcached) fn done(self, words: &str, output: &mut BytesMut) {
        if !self.is_quiet() {
            self.answer(DONE, 0, [&[], &[], words.as_bytes()], output);
        }
    }

    /// Tells one of many facts.
    pub(in crate::memcached) fn fact(self, name: &str, value: &str, output: &mut BytesMut) {
        self.answer(DONE, 0, [&[], name.as_bytes(), value.as_bytes()], output);
    }

    /// Tells why it was not done, however quiet it was to be.
    pub(in crate::memcached) fn refuse(self, fault: &Fault, output: &mut BytesMut) {
        self.answer(fault.status(), 0, [&[], &[], fault.to_string().as_bytes()], output);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn asked(
        opcode: u8,
        version: u64,
        extras: &'static [u8],
        key: &'static str,
        value: &'static str,
    ) -> Result<Asked, Fault> {
        let mut head = vec![0x80, opcode];
        head.resize(24, 0);
        let head = Head::read(&head).unwrap();
        prepare(&Packet {
            head,
            version,
            extras: extras.into(),
            key: key.into(),
            value: Data::Whole(value.into()),
        })
    }

    #[test]
    fn packets_are_commands_or_refused_with_a_status() {
        let key = || Key::new("k").unwrap();
        let soon = Expiry::After(Duration::from_secs(5));
        let value = flags::attach(1, "v".into()).unwrap();
        for (found, expected) in [
            (asked(0x0d, 0, b"", "k", ""), Ok(Asked::Run(Command::Get(key())))),
            (
                asked(0x11, 0, b"\0\0\0\x01\0\0\0\x05", "k", "v"),
                Ok(Asked::Run(Command::Set(key(), value, soon))),
            ),
            (asked(0x1c, 0, b"\0\0\0\x05", "k", ""), Ok(Asked::Run(Command::Expire(key(), soon)))),
            (asked(0x08, 0, b"", "", ""), Ok(Asked::Flush(Expiry::Never))),
            (asked(0x08, 0, b"\0\0\0\x05", "", ""), Ok(Asked::Flush(soon))),
            (asked(0x21, 0, b"", "PLAIN", "\0a\0b"), Ok(Asked::Prove("\0a\0b".into()))),
            (asked(0x21, 0, b"", "CRAM-MD5", ""), Err(INVALID)),
            (asked(0x00, 0, b"", "", ""), Err(INVALID)),
            (asked(0x00, 0, b"1234", "k", ""), Err(INVALID)),
            (asked(0x04, 0, b"", "k", "v"), Err(INVALID)),
            (asked(0x01, 0, b"", "k", "v"), Err(INVALID)),
            (asked(0x05, 0, b"12345678", "k", ""), Err(INVALID)),
            (asked(0x0e, 9, b"12345678", "k", "v"), Err(INVALID)),
            (asked(0x77, 0, b"", "", ""), Err(Fault::Unknown)),
        ] {
            assert_eq!(found, expected);
        }
        let statuses = [INVALID, Fault::NotNumeric, Fault::Unknown].map(|fault| fault.status());
        assert_eq!(statuses, [0x04, 0x06, 0x81]);
    }
}
