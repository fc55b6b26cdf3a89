//! What atomic operations take and answer.

use crate::Outcome;
use shoal_proto::types::Value;
use std::time::Duration;

/// Names one value of a key. Every write changes it; rarely, a fault does too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision(pub u64);

/// What a key must hold for a write to happen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Expected {
    /// No value.
    Absent,
    /// Any value.
    Present,
    /// The value with this revision.
    Revision(Revision),
}

impl From<Revision> for Expected {
    fn from(revision: Revision) -> Self {
        Self::Revision(revision)
    }
}

/// What a read has found, a miss included.
impl From<Option<Revision>> for Expected {
    fn from(revision: Option<Revision>) -> Self {
        revision.map_or(Self::Absent, Self::Revision)
    }
}

/// The answer to [`Client::get_with_revision`](crate::Client::get_with_revision).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Versioned {
    /// `None` on a miss.
    pub value: Option<Value>,
    /// `None` on a miss.
    pub revision: Option<Revision>,
    /// What the answer was worth.
    pub outcome: Outcome,
}

/// Names one acquisition of a lock, and is larger than that of every earlier one.
///
/// A holder may stall past the expiry of its lock. So the guarded resource should refuse tokens below the largest it has seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FencingToken(pub u64);

/// How many units callers may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RateLimit {
    /// Units that become available in each period.
    pub rate: u64,
    /// Counts in whole milliseconds.
    pub period: Duration,
    /// The most units that are available at once.
    pub burst: u64,
}

impl RateLimit {
    /// `rate` units a second, and up to `burst` at once.
    #[must_use]
    pub fn per_second(rate: u64, burst: u64) -> Self {
        Self { rate, period: Duration::from_secs(1), burst }
    }
}

/// The answer to [`Client::rate_limit`](crate::Client::rate_limit).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Admission {
    /// The units were taken.
    pub allowed: bool,
    /// Units that are available now.
    pub remaining: u64,
    /// The wait until the same call is allowed; zero if it was.
    pub retry_after: Duration,
    /// The wait until the whole burst is available.
    pub reset_after: Duration,
}
