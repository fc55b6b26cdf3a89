//! `mg`, `ms`, `md`, `ma`, `mn` and `me`: a flag for everything that is wanted or told.

use super::{
    parser::Data,
    request::{self, Fault, Prepared, expiry, key, line, number},
    writes::{Store, Target, edited},
};
use crate::{Command, Reply};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::{BufMut as _, Bytes, BytesMut};
use shoal_commands::memcached::{After, Change, Edited, Mode, flags};
use shoal_node_base::limits;
use shoal_node_coordinator::{Expiry, GetReply, LeaseCommand, LeaseReply, LeaseState, LeaseTerms};
use shoal_proto::types::Tag;
use std::time::Duration;

/// How the answer to one command is told.
pub(super) struct Tell {
    verb: Verb,
    /// As the client wrote it.
    key: Bytes,
    /// A letter and its token, in the client's order.
    flags: Vec<Bytes>,
    /// Of the data that came with it.
    size: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verb {
    Get,
    Set,
    Delete,
    Count,
    Debug,
}

/// The flags that memcached knows. Every command takes them all, and heeds those that mean something to it.
const LETTERS: &[u8] = b"bcfhklqstuvCDEFIJLMNOPRST";

/// What flags can tell of a value.
#[derive(Default)]
struct Facts {
    token: Option<u64>,
    seconds_left: Option<i64>,
    bits: Option<u32>,
    size: Option<u64>,
    /// Told whatever the flags are.
    lease: Option<LeaseState>,
}

/// Turns a command into what is to be done about it.
pub(super) fn prepare(name: &Bytes, arguments: &[Bytes], data: &Data) -> Result<Prepared, Fault> {
    let verb = match &name[..] {
        b"mn" => return Ok(Prepared::Say(line("MN"))),
        b"mg" => Verb::Get,
        b"ms" => Verb::Set,
        b"md" => Verb::Delete,
        b"me" => Verb::Debug,
        _ => Verb::Count,
    };
    let (word, rest) = arguments.split_first().ok_or(Fault::Client("bad command line format"))?;
    // The length of the data has been read.
    let flags = if verb == Verb::Set { rest.get(1..).unwrap_or_default() } else { rest };
    let size = if let Data::Whole(data) = data { data.len() } else { 0 };
    let tell = Tell { verb, key: word.clone(), flags: flags.to_vec(), size };
    let compares = tell.wants(b'C');
    flags.iter().try_for_each(|flag| tell.check(flag[0], compares))?;
    let (target, told) = (tell.target()?, tell.read(b'T', expiry)?);
    let command = match (verb, told) {
        (Verb::Get, _) if tell.wants(b'N') || tell.wants(b'R') => {
            Command::Lease(target.key, Box::new(LeaseCommand::Acquire(tell.terms(told)?)))
        }
        (Verb::Get, Some(told)) => Command::GetAndExpire(target.key, told),
        (Verb::Get | Verb::Debug, _) => Command::Get(target.key),
        (Verb::Delete, _) => target.delete(),
        (Verb::Count, _) => target.edit(tell.count(told.unwrap_or(Expiry::Keep))?),
        (Verb::Set, _) => {
            let store = tell.store(target, data, told.unwrap_or(Expiry::Never))?;
            return Ok(Prepared::store(store, request::Tell::Meta(tell)));
        }
    };
    Ok(Prepared::Run(command, request::Tell::Meta(tell)))
}

/// What the flags ask for.
impl Tell {
    fn check(&self, letter: u8, compares: bool) -> Result<(), Fault> {
        match (letter, self.verb) {
            // Without a token to compare with, it changes nothing of a write.
            (b'I', Verb::Set) if !compares => Ok(()),
            (b'C', Verb::Set | Verb::Delete | Verb::Count) | (b'N', Verb::Count) => Ok(()),
            (b'C', _) => Err(Fault::Unsupported("only ms, md and ma take the flag C")),
            (b'N' | b'R', Verb::Get) => Ok(()),
            (b'N', _) => Err(Fault::Unsupported("only mg and ma take the flag N")),
            (b'R', _) => Err(Fault::Unsupported("only mg takes the flag R")),
            (b'E', _) => Err(Fault::Unsupported("nodes choose the CAS token of a value")),
            (b'I', _) => Err(Fault::Unsupported("no node keeps whether a value is stale")),
            (b'h' | b'l', Verb::Get) => Err(Fault::Unsupported("no node keeps when a value was last read")),
            _ if LETTERS.contains(&letter) => Ok(()),
            _ => Err(Fault::Client("invalid flag")),
        }
    }

    fn target(&self) -> Result<Target, Fault> {
        let name = match self.wants(b'b') {
            true => BASE64_STANDARD.decode(&self.key).map_err(|_| Fault::Client("bad base64 key"))?.into(),
            false => self.key.clone(),
        };
        Ok(Target { key: key(&name)?, token: self.read(b'C', number)?, tells_token: self.wants(b'c') })
    }

    fn store(&self, target: Target, data: &Data, expiry: Expiry) -> Result<Store, Fault> {
        let mode = match self.token(b'M') {
            None | Some(b"set") => Mode::Set,
            Some(letter) => Mode::of(letter).ok_or(Fault::Client("invalid mode for ms M token"))?,
        };
        target.store(mode, self.read(b'F', number)?.unwrap_or(0), data, expiry)
    }

    /// memcached's winner keeps its right until the item expires: `N` seconds after a miss, at most `R` after a hit.
    fn terms(&self, touch: Option<Expiry>) -> Result<LeaseTerms, Fault> {
        let (vivify, recache) = (self.read(b'N', millis)?, self.read(b'R', millis)?);
        let for_ms = vivify.or(recache).filter(|ms| *ms > 0).unwrap_or(u64::MAX).min(limits::LEASE_MS);
        let mut terms = LeaseTerms::new(for_ms, recache.unwrap_or(0), 0);
        (terms.on_miss, terms.ends_on_write, terms.touch) = (vivify.is_some(), true, touch);
        Ok(terms)
    }

    fn count(&self, afterwards: Expiry) -> Result<Change, Fault> {
        let is_down = match self.token(b'M') {
            None | Some(b"I" | b"+") => false,
            Some(b"D" | b"-") => true,
            Some(_) => return Err(Fault::Client("invalid mode for ma M token")),
        };
        let (delta, first) = (self.read(b'D', number)?.unwrap_or(1), self.read(b'J', number)?.unwrap_or(0));
        let initial = self.read(b'N', expiry)?.map(|expiry| (first, expiry));
        Ok(Change::Count { is_down, delta, initial, expiry: afterwards })
    }

    fn read<T>(&self, letter: u8, parse: fn(&[u8]) -> Result<T, Fault>) -> Result<Option<T>, Fault> {
        self.token(letter).map(parse).transpose()
    }

    fn token(&self, letter: u8) -> Option<&[u8]> {
        self.flags.iter().find_map(|flag| flag.strip_prefix(&[letter]))
    }

    fn wants(&self, letter: u8) -> bool {
        self.token(letter).is_some()
    }
}

/// The answers.
impl Tell {
    pub(super) fn write(self, reply: &Reply, output: &mut BytesMut) -> Result<(), Fault> {
        if let Reply::Value(reply) = reply {
            self.write_value(reply, LeaseState::Hit, output);
            return Ok(());
        }
        if let Reply::Leased(reply) = reply
            && let LeaseReply::Read { found, state, .. } = &**reply
        {
            self.write_value(found, *state, output);
            return Ok(());
        }
        let unchanged = Facts { token: (self.verb == Verb::Set).then_some(0), ..Facts::default() };
        match edited(reply)? {
            // Quiet is silent about what goes as expected.
            Edited::Done(_) if self.wants(b'q') => {}
            Edited::Done(after) => self.write_done(after, output),
            Edited::NotStored => self.write_line("NS", &unchanged, output),
            Edited::Exists => self.write_line("EX", &unchanged, output),
            Edited::NotFound => self.write_line("NF", &unchanged, output),
            Edited::NotNumeric => return Err(Fault::NotNumeric),
        }
        Ok(())
    }

    fn write_done(&self, After { token, number, ttl }: After, output: &mut BytesMut) {
        let facts = Facts { token: Some(token), ..Facts::default() };
        match self.verb {
            Verb::Count => {
                let facts = Facts { seconds_left: Some(seconds_left(ttl)), ..facts };
                self.write_hit(number.to_string().as_bytes(), &facts, output);
            }
            // A plain write tells no size.
            Verb::Set => {
                self.write_line("HD", &Facts { size: Some(number.max(self.size as u64)), ..facts }, output)
            }
            _ => self.write_line("HD", &Facts::default(), output),
        }
    }

    fn write_value(&self, GetReply { value, outcome }: &GetReply, lease: LeaseState, output: &mut BytesMut) {
        if value.is_none() && lease != LeaseState::Hit {
            return self.write_placeholder(lease, output);
        }
        let string = value.as_ref().filter(|value| value.collection().is_none());
        let Some((bits, data)) = string.map(|value| flags::detach(value.as_bytes())) else {
            if !self.wants(b'q') {
                self.write_line("EN", &Facts::default(), output);
            }
            return;
        };
        let (token, size, left) =
            (outcome.revision.map_or(0, Tag::to_bits), data.len() as u64, seconds_left(outcome.ttl));
        if self.verb == Verb::Debug {
            output.put_slice(b"ME ");
            output.put_slice(&self.key);
            output.put_slice(format!(" exp={left} cas={token} size={size}\r\n").as_bytes());
        } else {
            let facts = Facts {
                token: lease.token().or(Some(token)),
                seconds_left: Some(left),
                bits: Some(bits),
                size: Some(size),
                lease: Some(lease),
            };
            self.write_hit(data, &facts, output);
        }
    }

    /// The empty item that memcached would have stored.
    fn write_placeholder(&self, lease: LeaseState, output: &mut BytesMut) {
        let seconds_left = self.terms(None).ok().map(|terms| (terms.for_ms / 1_000).cast_signed());
        let token = lease.token().or(Some(0));
        self.write_hit(
            b"",
            &Facts { token, seconds_left, bits: Some(0), size: Some(0), lease: Some(lease) },
            output,
        );
    }

    fn write_hit(&self, data: &[u8], facts: &Facts, output: &mut BytesMut) {
        if !self.wants(b'v') {
            return self.write_line("HD", facts, output);
        }
        self.write_line(&format!("VA {}", data.len()), facts, output);
        output.put_slice(data);
        output.put_slice(b"\r\n");
    }

    /// The code, and what was wanted in the order in which it was. Clients count places.
    fn write_line(&self, code: &str, facts: &Facts, output: &mut BytesMut) {
        output.put_slice(code.as_bytes());
        for flag in &self.flags {
            let told = match flag[0] {
                b'O' => String::from_utf8_lossy(&flag[1..]).into_owned(),
                // What follows a key says how it is written.
                b'k' if self.wants(b'b') => format!("{} b", String::from_utf8_lossy(&self.key)),
                b'k' => String::from_utf8_lossy(&self.key).into_owned(),
                b'c' if let Some(token) = facts.token => token.to_string(),
                b't' if let Some(seconds) = facts.seconds_left => seconds.to_string(),
                b'f' if let Some(bits) = facts.bits => bits.to_string(),
                b's' if let Some(size) = facts.size => size.to_string(),
                _ => continue,
            };
            output.put_slice(&[b' ', flag[0]]);
            output.put_slice(told.as_bytes());
        }
        match facts.lease {
            Some(LeaseState::Granted(_)) => output.put_slice(b" W"),
            Some(LeaseState::Taken | LeaseState::Busy) => output.put_slice(b" Z"),
            Some(LeaseState::Hit) | None => {}
        }
        output.put_slice(b"\r\n");
    }
}

fn millis(seconds: &[u8]) -> Result<u64, Fault> {
    let seconds: u32 = number(seconds).or(Err(Fault::Client("N and R take a number of seconds from 0")))?;
    Ok(1_000 * u64::from(seconds))
}

/// Until the value expires; -1 for never.
fn seconds_left(ttl: Option<Duration>) -> i64 {
    ttl.map_or(-1, |ttl| i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX))
}
