//! A key of a Redis client: how a call on it is worded, and what the reply means.

use crate::{
    history::SimTime,
    judges::elements::{Answer, Call, Expected},
    workload::resp::Failure,
};
use rand::{RngExt as _, rngs::StdRng};
use shoal_proto::types::{self, Keyspace, Output};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Queue,
    Session,
    /// A string with an expiry beyond the run.
    Page,
    /// A page that is written at ONE.
    Fragment,
    Counter,
    Set,
    Hash,
}

pub(super) struct Key {
    pub(super) name: String,
    pub(super) kind: Kind,
    pub(super) is_single_slot: bool,
    /// What its client believes that it holds.
    pub(super) expected: Expected,
    /// When its last change has ended.
    pub(super) changed: SimTime,
}

impl Key {
    pub(super) fn expires(&self) -> bool {
        matches!(self.kind, Kind::Page | Kind::Fragment)
    }

    /// As the nodes store it, if it is in the first database.
    pub(super) fn stored(&self) -> Option<types::Key> {
        types::Key::new(self.name.clone()).ok().filter(|_| !self.is_single_slot)
    }

    /// As the nodes store it, in whichever database.
    pub(super) fn in_store(&self) -> types::Key {
        let keyspace = Keyspace::new(u8::from(self.is_single_slot)).expect("there are more");
        keyspace.key(self.name.as_bytes()).expect("it is short")
    }

    /// The first command of the connection that `call` takes.
    pub(super) fn setup(&self, call: Call) -> &'static str {
        match (call, self.kind) {
            _ if self.is_single_slot => "SELECT 1",
            (Call::Touch | Call::List, _) | (Call::Set(_), Kind::Fragment) => "SELECT 0",
            _ => "CL QUORUM",
        }
    }

    pub(super) fn line(&self, (call, bytes): (Call, usize), rng: &mut StdRng) -> String {
        let (name, expiry) = (&self.name, if self.expires() { " EX 3600" } else { "" });
        match (call, self.kind) {
            (Call::Read, Kind::Queue) => format!("LRANGE {name} 0 -1"),
            (Call::Read, Kind::Set) => format!("SMEMBERS {name}"),
            (Call::Read, Kind::Hash) => format!("HKEYS {name}"),
            (Call::Read, _) => format!("GET {name}"),
            (Call::Set(value), _) => format!("SET {name} {}{expiry}", padded(value, bytes)),
            (Call::Replace(value), _) => format!("SET {name} {value} XX{expiry}"),
            (Call::Add(member), Kind::Set) => format!("SADD {name} {member}"),
            (Call::Add(field), Kind::Hash) => format!("HSET {name} {field} 1"),
            (Call::Add(job), _) => format!("RPUSH {name} {}", padded(job, bytes)),
            (Call::Remove(member), Kind::Set) => format!("SREM {name} {member}"),
            (Call::Remove(field), _) => format!("HDEL {name} {field}"),
            (Call::Pop, _) => format!("LPOP {name}"),
            (Call::Increment, _) => format!("INCR {name}"),
            (Call::Touch, _) => format!("EXPIRE {name} 3600"),
            (Call::List, _) => unreachable!("a listing names no key"),
            (Call::Delete, Kind::Fragment) => format!("GETDEL {name}"),
            (Call::Delete, _) if rng.random_ratio(1, 4) => format!("PEXPIRE {name} 1"),
            (Call::Delete, _) => format!("DEL {name}"),
        }
    }
}

pub(super) fn padded(number: u64, bytes: usize) -> String {
    format!("{number}{}", ".".repeat(bytes))
}

pub(super) fn answer(call: Call, output: &Result<Output, Failure>) -> Answer {
    match output {
        Err(Failure { maybe: true, .. }) => Answer::InDoubt,
        Err(_) => Answer::Refused,
        Ok(Output::Nil | Output::Integer(0)) => Answer::Missing,
        Ok(Output::Integer(count)) if call == Call::Increment => Answer::Done(vec![*count as u64]),
        Ok(Output::Array(items)) => Answer::Done(items.iter().filter_map(element).collect()),
        Ok(single) => Answer::Done(element(single).into_iter().collect()),
    }
}

/// A damaged element gives 0, which nobody has written.
fn element(output: &Output) -> Option<u64> {
    let Output::Bulk(bytes) = output else { return None };
    Some(String::from_utf8_lossy(bytes.split(|byte| *byte == b'.').next()?).parse().unwrap_or(0))
}
