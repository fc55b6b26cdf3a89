//! Pure: the history of a run with atomic operations. Values are numbers there, so that every kind of call can meet every other.

pub mod calls;
pub mod collection;
pub mod pipeline;

use crate::{
    content::{Content, KeyId, WriteId},
    history::{Action, Answer, Operation, SimTime},
};
use collection::{Collection, Command};
use shoal_proto::types::{Consistency, Tag};
use std::{fmt, time::Duration};

/// A value as a client has seen it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sighting {
    /// The number, or the fencing token of a lock.
    pub value: u64,
    /// Its revision; 0 if the client was not told.
    pub revision: u64,
}

/// What a client asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    /// A plain read.
    Read,
    /// Whether the key has a value, over RESP.
    Exists,
    /// A plain write with its TTL; a deletion if it has no value.
    Write(Option<u64>, Option<Duration>),
    /// A flush of all keys.
    Flush,
    /// A change of expiry.
    Expire(Option<Duration>),
    /// An increment by this amount. A new counter gets the TTL.
    Add(u64, Option<Duration>),
    /// A compare-and-set.
    Swap {
        /// What the key must hold; `None` for no value.
        old: Option<Sighting>,
        /// `None` deletes the key.
        new: Option<u64>,
        /// The TTL of the new value.
        ttl: Option<Duration>,
    },
    /// Takes a lock.
    Lock(Duration),
    /// Renews the lock with this token.
    Renew(u64, Duration),
    /// Frees the lock with this token.
    Unlock(u64),
    /// A command on a collection, over RESP.
    Typed(Collection, Command),
}

impl Request {
    /// Whether it changes nothing.
    #[must_use]
    pub fn is_read(self) -> bool {
        matches!(self, Self::Read | Self::Exists | Self::Typed(_, Command::Get(_) | Command::GetAll))
    }

    /// Whether it takes a round, whatever its level.
    #[must_use]
    pub fn is_atomic(self) -> bool {
        !self.is_read() && !matches!(self, Self::Write(..) | Self::Flush)
    }
}

/// What it is told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// The value that a read has found, or a compare-and-set has stored.
    Value(Sighting),
    /// A count or a fencing token.
    Number(u64),
    /// Members of a collection, each with its count.
    Members(Vec<(u64, u64)>),
    /// The tag of a plain write or a flush.
    Written(Tag),
    /// The condition held, or a write over RESP is acknowledged.
    Yes,
    /// It did not, or a read has found no value.
    No,
    /// An error.
    Failed {
        /// The request may have taken effect, or may yet.
        maybe: bool,
        /// The error's text.
        error: String,
    },
}

/// One call of one client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exchange {
    /// Names the client, its call and the key.
    pub id: WriteId,
    /// The node it called; `None` when the client chose.
    pub via: Option<usize>,
    /// QUORUM or above, except on the keys that [pipelines](pipeline) use at ONE.
    pub level: Consistency,
    /// When the call began.
    pub start: SimTime,
    /// When it returned.
    pub end: SimTime,
    /// What was asked.
    pub request: Request,
    /// What was answered.
    pub reply: Reply,
    /// It is a command of a pipeline, and has the start and the end of that.
    pub is_pipelined: bool,
}

impl Exchange {
    /// Whether it is on `key` or on all keys.
    #[must_use]
    pub fn concerns(&self, key: KeyId) -> bool {
        self.id.key == key || self.request == Request::Flush
    }

    /// Whether one client has sent both in pipelines, and this one first. If both are answered, they take effect in that order.
    #[must_use]
    pub fn is_ahead_of(&self, other: &Self) -> bool {
        self.is_pipelined && self.id.client == other.id.client && self.id.sequence < other.id.sequence
    }

    /// Whether it is a command on a collection.
    #[must_use]
    pub fn is_typed(&self) -> bool {
        matches!(self.request, Request::Typed(..))
    }

    /// Whether it failed, and may take effect at any time after its start.
    #[must_use]
    pub fn is_in_doubt(&self) -> bool {
        matches!(self.reply, Reply::Failed { maybe: true, .. })
    }

    /// Whether it has an answer other than an error.
    #[must_use]
    pub fn is_answered(&self) -> bool {
        !matches!(self.reply, Reply::Failed { .. })
    }

    /// The call as a plain read or write, for judges of times and failures. Its tag and value mean nothing.
    #[must_use]
    pub fn outline(&self) -> Operation {
        let Self { id: WriteId { client, sequence, key }, via, level, start, end, .. } = *self;
        let action = match self.request {
            request if request.is_read() => Action::Read,
            Request::Flush => Action::Flush,
            _ => Action::Write { ttl: None },
        };
        let (tag, expires_at, reached) = (Tag::FIRST, None, level);
        let answer = match (self.reply.clone(), action) {
            (Reply::Failed { maybe, error }, _) => Answer::Failed { maybe, error },
            (Reply::No, _) => Answer::Miss { tag: None, reached },
            (_, Action::Read) => Answer::Hit { content: Content::Of(self.id), tag, expires_at, reached },
            _ => Answer::Acknowledged { tag, expires_at, superseded_by: None, reached },
        };
        Operation { client, sequence, via, key, action, level, start, end, answer }
    }
}

/// The number in a value. A damaged value gives 0, which no client stores.
pub(crate) fn decode(value: &[u8]) -> u64 {
    let first_word = value.split(|byte| *byte == b' ').next().unwrap_or_default();
    String::from_utf8_lossy(first_word).trim_start_matches("lock:").parse().unwrap_or(0)
}

impl fmt::Display for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, via, level, start, end, request, reply, .. } = self;
        write!(f, "[{start} {end}] {id} ")?;
        via.map_or(Ok(()), |node| write!(f, "via node {node} "))?;
        write!(f, "{level} {} {request:?} -> {reply:?}", id.key)
    }
}
