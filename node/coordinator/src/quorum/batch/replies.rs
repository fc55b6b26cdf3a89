//! The results of the requests of a batch that have ended.

use super::{Batch, Job, Payload, Request, Stage};
use crate::{CoordinatorError, ExistedReply, GetReply, Outcome, QueryReply, RequestOptions};
use shoal_node_base::metrics::Operation;
use shoal_proto::types::{Consistency, Entry, Key, Output, Program, UnixMillis, Value, Version};
use std::sync::Arc;

/// What a read has found.
#[derive(Debug, Clone, Default)]
pub(crate) struct Found {
    /// The newest version, as of now; `None` when nobody holds anything. It may lack the hash of the value.
    pub version: Option<Version>,
    /// Its value, if that was read.
    pub value: Option<Value>,
    pub is_collection: bool,
    pub asked: u8,
    pub answered: u8,
    /// All owners that have answered hold it.
    pub is_agreed: bool,
    pub repaired: bool,
    /// An owner that lacks the key is not known to be complete.
    pub has_gap: bool,
    /// Nothing is there, though the caller's session has seen a version: it is settled that it is gone, or it was evicted, or died
    /// with its holders.
    pub forgotten: bool,
}

/// What a write has come to.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Written {
    pub outcome: Outcome,
    /// A deletion has found a value, or an expiry was changed.
    pub existed: bool,
}

/// Which reply a request has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Get,
    Exists,
    Query,
    Edit,
    Set,
    Delete,
    Expire,
    GetAndExpire,
}

/// What a request has come to, where it lies.
#[derive(Debug, Clone, Copy)]
pub enum Ending<'a> {
    String(&'a [u8]),
    /// A read of a string has found one.
    Collection,
    Miss,
    /// Whether the key existed.
    Existed(bool),
    Output(&'a Output),
    Stored,
    Failed(&'a CoordinatorError),
}

impl Found {
    /// The same read, with `entry` as its result.
    pub(crate) fn holding(self, entry: Option<Entry>) -> Self {
        let (version, value) = (entry.as_ref().map(Entry::rank), entry.and_then(Entry::into_value));
        let is_collection = value.as_ref().is_some_and(|value| value.collection().is_some());
        Self { version, value, is_collection, is_agreed: false, ..self }
    }

    #[inline]
    pub(crate) fn is_live(&self) -> bool {
        self.version.is_some_and(|version| !version.dead)
    }

    /// `None` also if it has a value that was not read.
    pub(crate) fn entry(&self) -> Option<Entry> {
        let Version { tag, touch, expires_at, touched_at, dead, .. } = self.version?;
        let entry = match dead {
            true => Entry::marker(tag, touch, expires_at),
            false => Entry::live(tag, touch, expires_at, self.value.clone()?),
        };
        Some(entry.touched_at(touched_at))
    }

    /// See [`Entry::key_expiry`].
    #[inline]
    pub(crate) fn key_expiry(&self) -> Option<UnixMillis> {
        match self.is_collection.then(|| self.entry()).flatten() {
            Some(entry) => entry.key_expiry(),
            None => self.version?.expires_at,
        }
    }
}

impl Kind {
    /// What it counts as.
    #[doc(hidden)]
    #[inline]
    pub fn operation(self) -> Operation {
        match self {
            Self::Get | Self::Exists | Self::Query => Operation::Get,
            Self::Set => Operation::Set,
            Self::Edit => Operation::Atomic,
            Self::Delete => Operation::Delete,
            Self::Expire | Self::GetAndExpire => Operation::Expire,
        }
    }
}

impl Job {
    #[inline]
    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::Get(_) | Self::Search | Self::Dump | Self::Entry => Kind::Get,
            Self::Exists | Self::Version => Kind::Exists,
            Self::Query(_) => Kind::Query,
            Self::Edit => Kind::Edit,
            Self::Set(..) | Self::Store(_) => Kind::Set,
            Self::Delete => Kind::Delete,
            Self::Expire(expire) if expire.reads => Kind::GetAndExpire,
            Self::Expire(_) => Kind::Expire,
        }
    }
}

impl Request {
    /// Whether it has read a value. It counts as a hit if another node has run its query.
    #[inline]
    fn has_found(&self) -> bool {
        match &self.stage {
            Stage::Found(found) => found.is_live(),
            Stage::Written(written) => written.existed,
            stage => matches!(stage, Stage::Queried),
        }
    }
}

impl Batch<'_> {
    #[inline]
    pub fn kind(&self, number: usize) -> Kind {
        self.requests[number].job.kind()
    }

    /// The level that was chosen for a request.
    #[inline]
    pub fn level(&self, number: usize) -> Consistency {
        self.requests[number].level
    }

    pub fn key(&self, number: usize) -> Key {
        self.requests[number].key.to_key(&self.shared.bytes)
    }

    /// The program of a query.
    pub fn program(&self, number: usize) -> Option<&Arc<Program>> {
        if let Job::Query(program) = &self.requests[number].job { Some(program) } else { None }
    }

    /// The options of a request, with the time that it has left.
    pub fn rest(&self, number: usize) -> RequestOptions {
        let Request { options, timeout, .. } = &self.requests[number];
        options.within(timeout.saturating_sub(self.shared.began.elapsed()))
    }

    /// Whether a read has found a value.
    #[inline]
    pub fn has_found(&self, number: usize) -> bool {
        self.requests[number].has_found()
    }

    #[inline]
    pub fn error(&self, number: usize) -> Option<&CoordinatorError> {
        if let Stage::Failed(error) = &self.requests[number].stage { Some(error) } else { None }
    }

    /// The result of a request, without a copy.
    #[inline]
    pub fn ending(&self, number: usize) -> Ending<'_> {
        let request = &self.requests[number];
        let value = match (request.job.kind(), &request.stage, &request.payload) {
            (_, Stage::Failed(error), _) => return Ending::Failed(error),
            (Kind::Set, ..) => return Ending::Stored,
            (Kind::Exists, ..) => return Ending::Existed(request.has_found()),
            (Kind::Delete | Kind::Expire, stage, _) => {
                return Ending::Existed(matches!(stage, Stage::Written(written) if written.existed));
            }
            (_, _, Payload::Output(output)) => return Ending::Output(output),
            _ if !request.has_found() => return Ending::Miss,
            (_, _, Payload::String(span)) => return Ending::String(span.of(&self.shared.bytes)),
            (_, _, Payload::Value(value)) | (_, Stage::Found(Found { value: Some(value), .. }), _) => value,
            _ => return Ending::Miss,
        };
        if value.collection().is_some() { Ending::Collection } else { Ending::String(value.as_bytes()) }
    }

    /// Takes what a read has found.
    pub(crate) fn found(&mut self, number: usize) -> Result<Found, CoordinatorError> {
        let mut driver = self.driver(number);
        match &mut driver.request.stage {
            Stage::Found(found) => {
                let found = Found { value: found.value.take(), ..*found };
                Ok(driver.with_value(found))
            }
            Stage::Failed(error) => Err((**error).clone()),
            _ => Ok(Found::default()),
        }
    }

    /// Takes the reply to a read, or to a change of expiry that reads.
    pub fn got(&mut self, number: usize) -> Result<GetReply, CoordinatorError> {
        let request = &mut self.requests[number];
        if let Stage::Written(Written { outcome, existed }) = request.stage {
            let value = if let Payload::Value(value) = std::mem::take(&mut request.payload) {
                Some(value)
            } else {
                None
            };
            return Ok(GetReply { value: value.filter(|_| existed), outcome });
        }
        let (level, options) = (request.read_level(), request.options);
        Ok(self.shared.coordinator.get_reply(self.found(number)?, level, &options))
    }

    /// Takes the reply to a query or an edit.
    pub fn queried(&mut self, number: usize) -> Result<QueryReply, CoordinatorError> {
        let (coordinator, request) = (self.shared.coordinator, &mut self.requests[number]);
        let outcome = match &request.stage {
            Stage::Failed(error) => return Err((**error).clone()),
            Stage::Found(found) => Some(coordinator.read_outcome(found, request.level, &request.options)),
            _ => None,
        };
        let output = if let Payload::Output(output) = std::mem::take(&mut request.payload) {
            output
        } else {
            Output::Nil
        };
        Ok(QueryReply { output, is_miss: !request.has_found(), outcome })
    }

    /// The reply to a write, or to a read that asks whether a key exists.
    pub fn existed(&self, number: usize) -> Result<ExistedReply, CoordinatorError> {
        let request = &self.requests[number];
        let found = match &request.stage {
            Stage::Written(Written { outcome, existed }) => {
                return Ok(ExistedReply { existed: *existed, outcome: *outcome });
            }
            Stage::Failed(error) => return Err((**error).clone()),
            Stage::Found(found) => found,
            _ => &Found::default(),
        };
        let outcome = self.shared.coordinator.read_outcome(found, request.read_level(), &request.options);
        Ok(ExistedReply { existed: found.is_live() && request.job.kind() == Kind::Exists, outcome })
    }
}
