//! The operations on collections that gRPC and REST offer, as programs. A TTL of 0 means none.

use super::Result;
use crate::{
    Item, ProgramError, Typed, Workspace, float,
    program::call,
    table::{self, prelude::*},
    typed::{decimal, expiry, number},
};
use bytes::Bytes;
use shoal_proto::types::{Key, Output, Program, UnixMillis, ValueType};
use std::sync::Arc;

pub(crate) const EXPIRING: &str = "SHOAL.EXPIRING";

pub(crate) const COMMANDS: &[Command] =
    &[Command::internal(EXPIRING, -5, Event::EXPIRY, expiring).checked_as("EXPIRE")];

/// A member of a sorted set, and its score.
pub type Scored = (Bytes, f64);

/// The members between two scores, both included.
pub struct ScoreRange {
    /// The lowest score, if there is a bound.
    pub min: Option<f64>,
    /// The highest.
    pub max: Option<f64>,
    /// The highest comes first.
    pub descending: bool,
    /// So many members are skipped.
    pub offset: u32,
    /// At most so many are returned.
    pub limit: Option<u32>,
}

impl<T> Typed<T> {
    /// Lets the key expire `ttl_ms` after this edit, in the same step.
    #[doc(hidden)]
    pub fn expiring(mut self, ttl_ms: u64) -> Self {
        if ttl_ms > 0 {
            let Program { keys, arguments } = Arc::make_mut(&mut self.program);
            arguments.splice(0..0, [EXPIRING.into(), keys[0].name.clone(), decimal(ttl_ms)]);
        }
        self
    }
}

/// `SHOAL.EXPIRING key ttl command argument...`
fn expiring(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (key, expires_at, edit) = (&arguments[1], expiry(&arguments[2], workspace.now())?, &arguments[3..]);
    if !table::find(edit).is_some_and(Command::runs_in_programs) {
        return Err(ProgramError::UnknownCommand);
    }
    let output = call(workspace, edit)?;
    if let Some(item) = workspace.item(key)?.cloned() {
        workspace.set(key, Item { expires_at, ..item })?;
    }
    Ok(output)
}

/// The number of elements, or of bytes of a string.
pub fn length(key: Key, value_type: ValueType) -> Typed<i64> {
    let name = match value_type {
        ValueType::Hash => "HLEN",
        ValueType::Set => "SCARD",
        ValueType::SortedSet => "ZCARD",
        ValueType::List => "LLEN",
        _ => "STRLEN",
    };
    Typed::new(Program::on(key, name, []), number)
}

/// `HMGET`
pub fn hash_get(key: Key, fields: Vec<Bytes>) -> Typed<Vec<Option<Bytes>>> {
    Typed::new(Program::on(key, "HMGET", fields), |output| Some(parts(output)?.iter().map(bytes).collect()))
}

/// The milliseconds that a field has left, if it exists and expires.
pub fn hash_ttl(key: Key, field: Bytes) -> Typed<Option<i64>> {
    Typed::new(Program::on(key, "HPTTL", ["FIELDS".into(), decimal(1), field]), |output| {
        number(parts(output)?.first()?).map(|ttl| (ttl >= 0).then_some(ttl))
    })
}

/// `HSET`, or `HSETEX` with a TTL.
pub fn hash_set(key: Key, fields: Vec<(Bytes, Bytes)>, ttl_ms: u64) -> Typed<()> {
    let (name, mut arguments) = match ttl_ms {
        0 => ("HSET", Vec::new()),
        _ => (
            "HSETEX",
            vec!["PX".into(), decimal(ttl_ms.min(UnixMillis::MAX.0)), "FIELDS".into(), decimal(fields.len())],
        ),
    };
    arguments.extend(fields.into_iter().flat_map(|(name, value)| [name, value]));
    Typed::new(Program::on(key, name, arguments), |_| Some(()))
}

/// `HDEL`
pub fn hash_remove(key: Key, fields: Vec<Bytes>) -> Typed<i64> {
    Typed::new(Program::on(key, "HDEL", fields), number)
}

/// `HINCRBY`
pub fn hash_increment(key: Key, field: Bytes, amount: i64) -> Typed<i64> {
    Typed::new(Program::on(key, "HINCRBY", [field, decimal(amount)]), number)
}

/// `SMISMEMBER`
pub fn set_contains(key: Key, members: Vec<Bytes>) -> Typed<Vec<bool>> {
    Typed::new(Program::on(key, "SMISMEMBER", members), |output| {
        parts(output)?.iter().map(|flag| Some(number(flag)? != 0)).collect()
    })
}

/// `SADD`
pub fn set_add(key: Key, members: Vec<Bytes>) -> Typed<i64> {
    Typed::new(Program::on(key, "SADD", members), number)
}

/// `SREM`
pub fn set_remove(key: Key, members: Vec<Bytes>) -> Typed<i64> {
    Typed::new(Program::on(key, "SREM", members), number)
}

/// The rank and the score of a member.
pub fn sorted_set_rank(key: Key, member: Bytes, descending: bool) -> Typed<Option<(u64, f64)>> {
    let name = if descending { "ZREVRANK" } else { "ZRANK" };
    Typed::new(Program::on(key, name, [member, "WITHSCORE".into()]), |output| match parts(output)? {
        [rank, score] => Some(Some((number(rank)?.cast_unsigned(), double(score)?))),
        _ => Some(None),
    })
}

/// `ZRANGEBYSCORE` or `ZREVRANGEBYSCORE`
pub fn sorted_set_range(key: Key, range: ScoreRange) -> Typed<Vec<Scored>> {
    let [min, max] = [range.min.unwrap_or(f64::NEG_INFINITY), range.max.unwrap_or(f64::INFINITY)].map(spell);
    let (name, from, to) =
        if range.descending { ("ZREVRANGEBYSCORE", max, min) } else { ("ZRANGEBYSCORE", min, max) };
    let [offset, limit] = [range.offset, range.limit.unwrap_or(u32::MAX)].map(decimal);
    Typed::new(
        Program::on(key, name, [from, to, "WITHSCORES".into(), "LIMIT".into(), offset, limit]),
        |output| {
            parts(output)?.as_chunks().0.iter().map(|[name, score]| bytes(name).zip(double(score))).collect()
        },
    )
}

/// `ZADD`
pub fn sorted_set_add(key: Key, members: Vec<Scored>) -> Typed<i64> {
    let arguments = members.into_iter().flat_map(|(name, score)| [spell(score), name]);
    Typed::new(Program::on(key, "ZADD", arguments), number)
}

/// `ZREM`
pub fn sorted_set_remove(key: Key, members: Vec<Bytes>) -> Typed<i64> {
    Typed::new(Program::on(key, "ZREM", members), number)
}

/// `ZINCRBY`
pub fn sorted_set_increment(key: Key, member: Bytes, amount: f64) -> Typed<f64> {
    Typed::new(Program::on(key, "ZINCRBY", [spell(amount), member]), double)
}

/// `LRANGE`
pub fn list_range(key: Key, start: i64, stop: i64) -> Typed<Vec<Bytes>> {
    Typed::new(Program::on(key, "LRANGE", [start, stop].map(decimal)), items)
}

/// `LPUSH` or `RPUSH`
pub fn list_push(key: Key, items: Vec<Bytes>, front: bool) -> Typed<i64> {
    Typed::new(Program::on(key, if front { "LPUSH" } else { "RPUSH" }, items), number)
}

/// `LPOP` or `RPOP`
pub fn list_pop(key: Key, count: u64, front: bool) -> Typed<Vec<Bytes>> {
    Typed::new(Program::on(key, if front { "LPOP" } else { "RPOP" }, [decimal(count)]), items)
}

/// `LTRIM`
pub fn list_trim(key: Key, start: i64, stop: i64) -> Typed<()> {
    Typed::new(Program::on(key, "LTRIM", [start, stop].map(decimal)), |_| Some(()))
}

fn spell(score: f64) -> Bytes {
    float::text(score).into()
}

fn parts(output: &Output) -> Option<&[Output]> {
    match output {
        Output::Array(parts) | Output::Pairs(parts) => Some(parts),
        Output::NilArray => Some(&[]),
        _ => None,
    }
}

fn items(output: &Output) -> Option<Vec<Bytes>> {
    parts(output)?.iter().map(bytes).collect()
}

fn bytes(output: &Output) -> Option<Bytes> {
    if let Output::Bulk(bytes) = output { Some(bytes.clone()) } else { None }
}

fn double(output: &Output) -> Option<f64> {
    if let Output::Double(text) = output { text.parse().ok() } else { None }
}
