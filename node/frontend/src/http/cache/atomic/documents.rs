//! The JSON of counters, locks and rate limits.

use super::super::{request::MOST_TTL_SECONDS, whole::Whole};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_node_base::limits::{LOCK_MS, RATE_MS, RATE_UNITS};

/// What to add to a counter.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Increment {
    /// 1 by default.
    pub(super) amount: Option<Whole<{ i64::MIN }, { i64::MAX as u64 }>>,
    /// For a new counter. An existing one keeps its expiry.
    pub(super) ttl_seconds: Option<Whole<1, MOST_TTL_SECONDS>>,
}

/// A counter after an increment.
#[derive(Serialize, JsonSchema)]
pub(super) struct Count {
    pub(super) value: i64,
}

/// For how many milliseconds to take a lock.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Lease {
    pub(super) ttl_ms: Whole<1, LOCK_MS>,
}

/// A lock that the caller holds.
#[derive(Serialize, JsonSchema)]
pub(super) struct Lock {
    /// The fencing token: larger than that of every earlier holder.
    pub(super) token: u64,
}

/// A rate limit, and what this request takes of it.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Limit {
    /// Units that become available in each period.
    pub(super) rate: Whole<1, RATE_UNITS>,
    /// The most units that are available at once.
    pub(super) burst: Whole<1, RATE_UNITS>,
    /// 1000 by default.
    pub(super) period_ms: Option<Whole<1, RATE_MS>>,
    /// 1 by default, at most `burst`. 0 only looks.
    pub(super) cost: Option<Whole<0, RATE_UNITS>>,
}

/// What a rate limit says to a request.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Allowance {
    pub(super) allowed: bool,
    /// Units that are available now.
    pub(super) remaining: u64,
    /// The wait until the same request is allowed; 0 if it was.
    pub(super) retry_after_ms: u64,
    /// The wait until the whole burst is available.
    pub(super) reset_after_ms: u64,
}
