//! What the Redis client of a run sends in one pipeline.
//!
//! Most commands are `GET`, `SET`, `DEL`, `EXISTS` and changes of expiry on keys that nobody else writes. RESP tells no tags, so only
//! without rivals can a judge tell that a write was lost. The other commands read and edit the keys of all clients. Some pipelines
//! increment many counters, so that vnodes share a round.

use super::{
    Reply, Request, Sighting,
    calls::{Hearsay, amount},
    decode,
};
use crate::{
    calls::{self, LARGE_BYTES, SMALL_BYTES},
    content::{KeyId, WriteId},
    options::Options,
};
use rand::{RngExt, rngs::StdRng};
use shoal_proto::types::{Consistency, Output};
use std::{ops::RangeInclusive, time::Duration};

/// The client that sends pipelines.
pub const CLIENT: u16 = 0;
/// Its own keys, which follow those of all clients. Guarantees hold among calls at one level, so half are for ONE and half for QUORUM.
pub const OWN_KEYS: u16 = 6;
/// Its counters, which follow them.
pub(crate) const COUNTERS: u16 = 48;
const COUNTING_PERCENT: u32 = 10;
const COMMANDS: RangeInclusive<u32> = 2..=10;
const AT_ONE_PERCENT: u32 = 40;
const SHARED_PERCENT: u32 = 20;
/// One that ends within the run, and one that does not.
const TTLS: [Duration; 2] = [Duration::from_millis(400), Duration::from_secs(3_600)];

/// Commands that are sent together.
#[derive(Debug)]
pub struct Pipeline {
    /// The level of the connection. Without one the node's defaults apply.
    pub level: Option<Consistency>,
    /// In order.
    pub commands: Vec<Command>,
}

/// One of them.
#[derive(Debug)]
pub struct Command {
    /// Names the call and its key.
    pub id: WriteId,
    /// What it asks for.
    pub request: Request,
    /// The level whose promises it has.
    pub level: Consistency,
    /// A value that it stores takes at least so many bytes.
    bytes: usize,
}

impl Pipeline {
    /// The next one, after the client has made `sequence` calls and the run has lasted for `elapsed`.
    pub fn draw(
        options: &Options,
        hearsay: &Hearsay,
        sequence: u32,
        elapsed: Duration,
        rng: &mut StdRng,
    ) -> Self {
        if rng.random_ratio(COUNTING_PERCENT, 100) {
            return Self::counting(counters(options).filter(|_| rng.random()), CLIENT, sequence);
        }
        let is_at_one = rng.random_ratio(AT_ONE_PERCENT, 100);
        let (level, first_key) = match is_at_one {
            true => (Consistency::One, options.keys),
            false => (Consistency::Quorum, options.keys + OWN_KEYS / 2),
        };
        let count = rng.random_range(COMMANDS);
        let draw = |sequence| {
            let id = |key| WriteId { client: CLIENT, sequence, key };
            if rng.random_ratio(SHARED_PERCENT, 100) {
                let call = calls::draw(options, elapsed, rng);
                let request = hearsay.request(id(call.key), call.action, rng);
                let is_known = matches!(request, Request::Read | Request::Add(_, None) | Request::Typed(..));
                // An edit takes a quorum on every connection.
                if is_known && (request.is_atomic() || !is_at_one) {
                    return Command { id: id(call.key), request, level: Consistency::Quorum, bytes: 0 };
                }
            }
            let key = KeyId(first_key + rng.random_range(0..OWN_KEYS / 2));
            let bytes =
                if rng.random_ratio(1, 50) { LARGE_BYTES.start } else { rng.random_range(0..SMALL_BYTES) };
            Command { id: id(key), request: draw_plain(sequence.into(), rng), level, bytes }
        };
        let commands = (sequence + 1..=sequence + count).map(draw).collect();
        Self { level: (!is_at_one).then_some(level), commands }
    }

    /// Increments each of `keys`, after `client` has made `sequence` calls.
    pub(crate) fn counting(keys: impl Iterator<Item = KeyId>, client: u16, sequence: u32) -> Self {
        let ids = keys.zip(sequence + 1..).map(|(key, sequence)| WriteId { client, sequence, key });
        let count = |id| Command {
            id,
            request: Request::Add(amount(id), None),
            level: Consistency::Quorum,
            bytes: 0,
        };
        Self { level: None, commands: ids.map(count).collect() }
    }
}

pub(crate) fn counters(options: &Options) -> impl Iterator<Item = KeyId> + use<> {
    (options.keys + OWN_KEYS..).take(COUNTERS.into()).map(KeyId)
}

fn draw_plain(value: u64, rng: &mut StdRng) -> Request {
    let ttl = TTLS.get(rng.random_range(0..=TTLS.len())).copied();
    match rng.random_range(0..100) {
        0..40 => Request::Read,
        40..62 => Request::Write(Some(value), None),
        62..70 => Request::Write(Some(value), ttl),
        70..80 => Request::Write(None, None),
        80..90 => Request::Expire(ttl.or(Some(TTLS[1]))),
        _ => Request::Exists,
    }
}

impl Command {
    /// In Redis's words, with a blank between two arguments.
    #[must_use]
    pub fn line(&self) -> String {
        let key = self.id.key;
        let set = |value: u64| format!("SET {key} {}{value}", "0".repeat(self.bytes));
        match self.request {
            Request::Read => format!("GET {key}"),
            Request::Exists => format!("EXISTS {key}"),
            Request::Write(Some(value), None) => set(value),
            Request::Write(Some(value), Some(ttl)) => format!("{} PX {}", set(value), ttl.as_millis()),
            Request::Write(None, _) => format!("DEL {key}"),
            Request::Expire(Some(ttl)) if ttl.subsec_millis() == 0 => {
                format!("EXPIRE {key} {}", ttl.as_secs())
            }
            Request::Expire(Some(ttl)) => format!("PEXPIRE {key} {}", ttl.as_millis()),
            Request::Add(amount, None) => format!("INCRBY {key} {amount}"),
            Request::Typed(collection, command) => collection.line(key, command),
            request => unreachable!("no pipeline draws {request:?}"),
        }
    }

    /// What the answer says.
    ///
    /// # Panics
    /// When it can only be the answer to another command.
    #[must_use]
    pub fn reply(&self, output: Output) -> Reply {
        match (self.request, output) {
            (Request::Typed(collection, command), output) => collection.reply(command, output),
            (Request::Read, Output::Bulk(value)) => {
                Reply::Value(Sighting { value: decode(&value), revision: 0 })
            }
            (Request::Read, Output::Nil) | (Request::Exists | Request::Expire(_), Output::Integer(0)) => {
                Reply::No
            }
            (Request::Exists | Request::Expire(_), Output::Integer(1))
            | (Request::Write(Some(_), _), Output::Status(_))
            | (Request::Write(None, _), Output::Integer(0 | 1)) => Reply::Yes,
            (Request::Add(..), Output::Integer(sum)) => Reply::Number(sum.cast_unsigned()),
            (_, output) => panic!("{self:?} has the answer {output:?}"),
        }
    }
}
